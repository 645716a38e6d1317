import assert from "node:assert/strict";
import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { Prng } from "../../brick/platform/prng.ts";
import { MiB } from "../../brick/sizes.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { run } from "../harness/run-tool-io.ts";
import { sized } from "../tiers/run-size.ts";

const sizeBytes = sized({ gate: 16, release: 64 }) * MiB;
const cluster = new RealCluster({ bricks: 4, restart: false, volumes: [`disk0:${sizeBytes}`] });
after(() => cluster.dispose());

const at = (name: string) => join(cluster.folder, name);
const bricks = [1, 2, 3, 4];

/** Writes the same pattern to the volume and to the expected image. Offsets are in MiB. */
async function fill(byte: number, from: number, count: number): Promise<void> {
  const command = ["-f", "raw", "-c", `write -P ${byte} ${from}M ${count}M`];
  for (const target of [cluster.url(1), at("expected.img")])
    await run("qemu-io", ...command, target);
}

test("a volume can be rescued from its pinned copy alone, even if that brick was down", async () => {
  await cluster.start();
  await cluster.waitFullyReplicated();
  writeFileSync(at("expected.img"), new Prng(39).fill(Buffer.alloc(sizeBytes)));
  const convert = ["convert", "-n", "-f", "raw", "-O", "raw"];
  await run("qemu-img", ...convert, at("expected.img"), cluster.url(1));
  // The pinned copy must include this snapshot, although it is older than the pin.
  await cluster.endisk("snapshot", "create", "noon", "--volume", "disk0");
  copyFileSync(at("expected.img"), at("noon.img"));
  await fill(9, 10, 4);
  const said = await cluster.endisk("volume", "pin", "disk0", "4", "--wait");
  assert.match(said, /brick 4 has a full copy of volume disk0/);
  assert.ok((await cluster.total("endisk_pin_bytes_total", bricks)) > 0);
  await fill(1, 0, 4);
  cluster.kill(4);
  await cluster.waitGone(4);
  await fill(2, 2, 4);
  const show = () => cluster.callApi("GET /v1/volumes/{name}", { name: "disk0" });
  assert.equal((await show()).pin?.complete, false);
  cluster.restartBrick(4);
  await cluster.waitFor("a full copy", async () => (await show()).pin?.complete === true);
  assert.equal(await cluster.total("endisk_repair_bytes_total", bricks), 0);
  await fill(3, 5, 4);
  await cluster.killAll(bricks);
  for (const [expected, ...snapshot] of [["expected.img"], ["noon.img", "--snapshot", "noon"]]) {
    const image = at(`rescued-${expected}`);
    const args = ["disk0", ...snapshot, "--data", cluster.brickFolder(4), "--to", image];
    await run(endiskPath, "rescue", ...args);
    await run("cmp", at(expected!), image);
  }
});
