import type { AccessRecord } from "../cluster/records/initiator-records.ts";
import type { UnitChange } from "../logical-unit/unit-changes.ts";
import type { NexusId, UnitOutcome, UnitRecord } from "../logical-unit/unit-record.ts";
import type { LentMemory } from "../memory/lent-memory.ts";

/**
 * The interface between the iSCSI target and the cluster: a thin disk that behaves the same at
 * every portal, whichever brick serves it. Ranges are in bytes and aligned to sectors.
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
  /** WRITE ATOMIC: writes either the whole range or nothing, whatever fails meanwhile. */
  writeAtomic(offsetBytes: number, data: readonly Buffer[], task?: VolumeTask): Promise<VolumeDone>;
  /** Makes the range read as zeros and gives its space back; durable when it resolves ok. */
  unmap(offsetBytes: number, lengthBytes: number, task?: VolumeTask): Promise<VolumeDone>;
  /**
   * COMPARE AND WRITE: writes `data` if the range equals `compare`, which has the same length, and
   * otherwise fails with "miscompare". It is atomic across all portals.
   */
  compareAndWrite(
    offsetBytes: number,
    compare: readonly Buffer[],
    data: readonly Buffer[],
    task?: VolumeTask,
  ): Promise<VolumeDone>;
  /** ORWRITE: atomically sets the bits that are set in `data`. */
  orWrite(offsetBytes: number, data: readonly Buffer[], task?: VolumeTask): Promise<VolumeDone>;
  /**
   * Copies a range from `source` by editing only the map. Data moves only if a volume is encrypted
   * or the target's pinned copy lacks it. The source may be this volume, and the ranges may
   * overlap.
   */
  copyFrom(
    source: { readonly uuid: string; readonly offsetBytes: number },
    offsetBytes: number,
    lengthBytes: number,
    task?: VolumeTask,
  ): Promise<VolumeDone>;
  /** GET LBA STATUS: returns up to `runsMax` alternating mapped and unmapped ranges. */
  allocation(
    offsetBytes: number,
    lengthBytes: number,
    runsMax: number,
    task?: VolumeTask,
  ): Promise<VolumeAllocation>;

  /** The SCSI state that all portals share, as this brick knows it now. */
  unit(): UnitRecord;
  /**
   * Changes the shared SCSI state and resolves with the SCSI outcome. By then the change is
   * committed, every reachable brick has applied it, and no command that it aborts can take effect.
   */
  changeUnit(change: UnitChange): Promise<UnitChanged>;
  /** Like `unit()`, but includes every change committed before this call. */
  freshUnit(): Promise<{ ok: true; unit: UnitRecord } | { ok: false; fault: VolumeFault }>;
  /**
   * Calls the watcher with each new SCSI state, before any command is checked against it. The
   * watcher's promise must resolve once the portal has drained the commands that the change aborts.
   */
  watchUnit(watcher: UnitWatcher): { stop(): void };
  /**
   * For ALUA: the state of each target port (brick number). While no gateway serves the volume, as
   * after a start, this brick reports its own port as optimized.
   */
  ports(): readonly VolumePort[];
  /** Moves the attachment to the gateway of a target port (SET TARGET PORT GROUPS). */
  moveTo(targetPort: number): Promise<VolumeDone>;
  /** The space available to the volume, for thin-provisioning thresholds. */
  space(): VolumeSpace;
  /**
   * The grant of the host with this iSCSI name, in the same cluster state as `unit()`. Without one,
   * "open" means that some portals admit hosts that are not listed. If absent, all have access.
   */
  grantOf?(host: string): AccessRecord | "open" | "none";
  /** True while reads and writes fail with `not_primary`. */
  isClosedToHosts?(): boolean;
}

export type UnitWatcher = (unit: UnitRecord) => Promise<void>;

export type UnitChanged = { ok: true; outcome: UnitOutcome } | { ok: false; fault: VolumeFault };

export interface VolumePort {
  readonly targetPort: number;
  /** The ALUA state. The port of the brick that serves the volume is optimized; others forward. */
  readonly state: "optimized" | "nonOptimized" | "unavailable";
}

export interface VolumeSpace {
  /** The volume's mapped bytes, according to the latest reports that this brick has. */
  readonly usedBytes: number;
  /** Bytes that can still be written, given free space and each copy on a different brick. */
  readonly freeBytes: number;
  /** Used and total bytes of all bricks, each copy counted; or of a quota, if that is tighter. */
  readonly poolUsedBytes: number;
  readonly poolBytes: number;
}

/** The metadata from which a volume's SCSI identity is derived. */
export interface VolumeInfo {
  readonly name: string;
  /** 32 hex digits; stable over the volume's life, different for a clone. */
  readonly uuid: string;
  /** 32 hex digits; no other volume has it, in any cluster or at any time. */
  readonly wwn: string;
  /** The id of the volume's encryption key. Absent if the volume is not encrypted. */
  readonly keyDomain?: number;
  readonly project?: string | undefined;
  /** True if hosts may not write to the volume. */
  readonly readOnly?: boolean;
  /** The size may change while the volume is attached, so do not cache it. */
  readonly sizeBytes: number;
}

