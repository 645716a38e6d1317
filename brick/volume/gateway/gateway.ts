import { type VolumeRecord, volumeByUuid } from "../../cluster/cluster-state.ts";
import { pauseFor } from "../../platform/pause.ts";
import { sectorBytes } from "../../sizes.ts";
import type { VolumeDone, VolumeFault, VolumeRead, VolumeTask } from "../volume.ts";
import {
  type CopyCommand,
  commandBytes,
  isTooLong,
  type VolumeChange,
  type VolumeCommand,
  VolumeCommands,
  type VolumeResult,
} from "../volume-command.ts";
import { AttachedVolume, type GatewayDeps } from "./attached-volume.ts";
import { atomicWriteOf, type Change, copyOf, lossOf, unmapOf, writeOf } from "./change.ts";
import { mayCarry } from "./copy-carrier.ts";
import { CrossShardWrites } from "./cross-shard-writes.ts";
import { Allocations } from "./gateway-allocation.ts";
import { type Abandonable, Reads } from "./gateway-reads.ts";
import { Writes } from "./gateway-writes.ts";
import { type EndReason, type Origin, unavailable } from "./operation.ts";
import { crossesGrains } from "./split.ts";
import { refusalUnder } from "./unit-check.ts";
import { VolumeCut } from "./volume-cut.ts";

const settledPollMs = 2;

/**
 * Turns a volume's block commands into chunk and map operations. A write first stores its chunks,
 * then commits them to the map; a read looks up the map, then fetches chunks. Only one gateway
 * serves a volume during an attachment epoch, so it can lock ranges and cache the map locally.
 */
export class Gateway extends VolumeCommands<Origin> {
  readonly attached: AttachedVolume;
  readonly cut: VolumeCut;
  readonly #crossShardWrites: CrossShardWrites;
  readonly #allocations: Allocations;
  readonly #reads: Reads;
  readonly #writes: Writes;

  constructor(deps: GatewayDeps, record: VolumeRecord, epoch: number) {
    super();
    this.attached = new AttachedVolume(deps, record, epoch);
    this.#crossShardWrites = new CrossShardWrites(this.attached);
    this.cut = new VolumeCut(this.attached, this.#crossShardWrites);
    this.#allocations = new Allocations(this.attached, this.#crossShardWrites);
    this.#reads = new Reads(this.attached, this.#crossShardWrites);
    this.#writes = new Writes(this.attached, this.#crossShardWrites);
  }

  get epoch(): number {
    return this.attached.epoch;
  }

  run(command: VolumeCommand, origin: Origin = ours): Promise<VolumeResult> {
    const { task } = origin;
    if (this.attached.throttle.appliesTo(task)) return this.#runThrottled(command, origin, task);
    return this.runNow(command, origin);
  }

  #runThrottled(command: VolumeCommand, origin: Origin, task: VolumeTask): Promise<VolumeResult> {
    return new Promise((resolve) => {
      this.attached.throttle.wait(task, this.#movedBytes(command), (fault) =>
        resolve(fault === null ? this.runNow(command, origin) : { ok: false, fault }),
      );
    });
  }

  /** The bytes that count towards a limit on bandwidth. A change of the map alone moves none. */
  #movedBytes(command: VolumeCommand): number {
    const moves =
      command.type === "copy"
        ? mayCarry(this.attached, command, this.#sourceVolume(command))
        : command.type !== "unmap" && command.type !== "allocation";
    return moves ? commandBytes(command) : 0;
  }

  /** Runs a command that has waited for the volume's limits, or need not. */
  runNow(command: VolumeCommand, origin: Origin): Promise<VolumeResult> {
    const { offsetBytes } = command;
    const lengthBytes = commandBytes(command);
    if (isTooLong(command, lengthBytes)) return tooLong;
    const sourceFault = command.type === "copy" ? this.#sourceFault(command) : null;
    const fault = sourceFault ?? this.#rangeFault(offsetBytes, lengthBytes);
    if (fault !== null) return Promise.resolve({ ok: false, fault });
    if (command.type === "allocation") {
      return this.#allocations.run(offsetBytes, lengthBytes, command.runsMax, origin);
    }
    if (command.type === "read") {
      if (lengthBytes === 0) return Promise.resolve({ ok: true, buffers: [] });
      return this.#reads.run(offsetBytes, lengthBytes, origin);
    }
    if (lengthBytes === 0) return Promise.resolve({ ok: true });
    if (this.attached.isAtQuota && command.type !== "unmap" && origin.task?.nexus) {
      // Overwrites are refused too, because they take space under a snapshot.
      this.attached.platform.trace("quota.refused", { volume: this.attached.record.name });
      const { task, portal = null } = origin;
      const refusal = this.attached.refusalNow({ task, portal }, "write");
      return Promise.resolve({ ok: false, fault: refusal ?? { code: "no_space" } });
    }
    return this.#writes.run(this.#changeOf(command, lengthBytes, origin), origin);
  }

  /** Unmaps a range for a sanitize, during which all other commands are refused. */
  erase(offsetBytes: number, lengthBytes: number): Promise<VolumeDone> {
    const fault = this.#rangeFault(offsetBytes, lengthBytes);
    if (fault !== null) return Promise.resolve({ ok: false, fault });
    return this.#writes.run(unmapOf(offsetBytes, lengthBytes, "erase"), ours);
  }

