import {
  brickOf,
  type ClusterState,
  isReachable,
  replicasOf,
  type ShardView,
} from "../../../brick/cluster/cluster-state.ts";
import { volumesIn } from "../../../brick/cluster/losses.ts";
import {
  domainCount,
  domainsOf,
  isLasting,
} from "../../../brick/cluster/placement/failure-domain.ts";
import { isExpected } from "../../../brick/cluster/placement/placement.ts";
import type { Fallback } from "../../../brick/cluster/records/fallback.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { withoutBackupsOf } from "../backups/backup-snapshots.ts";
import { kept } from "../tables.ts";

/** How the cluster state keeps a shard's fallback (brick/cluster/records/fallback.ts). */

/** The fallback of a shard whose next view is not fully replicated. */
export function nextFallback(
  state: ClusterState,
  number: number,
  next: ShardView,
  { recovery, fallsBack }: { recovery: boolean; fallsBack?: string | undefined },
): Fallback | undefined {
  const { view, members, damaged, fallback } = state.shards[number]!;
  if (!hasFeature(state, "fallback")) return undefined;
  // A merge may end anywhere.
  if (recovery) return fallback && (fallsBack === "current" ? fallback : outdated(fallback));
  const bricks = members.filter((brick) => !damaged.includes(brick));
  // A machine's bricks go down one by one. So with two machines, a candidate may be about to follow
  // the member that it stands in for, and the view after that has no members to fall back to.
  const { count, isShared } = domainsOf(state);
  const left = count === 2 && isShared ? next.members : replicasOf(next);
  const isLeft = domainCount(state, left) === 1 && domainCount(state, bricks) > 1;
  return isLeft ? { view, bricks, sinceMs: state.wallTimeMs } : fallback;
}

/**
 * Whether no timer may replace this brick, which is down, because only the bricks of one other
 * failure domain could. The cluster would then depend on that domain, even once this brick is back.
 * A domain with a single brick needs no such rule: it cannot take a second replica or copy.
 */
export function isIrreplaceable(state: ClusterState, number: BrickNumber): boolean {
  const brick = brickOf(state, number);
  if (!hasFeature(state, "fallback") || brick?.status !== "down") return false;
  const { of, isShared } = domainsOf(state);
  if (!isShared || brick.hasFailedDisk || !isExpected(brick)) return false;
  const all = Object.values(state.bricks);
  const running = new Set(
    all.filter((it) => isLasting(it) && isReachable(it)).map((it) => of(it.number)),
  );
  if (running.size > 1 || running.has(of(number))) return false;
  return all.filter((it) => isExpected(it) && running.has(of(it.number))).length !== 1;
}

export function outdated({ view, bricks, sinceMs }: Fallback): Fallback {
  return { view, bricks, sinceMs, isOutdated: true };
}

/**
 * Ends what relies on the views that a shard has left behind. A snapshot that is being taken may
 * have begun its generation there. If they had writes, so do gateways' caches, the bases of
 * incremental backups, and the bookmarks of mirrors.
 */
export function afterFallingBack(state: ClusterState, shard: number, isLoss: boolean) {
  const uuids = new Set(volumesIn(state, [shard]).map(({ uuid }) => uuid));
  const pendingSnapshots = kept(state.pendingSnapshots, ({ volumes }) =>
    Object.keys(volumes).every((uuid) => !uuids.has(uuid)),
  );
  let after: ClusterState = { ...state, pendingSnapshots };
  if (!isLoss) return after;
  for (const uuid of uuids) {
    after = { ...withoutBackupsOf(after, uuid), backupSchedules: after.backupSchedules };
  }
  const detached = new Set(uuids);
  for (const mirror of Object.values(state.mirrors)) {
    if (!mirror.members.some(({ uuid }) => uuids.has(uuid))) continue;
    const epoch = after.attachmentEpochNext;
    const reverted = { ...mirror, epoch, mayHaveReverted: true } as const;
    const mirrors = { ...after.mirrors, [mirror.id]: reverted };
    after = { ...after, mirrors, attachmentEpochNext: epoch + 1 };
    for (const { uuid } of mirror.members) detached.add(uuid);
  }
  return { ...after, attachments: kept(after.attachments, (_held, uuid) => !detached.has(uuid)) };
}
