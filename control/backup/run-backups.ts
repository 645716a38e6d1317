import { protection as protectionSchema } from "../../brick/backup/backup-record.ts";
import { oversizeText } from "../../brick/backup/digest.ts";
import type { KnownSeries } from "../../brick/backup/series.ts";
import { isRefusal, StoreError } from "../../brick/backup/store/backup-store.ts";
import type {
  BackupReport,
  BackupRunDone,
  BackupWorker,
  VolumeToBackUp,
} from "../../brick/backup/worker/backup-worker.ts";
import { backupsInUse } from "../../brick/cluster/backups-in-use.ts";
import {
  type ClusterState,
  keptVolume,
  type SnapshotRecord,
  snapshotById,
} from "../../brick/cluster/cluster-state.ts";
import {
  type BackupRunRecord,
  newestBackup,
  type RepositoryRecord,
  repositoryById,
  workKeyOf,
} from "../../brick/cluster/records/backups.ts";
import type { SnapshotSource } from "../../brick/cluster/snapshot-source.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import { backoffMs, pauseFor } from "../../brick/platform/pause.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { SnapshotFault } from "../../brick/volume/snapshot/snapshot-fault.ts";
import { backupFaultMax } from "../state/backups/backup-schema.ts";
import type { CommandResult } from "../state/command-result.ts";
import type { Command } from "../state/commands.ts";
import { selectorScheduleById } from "../state/schedules/coverage.ts";
import { idsByVolume } from "./backup-counts.ts";
import { expireAndCount } from "./expire-backups.ts";
import type { RepositoryKeys } from "./repository-keys.ts";
import { storeFaultText } from "./store-fault.ts";

export interface BackupRunnerDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly self: BrickNumber;
  readonly worker: BackupWorker;
  readonly keys: RepositoryKeys;
  state(): ClusterState;
  /** Resolves to true once `state` is current, or to false if no leader answers. */
  refresh(): Promise<boolean>;
  submit(command: Command): Promise<CommandResult>;
  /** Returns null if the volume has no such snapshot. */
  openSnapshot(choice: {
    readonly snapshot: string;
    readonly volume: string;
    readonly older: string;
  }): OpenSnapshot | null;
}

export interface OpenSnapshot extends SnapshotSource {
  /** Whether the snapshot still exists, which proves that all reads from it were valid. */
  confirm(): Promise<boolean>;
}

/** A backup run in progress on this brick. */
interface Active {
  readonly run: BackupRunRecord;
  readonly workKey: string;
  readonly begunMs: number;
  readonly abort: AbortController;
  /** The latest progress report for each volume, by uuid. */
  readonly reports: Map<string, BackupReport>;
  /** Why volumes cannot be backed up from this snapshot, by uuid. */
  readonly unfit: Map<string, string>;
}

interface Pause {
  /** The number of failed attempts. */
  readonly failures: number;
  readonly untilMs: number;
}

/** One brick backs up to at most this many repositories at a time. */
const repositoriesAtOnce = 2;
/** A run counts towards that limit only for this long, so that slow stores starve no other. */
const turnMs = 10 * 60_000;
/** A failed run is retried after this delay, which doubles with each failure. */
const retryMsMin = 10_000;
const retryMsMax = 2 * 60_000;
/** A backup's earlier error is cleared from the cluster state once a retry has run this long. */
const clearFaultAfterMs = 60_000;
/** The delay before a run's result is submitted again while the cluster is unavailable. */
const submitAgainMs = 1000;

/**
 * Runs the backups to the repositories that this brick serves, one at a time per repository. A run
 * stays in the cluster state until its backups are durable, so after a failover the next brick
 * resumes it.
 */
export class BackupRunner {
  readonly #deps: BackupRunnerDeps;
  /** The backups in progress, keyed by repository id. */
  readonly #active = new Map<string, Active>();
  /** Runs that must not start now because they failed or have just completed, by id. */
  readonly #pauses = new Map<string, Pause>();
  /** Bytes sent since this brick started, by volume uuid and repository id. */
  readonly sentBytes = new Map<string, number>();
  readonly #loop: Worker;

  constructor(deps: BackupRunnerDeps) {
    this.#deps = deps;
    this.#loop = deps.workers.add("backups", () => this.#review(), null);
  }

  /** The progress of the active runs, one report per volume. */
  get reports(): readonly (BackupReport & { readonly repository: string })[] {
    return [...this.#active].flatMap(([repository, { reports }]) =>
      [...reports.values()].map((report) => ({ ...report, repository })),
    );
  }

  /** Starts and aborts runs to match the cluster state. Call it after each state change. */
  review(): void {
    this.#loop.wake();
  }

