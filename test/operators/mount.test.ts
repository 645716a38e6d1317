import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { mountTable, withLoopDevice } from "../../tools/endisk/mount/mount-folder-io.ts";
import type { Part } from "../../tools/endisk/mount/open-disk-io.ts";
import { endiskPath, runEndisk } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { killTools, run, runTool, startTool } from "../harness/run-tool-io.ts";

/** `endisk mount` with this machine's kernel, and the commands of docs/guides/restore.md. */

const cluster = new RealCluster({ bricks: 3, restart: false, volumes: ["disk0:512MiB"] });
const at = (name: string) => join(cluster.folder, name);
const large = randomBytes(24 * MiB);
const guide = fs.readFileSync(new URL("../../docs/guides/restore.md", import.meta.url), "utf8");

/** The arguments of the guide's first command that begins so. */
function fromGuide(start: string, time = "yesterday 14:00"): string[] {
  const line = guide.split("\n").find((it) => it.startsWith(`endisk ${start}`))!;
  const words = line.replace("/mnt/old", at("old")).match(/"[^"]*"|\S+/g)!;
  return words.slice(1).map((word) => (word === '"yesterday 14:00"' ? time : word));
}

/** The image of a mounted file system whose newest file is only in its journal. */
async function crashedImage(type: "ext4" | "xfs", size: string): Promise<string> {
  const [live, folder, copy] = [at(`live.${type}`), at(type), at(`${type}.img`)];
  await run("truncate", "-s", size, live);
  await run(`mkfs.${type}`, "-q", live);
  // It stays mounted, as the original of an old copy often is.
  await run("mount", "--mkdir", "-o", "loop", live, folder);
  fs.writeFileSync(join(folder, "newest"), large, { flush: true });
  await run("cp", "--sparse=always", live, copy);
  const unreplayed = type === "xfs" ? "norecovery,nouuid" : "noload";
  await run("mount", "--mkdir", "-o", `loop,ro,${unreplayed}`, copy, at("probe"));
  const isThere = fs.existsSync(at("probe/newest"));
  await run("umount", at("probe"));
  assert.ok(!isThere, `${type} has written the file in place already`);
  return copy;
}

function copyInto(disk: string, atMiB: number, image: string, ...range: string[]) {
  const options = ["bs=1M", "conv=notrunc,sparse", `seek=${atMiB}`, ...range];
  return run("dd", `if=${image}`, `of=${disk}`, ...options);
}

/** A guest's disk: XFS, swap, and LVM with ext4 in a volume that was extended behind another. */
async function makeGuestDisk(): Promise<void> {
  const [disk, group, swap] = [at("guest.img"), at("pv.img"), at("swap.img")];
  await run("truncate", "-s", "512M", disk);
  const input = "label: gpt\nstart=1MiB,size=300MiB\nsize=1MiB\nsize=100MiB\n";
  assert.equal((await runTool("sfdisk", [disk], { input })).code, 0);
  await copyInto(disk, 1, await crashedImage("xfs", "300M"));
  await run("truncate", "-s", "1M", swap);
  await run("mkswap", swap);
  await copyInto(disk, 301, swap);
  await run("truncate", "-s", "100M", group);
  await withLoopDevice(group, async (device) => {
    const lvm = (line: string) =>
      run(
        "env",
        "LVM_SYSTEM_DIR=",
        "lvm",
        ...line.split(" "),
        "--devices",
        device,
        "--driverloaded",
        "n",
      );
    await lvm(`vgcreate guest ${device}`);
    await lvm("lvcreate -an -Zn -L 16m -n root guest");
    await lvm("lvcreate -an -Zn -L 4m -n empty guest");
    await lvm("lvextend -L 64m guest/root");
  });
  const ext4 = await crashedImage("ext4", "64M");
  await copyInto(group, 1, ext4, "count=16");
  await copyInto(group, 21, ext4, "skip=16");
  await copyInto(disk, 302, group);
}

