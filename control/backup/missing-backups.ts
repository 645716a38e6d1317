import { isDeepStrictEqual } from "node:util";
import { backupIdStart } from "../../brick/backup/backup-record.ts";
import type { FoundBackup } from "../../brick/backup/found-backup.ts";
import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import { type ClusterState, keptVolume } from "../../brick/cluster/cluster-state.ts";
import {
  type BackedUpRecord,
  countAfter,
  damagedIdDigits,
  damagedIdsMax,
  repositoryById,
  workKeyOf,
} from "../../brick/cluster/records/backups.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import type { CommandOf } from "../state/commands.ts";
import { countCommand, foundCount, gapCommand, goneCount, idsByVolume } from "./backup-counts.ts";
import { claimsAmong } from "./foreign-claims.ts";
import type { SealedRepository } from "./repository-keys.ts";

/**
 * The cluster state remembers each volume's newest backup. A store can drop that backup and look
 * sound, so verification compares the two. Status must not call a backup good once it is gone.
 * The ids of earlier backups are not remembered, so those that went with it are named by time.
 * Their number is, which shows a gap among them.
 */

export interface VerifyDeps {
  readonly worker: Pick<BackupWorker, "verify">;
  state(): ClusterState;
  submit(
    command: CommandOf<"noteBackupGone" | "noteRepository" | "noteAlteration" | "countBackups">,
  ): Promise<unknown>;
}

/**
 * Verifies the next share of a repository's data, and records the result in the cluster state.
 * Rejects if it has moved since `repository`, which must be the record that `access` came from.
 */
export async function verifyRepository(
  { worker, state, submit }: VerifyDeps,
  repository: SealedRepository,
  access: RepositoryAccess,
  share: number,
): Promise<{ readBytes: number; damaged: (FoundBackup & { goneAfterMs?: number })[] }> {
  // A backup that completes or expires meanwhile is in only one of the two states.
  const before = new Set(state().backedUp.map(idStartOf));
  const recordsBefore = state().backedUp;
  const { id } = repository;
  const { alteration } = repositoryById(state(), id) ?? {};
  const workKey = workKeyOf(repository);
  const day = Math.floor(state().wallTimeMs / 86_400_000);
  const from = repositoryById(state(), id)?.checkedTo ?? (day * share) % 1;
  // No listing of its own: a store could show there what it has kept out of the verification.
  const { checked: found, ...verified } = await worker.verify(access, share, from);
  if (workKey !== workKeyOf(repositoryById(state(), id))) {
    throw new Error("the repository was moved or forgotten meanwhile");
  }
  const gone = state().backedUp.filter((known) => {
    const start = idStartOf(known);
    const isListed = found.some(({ backup }) => backup.startsWith(start));
    return known.repository === id && before.has(start) && !isListed;
  });
  const vanished = gone.map((known) => {
    const goneAfterMs = goneCommand(state(), known, found).older?.takenMs ?? 0;
    return { ...describe(state(), known), goneAfterMs };
  });
  const damaged = [...verified.damaged, ...vanished];
  const isListed = damaged.length > 0 && damaged.length <= damagedIdsMax;
  const read = hasFeature(state(), "keptHistory") && {
    checkedTo: (from + share) % 1,
    hasForeignClaims: claimsAmong(found, state().clusterId).foreignMs.size > 0,
    ...(isListed && { damagedIds: damaged.map(({ backup }) => backup.slice(0, damagedIdDigits)) }),
  };
  await submit({ type: "noteRepository", id, damagedCount: damaged.length, ...read });
  const tallies = talliesOf(state(), id, recordsBefore, found).flatMap((tally) => {
    if (!gone.some(({ uuid }) => uuid === tally.known.uuid)) return tally;
    const { older } = goneCommand(state(), tally.known, found);
    const known = { ...tally.known, ...older, ...countAfter(tally.known, -1) };
    return older === null ? [] : { ...tally, known };
  });
  for (const known of gone) await submit(goneCommand(state(), known, found));
  const gap = gapCommand(state(), id, tallies);
  if (gap !== null) await submit(gap);
  else if (
    verified.isSound &&
    alteration &&
    alteration === repositoryById(state(), id)?.alteration
  ) {
    await submit({ type: "noteAlteration", id, text: "" });
  }
  for (const tally of tallies) {
    const isWrong = goneCount(tally) > 0 || tally.known.count === undefined;
    if (!isWrong || !hasFeature(state(), "watchedStores")) continue;
    await submit(countCommand(tally.known, foundCount(tally)));
  }
  return { readBytes: verified.readBytes, damaged };
}

/** Counts the backups of the volumes that have no count yet, as after an upgrade. */
export async function countUncounted(
  { state, submit }: Pick<VerifyDeps, "state" | "submit">,
  repository: SealedRepository,
  list: () => Promise<readonly FoundBackup[]>,
): Promise<void> {
  const before = state().backedUp;
  const listed = await list();
  if (workKeyOf(repository) !== workKeyOf(repositoryById(state(), repository.id))) return;
  for (const tally of talliesOf(state(), repository.id, before, listed)) {
    const { known } = tally;
    if (known.count !== undefined || !state().backedUp.includes(known)) continue;
    await submit(countCommand(known, foundCount(tally)));
  }
}

/** The records of repository `id` that are as they were `before` the listing, with its result. */
function talliesOf(
  state: ClusterState,
  id: string,
  before: readonly BackedUpRecord[],
  listed: readonly FoundBackup[],
) {
  // The end of a run adds its backup to the count.
  const running = new Set(Object.values(state.backupRuns).map(({ snapshot }) => snapshot));
  const ended = listed.filter(({ snapshot }) => !running.has(snapshot));
  const idsOf = idsByVolume(state, ended);
  const earlier = new Map(before.map((known) => [known.repository + known.uuid, known]));
  return state.backedUp
    .filter((known) => isDeepStrictEqual(known, earlier.get(id + known.uuid)))
    .map((known) => ({ known, found: idsOf(known.uuid) }));
}

/**
 * Replaces the record of a backup that is gone by that of the newest older one `left`, if any. A
 * later one is the work of a copy of the cluster.
 */
export function goneCommand(
  { clusterId }: ClusterState,
  { repository, uuid, snapshot, takenMs }: BackedUpRecord,
  left: readonly FoundBackup[],
): CommandOf<"noteBackupGone"> {
  const next = left.find(
    (backup) => backup.uuid === uuid && backup.clusterId === clusterId && backup.takenMs <= takenMs,
  );
  const older = next
    ? { snapshot: next.snapshot, digest: next.digest, takenMs: next.takenMs }
    : null;
  return { type: "noteBackupGone", repository, uuid, snapshot, older };
}

function idStartOf({ snapshot, uuid }: BackedUpRecord): string {
  return backupIdStart(snapshot, uuid);
}

function describe(state: ClusterState, known: BackedUpRecord): FoundBackup {
  const { uuid, snapshot, digest, takenMs } = known;
  const { name: volume = uuid, sizeBytes = 0 } = keptVolume(state, uuid) ?? {};
  const about = { uuid, snapshot, digest, takenMs, volume, sizeBytes };
  return { backup: idStartOf(known), ...about, clusterId: state.clusterId, lockedUntilMs: 0 };
}
