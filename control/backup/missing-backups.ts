import { backupIdStart } from "../../brick/backup/backup-record.ts";
import type { FoundBackup } from "../../brick/backup/found-backup.ts";
import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import { type ClusterState, keptVolume } from "../../brick/cluster/cluster-state.ts";
import {
  type BackedUpRecord,
  damagedIdDigits,
  damagedIdsMax,
  repositoryById,
  workKeyOf,
} from "../../brick/cluster/records/backups.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import type { CommandOf } from "../state/commands.ts";
import { counted, isAre } from "../state/counted-text.ts";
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
  const countsBefore = new Map(
    state().backedUp.map((it) => [it.repository + idStartOf(it), it.count]),
  );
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
    ...(isListed && { damagedIds: damaged.map(({ backup }) => backup.slice(0, damagedIdDigits)) }),
  };
  await submit({ type: "noteRepository", id, damagedCount: damaged.length, ...read });
  for (const known of gone) await submit(goneCommand(state(), known, found));
  const counts = countsOf(state(), found);
  const gaps = state().backedUp.filter(
    (known) =>
      known.repository === id &&
      known.count === countsBefore.get(id + idStartOf(known)) &&
      (counts[known.uuid] ?? 0) < (known.count ?? 0),
  );
  if (gaps.length > 0) {
    const { uuid, count } = gaps[0]!;
    await submit(gapCommand(state(), id, uuid, count! - (counts[uuid] ?? 0), gaps.length - 1));
  } else if (
    verified.isSound &&
    alteration &&
    alteration === repositoryById(state(), id)?.alteration
  ) {
    await submit({ type: "noteAlteration", id, text: "" });
  }
  for (const known of gaps) await submit(countCommand(known, counts[known.uuid] ?? 0));
  return { readBytes: verified.readBytes, damaged };
}

/** How many backups this cluster has made of each volume, by uuid. */
export function countsOf(state: ClusterState, found: readonly FoundBackup[]) {
  const counts: Record<string, number> = {};
  for (const { uuid, clusterId } of found) {
    if (clusterId === state.clusterId) counts[uuid] = (counts[uuid] ?? 0) + 1;
  }
  return counts;
}

export function countCommand(
  { repository, snapshot, uuid }: BackedUpRecord,
  count: number,
): CommandOf<"countBackups"> {
  return { type: "countBackups", repository, snapshot, counts: [{ uuid, count }] };
}

/** Reports that repository `id` lacks backups of a volume, and of `othersCount` more volumes. */
export function gapCommand(
  state: ClusterState,
  id: string,
  uuid: string,
  goneCount: number,
  othersCount: number,
): CommandOf<"noteAlteration"> {
  const backups = `${counted(goneCount, "older backup")} of volume ${keptVolume(state, uuid)?.name ?? uuid}`;
  const others = othersCount > 0 ? `, and some of ${counted(othersCount, "other volume")}` : "";
  const text = `${backups} ${isAre(goneCount)} gone${others}; this cluster did not ask for that`;
  return { type: "noteAlteration", id, text };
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