before(async () => {
  await cluster.start();
  await makeGuestDisk();
  await run("qemu-img", "convert", "-n", "-O", "raw", at("guest.img"), cluster.url(1));
  fs.mkdirSync(at("usb"));
  const recovery = ["--recovery-file", at("recovery.txt")];
  await cluster.endisk("repository", "create", "usb", "--at", at("usb"), ...recovery);
  await cluster.endisk("snapshot", "create", "daily", "--volume", "disk0");
});

after(async () => {
  killTools();
  await runEndisk(["unmount", at("old"), "--data", cluster.data]);
  await runTool("umount", [at("xfs"), at("ext4")]);
  await cluster.dispose();
});

async function mount(args: readonly string[], env?: NodeJS.ProcessEnv) {
  const all = env ? args : [...args, "--data", cluster.data];
  const tool = startTool(endiskPath, all, { env: { ...process.env, ...env } });
  return { ...tool, output: await tool.untilSaid(/Ctrl-C ends/) };
}

function assertHasNewest(...folders: string[]): void {
  for (const folder of folders) {
    assert.ok(fs.readFileSync(join(at("old"), folder, "newest")).equals(large), folder);
    assert.throws(() => fs.writeFileSync(join(at("old"), folder, "new"), ""), /EROFS/);
  }
}

async function leftovers(): Promise<string[]> {
  const { items } = await cluster.callApi("GET /v1/volumes");
  const lines = async (...command: [string, ...string[]]) => (await run(...command)).split("\n");
  const devices = await lines("losetup", "--all");
  const processes = await lines("ps", "-eww", "-o", "args");
  return [
    ...items.map(({ name }) => name).filter((name) => name.includes(".mount.")),
    ...[...mountTable().map(({ point }) => point), ...processes].filter((it) =>
      it.includes(at("old")),
    ),
    ...devices.filter((line) => /endisk-loops|\(\/(?:disk|part\d|guest-root)?\)/.test(line)),
  ];
}

async function untilClean(): Promise<void> {
  await cluster
    .waitFor("nothing is left", async () => (await leftovers()).length === 0)
    .catch(() => {});
  assert.deepEqual([await leftovers(), fs.readdirSync(at("old"))], [[], []]);
}

test("the guide's mount replays the journals of partitions and LVM, and changes nothing", async (t) => {
  const early = await cluster.tryEndisk(...fromGuide("mount"));
  assert.match(early.output, /no snapshot, recovery point or backup .* from that time/);
  const { output, ended } = await mount(fromGuide("mount", new Date().toISOString()));
  t.diagnostic(output);
  assert.match(output, /from snapshot daily/);
  assert.match(output, /cannot open part2: it is swap space\ncannot open guest-empty: it has no/);
  await cluster.endisk("volume", "prune");
  await cluster.endisk("snapshot", "delete", "daily");
  const sinceMs = performance.now();
  assertHasNewest("part1", "guest-root");
  t.diagnostic(`48 MiB of files were read in ${Math.round(performance.now() - sinceMs)} ms`);
  await run("cmp", at("old/disk.img"), at("guest.img"));
  assert.throws(() => fs.writeFileSync(at("old/disk.img"), "x", { flag: "r+" }));
  assert.match((await cluster.tryEndisk("mount", "disk0", at("old"))).output, /a mount already/);
  assert.match((await cluster.tryEndisk("mount", "disk0", at("usb"))).output, /is not empty/);
  await cluster.endisk(...fromGuide("unmount"));
  assert.equal((await ended).code, 0);
  await untilClean();
});

