import { isLed, type VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { copiesLeft, lostShards, shardLosses } from "../../../brick/cluster/losses.ts";
import { quotaPoolOf } from "../../../brick/volume/attach/space.ts";
import type { Condition } from "../../api/resources/volume-condition.ts";
import { areCopiesMissing } from "../../node/brick-stats.ts";
import { dataBricks, downBricks, type Facts, volumesNeeding } from "../safety.ts";
import { lacksSpace } from "../space-problems.ts";

/**
 * Returns a function that gives a volume's worst condition. Chunks may lie on any brick, so a brick
 * that is down counts against every volume.
 */
export function conditionFinder(facts: Facts): (volume: VolumeRecord) => Condition {
  const { state, stats } = facts;
  const lost = new Set(lostShards(state));
  const losses = shardLosses(state).flatMap(({ branches }) => branches);
  const hit = new Set(losses.filter(({ present }) => present.bytes > 0).map((loss) => loss.branch));
  const away = downBricks(state);
  const unreachable = new Set(away.length === 0 ? [] : volumesNeeding(facts, away));
  const brickCount = dataBricks(state).length;
  const isShort = away.length > 0 || areCopiesMissing(stats);
  return (volume) => {
    const { branch, copies, shards } = volume;
    if (hit.has(branch) || shards.some((shard) => lost.has(shard))) return "data_lost";
    const isUnled = shards.some((shard) => !isLed(state, state.shards[shard]!));
    if (isUnled || unreachable.has(volume)) return "unavailable";
    const isAtQuota = quotaPoolOf(state, volume)?.freeBytes === 0;
    if (isAtQuota || lacksSpace(state, volume)) return "out_of_space";
    const isThin = isShort || Math.min(brickCount, copiesLeft(state, volume)) < copies;
    return isThin ? "under_replicated" : "ok";
  };
}
