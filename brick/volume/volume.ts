import type { UnitChange } from "../logical-unit/unit-changes.ts";
import type { NexusId, UnitOutcome, UnitRecord } from "../logical-unit/unit-record.ts";
import type { LentMemory } from "../memory/lent-memory.ts";

/**
 * A thin disk as a portal offers it, on whichever brick it is served. Ranges are in bytes and
 * aligned to sectors. The iSCSI target above knows nothing else of the cluster.
 */
export interface Volume {
  readonly info: VolumeInfo;
  /**
   * Reads [offsetBytes, offsetBytes + lengthBytes). The buffers, in order, add up to lengthBytes;
   * they may be shared with caches: never write into them. Never-written sectors are zeros.
   */
  read(offsetBytes: number, lengthBytes: number, task?: VolumeTask): Promise<VolumeRead>;
  /**
   * Writes the buffers' bytes, durably on all copies, before it resolves ok. The buffers belong to
   * the volume until then and may be kept by its caches after: never write into them again.
   */
  write(offsetBytes: number, data: readonly Buffer[], task?: VolumeTask): Promise<VolumeDone>;
  /** WRITE ATOMIC: as a write, but of the whole range or of nothing, whatever fails meanwhile. */
  writeAtomic(offsetBytes: number, data: readonly Buffer[], task?: VolumeTask): Promise<VolumeDone>;
  /** Makes the range read as zeros and gives its space back; durable when it resolves ok. */
  unmap(offsetBytes: number, lengthBytes: number, task?: VolumeTask): Promise<VolumeDone>;
  /**
   * COMPARE AND WRITE: when the range reads as `compare`, writes `data` (as long as it), with
   * nothing of another command between; else fault "miscompare". Atomic over all portals.
   */
  compareAndWrite(
    offsetBytes: number,
    compare: readonly Buffer[],
    data: readonly Buffer[],
    task?: VolumeTask,
  ): Promise<VolumeDone>;
  /** ORWRITE: sets the bits that are set in `data`, with nothing of another command between. */
  orWrite(offsetBytes: number, data: readonly Buffer[], task?: VolumeTask): Promise<VolumeDone>;
  /**
   * Makes the range at `offsetBytes` read as `source` reads. It edits the map alone; data move only
   * when one of the two volumes is encrypted. `source.uuid` may be this volume's own, and the two
   * ranges may overlap.
   */
  copyFrom(
    source: { readonly uuid: string; readonly offsetBytes: number },
    offsetBytes: number,
    lengthBytes: number,
    task?: VolumeTask,
  ): Promise<VolumeDone>;
  /** Which parts of the range are written: alternating runs from its start, at most `runsMax`. */
  allocation(
    offsetBytes: number,
    lengthBytes: number,
    runsMax: number,
    task?: VolumeTask,
  ): Promise<VolumeAllocation>;

  /** The SCSI state that all portals share, as this brick knows it now. */
  unit(): UnitRecord;
  /**
   * Changes it. Resolves when the change is committed, every reachable brick knows it (and the
   * gateway acts by it), and the commands that it ends have settled everywhere: none of them takes
   * effect after the answer. Resolves with the device server's answer.
   */
  changeUnit(change: UnitChange): Promise<UnitChanged>;
  /** `unit()` as new as this call. */
  freshUnit(): Promise<{ ok: true; unit: UnitRecord } | { ok: false; fault: VolumeFault }>;
  /**
   * Calls back on each newer record, before any command is checked against it. What the watcher
   * returns resolves when the commands of its portal that the new notices end have settled.
   */
  watchUnit(watcher: UnitWatcher): { stop(): void };
  /**
   * Where the unit is served, for ALUA: the state of each target port (brick number). While nobody
   * serves it, as after a start, the port that is asked expects to be the one.
   */
  ports(): readonly VolumePort[];
  /** Moves the attachment to the gateway of a target port (SET TARGET PORT GROUPS). */
  moveTo(targetPort: number): Promise<VolumeDone>;
  /** Space behind the volume, for thin-provisioning thresholds. */
  space(): VolumeSpace;
}

export type UnitWatcher = (unit: UnitRecord) => Promise<void>;

export type UnitChanged = { ok: true; outcome: UnitOutcome } | { ok: false; fault: VolumeFault };

export interface VolumePort {
  readonly targetPort: number;
  /** `optimized`: its gateway serves the volume; `nonOptimized`: it forwards to that one. */
  readonly state: "optimized" | "nonOptimized" | "unavailable";
}

export interface VolumeSpace {
  /** Bytes of the volume that are mapped, as far as known here. */
  readonly usedBytes: number;
  /** What can still be written, by the bricks' free space with every copy on another brick. */
  readonly freeBytes: number;
  /** Used and total bytes of all bricks, each copy counted. */
  readonly poolUsedBytes: number;
  readonly poolBytes: number;
}

