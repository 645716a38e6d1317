import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { StoreError } from "../../brick/backup/store/backup-store.ts";
import { FolderStore } from "../../brick/backup/store/folder-store-io.ts";
import { openStore } from "../../brick/backup/store/open-store-io.ts";
import { errorCodeOf } from "../../brick/platform/linux/error-code-io.ts";
import { openRealKv } from "../../brick/platform/linux/kv-io.ts";
import { Prng } from "../../brick/platform/prng.ts";
import { isShortage } from "../../brick/platform/shortages.ts";
import { KiB, MiB } from "../../brick/sizes.ts";
import { startupReservePath } from "../../brick/store/space/startup-reserve.ts";
import { exitCode } from "../../tools/exit-codes.ts";
import { ext4, LoopDisk } from "../failures/loop-disk-io.ts";
import { freePort } from "../harness/free-port-io.ts";
import { openBackupServerProcess } from "../harness/open-backup-server-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo, run, runTool } from "../harness/run-tool-io.ts";

/** Real bricks on ext4, XFS and btrfs, which run out in every way, or are unmounted. */

type Mkfs = readonly [string, ...string[]];
const xfs: Mkfs = ["/usr/sbin/mkfs.xfs", "-q"];
const btrfs: Mkfs = ["/usr/sbin/mkfs.btrfs", "-q"];

interface Way {
  readonly mkfs: Mkfs;
  readonly cause: string;
  readonly quota?: string;
  /** Takes what is left, as another program would. Without it, the brick's own data do. */
  readonly useUp?: (folder: string) => void;
}

/** Repeats `take` until the file system refuses. */
function untilFull(take: (turn: number) => void): void {
  try {
    for (let turn = 0; ; turn += 1) take(turn);
  } catch (error) {
    if (!isShortage(errorCodeOf(error))) throw error;
  }
}

function useUpBytes(folder: string): void {
  const file = fs.openSync(join(folder, "bytes"), "as");
  for (const bytes of [4 * MiB, 4 * KiB]) untilFull(() => fs.writeSync(file, Buffer.alloc(bytes)));
  fs.closeSync(file);
}

function useUpInodes(folder: string): void {
  untilFull(() => fs.writeFileSync(join(folder, randomBytes(8).toString("hex")), ""));
}

const inodes = { cause: " (no inodes are left)", useUp: useUpInodes };
const quota = { mkfs: btrfs, cause: " (its quota is used up)", quota: "160M" };
const ways: Record<string, Way> = {
  "ext4 has no bytes": { mkfs: ext4, cause: "", useUp: useUpBytes },
  "ext4 has no inodes": { mkfs: [...ext4, "-N", "200"], ...inodes },
  "XFS has no bytes": { mkfs: xfs, cause: "", useUp: useUpBytes },
  "XFS has no inodes": { mkfs: [...xfs, "-i", "maxpct=1"], ...inodes },
  "btrfs has no bytes": { mkfs: btrfs, cause: "", useUp: useUpBytes },
  "the brick reaches a quota of btrfs": quota,
  "others use up a quota of btrfs": { ...quota, useUp: useUpBytes },
};

async function clusterOn(t: TestContext, mkfs: Mkfs, bytes: number, options = {}, victim = 1) {
  const sizes = { capacity: "512MiB", volumes: ["disk0:256MiB"] };
  const cluster = new RealCluster({ bricks: victim, ...sizes, ...options });
  const image = join(cluster.folder, "disk.img");
  const folder = cluster.brickFolder(victim);
  const disk = await LoopDisk.make(image, folder, bytes, mkfs);
  t.after(async () => {
    if (cluster.isRunning(victim)) cluster.kill(victim);
    await disk.dispose();
    await cluster.dispose();
  });
  return { cluster, disk, folder };
}

async function setQuota(folder: string, size: string): Promise<void> {
  await run("btrfs", "quota", "enable", folder);
  await run("btrfs", "quota", "rescan", "--wait", folder);
  await run("btrfs", "qgroup", "limit", size, folder);
}

/** A file system without a brick. `release` ends whatever uses it. */
async function mounted(t: TestContext, mkfs: Mkfs, release: () => unknown): Promise<string> {
  const parent = fs.mkdtempSync(join(tmpdir(), "endisk-disk-"));
  const folder = join(parent, "disk");
  const disk = await LoopDisk.make(`${folder}.img`, folder, 320 * MiB, mkfs);
  t.after(async () => {
    await release();
    await disk.dispose();
    fs.rmSync(parent, { recursive: true });
  });
  return folder;
}

