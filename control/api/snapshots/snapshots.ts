import {
  type ClusterState,
  type JournalRecord,
  keptVolume,
  type SnapshotRecord,
  snapshotById,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { liveGrace } from "../../../brick/cluster/records/keep-rule.ts";
import {
  newestRecoveryPoint,
  oldestRecoveryPoint,
  recoveryPointCount,
} from "../../../brick/cluster/recovery-points.ts";
import type { SnapshotRequest } from "../../../brick/volume/attach/snapshot-taker.ts";
import { faultCodeOf } from "../../backup/store-fault.ts";
import { clockDifferenceMsMax } from "../../health/bricks/brick-problems.ts";
import type { CommandFault } from "../../state/command-result.ts";
import { bricksText } from "../../state/counted-text.ts";
import { coveredVolumes } from "../../state/schedules/coverage.ts";
import { schedulesOf } from "../../state/schedules/schedules.ts";
import { goneVolume } from "../../state/volumes/deletion-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { onlyMatch, Refusal, refusalOf } from "../admin/refusal.ts";
import { byName } from "../admin/views.ts";
import { knownTime, timeOf } from "../resources/fields.ts";
import type { Journal, Schedule, Snapshot } from "../resources/snapshot-resources.ts";
import { HistoryBytes } from "./history-bytes.ts";
import { timingView } from "./schedule-fields.ts";

/** Finds, takes and shows snapshots, schedules and journals for the routes. */

/** A snapshot's name or id. `volume` is needed if several volumes have one of that name. */
export interface SnapshotChoice {
  readonly name: string;
  readonly volume?: string | undefined;
}

export async function takeSnapshot(
  admin: Admin,
  id: string,
  name: string,
  uuids: string[],
  more: Partial<SnapshotRequest> = {},
) {
  const request = admin.scoped({ id, name, kind: "named", uuids, ...more } as const);
  const taken = await admin.node.volumes.snapshots.take(request);
  if (!taken.ok) throw refusalOf(taken.fault as CommandFault);
}

/** Finds a volume in use by its name or uuid, or by its uuid one whose snapshots were kept. */
export function volumeWithPast(admin: Admin, name: string): VolumeRecord {
  return goneVolume(admin.state, name) ?? admin.volume(name);
}

/** Resolves volume names to uuids, after bringing the cluster state up to date. */
export async function uuidsOf(admin: Admin, names: readonly string[]): Promise<string[]> {
  await admin.fresh();
  return names.map((name) => volumeWithPast(admin, name).uuid);
}

/** The snapshots of a volume, or of all volumes if none is named, from a fresh state. */
export async function snapshotsIn(admin: Admin, volume?: string): Promise<SnapshotRecord[]> {
  const [uuid] = await uuidsOf(admin, volume === undefined ? [] : [volume]);
  return admin.state.snapshots.filter(({ volumes }) => uuid === undefined || uuid in volumes);
}

export function isCalled({ name, id }: SnapshotRecord, given: string): boolean {
  return name === given || id === given;
}

/** Finds a snapshot in a fresh state. Refuses a name that fits none, or several. */
export async function chosenSnapshot(admin: Admin, choice: SnapshotChoice) {
  const all = await snapshotsIn(admin, choice.volume);
  return namedSnapshot(admin.state, all, choice);
}

export function namedSnapshot(
  state: ClusterState,
  among: readonly SnapshotRecord[],
  choice: SnapshotChoice,
): SnapshotRecord {
  const found = among.filter((snapshot) => isCalled(snapshot, choice.name));
  if (found.length === 0) throw new Refusal("not_found", `there is no snapshot ${choice.name}`);
  return onlySnapshot(state, choice, found);
}

/** The choice also fits a snapshot that has outlived an earlier volume of the same name. */
export function onlySnapshot(
  state: ClusterState,
  { name, volume }: SnapshotChoice,
  found: readonly SnapshotRecord[],
): SnapshotRecord {
  const isNamesake = (uuid: string) => goneVolume(state, uuid)?.name === (volume ?? "");
  const kept = state.snapshots.filter(
    (snapshot) => snapshot.name === name && Object.keys(snapshot.volumes).some(isNamesake),
  );
  return onlyMatch(name, "snapshot", [...new Set([...found, ...kept])], ({ id, volumes }) => {
    return `${id} of ${volumeNames(state, Object.keys(volumes))[0]}`;
  })!;
}

export function volumeNames(state: ClusterState, uuids: readonly string[]): string[] {
  const fateOf = (uuid: string) => (state.destroyed?.[uuid] ? "destroyed" : "deleted");
  const nameOf = (uuid: string) =>
    volumeByUuid(state, uuid)?.name ?? `${keptVolume(state, uuid)?.name ?? uuid} (${fateOf(uuid)})`;
  return uuids.map(nameOf).sort();
}

export async function showSnapshot(admin: Admin, id: string): Promise<Snapshot> {
  const snapshot = snapshotById(await admin.fresh(), id);
  if (snapshot === undefined) throw new Refusal("not_found", "the snapshot was deleted meanwhile");
  return (await snapshotViews(admin, [snapshot]))[0]!;
}

export async function snapshotViews(admin: Admin, snapshots: readonly SnapshotRecord[]) {
  if (snapshots.length === 0) return [];
  // The snapshots are those of this state. Their volumes may be gone once the bricks have answered.
  const { state } = admin;
  const bytes = await historyBytes(admin);
  return snapshots.map((snapshot): Snapshot => {
    const { id, name, takenMs, scheduled, lockedUntilMs, volumes } = snapshot;
    const lockedMs = lockedUntilMs - state.clusterTimeMs;
    return {
      id,
      name,
      takenAt: timeOf(takenMs),
      volumes: volumeNames(state, Object.keys(volumes)),
      members: membersOf(state, snapshot),
      labels: snapshot.labels,
      scheduled,
      lockedUntil: lockedMs > 0 ? timeOf(state.wallTimeMs + lockedMs) : undefined,
      onlyBytes: bytes.ofSnapshot(snapshot),
    };
  });
}

function membersOf(state: ClusterState, { volumes }: SnapshotRecord): Snapshot["members"] {
  const members = Object.entries(volumes).flatMap(([uuid, { sizeBytes }]) => {
    const volume = keptVolume(state, uuid);
    if (volume === undefined) return [];
    const destroyed = state.destroyed?.[uuid] && (true as const);
    const encrypted = volume.keyDomain !== undefined;
    return { uuid, name: volume.name, sizeBytes, encrypted, destroyed };
  });
  return members.sort(byName);
}

/** The schedules of these volumes, or all schedules if none is named. */
export async function scheduleViews(admin: Admin, names: readonly string[]): Promise<Schedule[]> {
  const wanted = await uuidsOf(admin, names);
  const { state } = admin;
  // A snapshot has the id of its selector schedule. Other schedules are known by their volumes.
  const newestMs = new Map(
    state.snapshots
      .filter(({ scheduled }) => scheduled)
      .flatMap(({ schedule, volumes, takenMs }) =>
        (schedule ? [schedule.id] : Object.keys(volumes)).map((key) => [key, takenMs]),
      ),
  );
  return schedulesOf(state).flatMap((schedule) => {
    const { selector, backup, keep } = schedule;
    const uuids = selector
      ? coveredVolumes(state, schedule).map(({ uuid }) => uuid)
      : schedule.uuids;
    if (backup || (names.length > 0 && !uuids.some((uuid) => wanted.includes(uuid)))) return [];
    const keys = selector ? [schedule.id] : uuids;
    const newestAt = knownTime(Math.max(...keys.map((key) => newestMs.get(key) ?? 0)));
    const volumes = volumeNames(state, uuids);
    return {
      ...(selector && { selector }),
      volumes,
      keep,
      ...timingView(admin, schedule),
      newestAt,
    };
  });
}

/** The journals of these volumes, or all journals if none is named. */
export async function journalViews(admin: Admin, names: readonly string[]): Promise<Journal[]> {
  const wanted = await uuidsOf(admin, names);
  if (Object.keys(admin.state.journals).length === 0) return [];
  const bytes = await historyBytes(admin);
  const { state } = admin;
  return Object.entries(state.journals)
    .filter(([uuid]) => names.length === 0 || wanted.includes(uuid))
    .map(([uuid, journal]) => ({
      volume: volumeNames(state, [uuid])[0]!,
      windowSeconds: journal.windowMs / 1000,
      everySeconds: journal.everyMs / 1000,
      graceEndsAt: graceEnd(state, journal),
      recoveryPoints: recoveryPointCount(journal),
      oldestAt: knownTime(1000 * (oldestRecoveryPoint(journal)?.wallS ?? 0)),
      newestAt: knownTime(1000 * (newestRecoveryPoint(journal)?.wallS ?? 0)),
      onlyBytes: bytes.ofJournal(uuid, journal),
    }));
}

function graceEnd(state: ClusterState, journal: JournalRecord): string | undefined {
  const grace = liveGrace(journal, state.clusterTimeMs);
  return grace && timeOf(state.wallTimeMs + grace.untilMs - state.clusterTimeMs);
}

async function historyBytes(admin: Admin): Promise<HistoryBytes> {
  const stats = await admin.stats();
  return new HistoryBytes(admin.state, stats.values());
}

/** Computes each volume's digest in the snapshot. This reads all data, and may take hours. */
export async function digestsOf(admin: Admin, { id, volumes }: SnapshotRecord) {
  const digests: { volume: string; digest: string }[] = [];
  for (const uuid of Object.keys(volumes)) {
    const digest = await admin.node.backups.digestOf(uuid, id).catch((error: Error) => {
      throw new Refusal(faultCodeOf(error), `the snapshot cannot be read now: ${error.message}`);
    });
    if (digest === null) throw new Refusal("not_found", "the snapshot was deleted meanwhile");
    digests.push({ volume: volumeNames(admin.state, [uuid])[0]!, digest });
  }
  return digests;
}

/**
 * A lock's length is counted from the leader's date, and cannot be corrected downwards. With a
 * wrong date it would end too early or too late, so most bricks must agree with that date.
 */
export async function requireAgreedDate(admin: Admin): Promise<void> {
  const stats = await admin.stats();
  const leader = admin.node.control.leader();
  const leaderMs = stats.get(leader)?.wallMs;
  if (leaderMs === undefined) {
    const message = "cannot lock a snapshot now: the leader has not told its date; try again";
    throw new Refusal("unavailable", message);
  }
  const differing = [...stats]
    .filter(([, { wallMs }]) => Math.abs(wallMs - leaderMs) > clockDifferenceMsMax)
    .map(([number]) => number);
  if (2 * differing.length < stats.size) return;
  const message = `cannot lock a snapshot now: the clock of the leader, brick ${leader}, says ${timeOf(leaderMs)}, unlike that of ${bricksText(differing)}; synchronize the clocks by NTP`;
  throw new Refusal("conflict", message);
}
