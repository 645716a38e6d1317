import {
  type BrickRecord,
  type ClusterState,
  isReachable,
  keptVolumes,
} from "../../../brick/cluster/cluster-state.ts";
import { liveKeys } from "../../../brick/crypt/key-domains.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { votersWanted } from "../../../control/planning/voters.ts";
import { replicasNow } from "../../../control/state/shards/shard-commands.ts";
import { shortOfCopies } from "../engine/copies.ts";
import type { SimCluster } from "../sim-cluster.ts";

/**
 * Describes unfinished background work or the remains of a half-done command, or returns null. All
 * machines except lost ones must be running.
 */
export function disorder(cluster: SimCluster): string | null {
  const state = cluster.anyNode()?.control.state();
  if (state === undefined) return "no brick runs";
  return (
    bricksAmiss(cluster, state) ??
    shardsAmiss(state) ??
    leftOver(state) ??
    votersAmiss(state) ??
    keysAmiss(cluster, state) ??
    replicasAmiss(cluster, state)
  );
}

/**
 * Describes under-replicated chunks, or returns null. Under-replication is accepted until a lost
 * brick has been removed.
 */
export function copiesAmiss(cluster: SimCluster): string | null {
  const { bricks } = cluster.state;
  const lost = [...cluster.gone.keys()].filter((brick) => bricks[brick]?.status === "down");
  return lost.length > 0 ? null : shortOfCopies(cluster);
}

/** The bricks that should be running: not lost, not removed, and started at least once. */
function present(cluster: SimCluster, { bricks }: ClusterState): BrickRecord[] {
  const machines = new Set(cluster.bricks);
  return Object.values(bricks).filter(
    ({ number, status }) => machines.has(number) && status !== "removed" && status !== "failed",
  );
}

function bricksAmiss(cluster: SimCluster, state: ClusterState): string | null {
  for (const brick of present(cluster, state)) {
    const { number, status, boot } = brick;
    const node = cluster.nodes.get(number);
    if (node === undefined) return `brick ${number} does not run`;
    if (!isReachable(brick)) return `brick ${number} is ${status}`;
    if (boot !== node.store.superblock.boot) return `brick ${number} is not known under its boot`;
    const { version } = node.control.state();
    if (version !== state.version) return `brick ${number} knows version ${version}`;
    if (brick.rebalancing) return `brick ${number} has not got its share`;
    const pending = node.repair.pendingShards();
    if (pending.length > 0) return `brick ${number} has not put shards ${pending} in order`;
    if (status === "draining" && isUsed(state, number)) return `brick ${number} is still used`;
  }
  return null;
}

function isUsed({ shards, attachments, bricks }: ClusterState, number: BrickNumber): boolean {
  return (
    shards.some(({ members, candidates }) => [...members, ...candidates].includes(number)) ||
    Object.values(attachments).some(({ brick }) => brick === number) ||
    bricks[number]!.voter
  );
}

function shardsAmiss(state: ClusterState): string | null {
  const wanted = replicasNow(state);
  for (const [number, shard] of state.shards.entries()) {
    const { members, candidates, chain, primary, primaryBoot } = shard;
    const isLed = state.bricks[primary]?.boot === primaryBoot;
    const away = members.filter((brick) => !isReachable(state.bricks[brick]));
    const isWhole =
      members.length === wanted(number) && candidates.length === 0 && chain.length === 0;
    if (!isLed || !isWhole || away.length > 0) return `shard ${number}: ${JSON.stringify(shard)}`;
  }
  return null;
}

/** Describes what an interrupted multi-step command has left in the cluster state. */
function leftOver(state: ClusterState): string | null {
  const { attachments, units, pendingSnapshots, pendingKeys, backupRuns } = state;
  const uuids = new Set(keptVolumes(state).map(({ uuid }) => uuid));
  for (const uuid of [...Object.keys(attachments), ...Object.keys(units)]) {
    if (!uuids.has(uuid)) return `there is something of volume ${uuid}, which is not there`;
  }
  const moving = Object.values(state.bricks).find((brick) => brick.moving);
  if (moving !== undefined) return `the data of brick ${moving.number} still moves`;
  const erased = Object.entries(units).find(([, { sanitize }]) => sanitize !== null);
  if (erased !== undefined) return `volume ${erased[0]} is being erased`;
  const [cut] = Object.values(pendingSnapshots);
  if (cut !== undefined) return `snapshot ${cut.name} is being taken`;
  const [run] = Object.keys(backupRuns);
  if (run !== undefined) return `backup run ${run} goes on`;
  const due = state.selectorSchedules?.find(
    (it) => it.begunMs === 0 || Object.keys(it.queue).length > 0,
  );
  if (due !== undefined) return `schedule ${due.id} has work left`;
  const [pending] = Object.keys(pendingKeys);
  return pending === undefined ? null : `key ${pending} waits for its volume`;
}

function votersAmiss({ bricks }: ClusterState): string | null {
  const all = Object.values(bricks);
  const lasting = all.filter(({ status }) => status === "up" || status === "down");
  const voters = all.filter(({ voter }) => voter).map(({ number }) => number);
  const isRight = voters.length === votersWanted(lasting.length);
  return isRight ? null : `bricks ${voters} vote`;
}

/** Every brick must have the keys of all volumes, one file each, and no others. */
function keysAmiss(cluster: SimCluster, state: ClusterState): string | null {
  const wanted = liveKeys(state).map(({ domain }) => domain);
  const left = cluster.bricks.filter((number) => state.bricks[number]?.status === "removed");
  const keeping = present(cluster, state).map(({ number }) => number);
  for (const number of [...keeping, ...left]) {
    const { disk } = cluster.world.machine(number);
    const files = disk.paths().filter((path) => path.startsWith("keys/"));
    const due = left.includes(number) ? [] : wanted;
    const kept = due.map((domain) => `keys/${String(domain).padStart(5, "0")}.key`).sort();
    if (files.join() !== kept.join()) return `brick ${number} keeps ${files}, not ${kept}`;
  }
  return null;
}

/** No brick may run a map replica that the cluster state does not assign to it. */
function replicasAmiss(cluster: SimCluster, state: ClusterState): string | null {
  for (const { number } of present(cluster, state)) {
    for (const { shard, role, view } of cluster.node(number).map.replicas()) {
      const { members, candidates } = state.shards[shard]!;
      const isGiven = [...members, ...candidates].includes(number);
      if (view !== null && role.is !== "idle" && !isGiven) {
        return `brick ${number} is ${role.is} of shard ${shard}, and is not of its view`;
      }
    }
  }
  return null;
}
