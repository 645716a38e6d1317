import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { apply, emptyClusterState } from "../../../control/state/cluster-machine.ts";
import type { Command } from "../../../control/state/commands.ts";

/** The cluster state with which the models of garbage collection begin. */

export const brickCount = 4;
export const shardCount = 3;

export function facts(number: BrickNumber, boot: number) {
  const id = String(number).padStart(32, "0");
  const addresses = { peerAddress: "", portalAddress: "", apiAddress: "", domain: "" };
  return { number, uuid: id, boot, incarnation: `${boot}`, capacityBytes: 2 ** 30, ...addresses };
}

export function foundCluster(): ClusterState {
  let state = emptyClusterState;
  const run = (command: Command) => {
    const applied = apply(state, command);
    if (!applied.result.ok) throw new Error(applied.result.fault.message);
    state = applied.state;
  };
  const { number: _, ...first } = facts(1, 1);
  run({
    type: "initCluster",
    clusterId: "0".repeat(32),
    shardCount,
    shardSpan: 1,
    level: 1,
    ...first,
  });
  for (let number = 2; number <= brickCount; number += 1) {
    const { boot: _boot, incarnation: _incarnation, ...brick } = facts(number, 1);
    const token = { id: `${number}`, hash: String(number).padStart(64, "0") };
    run({ type: "addJoinToken", ...token, lifeMs: 1000 });
    run({ type: "joinBrick", tokenId: token.id, tokenHash: token.hash, ...brick, spare: false });
    const start = { cut: false, discarded: false, hasSurvivor: true };
    run({ type: "announceBrick", ...facts(number, 1), ...start });
  }
  return state;
}
