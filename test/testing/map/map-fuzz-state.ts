import { strict as check } from "node:assert";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { apply, emptyClusterState } from "../../../control/state/cluster-machine.ts";
import type { Command } from "../../../control/state/commands.ts";
import { facts, uuid } from "../../../control/state/testing/test-cluster.ts";
import type { Dials } from "./map-fuzz-dials.ts";

/** The initial cluster state: one volume, and as many bricks and shards as `dials` specifies. */
export function firstState(dials: Dials): ClusterState {
  let { state } = apply(emptyClusterState, {
    type: "initCluster",
    clusterId: "00".repeat(16),
    shardCount: dials.shards,
    shardSpan: 1,
    level: 2,
    ...facts(1, 1),
  });
  const run = (command: Command) => {
    const applied = apply(state, command);
    check.ok(applied.result.ok, JSON.stringify(applied.result));
    state = applied.state;
  };
  for (let brick = 2; brick <= dials.bricks; brick += 1) {
    const id = `token-${brick}`;
    run({ type: "addJoinToken", id, hash: "a".repeat(64), lifeMs: 60_000 });
    run({
      type: "joinBrick",
      tokenId: id,
      tokenHash: "a".repeat(64),
      ...facts(brick, 0),
      spare: false,
    });
  }
  const volume = { name: "one", uuid: uuid(77), sizeBytes: 2 ** 30, degradedWrites: true };
  run({ type: "createVolume", ...volume, copies: dials.copies });
  return state;
}
