import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import { pauseFor } from "../../platform/pause.ts";
import type { VolumeDone, VolumeRead } from "../volume.ts";
import {
  type VolumeChange,
  type VolumeCommand,
  VolumeCommands,
  type VolumeResult,
} from "../volume-command.ts";
import { Arrival, rangeFault, sourceVolume, tooLong } from "./arrival.ts";
import { AttachedVolume, type GatewayDeps } from "./attached-volume.ts";
import { atomicWriteOf, type Change, copyOf, lossOf, unmapOf, writeOf } from "./change.ts";
import { CrossShardWrites } from "./cross-shard-writes.ts";
import { passArrivalGates } from "./gates.ts";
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

  run(command: VolumeCommand, origin: Origin = ours, hasWaited = false): Promise<VolumeResult> {
    return new Promise((resolve) => {
      const arrival = new Arrival(this.attached, command, origin, resolve, this.#start);
      passArrivalGates(arrival, hasWaited);
    });
  }

  /** Runs a command that has waited for the volume's limits, or need not. */
  runNow(command: VolumeCommand, origin: Origin): Promise<VolumeResult> {
    return this.run(command, origin, true);
  }

  readonly #start = ({ command, lengthBytes, origin, resolve }: Arrival): void => {
    const { offsetBytes } = command;
    if (command.type === "allocation") {
      resolve(this.#allocations.run(offsetBytes, lengthBytes, command.runsMax, origin));
    } else if (command.type === "read") {
      if (lengthBytes === 0) resolve({ ok: true, buffers: [] });
      else this.#reads.run(offsetBytes, lengthBytes, origin, resolve);
    } else if (lengthBytes === 0) resolve({ ok: true });
    else this.#writes.run(this.#changeOf(command, lengthBytes, origin), origin, resolve);
  };

  /** Unmaps a range for a sanitize, during which all other commands are refused. */
  erase(offsetBytes: number, lengthBytes: number): Promise<VolumeDone> {
    const fault = rangeFault(this.attached, offsetBytes, lengthBytes);
    if (fault !== null) return Promise.resolve({ ok: false, fault });
    const change = unmapOf(offsetBytes, lengthBytes, "erase");
    return new Promise((resolve) => this.#writes.run(change, ours, resolve));
  }

  /** Makes sectors of one grain read as lost until they are overwritten, like SCSI's WR_UNCOR. */
  markLost(offsetBytes: number, lengthBytes: number): Promise<VolumeDone> {
    const fits = lengthBytes > 0 && !crossesGrains(offsetBytes, lengthBytes);
    const fault = fits ? rangeFault(this.attached, offsetBytes, lengthBytes) : tooLong;
    if (fault !== null) return Promise.resolve({ ok: false, fault });
    return new Promise((resolve) =>
      this.#writes.run(lossOf(offsetBytes, lengthBytes), ours, resolve),
    );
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
    const { commands, ranges, throttle } = this.attached;
    return commands.count === 0 && ranges.heldCount === 0 && throttle.waitingCount === 0;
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
        return copyOf(command, this.attached, sourceVolume(this.attached, command)!, origin);
      default:
        return atomicWriteOf(command, lengthBytes, this.#reads);
    }
  }
}

/** The origin of commands that the cluster issues itself. */
const ours: Origin = {};