/** Facts of a volume that its SCSI identity is made of. */
export interface VolumeInfo {
  readonly name: string;
  /** 32 hex digits; stable over the volume's life, different for a clone. */
  readonly uuid: string;
  /** 32 hex digits; no other volume has it, in any cluster or at any time. */
  readonly wwn: string;
  /** Its data are encrypted; absent: they are not. */
  readonly keyDomain?: number;
  /** Nobody may write to it; absent: hosts may. */
  readonly readOnly?: boolean;
  /** May change while the volume is attached: read `info` anew. */
  readonly sizeBytes: number;
}

export interface Cancellable {
  cancel(): void;
}

/** The connection over which a command came. */
export interface HostConnection {
  /**
   * Whether the host has closed or reset it. This asks the kernel, which knows before the event
   * loop does: the end lies behind unread commands, and a paused process handles events in any
   * order.
   */
  isClosedByHost(): boolean;
}

/**
 * The life of one command, so that task management can settle it: `cancel` asks the volume to
 * bring the operation to its end soon, either landed or certain never to land. The operation's
 * promise still tells which (fault "cancelled": it never lands).
 */
export class VolumeTask {
  /** The initiator's nexus, for reservations; null: the command is the cluster's own. */
  readonly nexus: NexusId | null;
  /**
   * `noticeNext` of the unit when the command began. A later notice that ends the tasks of its
   * nexus ends this one, wherever it is in flight.
   */
  readonly noticeNext: number;
  cancelled = false;
  /**
   * The memory that the data of a write lie in, when the command does nothing else. The volume
   * gives it back as soon as it needs the data no more.
   */
  memory: LentMemory | null = null;
  /**
   * The operation in flight for the task. It is an object because V8 keeps everything that a
   * closure refers to for some time after each full collection, even when the closure is never
   * called.
   */
  inFlight: Cancellable | null = null;

  readonly #connection: HostConnection | null;

  constructor(
    nexus: NexusId | null = null,
    noticeNext = 0,
    connection: HostConnection | null = null,
  ) {
    this.nexus = nexus;
    this.noticeNext = noticeNext;
    this.#connection = connection;
  }

  /**
   * Whether the task is cancelled, or soon will be because its connection has ended. The host may
   * have written the same sectors through another portal since, so a change must not begin.
   */
  isAbandoned(): boolean {
    return this.cancelled || this.#connection?.isClosedByHost() === true;
  }

  cancel(): void {
    if (this.cancelled) return;
    this.cancelled = true;
    this.inFlight?.cancel();
  }
}

export type VolumeFault =
  /** A holder, a shard or the quorum is away: the initiator may try again. Nothing is lost. */
  | { code: "unavailable"; reason: string }
  /** The bricks are full: SCSI 27/07. The write did not land. */
  | { code: "no_space" }
  /** The range passes the end of the volume. */
  | { code: "out_of_range"; sizeBytes: number }
  /** Every brick that is not failed has answered absent or damaged. */
  | { code: "lost"; offsetBytes: number }
  /** The task was cancelled and can never land. */
  | { code: "cancelled" }
  /** The volume was deleted. */
  | { code: "deleted" }
  /** Another initiator has reserved the unit. */
  | { code: "reservation_conflict" }
  /** COMPARE AND WRITE found a difference, at this byte of the range. Nothing landed. */
  | { code: "miscompare"; offsetBytes: number }
  /** The unit is being sanitized, or was in vain. */
  | { code: "sanitizing" };

export type VolumeRead =
  /** `release` may be called once, when the buffers are needed no more, so that they are reused. */
  { ok: true; buffers: Buffer[]; release?: () => void } | { ok: false; fault: VolumeFault };
export type VolumeDone = { ok: true } | { ok: false; fault: VolumeFault };
export interface AllocationRun {
  readonly lengthBytes: number;
  readonly mapped: boolean;
}

export type VolumeAllocation =
  | { ok: true; runs: readonly AllocationRun[] }
  | { ok: false; fault: VolumeFault };

/** What a portal can offer to initiators, at this moment. */
export interface VolumeDirectory {
  /** Every volume that may be logged in to, sorted by name. */
  list(): VolumeInfo[];
  /** The volume by name; undefined when there is none. Opening is cheap and may be repeated. */
  open(name: string): Volume | undefined;
  /**
   * Every portal of the cluster: address "HOST:PORT", and its portal group tag (brick number). A
   * wildcard stands for the address at which the initiator that asks has reached this machine.
   */
  portals(): { address: string; tag: number }[];
}

/** Where a copy reads. */
export interface CopySource {
  readonly uuid: string;
  readonly offsetBytes: number;
}
