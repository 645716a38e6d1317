import type { BrickRecord, ShardRecord } from "../../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";

/** The record of a shard that has just been made. */
export function firstView(
  primary: Pick<BrickRecord, "number" | "boot">,
  members: readonly BrickNumber[],
): ShardRecord {
  return {
    view: 1,
    primary: primary.number,
    primaryBoot: primary.boot,
    members: members.toSorted((a, b) => a - b),
    candidates: [],
    transfer: false,
    chain: [],
    shortSinceMs: 0,
    damaged: [],
    interrupted: false,
  };
}
