import assert from "node:assert/strict";
import { cpSync, mkdirSync, readdirSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { run } from "../harness/run-tool-io.ts";
import { sized } from "../tiers/run-size.ts";

/** A file system of this machine's libraries, with a snapshot, in code 4+2 on six real bricks. */

const cluster = new RealCluster({ bricks: 6, restart: false, volumes: [], capacity: "1GiB" });
const bricks = [1, 2, 3, 4, 5, 6];
const filesBytes = 32 * MiB;
const name = "system";
const at = (file: string) => join(cluster.folder, file);

/** Copies shared libraries from the folder of the C library, and makes a file system of them. */
async function makeImage(): Promise<void> {
  const folder = dirname(/\/\S+\/libc\.so\S*/.exec(await run("ldd", process.execPath))![0]);
  mkdirSync(at("files"));
  let leftBytes = filesBytes;
  for (const entry of readdirSync(folder, { withFileTypes: true })) {
    const path = join(folder, entry.name);
    if (!entry.isFile() || !entry.name.includes(".so")) continue;
    const { size } = statSync(path);
    if (size > Math.min(leftBytes, 4 * MiB)) continue;
    cpSync(path, at(`files/${entry.name}`));
    leftBytes -= size;
  }
  await run("mkfs.ext4", "-q", "-b", "4096", "-d", at("files"), at("noon.img"), "128M");
}

/** Waits until garbage collection has brought the bricks' chunks down to `ratio` times the data. */
async function waitForSpace(ratio: number): Promise<string> {
  await cluster.hurryGarbageCollection();
  let found = Number.NaN;
  const isSmall = async () => {
    const { chunks, volumes } = await cluster.status();
    const { usedBytes } = volumes.find((volume) => volume.name === name)!;
    found = (chunks.bytes + chunks.overheadBytes) / (usedBytes + MiB);
    return found <= ratio;
  };
  await cluster.waitFor("less space", isSmall, { found: () => `${found} times the data` });
  return `the bricks store ${found.toFixed(2)} times the data`;
}

async function assertClean(image: string, expected = "now.img"): Promise<void> {
  await run("e2fsck", "-f", "-n", at(image));
  await run("cmp", at(expected), at(image));
}

before(async () => {
  await Promise.all([cluster.start(), makeImage()]);
  await cluster.endisk("volume", "create", name, "--size", "128MiB", "--code", "4+2");
  await assert.rejects(cluster.endisk("volume", "set", name, "--copies", "2"), /has code 4\+2/);
  await cluster.waitFullyReplicated();
  const url = cluster.url(1, name);
  await run("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", at("noon.img"), url);
  await cluster.callApi("POST /v1/snapshots", { name: "noon", volumes: [name] });
  // One MiB of the files is overwritten, so that only the snapshot has it.
  cpSync(at("noon.img"), at("now.img"));
  for (const to of [at("now.img"), url]) {
    await run("qemu-io", "-f", "raw", "-c", `write -s ${process.execPath} 24M 1M`, to);
  }
});
after(() => cluster.dispose());

test("a file system in code 4+2 takes at most 1.6 times its data", async (t) => {
  const said = await cluster.endisk("volume", "set", name, "--wait");
  assert.match(said, /are in code 4\+2, snapshots included/);
  t.diagnostic(await waitForSpace(1.6));
  assert.match(await cluster.endisk("volume", "codes"), /--code 4\+2 +1\.5x +6 +2 bricks/);
  await assert.rejects(cluster.endisk("brick", "drain", "6"), /4\+2 needs 6 bricks, not 5/);
});

test("with compression it takes at most 0.8 times its data", async (t) => {
  await cluster.endisk("volume", "set", name, "--compress", "--wait");
  t.diagnostic(await waitForSpace(0.8));
});

test("it checks clean without two bricks, whichever fragments they have", async () => {
  // Each chunk has another order of bricks, so one pair meets every pattern of lost fragments.
  let dead: number[] = [];
  for (const pair of [...sized({ gate: [], release: [[4, 6]] }), [1, 5]]) {
    for (const brick of dead) cluster.restartBrick(brick);
    for (const brick of dead) await cluster.waitHealthy(brick);
    await cluster.waitFullyReplicated();
    dead = pair;
    for (const brick of pair) cluster.kill(brick);
    const url = cluster.url(bricks.find((brick) => !pair.includes(brick))!, name);
    await run("qemu-img", "convert", "-f", "raw", "-O", "raw", url, at("read.img"));
    await assertClean("read.img");
  }
});

test("rescue gives the volume and its snapshot back from four folders", async () => {
  const survivors = [2, 3, 4, 6];
  await cluster.killAll(survivors);
  const rescue = [
    "rescue",
    name,
    ...survivors.flatMap((brick) => ["--data", cluster.brickFolder(brick)]),
  ];
  await run(endiskPath, ...rescue, "--to", at("rescued.img"));
  await assertClean("rescued.img");
  await run(endiskPath, ...rescue, "--snapshot", "noon", "--to", at("rescued-noon.img"));
  await assertClean("rescued-noon.img", "noon.img");
});
