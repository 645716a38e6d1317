import { type ClusterState, replicasWanted } from "../brick/cluster/cluster-state.ts";
import { areBricksFull } from "../brick/cluster/space/verdict.ts";
import type { Platform } from "../brick/platform/platform.ts";
import type { SnapshotRequest, SnapshotTaken } from "../brick/volume/attach/snapshot-taker.ts";
import {
  backupObstacles,
  backupSnapshotsDue,
  backupSnapshotsGivenUp,
} from "./planning/backup-planner.ts";
import { isTrimDue, recoveryPointsDue } from "./planning/journal-planner.ts";
import { backupsDue, periodsDue, snapshotsDue } from "./planning/schedule-planner.ts";
import { backupFaultMax } from "./state/backups/backup-schema.ts";
import { isGarbageUncounted } from "./state/bricks/free-space.ts";
import type { Command } from "./state/commands.ts";
import { snapshotsExpired } from "./state/schedules/expiry.ts";
import { abandonedSnapshots } from "./state/snapshots/snapshot-commands.ts";
import { snapshotIdsMax, snapshotVolumesMax } from "./state/snapshots/snapshot-schema.ts";

/** Takes a snapshot, from `beginSnapshot` to `endSnapshot`. */
export type TakeSnapshot = (request: SnapshotRequest) => Promise<SnapshotTaken>;

/** The failure that a brick returns while it is not yet able to take snapshots. */
export const snapshotNotTaken: SnapshotTaken = {
  ok: false,
  fault: { code: "unavailable", message: "the brick that should take the snapshot is starting" },
};

/** A snapshot request. An id is generated if it has none. */
type Wanted = Omit<SnapshotRequest, "id"> & { readonly id?: string };

interface SnapshotKeeperDeps {
  readonly platform: Platform;
  state(): ClusterState;
  /** The cluster's time by the leader's clock. */
  timeMs(): number;
  /** The cluster's date; null while it is unknown. */
  dateMs(): number | null;
  /** Volumes that were changed since their newest recovery point, by uuid. */
  changed(): ReadonlySet<string>;
  /** Commits a command, unless it would be refused. */
  decide(command: Command): void;
  readonly takeSnapshot: TakeSnapshot;
}

/** Delay before a failed scheduled or backup snapshot is retried. */
const scheduleAgainMs = 60_000;
/** A brick's space report may lag a change of its shards by this much. */
const reportsLateMs = 3000;
/** The most snapshots that the leader takes concurrently. */
const takesMax = 16;
/** The concurrency limit for retries of recovery points, and for queued snapshots. */
const takesAloneMax = takesMax / 2;
/** Interval between scans for expired snapshots. */
const tidyEveryMs = 60_000;
/** The most journals scanned per `review` call, so that large journals do not stall the leader. */
const journalsAtOnce = 8;

/** The Raft leader's automatic snapshots: schedules, backups, recovery points and expiry. */
export class SnapshotKeeper {
  readonly #deps: SnapshotKeeperDeps;
  /** Volumes in a snapshot that is being taken. */
  readonly #busy = new Set<string>();
  /** Volumes whose scheduled snapshot failed recently, and that wait for the retry. */
  readonly #paused = new Set<string>();
  /** Backup runs whose snapshot failed recently, by id. */
  readonly #pausedRuns = new Set<string>();
  /**
   * Volumes whose last recovery point failed. Each gets its next one separately, because one
   * failing volume fails the snapshot for the whole group.
   */
  readonly #alone = new Set<string>();
  #takes = 0;
  /** Since when the bricks' garbage figures have been complete; null while they are incomplete. */
  #countedSinceMs: number | null = null;
  #tidiedMs = Number.NEGATIVE_INFINITY;
  /** The uuid of the journal that was scanned last. */
  #lastScanned = "";

  constructor(deps: SnapshotKeeperDeps) {
    this.#deps = deps;
  }

  /** Takes and deletes the automatic snapshots that are due. Call it about once a second. */
  review(): void {
    const { decide, platform, timeMs, dateMs } = this.#deps;
    const state = this.#deps.state();
    for (const command of abandonedSnapshots(state, timeMs())) decide(command);
    const wallMs = dateMs();
    if (wallMs === null) return;
    // Backups come first, because tenants can keep every turn busy with their schedules.
    this.#followBackups(state, wallMs);
    this.#followSchedules(state, wallMs);
    this.#followJournals(state);
    this.#makeSpace(state);
    this.#trimJournals(state);
    const nowMs = platform.clock.nowMs();
    if (nowMs - this.#tidiedMs < tidyEveryMs) return;
    this.#tidiedMs = nowMs;
    const expired = snapshotsExpired(state);
    const ids = expired.slice(0, snapshotIdsMax);
    if (ids.length > 0) decide({ type: "deleteSnapshots", ids, why: "expired" });
  }

  /** Drops the snapshots of finished backups if writes lack space even after counting garbage. */
  #makeSpace(state: ClusterState): void {
    const { decide, timeMs } = this.#deps;
    const nowMs = timeMs();
    this.#countedSinceMs = isGarbageUncounted(state) ? null : (this.#countedSinceMs ?? nowMs);
    const isCounted = nowMs - (this.#countedSinceMs ?? nowMs) >= reportsLateMs;
    if (!isCounted && !areBricksFull(state, replicasWanted(state))) return;
    const givenUp = backupSnapshotsGivenUp(state).slice(0, snapshotIdsMax);
    if (givenUp.length > 0) decide({ type: "deleteSnapshots", ids: givenUp, why: "space" });
  }

  #followSchedules(state: ClusterState, wallMs: number): void {
    const { prng } = this.#deps.platform;
    for (const command of periodsDue(state, wallMs)) this.#deps.decide(command);
    const wanted = snapshotsDue(state, wallMs);
    if (wanted.length === 0) return;
    // The start is random, so that many volumes that keep failing cannot take every turn.
    const first = Math.floor(prng.unit() * wanted.length);
    for (const due of [...wanted.slice(first), ...wanted.slice(0, first)]) {
      this.#takeScheduled(due, due.schedule === undefined ? takesMax : takesAloneMax);
    }
  }

