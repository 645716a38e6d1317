import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { refusePlantedLinks } from "../../brick/platform/linux/foreign-names-io.ts";
import { readPlainFile } from "../../brick/platform/linux/plain-file-io.ts";
import { readSecret } from "../../control/api/api-secret-io.ts";
import { establishServer } from "../../tools/endisk/backup-server/server-identity-io.ts";
import { NewRecoveryFile } from "../../tools/endisk/client/recovery-file-io.ts";
import { clusterOptionsHeading, commandsUnder } from "../../tools/endisk/command-line/help.ts";
import { endiskCommands } from "../../tools/endisk/command-tree.ts";
import { readIdentity } from "../../tools/endisk/data-folder/brick-identity-io.ts";
import { requireOwnFolder } from "../../tools/endisk/data-folder/folder-owner-io.ts";
import { readIndexLink } from "../../tools/endisk/data-folder/index-link-io.ts";
import { beginJoining } from "../../tools/endisk/data-folder/joining-io.ts";
import { markNewCluster } from "../../tools/endisk/data-folder/new-cluster-io.ts";
import { openQuietly } from "../../tools/endisk/rescue/quiet-file-io.ts";
import { masterKeyOf } from "../../tools/endisk/server/master-key-io.ts";
import {
  keepStopped,
  pidFileHolder,
  readPid,
  takePidFile,
} from "../../tools/endisk/server/pid-file-io.ts";
import { checkedFolders } from "../../tools/endisk/setup/folders-io.ts";
import {
  checkDestination,
  type OutgoingDisk,
  writeDisk,
} from "../../tools/endisk/transfer/destination-io.ts";
import { openDrive } from "../../tools/endisk/transfer/drive-reader-io.ts";
import { openSource } from "../../tools/endisk/transfer/source-io.ts";
import { writeDurably } from "../../tools/linux/durable-files-io.ts";
import { runClient, runEndisk } from "../harness/endisk-io.ts";

/** The owner of a folder plants links and FIFOs, and then root runs a command on it. */

const root = fs.mkdtempSync(join(tmpdir(), "endisk-hostile-"));
after(() => fs.rmSync(root, { recursive: true }));
const victim = join(root, "victim");
const content = "ab".repeat(32);
fs.writeFileSync(victim, content, { mode: 0o600 });

const uid = process.getuid!() || 4321;
const newFolder = () => fs.mkdtempSync(join(root, "folder-"));
const plantLink = (path: string) => fs.symlinkSync(victim, path);
const plantFifo = (path: string) => execFileSync("mkfifo", ["-m", "600", path]);

test("no file of a folder is opened through a link, as a FIFO, or read at any size", async () => {
  const openers: [string, (folder: string, path: string) => unknown][] = [
    ["brick.json", readIdentity],
    ["index.json", readIndexLink],
    ["joining", beginJoining],
    ["new-cluster", markNewCluster],
    ["cluster.secret", (folder) => readSecret(folder)],
    ["master.key", (folder) => masterKeyOf(folder, folder, null)],
    ["server.json", (folder) => establishServer(folder, "a")],
    ["superblock-a", (_, path) => openQuietly(path)],
  ];
  for (const open of [takePidFile, readPid, pidFileHolder, keepStopped]) {
    openers.push(["brick.pid", (_, path) => open(path)]);
  }
  for (const [name, open] of openers) {
    for (const plant of [plantLink, plantFifo]) {
      const folder = newFolder();
      plant(join(folder, name));
      await assert.rejects(
        async () => open(folder, join(folder, name)),
        /not a (plain )?file/,
        name,
      );
    }
  }
  const folder = newFolder();
  plantLink(join(folder, "brick.json.new"));
  writeDurably(join(folder, "brick.json"), " ".repeat(2 ** 21));
  assert.throws(() => readIdentity(folder), /not a plain file/);
  assert.equal(fs.readFileSync(victim, "utf8"), content);
});