/** Writes random data to these ranges, each an offset and a length. */
async function writeNew(cluster: RealCluster, ...ranges: readonly (readonly [number, number])[]) {
  const commands = ranges.flatMap(([offsetBytes, lengthBytes], at) => {
    const path = join(cluster.folder, `data-${at}`);
    fs.writeFileSync(path, randomBytes(lengthBytes));
    return ["-c", `write -s ${path} ${offsetBytes} ${lengthBytes}`];
  });
  return runTool("qemu-io", ["-f", "raw", "-t", "none", ...commands, cluster.url(1)]);
}

async function fullText(cluster: RealCluster): Promise<string | undefined> {
  const { problems } = (await cluster.status()).health;
  return problems.find(({ code }) => code === "brick_full")?.what;
}

for (const [name, way] of Object.entries(ways)) {
  test(`${name}: all call it full, and the brick still starts, reads and trims`, async (t) => {
    const { cluster, folder } = await clusterOn(t, way.mkfs, (way.quota ? 1024 : 400) * MiB);
    if (way.quota) await setQuota(folder, way.quota);
    await cluster.startSeparately();
    await qemuIo(cluster.url(1), "write -P 7 0 1M");
    const reserve = join(folder, "store", startupReservePath);
    const reservedBytes = () => fs.statSync(reserve, { throwIfNoEntry: false })?.size ?? 0;
    await cluster.waitFor("the startup reserve", () => reservedBytes() >= 8 * MiB);
    const others = join(folder, "others");
    fs.mkdirSync(others);
    const boot = async () => (await cluster.status()).bricks[0]!.boot;
    const firstBoot = await boot();
    way.useUp?.(others);
    for (let at = 1; (await fullText(cluster)) === undefined; at += 2)
      await writeNew(cluster, [at * MiB, 2 * MiB]);
    const expected = `the file system of brick 1 is full${way.cause}`;
    await sleep(1500);
    for (let look = 0; look < 5; look += 1) {
      assert.equal(await fullText(cluster), expected);
      await sleep(500);
    }
    await qemuIo(cluster.url(1), "discard 0 64k", "read -P 7 64k 960k");
    assert.equal(await boot(), firstBoot);

    cluster.kill(1);
    await cluster.waitGone(1);
    way.useUp?.(others);
    if (way.useUp) {
      const message = new RegExp(`is full${way.cause.replaceAll(/[()]/g, "\\$&")}: `);
      const put = new FolderStore(others).put("repository.json", [Buffer.alloc(8 * MiB)]);
      await assert.rejects(put, { fault: "full", message });
    }
    cluster.restartBrick(1);
    await cluster.waitHealthy(1);
    await qemuIo(cluster.url(1), "discard 64k 64k", "read -P 0 0 128k", "read -P 7 128k 896k");

    fs.rmSync(others, { recursive: true });
    if (way.quota) await run("btrfs", "qgroup", "limit", "none", folder);
    await cluster.waitFor("space", async () => (await fullText(cluster)) === undefined);
    await qemuIo(cluster.url(1), "write -P 8 0 1M", "read -P 8 0 1M");
  });
}

function serverStore(secretAccessKey: string) {
  const unused = { endpoint: "", region: "", accessKeyId: "", ca: "", identity: "any text" };
  return openStore({ ...unused, address: "servers:offsite", secretAccessKey, isEncrypted: true });
}

for (const name of ["ext4 has no bytes", "ext4 has no inodes", "others use up a quota of btrfs"]) {
  test(`${name}: a backup server says so, and still starts, reads and deletes`, async (t) => {
    const way = ways[name]!;
    let server: Awaited<ReturnType<typeof openBackupServerProcess>> | undefined;
    const stop = async () => {
      const running = server?.process;
      server = undefined;
      if (running?.kill()) await once(running, "exit");
    };
    const folder = await mounted(t, way.mkfs, stop);
    if (way.quota) await setQuota(folder, "16M");
    const [data, others] = [join(folder, "server"), join(folder, "others")];
    fs.mkdirSync(others);
    const port = await freePort();
    server = await openBackupServerProcess("lab", data, port);
    const store = serverStore(server.accessToken);
    const object = randomBytes(MiB);
    await store.put("blocks/1", [object]);
    way.useUp!(others);
    await assert.rejects(store.put("blocks/2", [object, object, object, object]), (error) => {
      const { fault, message } = error as StoreError;
      assert.equal(fault, "full", message);
      assert.ok(message.includes(`the file system of lab is full${way.cause}: `), message);
      return true;
    });
    await stop();
    way.useUp!(others);
    // Beyond a quota, deleting a file makes no space for another.
    if (way.quota) await run("btrfs", "qgroup", "limit", "8M", folder);
    server = await openBackupServerProcess("lab", data, port);
    const again = serverStore(server.accessToken);
    assert.ok((await again.get("blocks/1"))?.bytes.equals(object));
    await again.remove(["blocks/1"]);
    assert.equal(await again.get("blocks/1"), null);
  });
}