  #review(): number | null {
    const state = this.#deps.state();
    for (const { run, abort, workKey } of this.#active.values()) {
      const hasMoved = workKey !== workKeyOf(repositoryById(state, run.repository));
      if (hasMoved || !this.#isOurs(state, run)) abort.abort();
      if (hasMoved) this.#active.delete(run.repository);
    }
    for (const id of this.#pauses.keys()) {
      if (state.backupRuns[id] === undefined) this.#pauses.delete(id);
    }
    const nowMs = this.#deps.platform.clock.nowMs();
    const waiting = Object.values(state.backupRuns)
      .filter((run) => (this.#pauses.get(run.id)?.untilMs ?? 0) <= nowMs)
      .sort((a, b) => a.begunMs - b.begunMs);
    const dueMs = [...this.#pauses.values()].map(({ untilMs }) => untilMs - nowMs);
    for (const run of waiting) {
      const isFree =
        this.#busyCount(state) < repositoriesAtOnce && !this.#active.has(run.repository);
      const snapshot = snapshotById(state, run.snapshot);
      if (snapshot === undefined || !this.#isOurs(state, run)) continue;
      if (isFree) void this.#begin(run, repositoryById(state, run.repository)!, snapshot);
      // No state change tells that a store hangs or a turn is over, so a waiting run checks again.
      else if (!this.#active.has(run.repository)) dueMs.push(retryMsMin);
    }
    const pauseMs = Math.min(...dueMs.filter((ms) => ms > 0));
    return Number.isFinite(pauseMs) ? Math.ceil(pauseMs) : null;
  }

  close(): void {
    this.#loop.stop();
    for (const { abort } of this.#active.values()) abort.abort();
  }

  /** Counts the runs whose turn it is. Those whose store hangs do not count. */
  #busyCount(state: ClusterState): number {
    const { platform, worker } = this.#deps;
    return [...this.#active].filter(([id, { begunMs }]) => {
      const repository = repositoryById(state, id);
      const isRecent = platform.clock.nowMs() - begunMs < turnMs;
      return isRecent && repository !== undefined && worker.troubles.of(repository, "hang") === "";
    }).length;
  }

  #isOurs(state: ClusterState, { id, repository }: BackupRunRecord): boolean {
    const record = repositoryById(state, repository);
    const isKnown = record !== undefined && state.backupRuns[id] !== undefined;
    return isKnown && workerBrickOf(state, record) === this.#deps.self;
  }

  async #begin(
    run: BackupRunRecord,
    repository: RepositoryRecord,
    snapshot: SnapshotRecord,
  ): Promise<void> {
    const begunMs = this.#deps.platform.clock.nowMs();
    const abort = new AbortController();
    const workKey = workKeyOf(repository);
    const active: Active = { run, workKey, begunMs, abort, reports: new Map(), unfit: new Map() };
    this.#active.set(run.repository, active);
    const about = { repository: repository.name, snapshot: snapshot.name };
    try {
      // The state of a brick that was frozen or has just started may list a run that has ended.
      if (!(await this.#deps.refresh())) throw new Error("the cluster has no leader");
      if (!this.#isOurs(this.#deps.state(), run)) return;
      this.#deps.platform.trace("backup.begun", about);
      const done = await this.#loop.during(this.#backup(active, repository, snapshot));
      this.#loop.noteProgress(run.id);
      this.#deps.platform.trace("backup.stored", { ...about, sentBytes: done.sentBytes });
      const before = this.#deps.state();
      if (!(await this.#end(active, done))) return;
      // This brick's copy of the state may still list the run, so keep it from starting again.
      this.#pauses.set(run.id, { failures: 0, untilMs: Number.POSITIVE_INFINITY });
      await this.#expire(run, repository, done, before);
    } catch (error) {
      const why = storeFaultText(error, repository.address, this.#deps.self);
      if (!abort.signal.aborted) this.#loop.noteError(`${repository.name}: ${why}`, error, run.id);
      const failures = this.#tryLater(run);
      const fault = error instanceof StoreError ? error.fault : undefined;
      this.#deps.platform.trace("backup.failed", { ...about, failures, fault });
      if (active.unfit.size > 0) await this.#giveUp(active);
      else if (!active.abort.signal.aborted) this.#noteFailure(run, error, failures);
    } finally {
      if (this.#active.get(run.repository) === active) this.#active.delete(run.repository);
      this.#deps.platform.clock.soon(() => this.review());
    }
  }

  async #backup(
    active: Active,
    repository: RepositoryRecord,
    snapshot: SnapshotRecord,
  ): Promise<BackupRunDone> {
    const { worker, keys, state } = this.#deps;
    const access = keys.accessTo(repository);
    if (access === null) throw new Error("this brick lacks the key of the repository");
    const opened = this.#volumesOf(active, snapshot);
    for (const { uuid, source } of opened) {
      const fault = oversizeText(source.sizeBytes);
      if (fault !== null) active.unfit.set(uuid, fault);
    }
    if (active.unfit.size > 0) throw new Error("a volume is too large");
    const { id, name, takenMs, clusterMs, volumes } = snapshot;
    return worker.run(access, {
      clusterId: state().clusterId,
      snapshot: { id, name, takenMs, clusterMs, volumeCount: Object.keys(volumes).length },
      isScheduled: active.run.scheduled,
      schedule: active.run.schedule,
      rateBytes: repository.rateBytes,
      volumes: opened,
      report: (report) => this.#report(active, report),
      confirm: async () => {
        const answers = await Promise.all(opened.map(({ source }) => source.confirm()));
        return answers.every((exists) => exists);
      },
      signal: active.abort.signal,
    });
  }

  /** Opens each volume of the snapshot, for an incremental backup where possible. */
  #volumesOf(
    active: Active,
    { id, volumes }: SnapshotRecord,
  ): (VolumeToBackUp & { readonly source: OpenSnapshot })[] {
    const state = this.#deps.state();
    const { repository, uuids } = active.run;
    return uuids
      .filter((uuid) => volumes[uuid] !== undefined)
      .map((uuid) => {
        const last = newestBackup(state, uuid, repository);
        const isThere =
          last !== undefined && !last.isNoBase && snapshotById(state, last.snapshot) !== undefined;
        const older = isThere ? last.snapshot : "";
        const opened = this.#deps.openSnapshot({ snapshot: id, volume: uuid, older });
        if (opened === null) throw new Error("the snapshot was deleted");
        const source = watched(opened, ({ code, message }) => {
          // With one copy, a volume is unavailable for as long as any brick is down.
          const isHoldingUp = uuids.length > 1 && keptVolume(state, uuid)?.copies === 1;
          const isRetry = this.#pauses.has(active.run.id);
          if (code === "lost" || (isHoldingUp && isRetry)) active.unfit.set(uuid, message);
        });
        const { name = uuid, project, labels } = keptVolume(state, uuid) ?? {};
        const { takenMs } = volumes[uuid]!;
        const [base, known] = [isThere ? last.digest : "", knownSeries(state, active.run, uuid)];
        const protection = hasFeature(state, "keptCopies")
          ? protectionSchema.safeParse(keptVolume(state, uuid)).data
          : undefined;
        return { uuid, name, project, labels, protection, takenMs, base, known, source };
      });
  }

  #report(active: Active, report: BackupReport): void {
    active.reports.set(report.uuid, report);
    if (report.sentBytes > 0) this.#loop.noteProgress(active.run.id);
    const { run, begunMs } = active;
    const isLasting = this.#deps.platform.clock.nowMs() - begunMs >= clearFaultAfterMs;
    const isKnown = this.#deps.state().backupRuns[run.id] !== undefined;
    if (isLasting && isKnown && report.sentBytes > 0) this.#note(run, "");
  }

  /**
   * Records the durable backups in the cluster state, and retries while the cluster is unavailable.
   * Returns false if the run is aborted first, as when another brick takes it over.
   */
  async #end({ run, abort }: Active, { backups, sentBytes }: BackupRunDone): Promise<boolean> {
    for (const { uuid } of backups) {
      const key = `${uuid} ${run.repository}`;
      const share = Math.round(sentBytes / backups.length);
      this.sentBytes.set(key, (this.sentBytes.get(key) ?? 0) + share);
    }
    const hasSeries = hasFeature(this.#deps.state(), "keptHistory");
    while (!abort.signal.aborted) {
      const command = {
        type: "endBackup",
        id: run.id,
        backups: hasSeries ? backups : backups.map(({ uuid, digest }) => ({ uuid, digest })),
        sentBytes,
      } as const;
      const result = await this.#deps.submit(command);
      if (result.ok || result.fault.code !== "unavailable") return true;
      await pauseFor(this.#deps.platform.clock, submitAgainMs);
    }
    return false;
  }

  /**
   * Takes the volumes out of the run that no retry would help. The next run takes a new snapshot,
   * in which hosts may have overwritten a lost range.
   */
  async #giveUp({ run: { id }, unfit }: Active): Promise<void> {
    for (const [uuid, why] of unfit) {
      const fault = why.slice(0, backupFaultMax);
      await this.#deps.submit({ type: "skipBackup", id, uuid, fault });
    }
  }

  /** Deletes the backups that the schedule's retention rule does not keep, and counts the rest. */
  async #expire(
    run: BackupRunRecord,
    repository: RepositoryRecord,
    done: BackupRunDone,
    before: ClusterState,
  ): Promise<void> {
    const { state, submit, keys, worker } = this.#deps;
    const access = keys.accessTo(repository);
    if (access === null) return;
    const retention = retentionOf(state(), run);
    const known = seriesAfter(state(), run, done);
    const expire =
      retention &&
      ((only?: readonly string[]) => {
        const used = [...backupsInUse(state(), repository.id).keys()];
        const { clusterId, clusterTimeMs: nowMs, wallTimeMs: dateMs } = state();
        const uuids = retention.uuids.filter((uuid) => uuid in known);
        const kept = { ...retention, clusterId, uuids, known, nowMs, dateMs, used, only };
        return worker.expire(access, kept);
      });
    const list = async () => {
      const idsOf = idsByVolume(state(), await worker.list(access));
      return Object.keys(known).map((uuid) => ({ uuid, found: idsOf(uuid), due: [] }));
    };
    try {
      await expireAndCount({ state, submit, expire, list }, run, before);
    } catch (error) {
      // The next backup retries, and some repositories forbid deletes on purpose.
      const why = storeFaultText(error, repository.address, this.#deps.self);
      const text = `old backups in ${repository.name} cannot be expired: ${why}`;
      this.#loop.noteError(text, error, run.id);
      this.#deps.platform.log(`backups: ${text}`, "warn");
    }
  }

  /** Schedules a retry, and returns how often the run has failed on this brick. */
  #tryLater({ id }: BackupRunRecord): number {
    const { clock } = this.#deps.platform;
    const failures = (this.#pauses.get(id)?.failures ?? 0) + 1;
    const delayMs = backoffMs(failures, retryMsMin, retryMsMax);
    this.#pauses.set(id, { failures, untilMs: clock.nowMs() + delayMs });
    return failures;
  }

  #noteFailure(run: BackupRunRecord, error: unknown, failures: number): void {
    // A transient error is reported only from the second failure on.
    const isLasting = isRefusal(error);
    if (failures === 1 && !isLasting) return;
    const { state, self } = this.#deps;
    const address = repositoryById(state(), run.repository)?.address ?? "";
    this.#note(run, storeFaultText(error, address, self).slice(0, backupFaultMax));
  }

  #note({ id }: BackupRunRecord, fault: string): void {
    if (this.#deps.state().backupRuns[id]?.fault === fault) return;
    void this.#deps.submit({ type: "noteBackupFault", id, fault });
  }
}

/** The retention to apply after a run, if its volumes have a schedule. */
function retentionOf(state: ClusterState, { repository, schedule, uuids }: BackupRunRecord) {
  if (schedule !== undefined) {
    const { keep, grace, calendar } = selectorScheduleById(state, schedule, repository) ?? {};
    return (
      keep && { uuids, keep, schedule, ...(grace && { grace }), ...(calendar && { calendar }) }
    );
  }
  return state.backupSchedules.find(
    (other) => other.repository === repository && other.uuids.some((uuid) => uuids.includes(uuid)),
  );
}

function knownSeries(state: ClusterState, run: BackupRunRecord, uuid: string): KnownSeries {
  const newest = newestBackup(state, uuid, run.repository);
  const unrecorded = [...(repositoryById(state, run.repository)?.abandoned ?? []), run.snapshot];
  return { firstSequence: newest?.fork?.firstSequence ?? 0, newest, unrecorded };
}

/** The series of the run's volumes, by uuid. `state` need not have the end of the run yet. */
function seriesAfter(state: ClusterState, run: BackupRunRecord, { backups }: BackupRunDone) {
  const newest = { snapshot: run.snapshot, takenMs: 0 };
  const unrecorded = repositoryById(state, run.repository)?.abandoned ?? [];
  return Object.fromEntries(
    backups.map(({ uuid, firstSequence = knownSeries(state, run, uuid).firstSequence }) => [
      uuid,
      { firstSequence, newest, unrecorded },
    ]),
  );
}

/** Wraps a snapshot so that `failed` is called when it cannot be read. */
function watched(source: OpenSnapshot, failed: (fault: SnapshotFault) => void): OpenSnapshot {
  const watch = <Value>(answer: Promise<Value>): Promise<Value> => {
    answer.catch((error: unknown) => {
      if (error instanceof SnapshotFault) failed(error);
    });
    return answer;
  };
  return {
    sizeBytes: source.sizeBytes,
    look: (...asked) => watch(source.look(...asked)),
    stretchAt: (...asked) => watch(source.stretchAt(...asked)),
    read: (grains) => watch(source.read(grains)),
    confirm: () => source.confirm(),
  };
}