  /** Makes sectors of one grain read as lost until they are overwritten, like SCSI's WR_UNCOR. */
  markLost(offsetBytes: number, lengthBytes: number): Promise<VolumeDone> {
    if (lengthBytes === 0 || crossesGrains(offsetBytes, lengthBytes)) return tooLong;
    const fault = this.#rangeFault(offsetBytes, lengthBytes);
    if (fault !== null) return Promise.resolve({ ok: false, fault });
    return this.#writes.run(lossOf(offsetBytes, lengthBytes), ours);
  }

  /**
   * Reads a range while no write can change it, so that a mirror can stream the data in order with
   * the writes of hosts. `locked` runs after all earlier writes, and `take` before all later ones.
   */
  readBetweenWrites(
    offsetBytes: number,
    lengthBytes: number,
    locked: () => void,
    take: (read: VolumeRead) => void,
  ): void {
    const { ranges, platform, options } = this.attached;
    let isOver = false;
    const finish = (read: VolumeRead) => {
      if (isOver) return;
      isOver = true;
      timer.cancel();
      reading?.abandon();
      take(read);
      if (range !== null) ranges.release(range);
    };
    const fail = () =>
      finish({ ok: false, fault: unavailable("the range cannot be read in time") });
    let reading: Abandonable | undefined;
    const begin = () =>
      this.#crossShardWrites.whenClear([{ offsetBytes, lengthBytes }], () => {
        if (isOver) return;
        locked();
        reading = this.#reads.runLocked(offsetBytes, lengthBytes, finish);
      });
    const timer = platform.clock.after(options.operationDeadlineMs, fail);
    const range = ranges.write(offsetBytes, offsetBytes + lengthBytes, begin);
    if (range === null) fail();
    else if (range.blockers === 0) begin();
  }

  /**
   * Waits until the writes that are under way now have landed or never can. Resolves to false if
   * the attachment has ended, because then a write may have landed unnoticed.
   */
  async writesSettled(): Promise<boolean> {
    const earlier = new Set(this.#writes.unsettled);
    const isWaiting = () => [...this.#writes.unsettled].some((write) => earlier.has(write));
    while (!this.attached.isEnded() && isWaiting())
      await pauseFor(this.attached.platform.clock, settledPollMs);
    return !this.attached.isEnded();
  }

  /** Returns a function that is true for as long as the volume cannot have changed since now. */
  watchForChanges(): () => boolean {
    const { begunCount, unsettled } = this.#writes;
    const isSettled = unsettled.size === 0;
    // Without the lease, another brick may be serving the volume.
    return () => isSettled && this.#writes.begunCount === begunCount && this.attached.leaseValid();
  }

  /** Whether no command is in flight, and no timed-out write can still commit. */
  isIdle(): boolean {
    const { operationCount, ranges, throttle } = this.attached;
    return operationCount === 0 && ranges.heldCount === 0 && throttle.waitingCount === 0;
  }

  /**
   * Whether the gateway has applied this version of the volume's SCSI state, and every write that
   * this state aborts or forbids has either committed or can no longer commit.
   */
  hasSettled(unitVersion: number): boolean {
    const { unit } = this.attached;
    if (unit === null) return unitVersion === 0;
    if (unit.version < unitVersion) return false;
    for (const { task, access } of this.#writes.unsettled) {
      if (refusalUnder(unit, task, access) !== null) return false;
    }
    return true;
  }

  /** Ends the attachment: fails every command in flight and drops all cached state. */
  end(reason: EndReason): void {
    if (this.attached.isEnded()) return;
    this.attached.endLinks(reason);
    this.#crossShardWrites.end();
    this.attached.endOperations();
    this.#allocations.end();
    this.#reads.end();
  }

  #changeOf(command: VolumeChange, lengthBytes: number, origin: Origin): Change {
    switch (command.type) {
      case "write":
        return writeOf(command, lengthBytes, this.attached.options);
      case "unmap":
        return unmapOf(command.offsetBytes, lengthBytes, "write");
      case "copy":
        return copyOf(command, this.attached, this.#sourceVolume(command)!, origin);
      default:
        return atomicWriteOf(command, lengthBytes, this.#reads);
    }
  }

  /** Validates a range. It may come from another brick, so a bad one must not crash this one. */
  #rangeFault(offsetBytes: number, lengthBytes: number): VolumeFault | null {
    if (this.attached.isEnded()) return this.attached.endFault();
    return outside(offsetBytes, lengthBytes, this.attached.record.sizeBytes);
  }

  #sourceFault(copy: CopyCommand): VolumeFault | null {
    const volume = this.#sourceVolume(copy);
    if (volume === undefined) return { code: "deleted" };
    return outside(copy.source.offsetBytes, copy.lengthBytes, volume.sizeBytes);
  }

  #sourceVolume({ source }: CopyCommand): VolumeRecord | undefined {
    return volumeByUuid(this.attached.state(), source.uuid);
  }
}

/** The origin of commands that the cluster issues itself. */
const ours: Origin = {};

function outside(offsetBytes: number, lengthBytes: number, sizeBytes: number): VolumeFault | null {
  const whole = offsetBytes % sectorBytes === 0 && lengthBytes % sectorBytes === 0;
  const inside = offsetBytes >= 0 && lengthBytes >= 0 && offsetBytes + lengthBytes <= sizeBytes;
  return whole && inside ? null : { code: "out_of_range", sizeBytes };
}

const tooLong = Promise.resolve<VolumeDone>({
  ok: false,
  fault: unavailable("the range is longer than one command may be"),
});
