import type { ClusterState, VolumeRecord } from "../../cluster/cluster-state.ts";
import { LinkedSet } from "../../memory/linked-set.ts";
import type { Platform, TimerHandle } from "../../platform/platform.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { ChunkContext } from "../chunks/chunk-context.ts";
import type { LimitOwner, ThrottleObserver } from "../limits/throttle.ts";
import { type SlowCommands, slowCommandMs } from "../slow-commands.ts";
import { type CommandKind, stalledAfterMs, type VolumeStats } from "../stats.ts";
import type { VolumeFault } from "../volume.ts";
import { awaitedShardText, waitTexts } from "../wait-texts.ts";
import type { Operation } from "./operation.ts";

/** The most commands in flight for one volume. Further ones are refused. */
const operationsMax = 4096;
/** Deadlines and the lease are checked this often. */
const sweepEveryMs = 20;
/** If a check comes this late, the brick itself has kept its commands waiting. */
const pausedMsMin = 500;

export interface InFlightDeps {
  readonly context: ChunkContext;
  readonly slow: SlowCommands;
  /** The bricks that a shard's next commit waits for, if this brick is its primary. */
  lateReplicas(shard: number): readonly BrickNumber[];
}

interface Attached {
  readonly platform: Platform;
  readonly stats: VolumeStats;
  readonly record: VolumeRecord;
  state(): ClusterState;
  nowMs(): number;
  leaseValid(): boolean;
  isEnded(): boolean;
}

/**
 * A timer for each command would be dear. So one timer watches all unanswered commands of a volume:
 * it ends them at their deadlines, reports slow ones, and wakes those that wait for the lease.
 */
export class CommandsInFlight implements ThrottleObserver {
  readonly #attached: Attached;
  readonly #deps: InFlightDeps;
  readonly #operations = new LinkedSet<Operation>();
  #leaseWaiters: (() => void)[] = [];
  #sweep: TimerHandle | null = null;
  /** When the timer of the next check was set. */
  #sweptMs = 0;

  constructor(attached: Attached, deps: InFlightDeps) {
    this.#attached = attached;
    this.#deps = deps;
  }

  get count(): number {
    return this.#operations.size;
  }

  /** Counts the command as in flight and watches its deadline; false when there are too many. */
  admit(operation: Operation): boolean {
    if (this.#operations.size >= operationsMax) return false;
    operation.admitted = this.#operations.enter(operation);
    this.#startSweep();
    return true;
  }

  /** Removes an answered command from those in flight, and updates the statistics. */
  recordAnswer(operation: Operation, fault: VolumeFault | null, lengthBytes: number): void {
    const attached = this.#attached;
    const { kind, startMs } = operation;
    if (operation.admitted !== null) this.#operations.leave(operation.admitted);
    if (fault !== null) this.#countFault(kind, fault);
    else attached.stats.countCommand(kind, lengthBytes);
    const elapsedMs = attached.nowMs() - startMs;
    const wasSeenSlow = this.#sweptMs - startMs >= slowCommandMs;
    if (elapsedMs >= slowCommandMs + sweepEveryMs && !wasSeenSlow) this.#examine(operation);
    const doneBytes = fault === null ? lengthBytes : 0;
    const port = operation.task?.nexus?.initiatorPort ?? "";
    this.#deps.context.hooks.answered(kind, elapsedMs, attached.record.uuid, doneBytes, port);
  }

  /** Fails the commands that `isEnded` selects. */
  fail(fault: VolumeFault, isEnded: (operation: Operation) => boolean): void {
    for (const operation of this.#operations.members()) {
      if (isEnded(operation)) operation.fail(fault);
    }
  }

  /** Stops the timer. Call it once the attachment has ended. */
  end(): void {
    this.#leaseWaiters = [];
    this.#sweep?.cancel();
    this.#sweep = null;
  }

  /** Runs the action now when the lease holds, else as soon as it does again under this epoch. */
  whenLeased(action: () => void): void {
    if (this.#attached.leaseValid()) action();
    else if (!this.#attached.isEnded()) {
      this.#leaseWaiters.push(action);
      this.#startSweep();
    }
  }

  #countFault(command: CommandKind, fault: VolumeFault): void {
    const { stats, platform, record } = this.#attached;
    stats.faults += 1;
    // Hosts that lock by COMPARE AND WRITE get miscompares all the time.
    if (fault.code === "miscompare") return;
    const why = fault.code === "unavailable" ? fault.reason : fault.code;
    platform.trace("command.failed", { volume: record.name, command, why });
  }

  // Saying what slow commands wait for.

  noteSlow(command: string, sinceMs: number, cause: () => string): void {
    this.#deps.slow.note({ volume: this.#attached.record.name, command, sinceMs }, cause);
  }

  noteLimited(sinceMs: number, owner: LimitOwner): void {
    const volume = this.#attached.record.name;
    const slow = { volume, command: "command", sinceMs, isLimited: true };
    this.#deps.slow.note(slow, () => `the ${owner}'s limit on IOPS or bandwidth`);
  }

  noteRefusedByLimit(): void {
    this.#attached.platform.trace("limit.refused", { volume: this.#attached.record.name });
  }

  shardWait(shard: number): string {
    return awaitedShardText(this.#attached.state(), shard, this.#deps.lateReplicas(shard));
  }

  /** A paused process and a lost lease hold every command, wherever it is. */
  #examine(operation: Operation): void {
    const attached = this.#attached;
    this.noteSlow(operation.kind, operation.startMs, () => {
      if (attached.nowMs() - this.#sweptMs >= pausedMsMin) return "this brick's own process to run";
      if (operation.answered) return waitTexts.nothing;
      return attached.leaseValid() ? operation.waitsFor() : waitTexts.lease;
    });
  }

  #startSweep(): void {
    if (this.#sweep !== null) return;
    this.#sweptMs = this.#attached.nowMs();
    this.#sweep = this.#attached.platform.clock.after(sweepEveryMs, () => {
      this.#sweep = null;
      this.#checkLeaseAndDeadlines();
      if (this.#attached.isEnded()) return;
      if (this.#operations.size > 0 || this.#leaseWaiters.length > 0) this.#startSweep();
    });
  }

  #checkLeaseAndDeadlines(): void {
    const { stats, record } = this.#attached;
    const nowMs = this.#attached.nowMs();
    const oldest = this.#operations.first;
    if (oldest !== null && nowMs - oldest.startMs >= slowCommandMs) this.#examine(oldest);
    if (this.#leaseWaiters.length > 0 && this.#attached.leaseValid()) {
      const waiters = this.#leaseWaiters;
      this.#leaseWaiters = [];
      for (const action of waiters) action();
    }
    // Deadlines are in order of arrival, so stop at the first that has not expired.
    for (const operation of this.#operations.members()) {
      if (nowMs - operation.startMs >= stalledAfterMs) stats.noteStalled(record.uuid, nowMs);
      if (operation.deadlineMs > nowMs) break;
      operation.expire();
    }
  }
}
