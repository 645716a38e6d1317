import assert from "node:assert/strict";
import {
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { crc32 } from "node:zlib";
import { Prng } from "../../brick/platform/prng.ts";
import { KiB, MiB } from "../../brick/sizes.ts";
import { secretFolderOf } from "../../control/api/api-secret-io.ts";
import { exitCode } from "../../tools/exit-codes.ts";
import { endiskPath, runEndisk } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { run, runTool, startTool } from "../harness/run-tool-io.ts";

/** Runs `endisk rescue` on the folder of the only surviving brick of three. */

const cluster = new RealCluster({ volumes: ["other:64MiB"] });
const files = new Map<string, Buffer>();

const at = (name: string) => join(cluster.folder, name);

/** Lists every file and folder with its mode, size, times and checksum. */
function treeOf(folder: string): string[] {
  const names = readdirSync(folder, { recursive: true, encoding: "utf8" }).sort();
  return ["", ...names].map((name) => {
    const path = join(folder, name);
    const { mtimeNs, ctimeNs, mode, size } = statSync(path, { bigint: true });
    const isFile = statSync(path).isFile();
    const sum = isFile ? crc32(readFileSync(path)) : "";
    return [name, mode, size, mtimeNs, ctimeNs, sum].join(" ");
  });
}

/** Runs `endisk rescue`, and asserts that it does not modify the data folder. */
async function rescue(
  ...args: readonly string[]
): Promise<{ code: number | null; output: string }> {
  const before = treeOf(cluster.data);
  const result = await runEndisk(["rescue", ...args, "--data", cluster.data]);
  assert.deepEqual(treeOf(cluster.data), before);
  return result;
}

/** Copies the surviving brick's folder. */
function copyOfBrick(name: string): string {
  cpSync(cluster.brickFolder(2), at(name), { recursive: true });
  return at(name);
}

/** Fills the first MiB of a volume. */
async function fill(volume: string, byte: number): Promise<void> {
  await run("qemu-io", "-f", "raw", "-c", `write -P ${byte} 0 1M`, cluster.url(1, volume));
}

before(async () => {
  await cluster.start();
  await cluster.endisk("volume", "create", "disk0", "--size", "256MiB", "--copies", "3");
  await cluster.waitFullyReplicated();
  // 1. A file system with files of many sizes.
  const prng = new Prng(36);
  mkdirSync(at("files"));
  for (let number = 0; number < 40; number += 1) {
    const bytes = prng.fill(Buffer.alloc(prng.between(1, number % 10 === 0 ? 2 * MiB : 100 * KiB)));
    files.set(`file-${number}`, bytes);
    writeFileSync(at(`files/file-${number}`), bytes);
  }
  await run("mkfs.ext4", "-q", "-d", at("files"), at("written.img"), "256M");
  const copy = ["convert", "-n", "-f", "raw", "-O", "raw", at("written.img")];
  await run("qemu-img", ...copy, cluster.url(1, "disk0"));
  // A clean stop makes a checkpoint, so that the index knows this data even if the log is lost.
  await cluster.stop();
  await cluster.start();
  // 2. An encrypted volume with a snapshot, a deleted one, and one that left only a snapshot.
  for (const [name, ...more] of [["secret", "--encrypt"], ["gone"], ["destroyed"]] as const) {
    await cluster.endisk("volume", "create", name, "--size", "64MiB", "--copies", "3", ...more);
    await fill(name, 1);
  }
  await cluster.endisk("snapshot", "create", "noon", "--volume", "secret");
  await fill("secret", 2);
  await cluster.endisk("volume", "delete", "gone");
  await cluster.endisk("snapshot", "create", "last", "--volume", "destroyed");
  await cluster.endisk("volume", "delete", "destroyed", "--now", "--keep-snapshots", "--force");
  const recoveryKey = await cluster.endisk("secret", "recovery-key");
  writeFileSync(at("recovery.key"), recoveryKey, { mode: 0o600 });
  // 3. All bricks die at once, and only one folder is left.
  await cluster.killAll([1, 2, 3]);
  for (const number of [1, 3]) rmSync(cluster.brickFolder(number), { recursive: true });
});
after(() => cluster.dispose());

test("rescue lists the volumes, and when the brick last wrote", async () => {
  const { code, output } = await rescue();
  assert.equal(code, 0, output);
  assert.match(output, /disk0 +256MiB .*nothing/);
  assert.match(output, /Bricks 1, 3 are not here.* wrote last: 20\d\d-/);
});

test("a rescued image is sparse, and has a clean file system with every file", async () => {
  const { code, output } = await rescue("disk0", "--to", at("rescued.img"));
  assert.equal(code, 0, output);
  await run("e2fsck", "-f", "-n", at("rescued.img"));
  mkdirSync(at("found"));
  await run("debugfs", "-R", `rdump / ${at("found")}`, at("rescued.img"));
  for (const [name, bytes] of files)
    assert.ok(readFileSync(at(`found/${name}`)).equals(bytes), name);
  await run("cmp", at("written.img"), at("rescued.img"));
  const { blocks, size } = statSync(at("rescued.img"));
  assert.ok(blocks * 512 < size / 2, "the image is sparse");
});

test("snapshots, encrypted volumes and deleted volumes can be rescued", async () => {
  const cases = [
    [["secret"], 2],
    [["secret", "--snapshot", "noon"], 1],
    [["gone"], 1],
    [["destroyed", "--snapshot", "last"], 1],
  ] as const;
  for (const [what, byte] of cases) {
    const image = at(`${what.join("")}.img`);
    const { code, output } = await rescue(...what, "--to", image);
    assert.equal(code, 0, output);
    const expected = Buffer.alloc(2 * MiB);
    expected.fill(byte, 0, MiB);
    assert.ok(readFileSync(image).subarray(0, expected.length).equals(expected), what.join(" "));
  }
});

test("a destroyed volume is not rescued as zeros: the error names its snapshots", async () => {
  const { code, output } = await rescue("destroyed", "--to", at("zeros.img"));
  assert.match(output, /was destroyed.*--snapshot; there are: last/);
  assert.equal(code, exitCode.notFound);
});

test("rescuing an encrypted volume from a copy needs a key", async () => {
  const copy = copyOfBrick("copy");
  const key = join(secretFolderOf(cluster.brickFolder(2)), "master.key");
  const args = ["rescue", "secret", "--data", copy, "--to", at("locked.img")];
  const refused = await runEndisk(args);
  assert.match(refused.output, /secret is encrypted: give the .* as --recovery-key-file/);
  assert.equal(refused.code, 6);
  writeFileSync(at("other.key"), readFileSync(key, "utf8").replace(/[0-9a-f]/g, "7"), {
    mode: 0o600,
  });
  const wrong = await runEndisk([...args, "--master-key-file", at("other.key")]);
  assert.match(wrong.output, /the key in --master-key-file is not that of one of these bricks/);
  assert.equal(wrong.code, 6);
  await run(endiskPath, ...args, "--master-key-file", key);
});

test("rescue reports a damaged cluster state, and still finds the volumes", async () => {
  const copy = copyOfBrick("damaged-state");
  const log = join(copy, "store/raft/log-0000000000000001");
  const bytes = readFileSync(log);
  // Damage the Raft log from the creation of disk0 on. A whole block may also hold that of "other".
  const createdBytes = bytes.indexOf('"name":"disk0"');
  assert.ok(createdBytes > 0);
  new Prng(1).fill(bytes.subarray(createdBytes, createdBytes - (createdBytes % 4096) + 4096));
  writeFileSync(log, bytes);
  const { code, output } = await runEndisk(["rescue", "--data", copy]);
  assert.match(output, /its cluster state is damaged/);
  assert.match(output, /\nother .*\nbranch-2 .*\nbranch-3 .*\nbranch-4 /);
  assert.match(output, /The cluster state is incomplete: .*There may be more volumes/);
  assert.equal(code, 8, output);
});

test("without any cluster state, rescue finds the volumes from their stored data", async () => {
  const copy = copyOfBrick("lost-state");
  rmSync(join(copy, "store/raft"), { recursive: true });
  const list = await runEndisk(["rescue", "--data", copy]);
  assert.match(list.output, /branch-2 .*\n.*branch-3 .* yes /);
  assert.match(list.output, /The names and sizes of volumes called branch-N are lost/);
  assert.equal(list.code, 8, list.output);
  const written = readFileSync(at("written.img"));
  const secret = Buffer.alloc(MiB, 2);
  for (const [volume, expected, ...key] of [
    ["branch-2", written],
    ["branch-3", secret, "--recovery-key-file", at("recovery.key")],
  ] as const) {
    const image = at(`${volume}.img`);
    const rescued = await runEndisk(["rescue", volume, "--to", image, "--data", copy, ...key]);
    assert.equal(rescued.code, 8, rescued.output);
    const found = readFileSync(image);
    assert.ok(found.length >= MiB && expected.subarray(0, found.length).equals(found), volume);
    assert.ok(
      expected.subarray(found.length).every((byte) => byte === 0),
      volume,
    );
  }
});

test("rescue reports missing data if a log segment is truncated", async () => {
  const copy = copyOfBrick("short-log");
  const folder = join(copy, "store/log");
  const sizeOf = (name: string) => statSync(join(folder, name)).blocks;
  const slots = readdirSync(folder).filter((name) => name.startsWith("slots-"));
  const [largest] = slots.sort((a, b) => sizeOf(b) - sizeOf(a));
  truncateSync(join(folder, largest!), 8 * KiB);
  const { code, output } = await runEndisk(["rescue", "--data", copy]);
  assert.match(output, /disk0 +256MiB +\S+ +\d/);
  assert.equal(code, 8, output);
});

test("rescue --portal serves the volume as a write-protected disk", async () => {
  const before = treeOf(cluster.data);
  const listen = cluster.portal(1);
  const args = ["rescue", "disk0", "--portal", listen, "--data", cluster.data];
  const portal = startTool(endiskPath, args);
  await portal.untilSaid(/Ctrl-C/);
  const url = cluster.url(1, "disk0");
  await run("qemu-img", "convert", "-O", "raw", url, at("attached.img"));
  await run("cmp", at("written.img"), at("attached.img"));
  const { code } = await runTool("qemu-io", ["-f", "raw", "-c", "write 0 512", url]);
  assert.notEqual(code, 0, "a write is refused");
  portal.process.kill("SIGINT");
  assert.equal((await portal.ended).code, 0);
  assert.deepEqual(treeOf(cluster.data), before);
});

test("rescue rejects invalid arguments with a message and an exit code", async () => {
  const cases: [readonly string[], number, RegExp][] = [
    [
      ["disk9", "--to", at("disk9.img")],
      4,
      /no volume disk9; there are: other, disk0, secret, gone/,
    ],
    [["disk0", "--to", at("rescued.img")], 5, /rescued.img/],
    [["disk0", "--to", join(cluster.data, "disk0.img")], 2, /where nothing may change/],
    [["disk0"], 2, /--to FILE or --portal/],
    [["disk0", "--portal", "0.0.0.0:3260"], 2, /not on loopback/],
    [["--data", cluster.folder], 2, /holds no brick/],
  ];
  for (const [args, wanted, text] of cases) {
    const { code, output } = await rescue(...args);
    assert.match(output, text);
    assert.equal(code, wanted, output);
  }
});