export interface Cancellable {
  cancel(): void;
}

/** The connection over which a command came. */
export interface HostConnection {
  /**
   * Whether the host has closed or reset the connection. This asks the kernel, which knows before
   * the event loop does: the close is queued after unread commands, and a paused process handles
   * events in any order.
   */
  isClosedByHost(): boolean;
}

/**
 * A command may take several operations: pieces of a forwarded write, or ranges of an UNMAP.
 * One is the first. Others are sent beside it, or later, once an earlier one has been answered.
 */
export const commandSteps = ["first", "beside", "later"] as const;
export type CommandStep = (typeof commandSteps)[number];

/**
 * A handle that lets task management abort one command. After `cancel`, the operation soon either
 * commits or becomes certain never to. Its promise tells which: the fault "cancelled" means never.
 */
export class VolumeTask {
  /** The initiator's nexus, for reservations. Null for the cluster's own commands. */
  readonly nexus: NexusId | null;
  /**
   * The volume's counter of SCSI task events when the command began. Any later event that aborts
   * the tasks of this nexus also aborts this command, wherever it is in flight.
   */
  readonly noticeNext: number;
  cancelled = false;
  /** Where its latest operation stands in the command. Null before the first. */
  step: CommandStep | null = null;
  /** The pooled memory of a plain write's data. The volume releases it once it is done with it. */
  memory: LentMemory | null = null;
  /**
   * The operation to cancel if the task is aborted. It is an object, not a callback, because V8
   * keeps everything that a closure refers to alive for a while, even if the closure is never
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

  /**
   * A task for the command's work at another volume. It is cancelled and abandoned with this. The
   * nexus may be that of another session, so it is also abandoned once that `isLost`.
   */
  subtask(nexus: NexusId, noticeNext: number, isLost: () => boolean): VolumeTask {
    const isClosedByHost = () => isLost() || this.#connection?.isClosedByHost() === true;
    const task = new VolumeTask(nexus, noticeNext, { isClosedByHost });
    this.inFlight = task;
    return task;
  }

  cancel(): void {
    if (this.cancelled) return;
    this.cancelled = true;
    this.inFlight?.cancel();
  }
}

export type VolumeFault =
  /** A brick with the chunk, a shard or the quorum is unreachable. No data is lost, so retry. */
  | { code: "unavailable"; reason: string }
  /** The bricks are full, or a quota is used up: SCSI 27/07. The write did not commit. */
  | { code: "no_space" }
  /** The range passes the end of the volume. */
  | { code: "out_of_range"; sizeBytes: number }
  /**
   * The data is lost: every brick that has not failed reports its chunk absent or damaged. The
   * gateway's own reads also say where that chunk's extent ends.
   */
  | { code: "lost"; offsetBytes: number; endBytes?: number }
  /** The task was cancelled and can never commit. */
  | { code: "cancelled" }
  /** The volume was deleted. */
  | { code: "deleted" }
  /** Another initiator has reserved the unit. */
  | { code: "reservation_conflict" }
  /** COMPARE AND WRITE found a difference at this byte of the range, and wrote nothing. */
  | { code: "miscompare"; offsetBytes: number }
  /** The unit is being sanitized, or its last sanitize failed. */
  | { code: "sanitizing" }
  /** The volume is in a mirror of which this site is not the primary. */
  | { code: "not_primary" };

export type VolumeRead =
  /** The caller may call `release` once, when done with the buffers, so that they are reused. */
  { ok: true; buffers: Buffer[]; release?: () => void } | { ok: false; fault: VolumeFault };
export type VolumeDone = { ok: true } | { ok: false; fault: VolumeFault };
export interface AllocationRun {
  readonly lengthBytes: number;
  readonly mapped: boolean;
}

export type VolumeAllocation =
  { ok: true; runs: readonly AllocationRun[] } | { ok: false; fault: VolumeFault };

/** The volumes and portals that a portal currently offers to initiators. */
export interface VolumeDirectory {
  /** Every volume that may be logged in to, sorted by name. */
  list(): VolumeInfo[];
  /** The volume by name; undefined when there is none. Opening is cheap and may be repeated. */
  open(name: string): Volume | undefined;
  /**
   * Lists every portal of the cluster with its "HOST:PORT" and portal group tag (the brick number).
   * A wildcard host stands for the address through which the initiator reached this machine.
   */
  portals(): { address: string; tag: number }[];
}

/** The volume and offset from which a copy reads. */
export interface CopySource {
  readonly uuid: string;
  readonly offsetBytes: number;
}
