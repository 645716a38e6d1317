import assert from "node:assert/strict";
import type { MirrorMode } from "../../../../brick/cluster/records/mirrors.ts";
import { grainBytes } from "../../../../brick/sizes.ts";
import { checkState } from "../../../../control/state/testing/check-state.ts";
import { MirrorScene, small } from "./mirror-scene.ts";
import type { SimSite } from "./two-sites.ts";

export const grainOf = (text: string) => Buffer.alloc(grainBytes, text);
export const keptAt = ({ state }: SimSite) =>
  state.snapshots.filter(({ name }) => name.startsWith("before-loss-"));

export async function assertHas(scene: MirrorScene, site: SimSite, expected: Buffer, grain = 0) {
  assert.ok(expected.equals(await site.readSnapshot(await scene.snapshot(site), "data", [grain])));
}

/** A site that outlives two bricks, and adds shards for new volumes as real clusters do. */
export const large = { bricks: 5, shardsPerBrick: 8 };

/** Loses all bricks that have the first map shard of volume `data`. */
export async function loseMap(site: SimSite, meanwhile: () => unknown = () => {}) {
  const { cluster } = site;
  const { members } = site.state.shards[site.state.volumes.data!.shards[0]!]!;
  await cluster.takeDown(...members);
  await meanwhile();
  for (const number of members) {
    cluster.gone.set(number, 0);
    await site.call("POST /v1/bricks/{number}/remove", { number, lost: true, acceptLoss: true });
  }
  checkState(site.state);
}

/** A mirror whose volumes begin with "common", and have shards of their own at the primary. */
export async function beginAtLargeSite(mode: MirrorMode) {
  const settings = mode === "remote-sync" ? { strict: true } : {};
  const scene = await MirrorScene.begin(mode, settings, { ...large, oslo: small });
  for (const volume of ["data", "log"]) await scene.bern.write(volume, 0, grainOf("common"));
  await scene.untilInSync();
  return scene;
}
