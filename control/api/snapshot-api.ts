import type { KeepRule } from "../../brick/cluster/keep-rule.ts";
import type { AdminReply, VolumeSummary } from "./api.ts";

/** Snapshots, clones, rollback and journals in the administration interface. */

export interface SnapshotSummary {
  id: string;
  name: string;
  /** Wall clock, milliseconds since 1970. */
  takenMs: number;
  /** A schedule took it, and will delete it. */
  scheduled: boolean;
  /** Wall clock before which nobody can delete it; 0: it can be deleted. */
  lockedUntilMs: number;
  /** The names that its volumes have now. */
  volumes: string[];
  /** Bytes before copies that its deletion would free; -1: not known now. */
  onlyBytes: number;
}

export interface ScheduleSummary {
  volumes: string[];
  /** As in "hourly=48,daily=14". */
  keep: string;
  /** Wall clock of its newest snapshot; 0: there is none yet. */
  takenMs: number;
}

/** The recovery points of a volume to which it can go back besides its snapshots. */
export interface JournalSummary {
  volume: string;
  /** How far back it shall reach, and the least time between two recovery points. */
  windowMs: number;
  everyMs: number;
  recoveryPointCount: number;
  /** Wall clock of the oldest and the newest recovery point; 0: there is none. */
  oldestMs: number;
  newestMs: number;
  /** Bytes before copies that its end would free; -1: not known now. */
  onlyBytes: number;
}

export interface PastSummary {
  /** Newest first. */
  snapshots: SnapshotSummary[];
  schedules: ScheduleSummary[];
  journals: JournalSummary[];
}

/** A state of a volume in the past: a snapshot's, or the newest one at or before a time. */
export interface PastChoice {
  /** The snapshot's name; "": `atMs` counts. */
  snapshot: string;
  /** Wall clock, milliseconds since 1970. */
  atMs: number;
}

/** A volume that begins again as it was once. */
export interface FromPast {
  volume: VolumeSummary;
  /** Wall clock of the state that was taken. */
  takenMs: number;
  /** For a rollback: the snapshot that undoes it; otherwise "". */
  undo: string;
}

/** What a snapshot's name refers to; `volume` is needed if several volumes have one of the name. */
export interface SnapshotChoice {
  name: string;
  /** "": any. */
  volume: string;
}

/** Neighbouring grains of a volume that have changed alike. */
export interface ChangedRange {
  offsetBytes: number;
  lengthBytes: number;
  /** False: it reads as zeros now. */
  hasData: boolean;
}

export interface ChangedRanges {
  volumeBytes: number;
  ranges: ChangedRange[];
  /** Where to go on; -1: this is all. */
  nextBytes: number;
}

export interface SnapshotDigest {
  volume: string;
  /** 64 hex digits. */
  digest: string;
}

export interface SnapshotBackend {
  /** `id`: 32 hex digits; the same id is the same snapshot. */
  create(
    id: string,
    name: string,
    volumes: readonly string[],
  ): Promise<AdminReply<SnapshotSummary>>;
  /** `volume`: "" for all. */
  list(volume: string): Promise<AdminReply<PastSummary>>;
  /** Answers what the snapshot was. */
  delete(choice: SnapshotChoice): Promise<AdminReply<SnapshotSummary>>;
  lock(choice: SnapshotChoice, untilMs: number): Promise<AdminReply<SnapshotSummary>>;
  /**
   * The digests that backups of it have, which prove its content. All data are read for them, and
   * that may take hours.
   */
  digests(choice: SnapshotChoice): Promise<AdminReply<{ digests: SnapshotDigest[] }>>;
  /** null: no more snapshots by themselves. */
  schedule(volumes: readonly string[], keep: KeepRule | null): Promise<AdminReply<PastSummary>>;
  clone(
    source: string,
    name: string,
    from: PastChoice,
    readOnly: boolean,
  ): Promise<AdminReply<FromPast>>;
  /** `force`: even while initiators use it. */
  rollback(name: string, to: PastChoice, force: boolean): Promise<AdminReply<FromPast>>;
  /** null: the volume keeps no journal any more. */
  journal(
    name: string,
    rule: { windowMs: number; everyMs: number } | null,
  ): Promise<AdminReply<PastSummary>>;
  /**
   * What a volume has in the snapshot and had not in the older one `since`, from a byte on. "": no
   * older one, so all data are listed.
   */
  changes(
    choice: SnapshotChoice,
    since: string,
    fromBytes: number,
  ): Promise<AdminReply<ChangedRanges>>;
  read(
    choice: SnapshotChoice,
    offsetBytes: number,
    lengthBytes: number,
  ): Promise<AdminReply<Buffer>>;
}
