import { historyOf } from "../../../brick/cluster/branches.ts";
import {
  type ClusterState,
  isReachable,
  keptVolumes,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { type BrickSpace, brickSpaceMessage } from "../../node/brick-space.ts";
import type { Admin } from "../admin/admin.ts";
import { spaceByClass } from "../admin/cluster-status.ts";
import { Refusal } from "../admin/refusal.ts";
import { type AllStats, byName } from "../admin/views.ts";
import type { SpaceReport, VolumeSpace } from "../resources/space-resources.ts";

/**
 * The bricks measure the used space, and the address map tells who holds it. The two differ by what
 * only garbage collection can find out, and the report shows that difference as a part of its own.
 */

export async function reportSpace(admin: Admin, volume?: string): Promise<SpaceReport> {
  if (!hasFeature(await admin.fresh(), "spaceCounts")) {
    const message = "the space of volumes needs feature level 2: run `endisk upgrade --finish`";
    throw new Refusal("conflict", message);
  }
  const { state } = admin;
  const only = volume === undefined ? null : admin.volume(volume).uuid;
  const isWhole = only === null && admin.project === undefined;
  const asked = [askBricks(admin, []), isWhole ? admin.stats() : null] as const;
  const [{ answers, count }, stats] = await Promise.all(asked);
  const volumes = volumeSpaces(state, answers).filter(({ uuid }) => uuid === (only ?? uuid));
  if (stats === null) return { count, volumes };
  return { count, cluster: clusterSpace(state, stats, volumes, answers), volumes };
}

/** What it frees if a change deletes snapshots and nothing else that holds data. */
export async function freedBetween(admin: Admin, before: ClusterState, after: ClusterState) {
  const left = new Set(after.snapshots.map(({ id }) => id));
  const deleted = before.snapshots.map(({ id }) => id).filter((id) => !left.has(id));
  const isAll = (["volumes", "deleted", "journals"] as const).every(
    (table) => before[table] === after[table],
  );
  if (deleted.length === 0 || !isAll || !hasFeature(before, "spaceCounts")) return null;
  const { answers, count } = await askBricks(admin, deleted);
  if (count === "incomplete") return { text: "the space that this frees is still being counted" };
  const bytes = Math.round(sumOf(answers, ({ freedBytes }) => freedBytes));
  const least = answers.some(({ isShortened }) => isShortened) ? "at least " : "";
  const when = count === "earlier" ? ", by the last count" : "";
  return { bytes, text: `this frees ${least}${sizeText(bytes)} on the bricks${when}` };
}

/** Asks again if a shard has moved meanwhile, so that two bricks or none have counted it. */
async function askBricks(admin: Admin, deleted: string[]) {
  const { shards } = admin.state;
  const found = await askOnce(admin, deleted);
  const hasMoved = found.count === "incomplete" && admin.state.shards !== shards;
  return hasMoved ? askOnce(admin, deleted) : found;
}

async function askOnce({ node }: Admin, deleted: string[]) {
  const { bricks, shards, version: stateVersion } = node.control.state();
  const asked = Object.values(bricks)
    .filter(isReachable)
    .map(({ number }) => node.calls.request(number, brickSpaceMessage, { stateVersion, deleted }));
  const answers = (await Promise.all(asked)).filter((answer) => answer !== null);
  const counted = answers.flatMap((answer) => answer.shards);
  const isComplete = counted.length === shards.length && new Set(counted).size === shards.length;
  const age = answers.every(({ isCurrent }) => isCurrent) ? "current" : "earlier";
  return { answers, count: isComplete ? age : "incomplete" } as const;
}

function volumeSpaces(state: ClusterState, answers: readonly BrickSpace[]): VolumeSpace[] {
  const rows = answers.flatMap(({ volumes }) => volumes);
  const byBranch = Map.groupBy(rows, ([branch]) => branch);
  const spaces = keptVolumes(state).map((volume): VolumeSpace => {
    const { name, uuid, project, branch } = volume;
    const sum = (at: 1 | 2 | 3) => sumOf(byBranch.get(branch) ?? [], (row) => row[at]);
    return {
      ...{ name, uuid, project },
      deleted: volumeByUuid(state, uuid) ? undefined : true,
      ...{ dataBytes: sum(1), historyBytes: sum(2), sharedBytes: sum(3) },
      snapshots: historyOf(state, volume).length - 1 - (state.journals[uuid]?.lines.length ?? 0),
    };
  });
  return spaces.sort((a, b) => ownBytesOf(b) - ownBytesOf(a) || byName(a, b));
}

function clusterSpace(
  state: ClusterState,
  stats: AllStats,
  volumes: readonly VolumeSpace[],
  answers: readonly BrickSpace[],
): SpaceReport["cluster"] {
  const usedBytes = Math.round(sumOf(spaceByClass({ state, stats }), (it) => it.usedBytes));
  const inUse = volumes.filter(({ deleted }) => !deleted);
  const known = {
    dataBytes: sumOf(inUse, ({ dataBytes }) => dataBytes),
    historyBytes: sumOf(inUse, ({ historyBytes }) => historyBytes),
    sharedBytes: Math.round(sumOf(answers, ({ sharedBytes }) => sharedBytes)),
    deletedBytes: sumOf(volumes, ownBytesOf) - sumOf(inUse, ownBytesOf),
    overheadBytes: sumOf([...stats.values()], ({ overheadBytes }) => overheadBytes),
  };
  const restBytes = usedBytes - sumOf(Object.values(known), (bytes) => bytes);
  const rest = { unreclaimedBytes: Math.max(0, restBytes), savedBytes: Math.max(0, -restBytes) };
  return { usedBytes, parts: { ...known, ...rest } };
}

function ownBytesOf({ dataBytes, historyBytes }: VolumeSpace): number {
  return dataBytes + historyBytes;
}

function sumOf<Item>(items: readonly Item[], pick: (item: Item) => number): number {
  return items.reduce((sum, item) => sum + pick(item), 0);
}
