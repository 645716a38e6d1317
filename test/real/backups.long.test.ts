import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { endiskPath } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { run } from "../harness/run-tool-io.ts";

/**
 * A cluster backs up a volume that holds END's source tree, and is then lost completely. The tree
 * is restored with only the repository and its recovery file.
 */

const cluster = new RealCluster({ volumes: ["disk0:192MiB"] });
const root = fileURLToPath(new URL("../..", import.meta.url));
const at = (name: string) => join(cluster.folder, name);
/** Digests of the backups of disk0, oldest first. */
const digests: string[] = [];
let snapshotDigest = "";

async function backup(): Promise<string> {
  const output = await cluster.endisk("backup", "create", "disk0", "--to", "away");
  return /\b[0-9a-f]{64}\b/.exec(output)![0];
}

/** Builds an ext4 image that contains the source tree. */
async function makeTree(): Promise<void> {
  mkdirSync(at("tree"));
  const files = execFileSync("git", ["ls-files", "-z"], { cwd: root });
  writeFileSync(at("files"), files);
  await run("tar", "-C", root, "--null", "-T", at("files"), "-cf", at("tree.tar"));
  await run("tar", "-C", at("tree"), "-xf", at("tree.tar"));
  await run("mkfs.ext4", "-q", "-d", at("tree"), at("written.img"), "192M");
}

before(async () => {
  await makeTree();
  await cluster.start();
  const copy = ["convert", "-n", "-f", "raw", "-O", "raw", at("written.img")];
  await run("qemu-img", ...copy, cluster.url(1));
  mkdirSync(at("away"));
  const create = [
    "repository",
    "create",
    "away",
    "--at",
    at("away"),
    "--recovery-file",
    at("recovery.txt"),
  ];
  assert.doesNotMatch(await cluster.endisk(...create), /backup server/);
  digests.push(await backup());
  await cluster.endisk("snapshot", "create", "first", "--volume", "disk0");
  snapshotDigest = await cluster.endisk("snapshot", "show", "first", "--digest");
  await run("qemu-io", "-f", "raw", "-c", "write -P 7 190M 1M", cluster.url(1));
  digests.push(await backup());
  await cluster.endisk("backup", "lock", digests[1]!, "--until", "1d");
  // The whole cluster is lost.
  await cluster.killAll([1, 2, 3]);
  rmSync(cluster.data, { recursive: true });
});
after(() => cluster.dispose());

test("a backup is restored to a file without a cluster, and its file system is intact", async () => {
  const recoveryFile = ["--recovery-file", at("recovery.txt")];
  await run(endiskPath, "backup", "restore", digests[0]!, ...recoveryFile, "--to", at("disk0.img"));
  await run("cmp", at("written.img"), at("disk0.img"));
  await run("e2fsck", "-f", "-n", at("disk0.img"));
  mkdirSync(at("found"));
  await run("debugfs", "-R", `rdump / ${at("found")}`, at("disk0.img"));
  await run("diff", "-r", "--exclude=lost+found", at("tree"), at("found"));
  // The restored source tree must pass one of its own tests.
  symlinkSync(join(root, "node_modules"), at("found/node_modules"));
  await run("env", "-C", at("found"), process.execPath, "--test", "test/prose.test.ts");
});

test("a snapshot has the same digest as its backup", () => {
  assert.match(snapshotDigest, new RegExp(`disk0 +${digests[0]}`));
});

test("a backup is restored to standard output", async () => {
  const files = [at("recovery.txt"), at("written.img")];
  for (const to of ["-", "/dev/stdout"]) {
    const restore = `"$0" backup restore ${digests[0]} --recovery-file "$1" --to ${to} | cmp - "$2"`;
    await run("bash", "-o", "pipefail", "-c", restore, endiskPath, ...files);
  }
});

test("without a cluster, --json lists backups with the API's fields", async () => {
  const list = ["backup", "list", "--recovery-file", at("recovery.txt"), "--json"];
  const [newest] = JSON.parse(await run(endiskPath, ...list)).items;
  assert.equal(newest.digest, digests[1]);
  assert.match(newest.takenAt, /^\d{4}-.*Z$/);
});

test("the repository's restore.py has the recovery file's hash, and restores without END", async () => {
  const [hash] = (await run("sha256sum", at("away/restore.py"))).split(" ");
  assert.ok(readFileSync(at("recovery.txt"), "utf8").includes(hash!));
  const script = ["-I", at("away/restore.py"), "--key", at("recovery.txt"), at("away")];
  assert.match(await run("python3", ...script), new RegExp(`${digests[1]} disk0`));
  await run("python3", ...script, digests[0]!.slice(0, 8), at("bare.img"));
  await run("cmp", at("written.img"), at("bare.img"));
});

test("a new cluster restores a backup, and backs it up again without sending a block", async () => {
  await cluster.start({ volumes: ["other:64MiB"] });
  const known = ["--at", at("away"), "--recovery-file", at("recovery.txt")];
  await cluster.endisk("repository", "create", "away", ...known);
  await cluster.endisk("backup", "restore", digests[0]!, "--volume", "disk0");
  const compare = ["compare", "-f", "raw", "-F", "raw", at("written.img"), cluster.url(2)];
  await run("qemu-img", ...compare);
  const packsBefore = readdirSync(at("away/blocks")).length;
  assert.equal(await backup(), digests[0]);
  assert.equal(readdirSync(at("away/blocks")).length, packsBefore, "no block was sent again");
});

test("a new repository that is given another's recovery file says why it is not made", async () => {
  mkdirSync(at("second"));
  const options = ["--at", at("second"), "--recovery-file", at("recovery.txt")];
  const refused = await cluster.tryEndisk("repository", "create", "second", ...options);
  assert.equal(refused.code, 2);
  assert.match(refused.output, /recovery file of .*away.* give --recovery-file a new name/);
});
