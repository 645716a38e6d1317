import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { readSecret } from "../../control/api/api-secret-io.ts";
import { establishServer } from "../../tools/endisk/backup-server/server-identity-io.ts";
import { clusterOptionsHeading, commandsUnder } from "../../tools/endisk/command-line/help.ts";
import { endiskCommands } from "../../tools/endisk/command-tree.ts";
import { readIdentity } from "../../tools/endisk/data-folder/brick-identity-io.ts";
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
import { writeDurably } from "../../tools/linux/durable-files-io.ts";
import { runClient, runEndisk } from "../harness/endisk-io.ts";

/** The owner of a folder plants links and FIFOs, and then root runs a command on it. */

const root = fs.mkdtempSync(join(tmpdir(), "endisk-hostile-"));
after(() => fs.rmSync(root, { recursive: true }));
const victim = join(root, "victim");
const content = "ab".repeat(32);
fs.writeFileSync(victim, content, { mode: 0o600 });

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
  assert.deepEqual(left.sort(), ["controller", "node", "setup"]);
});

test("root writes nothing into a folder of another user", async () => {
  const uid = process.getuid!() || 4321;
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