test("a kill, Ctrl-C or umount leaves nothing, also with a file open", async () => {
  await cluster.endisk("volume", "import", "plain", at("xfs.img"));
  await cluster.endisk("snapshot", "create", "both", "--volume", "plain", "disk0");
  const ways = [
    ["disk0", "part1/newest", "SIGKILL"],
    ["plain", "newest", "SIGKILL"],
    ["plain", "newest", "SIGINT"],
  ] as const;
  for (const [volume, file, signal] of ways) {
    const { process: child, ended } = await mount(["mount", volume, at("old")]);
    const open = fs.openSync(join(at("old"), file), "r");
    child.kill(signal);
    assert.equal((await ended).code, signal === "SIGINT" ? 0 : null);
    await cluster.waitFor(
      "it is unmounted",
      () => !mountTable().some((it) => it.point === at("old")),
    );
    fs.closeSync(open);
    await untilClean();
  }
  const { ended } = await mount(["mount", "plain", at("old")]);
  assertHasNewest("");
  await run("umount", at("old"));
  assert.equal((await ended).code, 0);
  await untilClean();
  await cluster.endisk("snapshot", "delete", "both");
});

test("a project's token mounts the backup of a destroyed volume, while a brick dies", async () => {
  await cluster.endisk("project", "create", "lab");
  await cluster.endisk("volume", "move", "disk0", "--project", "lab");
  await cluster.endisk("backup", "create", "disk0");
  await cluster.endisk("volume", "delete", "disk0", "--now");
  await cluster.endisk("certificate", "make");
  const tokenOf = async (role: string) => {
    const scope = ["--role", role, "--project", "lab"];
    await cluster.endisk("api-token", "add", role, ...scope, "--out", at(role));
    return { ENDISK_API_TOKEN_FILE: at(role) };
  };
  const args = ["mount", "disk0", at("old"), "--json"];
  const refused = await runEndisk(args, { env: { ...process.env, ...(await tokenOf("viewer")) } });
  assert.match(refused.output, /needs the role operator/);
  const { output, process: child } = await mount(args, await tokenOf("operator"));
  const shown: { kind: string; parts: Part[] } = JSON.parse(/\{.*\}/s.exec(output)![0]);
  assert.deepEqual([shown.kind, shown.parts.filter((it) => it.folder).length], ["backup", 2]);
  assert.equal((await cluster.callApi("GET /v1/volumes")).items.length, 1);
  cluster.kill(1);
  assertHasNewest("part1", "guest-root");
  cluster.restartBrick(1);
  child.kill("SIGTERM");
  await cluster.waitHealthy(1);
  await untilClean();
});

test("the guide's restores find a backup by its volume's name", async () => {
  const early = await cluster.tryEndisk(...fromGuide("backup restore"));
  assert.match(early.output, /no backup of a volume disk0 from that time or before; the oldest/);
  const restore = fromGuide("backup restore", new Date().toISOString());
  await cluster.endisk(...restore, "--no-project");
  await run(
    "qemu-img",
    "compare",
    "-f",
    "raw",
    "-F",
    "raw",
    at("guest.img"),
    cluster.url(2, "disk0-old"),
  );
  const offline = fromGuide("backup restore disk0 --recovery-file");
  await run(endiskPath, ...offline.map((word) => (word.includes(".") ? at(word) : word)));
  await run("cmp", at("disk0.img"), at("guest.img"));
});

test("`unmount` and the guard reach the cluster by a token file, so that no clone stays", async () => {
  await cluster.endisk("project", "create", "shop");
  await cluster.endisk("volume", "import", "small", at("ext4.img"), "--project", "shop");
  await cluster.endisk("snapshot", "create", "own", "--volume", "small");
  const scope = ["--role", "operator", "--project", "shop"];
  await cluster.endisk("api-token", "add", "shop", ...scope, "--out", at("shop"));
  const env = { ...process.env, ENDISK_API_TOKEN_FILE: at("shop") };
  for (const isKilled of [false, true]) {
    const { process: child, ended } = await mount(["mount", "small", at("old")], env);
    assert.deepEqual(fs.readdirSync(at("old")).sort(), ["lost+found", "newest"]);
    if (isKilled) child.kill("SIGKILL");
    else
      assert.match((await runEndisk(["unmount", at("old")], { env })).output, /^\S+ is unmounted/);
    assert.equal((await ended).code, isKilled ? null : 0);
    await untilClean();
  }
});
