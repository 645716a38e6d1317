import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, test } from "node:test";
import { flattenFromCount } from "../../brick/cluster/flattening.ts";
import { grainBytes } from "../../brick/sizes.ts";
import { Initiator, transferCdb } from "../harness/load/initiator-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { askedCount } from "../tiers/run-size.ts";

/** Restores a volume from its snapshot again and again, and deletes the older one each time. */

const grainCount = 12;
/** Enough for a flattening. `ENDISK_TEST_SIZE=70` passes the limit of an unflattened chain. */
const cloneCount = askedCount ?? flattenFromCount;
const bricks = [1, 2];
const cluster = new RealCluster({ bricks: bricks.length, volumes: ["night-0:64MiB"] });
after(() => cluster.dispose());

/** Reads the whole image, or writes one grain. It retries after unit attentions. */
async function transfer(volume: string, write?: { grain: number; data: Buffer }): Promise<Buffer> {
  const [host, port] = cluster.portal(1).split(":");
  const initiator = await Initiator.connect({
    host: host!,
    port: Number(port),
    target: targetOf(volume),
    initiator: "iqn.2026-11.example:host",
    isid: 7,
    isStubborn: true,
  });
  const readBytes = grainCount * grainBytes;
  const cdb = write
    ? transferCdb("write", write.grain * grainBytes, grainBytes)
    : transferCdb("read", 0, readBytes);
  const send = () => initiator.command(cdb, write ? { write: write.data } : { readBytes });
  let result = await send();
  for (let tries = 0; result.sense.startsWith("6/") && tries < 5; tries += 1) result = await send();
  await initiator.logout();
  assert.equal(result.status, 0, result.sense);
  return result.data;
}

test("a chain of clones is flattened, and its deleted ancestors' space comes back", async () => {
  await cluster.start();
  await cluster.waitFullyReplicated();
  const image = Buffer.alloc(grainCount * grainBytes);
  for (let night = 0; night < cloneCount; night += 1) {
    const [name, as] = [`night-${night}`, `night-${night + 1}`];
    // The first grains are written once, so that only merged records have them in the end.
    const grain = night < grainCount ? night : grainCount - 1 - (night % 4);
    const data = randomBytes(grainBytes);
    await transfer(name, { grain, data });
    data.copy(image, grain * grainBytes);
    await cluster.callApi("POST /v1/snapshots", { name, volumes: [name] });
    await cluster.callApi("POST /v1/volumes/{name}/clone", { name, as, snapshot: name });
    await cluster.callApi("POST /v1/snapshots/{name}/delete", { name });
    await cluster.callApi("POST /v1/volumes/{name}/delete", { name, now: true, force: true });
  }
  await cluster.waitFor("the chain is flat", async () => {
    const merged = bricks.map((brick) => cluster.metric(brick, "endisk_flatten_records_total"));
    if ((await Promise.all(merged)).every((count) => count === 0)) return false;
    const { items } = await cluster.callApi("GET /v1/jobs", {});
    return items.every(({ kind }) => kind !== "flatten");
  });
  await cluster.hurryGarbageCollection();
  await cluster.waitFor("the space is back", async () => {
    const counts = await Promise.all(bricks.map((brick) => cluster.metric(brick, "endisk_chunks")));
    return counts.every((count) => count === grainCount);
  });
  assert.ok((await transfer(`night-${cloneCount}`)).equals(image));
});