const writers = {
  init: "init --data",
  up: "up --data",
  brick: "brick --data",
  open: "backup-server open a --size 1GiB --listen 127.0.0.1:1 --data",
  mount: "mount disk0",
  add: "proxmox add fast --config-dir",
  agent: `proxmox agent --socket ${root}/agent.sock --state`,
};
const readers = {
  doctor: ["doctor", /EFTYPE/],
  "disk-health": ["disk-health", /health/],
  rescue: ["rescue --data", /EFTYPE/],
  // It stands for all commands that find their cluster by a folder.
  status: ["status --data", /EFTYPE/],
} as const;

test("every command that takes a folder is examined", () => {
  const taking = commandsUnder(endiskCommands()).filter(({ options, registeredArguments }) => {
    const own = options.filter(
      ({ helpGroupHeading }) => helpGroupHeading !== clusterOptionsHeading,
    );
    const words = [...own.map(({ flags }) => flags), ...registeredArguments.map((it) => it.name())];
    return /\b(DIR|FOLDER)\b/.test(words.join(" "));
  });
  const left = taking
    .map((it) => it.name())
    .filter((name) => !(name in writers || name in readers));
  // The kubelet makes the CSI driver's folders. tools/endisk/setup/changes.test.ts has setup.
  // `unmount` takes only what the kernel lists as a mount of END.
  assert.deepEqual(left.sort(), ["controller", "node", "setup", "unmount"]);
});

test("root writes nothing into a folder of another user", async () => {
  // Without root, the command only believes that it is root.
  const env = { NODE_OPTIONS: "--import=data:text/javascript,process.geteuid=()=>0" };
  for (const line of Object.values(writers)) {
    const folder = newFolder();
    fs.chownSync(folder, uid, -1);
    const { code, output } = await runEndisk([...line.split(" "), folder], { env });
    assert.match(output, new RegExp(`belongs to user ${uid}`), line);
    assert.deepEqual([code, fs.readdirSync(folder)], [2, []], line);
  }
});

test("commands that read a folder end, though its files are FIFOs", async () => {
  const folder = newFolder();
  fs.mkdirSync(join(folder, "store"));
  for (const name of ["brick.json", "cluster.secret", "store/index.json"])
    plantFifo(join(folder, name));
  for (const [line, outcome] of Object.values(readers)) {
    const run = line.startsWith("rescue") ? runEndisk : runClient;
    assert.match((await run([...line.split(" "), folder])).output, outcome, line);
  }
});

/** Gives the names to another user. Without root, this process only believes that it is root. */
function giveAway(t: TestContext, ...paths: string[]): void {
  t.mock.method(process as { geteuid(): number }, "geteuid", () => 0);
  for (const path of paths) fs.lchownSync(path, uid, -1);
}

test("root writes below no folder or link of another user", async (t) => {
  const [theirs, ours, links] = [newFolder(), newFolder(), newFolder()];
  fs.symlinkSync(ours, join(links, "theirs"));
  fs.symlinkSync("theirs", join(links, "indirect"));
  giveAway(t, theirs, join(links, "theirs"));
  const lock = (folder: string) => takePidFile(join(folder, "brick.pid"));
  for (const parent of [theirs, join(links, "theirs"), join(links, "indirect")]) {
    for (const use of [lock, requireOwnFolder, (folder: string) => checkedFolders([folder], [])]) {
      await assert.rejects(async () => use(join(parent, "a/b")), /who could make .* lead anywhere/);
    }
    assert.deepEqual(fs.readdirSync(parent), []);
  }
  t.mock.property(process, "env", { ...process.env, SUDO_UID: `${uid}` });
  requireOwnFolder(join(theirs, "a/b"));
});

const quiet = { signal: new AbortController().signal, note: () => {} };

