import {
  type BrickRecord,
  type ClusterState,
  keptVolumes,
  type ShardRecord,
  shardSetFrom,
  shardsMax,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { lossChecksOf } from "../../../brick/cluster/losses.ts";
import { spreadOverDomains } from "../../../brick/cluster/placement/failure-domain.ts";
import { flashFirst, primaryFor } from "../../../brick/cluster/placement/flash.ts";
import { isLasting } from "../../../brick/cluster/placement/placement.ts";
import { isOutOfSpace } from "../../../brick/cluster/space/brick-space.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { firstView } from "./first-view.ts";
import { isShardStranded, withLossChecked } from "./loss-commands.ts";
import { liveMembers, replicasNow } from "./shard-commands.ts";

/**
 * A small write is cheapest if the volume's gateway leads its shards, so a large cluster needs many
 * shards. But every shard costs memory and failover time, so a small cluster should have few.
 *
 * Shards are therefore appended when a volume needs them, a set of `shardSpan` at a time. They are
 * never split, merged or removed. A volume gets its set for good at its first use, because only
 * then is its gateway known, and until then it has no map records that would have to move.
 */

/** A cluster with fewer bricks gets as many shards as this many, so that it can grow into them. */
const bricksCountedMin = 32;

/** A set of `shardSpan` consecutive shards. */
interface ShardSet {
  readonly numbers: readonly number[];
  readonly records: readonly ShardRecord[];
  /** How many volumes have it, including deleted ones that can still be restored. */
  readonly volumes: number;
}

interface Choice {
  readonly state: ClusterState;
  readonly shards: readonly number[];
}

/** The shards that a new volume has until its first use. Null if all are lost and none may come. */
export function firstShards(state: ClusterState): Choice | null {
  const sets = setsOf(state, keptVolumes(state));
  const from = state.branchNext % sets.length;
  const sound = [...sets.slice(from), ...sets.slice(0, from)].filter(
    ({ records }) => !records.some((shard) => isShardStranded(state, shard)),
  );
  if (sound.length > 0) return { state, shards: leastUsed(sound).numbers };
  return appendSet(state, 2 * shardsUsualMax(state), null);
}

/**
 * Gives a volume that was never used its shards for good. In order of preference, they are an
 * unused set, a new set, a set that `gateway` leads already, or any set. Other volumes keep theirs.
 */
export function withShardsFixed(
  state: ClusterState,
  volume: VolumeRecord,
  gateway: BrickNumber,
): ClusterState {
  const { isNew, ...used } = volume;
  if (!isNew) return state;
  const { state: after, shards } = lastingShards(state, volume, primaryFor(state, gateway, []));
  return { ...after, volumes: { ...after.volumes, [volume.name]: { ...used, shards } } };
}

function lastingShards(state: ClusterState, volume: VolumeRecord, gateway: BrickNumber): Choice {
  const used = keptVolumes(state).filter(({ isNew }) => !isNew);
  const served = setsOf(state, used).filter(({ records }) =>
    records.every((shard) => liveMembers(state, shard).length > 0),
  );
  const own = served.filter(({ numbers }) => numbers[0] === volume.shards[0]);
  const led = served.filter(({ records }) => records[0]!.primary === gateway);
  const unused = [...own, ...led, ...served].find(({ volumes }) => volumes === 0);
  if (unused !== undefined) return { state, shards: unused.numbers };
  // The volumes of other bricks must not use up the shards, so the limit is higher for a first set.
  const appended = appendSet(state, shardsUsualMax(state) * (led.length > 0 ? 1 : 2), gateway);
  if (appended !== null) return appended;
  const shared = led.length > 0 ? led : [...own, ...served];
  return { state, shards: shared.length > 0 ? leastUsed(shared).numbers : volume.shards };
}

/** The number of shards beyond which volumes share them. */
function shardsUsualMax({ bricks, shardsPerBrick }: ClusterState): number {
  const counted = Math.max(bricksCountedMin, Object.values(bricks).filter(isLasting).length);
  return Math.min(shardsPerBrick * counted, shardsMax / 2);
}

function setsOf({ shards, shardSpan }: ClusterState, volumes: readonly VolumeRecord[]): ShardSet[] {
  const counts = new Map<number | undefined, number>();
  for (const volume of volumes) {
    counts.set(volume.shards[0], (counts.get(volume.shards[0]) ?? 0) + 1);
  }
  return Array.from({ length: shards.length / shardSpan }, (_, at) => {
    const first = at * shardSpan;
    return {
      numbers: shardSetFrom(first, shardSpan),
      records: shards.slice(first, first + shardSpan),
      volumes: counts.get(first) ?? 0,
    };
  });
}

function leastUsed(sets: readonly ShardSet[]): ShardSet {
  return sets.reduce((best, set) => (set.volumes < best.volumes ? set : best));
}

/**
 * Appends a set of empty shards, or returns null if that would exceed `limit` or too few bricks are
 * up. A host may write at once, so the first view has all its replicas.
 */
function appendSet(state: ClusterState, limit: number, gateway: BrickNumber | null): Choice | null {
  const first = state.shards.length;
  if (first + state.shardSpan > limit) return null;
  const wanted = replicasNow(state)(first);
  const members = spreadOverDomains(state, [], takersOf(state, gateway)).slice(0, wanted);
  if (members.length < wanted) return null;
  const record = firstView(state.bricks[members[0]!]!, members);
  const shards = shardSetFrom(first, state.shardSpan);
  let after: ClusterState = { ...state, shards: [...state.shards, ...shards.map(() => record)] };
  // An empty shard has lost nothing, so it need not catch up with earlier loss checks.
  const { round } = lossChecksOf(state);
  if (round > 0) for (const shard of shards) after = withLossChecked(after, shard, round, null);
  return { state: after, shards };
}

/**
 * The bricks that can take a replica, flash first: the gateway, then those with the fewest backup
 * replicas.
 */
function takersOf(state: ClusterState, gateway: BrickNumber | null): readonly BrickNumber[] {
  const backups = new Map<BrickNumber, number>();
  for (const { members, primary } of state.shards) {
    for (const brick of members) {
      if (brick !== primary) backups.set(brick, (backups.get(brick) ?? 0) + 1);
    }
  }
  const loadOf = ({ number, capacityBytes }: BrickRecord) =>
    number === gateway ? 0 : ((backups.get(number) ?? 0) + 1) / Math.max(1, capacityBytes);
  const takers = Object.values(state.bricks)
    .filter((brick) => brick.status === "up" && !brick.spare && !isOutOfSpace(brick))
    .filter(({ isBypassed }) => !isBypassed)
    .sort((a, b) => loadOf(a) - loadOf(b) || a.number - b.number)
    .map(({ number }) => number);
  return flashFirst(state, takers, []);
}