test("an index that finds no space to reopen does not report a failed disk", async (t) => {
  const folder = await mounted(t, ways["ext4 has no inodes"]!.mkfs, () => {});
  const kv = await openRealKv(join(folder, "index"));
  kv.write([{ key: Buffer.from("key"), value: randomBytes(MiB) }], { sync: true });
  useUpInodes(folder);
  await assert.rejects(kv.reopen(), { code: "ENOSPC" });
});

test("an export says what its file system lacks", async (t) => {
  const cluster = new RealCluster({ bricks: 1, capacity: "256MiB", volumes: ["disk0:64MiB"] });
  t.after(() => cluster.dispose());
  await cluster.startSeparately();
  await writeNew(cluster, [0, 8 * MiB]);
  const folder = join(cluster.folder, "exports");
  for (const way of [ways["ext4 has no inodes"]!, ways["others use up a quota of btrfs"]!]) {
    const disk = await LoopDisk.make(`${folder}.img`, folder, 400 * MiB, way.mkfs);
    try {
      if (way.quota) await setQuota(folder, "4M");
      else useUpInodes(folder);
      const { code, output } = await cluster.tryEndisk(
        "volume",
        "export",
        "disk0",
        `${folder}/a.raw`,
      );
      assert.equal(code, exitCode.conflict, output);
      assert.match(output, way.quota ? /quota/ : /no inodes are left/);
    } finally {
      await disk.dispose();
    }
  }
});

test("overwrites that fit never fill btrfs, also if the log's folder exists", async (t) => {
  const { cluster, folder } = await clusterOn(t, btrfs, 400 * MiB, { capacity: "256MiB" });
  const log = join(folder, "store", "log");
  fs.mkdirSync(log, { recursive: true });
  await cluster.startSeparately();
  assert.equal((await writeNew(cluster, [0, 110 * MiB])).code, 0);
  const prng = new Prng(1);
  const anyPiece = () => [prng.between(0, 879) * 128 * KiB, 128 * KiB] as const;
  assert.equal((await writeNew(cluster, ...Array.from({ length: 1500 }, anyPiece))).code, 0);
  await run("sync", "--file-system", folder);
  const { blocks, bfree, bsize } = fs.statfsSync(folder);
  const filesBytes = Number.parseInt(await run("du", "--summarize", "--bytes", folder), 10);
  const hiddenBytes = (blocks - bfree) * bsize - filesBytes;
  assert.ok(hiddenBytes < 16 * MiB, `old extents take ${hiddenBytes} bytes`);
  for (const line of (await run("lsattr", log)).trim().split("\n")) assert.match(line, /^\S*C/);
});

test("a brick whose disk is unmounted stops, and leaves the mount point empty", async (t) => {
  const { cluster, disk, folder } = await clusterOn(t, ext4, 400 * MiB, {}, 3);
  await cluster.startSeparately();
  await qemuIo(cluster.url(1), "write -P 1 0 2M");
  await disk.detach();
  assert.equal((await writeNew(cluster, [2 * MiB, 24 * MiB])).code, 0);
  const hasStopped = () => cluster.lines.some((line) => /stops: its disk was unmounted/.test(line));
  await cluster.waitFor("its stop", hasStopped);
  await cluster.waitFor("the cause", async () => {
    const { problems } = (await cluster.status()).health;
    return problems.some(({ what }) => /^brick 3 .* its disk was unmounted$/.test(what));
  });
  const { code, output } = await cluster.startRefusedBrick(3);
  assert.equal(code, exitCode.usage, output);
  assert.match(output, /had brick 3 of cluster \w+, and now has none: mount its disk/);
  assert.deepEqual(fs.readdirSync(folder), []);
  await disk.mount();
  cluster.restartBrick(3);
  await cluster.waitHealthy(3);
  await qemuIo(cluster.url(3), "read -P 1 0 2M");
});

test("`endisk up` makes nothing on a bare mount point, wherever its records are", async (t) => {
  const cluster = new RealCluster({ bricks: 1, capacity: "256MiB", volumes: ["disk0:64MiB"] });
  const make = (folder: string) => LoopDisk.make(`${folder}.img`, folder, 400 * MiB);
  // As with a separate /home, the records are not on the file system of the mount point.
  const disks = [await make(cluster.data), await make(join(cluster.folder, "state"))];
  t.after(async () => {
    await cluster.stop();
    for (const disk of disks) await disk.dispose();
    await cluster.dispose();
  });
  await cluster.start();
  await cluster.stop();
  await disks[0]!.detach();
  await assert.rejects(cluster.start(), /exit code 2;.*had brick 1 of .* mount its disk/s);
  assert.deepEqual(fs.readdirSync(cluster.data), []);
});