  #takeScheduled(due: Omit<Wanted, "kind">, atOnceMax: number): void {
    const { uuids } = due;
    if (uuids.some((uuid) => this.#paused.has(uuid))) return;
    this.#take({ ...due, kind: "scheduled" }, atOnceMax, ({ ok }) => {
      if (ok) return;
      for (const uuid of uuids) this.#paused.add(uuid);
      this.#deps.platform.clock.after(scheduleAgainMs, () => {
        for (const uuid of uuids) this.#paused.delete(uuid);
      });
    });
  }

  /** Starts the backup runs that are due, and takes the snapshots that they need. */
  #followBackups(state: ClusterState, wallMs: number): void {
    const { decide, platform } = this.#deps;
    for (const due of backupsDue(state, wallMs)) {
      const [id, snapshot] = [this.#newId(), this.#newId()];
      decide({ type: "beginBackup", id, snapshot, ...due, scheduled: true });
    }
    for (const { run, id, name, uuids } of backupSnapshotsDue(state, wallMs)) {
      if (uuids.length === 0) decide({ type: "endBackup", id: run, backups: [], sentBytes: 0 });
      else if (!this.#pausedRuns.has(run)) {
        this.#take({ id, name, kind: "backup", uuids }, takesMax, (taken) => {
          if (!taken.ok && this.#skipObstacles(run)) return;
          const fault = taken.ok ? "" : taken.fault.message.slice(0, backupFaultMax);
          decide({ type: "noteBackupFault", id: run, fault });
          if (taken.ok) return;
          this.#pausedRuns.add(run);
          platform.clock.after(scheduleAgainMs, () => this.#pausedRuns.delete(run));
        });
      }
    }
  }

  /** From its second failure on, a run goes on without the volumes that cause it. True if so. */
  #skipObstacles(id: string): boolean {
    const state = this.#deps.state();
    const run = state.backupRuns[id];
    if (!run?.fault || run.snapshot in state.pendingSnapshots) return false;
    const obstacles = backupObstacles(state, run.uuids);
    for (const obstacle of obstacles) this.#deps.decide({ type: "skipBackup", id, ...obstacle });
    return obstacles.length > 0;
  }

  #followJournals(state: ClusterState): void {
    const { timeMs, changed } = this.#deps;
    const due = recoveryPointsDue(state, { nowMs: timeMs(), changed: changed() });
    const free = due.filter((uuid) => !this.#busy.has(uuid));
    const together = free.filter((uuid) => !this.#alone.has(uuid));
    for (let at = 0; at < together.length; at += snapshotVolumesMax) {
      this.#takeRecoveryPoint(together.slice(at, at + snapshotVolumesMax), takesMax);
    }
    for (const uuid of free) {
      if (this.#alone.has(uuid)) this.#takeRecoveryPoint([uuid], takesAloneMax);
    }
  }

  #takeRecoveryPoint(uuids: readonly string[], atOnceMax: number): void {
    this.#take({ name: "", kind: "recoveryPoint", uuids }, atOnceMax, ({ ok }) => {
      for (const uuid of uuids) {
        if (ok) this.#alone.delete(uuid);
        else this.#alone.add(uuid);
      }
    });
  }

  #newId(): string {
    return this.#deps.platform.prng.fill(Buffer.alloc(16)).toString("hex");
  }

  #take(wanted: Wanted, atOnceMax: number, done: (taken: SnapshotTaken) => void): void {
    const { uuids } = wanted;
    if (this.#takes >= atOnceMax || uuids.some((uuid) => this.#busy.has(uuid))) return;
    this.#takes += 1;
    for (const uuid of uuids) this.#busy.add(uuid);
    const { id = this.#newId() } = wanted;
    void this.#deps.takeSnapshot({ ...wanted, id }).then((taken) => {
      this.#takes -= 1;
      for (const uuid of uuids) this.#busy.delete(uuid);
      done(taken);
    });
  }

  /** Trims the journals of idle volumes. Others are trimmed with each new recovery point. */
  #trimJournals(state: ClusterState): void {
    const all = Object.keys(state.journals);
    const from = all.indexOf(this.#lastScanned) + 1;
    const some = [...all.slice(from), ...all.slice(0, from)].slice(0, journalsAtOnce);
    this.#lastScanned = some.at(-1) ?? "";
    const nowMs = this.#deps.timeMs();
    const uuids = some.filter((uuid) => isTrimDue(state.journals[uuid]!, nowMs));
    if (uuids.length > 0) this.#deps.decide({ type: "trimJournals", uuids, beforeMs: 0 });
  }
}