test("root follows another user's link only to that user's files", async (t) => {
  const folder = newFolder();
  const at = (name: string) => join(folder, name);
  fs.symlinkSync("/etc", at("store"));
  fs.symlinkSync(".", at("here"));
  fs.writeFileSync(at("own"), content);
  giveAway(t, at("store"), at("here"), at("own"));
  assert.equal(String(readPlainFile(at("here/own"))), content);
  await using held = new AsyncDisposableStack();
  const file = at("store/passwd");
  for (const use of [
    () => readPlainFile(file),
    () => openQuietly(file),
    () => openSource(quiet, { file, format: "raw", acceptLoss: true }, held),
    () => checkDestination({ file: at("store/new.raw"), format: "raw", overwrite: false }),
    () => new NewRecoveryFile(at("store/passwd")),
  ]) {
    await assert.rejects(async () => use(), { code: "EFOREIGN" }, String(use));
  }
  await using opened = await fs.promises.open(file);
  fs.unlinkSync(at("store"));
  assert.throws(() => refusePlantedLinks(file, opened.fd), { code: "EFOREIGN" });
});

test("another user cannot turn a checked image into one that names a file of root", async (t) => {
  const folder = newFolder();
  const at = (name: string) => join(folder, name);
  const create = (name: string, ...options: string[]) =>
    execFileSync("qemu-img", ["create", "-f", name.split(".")[1]!, ...options, at(name), "1M"]);
  create("crafted.qcow2", "-b", victim, "-F", "raw");
  create("a.qcow2");
  create("a.raw");
  create("a.vmdk", "-o", "subformat=monolithicFlat");
  plantLink(at("link"));
  giveAway(t, at("a.qcow2"), at("a.raw"), at("a-flat.vmdk"));
  const swaps = {
    "a.qcow2": (file: string) => fs.writeFileSync(file, fs.readFileSync(at("crafted.qcow2"))),
    "a.raw": (file: string) => fs.renameSync(at("link"), file),
  };
  await using held = new AsyncDisposableStack();
  const open = (name: string) => openSource(quiet, { file: at(name), format: null }, held);
  for (const [name, swap] of Object.entries(swaps)) {
    const { drive } = await open(name);
    swap(at(name));
    await using reader = await openDrive(quiet, drive);
    assert.deepEqual(await reader.read(0, 512), Buffer.alloc(512), name);
  }
  await assert.rejects(open("a.vmdk"), /a-flat.vmdk/);
});

const disk: OutgoingDisk = {
  sizeBytes: 512,
  dataBytes: async () => 512,
  writeRaw: (target) => target.write(0, Buffer.alloc(512, 1)),
};

test("a folder that becomes a link after its check leads root's output nowhere else", async (t) => {
  const outputs = [{}, { isResumable: true } as const].map(
    (kind) => (file: string, swap: () => number) =>
      writeDisk(
        quiet,
        { ...disk, ...kind, dataBytes: async () => swap() },
        { file, format: "raw" },
      ),
  );
  outputs.push(async (file, swap) => {
    const made = new NewRecoveryFile(file);
    swap();
    made.remove();
  });
  for (const output of outputs) {
    const [theirs, ours] = [newFolder(), newFolder()];
    giveAway(t, theirs);
    await output(join(theirs, "out"), () => {
      fs.renameSync(theirs, `${theirs}.moved`);
      fs.symlinkSync(ours, theirs);
      fs.lchownSync(theirs, uid, -1);
      return 0;
    });
    assert.deepEqual(fs.readdirSync(ours), []);
    t.mock.restoreAll();
  }
});

test("a pipe that becomes a link after its check is not written", async () => {
  const file = join(newFolder(), "pipe");
  plantFifo(file);
  const writing = writeDisk(quiet, disk, { file, format: "raw" });
  fs.unlinkSync(file);
  plantLink(file);
  await assert.rejects(writing, /was replaced/);
  assert.equal(fs.readFileSync(victim, "utf8"), content);
});

test("no disk is written over a key", async () => {
  const folder = newFolder();
  for (const name of ["given", "master.key", "cluster.secret"]) {
    const file = join(folder, name);
    fs.writeFileSync(file, content, { mode: 0o600 });
    if (name !== "given")
      await assert.rejects(
        writeDisk(quiet, disk, { file, format: "raw", overwrite: true }),
        /key of a brick/,
      );
  }
  const line = `rescue a --data ${newFolder()} --master-key-file ${folder}/given --to ${folder}/./given --overwrite`;
  assert.match((await runEndisk(line.split(" "))).output, /is the master key file/);
});
