import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { gzipSync } from "node:zlib";
import { Prng } from "../../brick/platform/prng.ts";
import { MiB } from "../../brick/sizes.ts";
import { failureOf } from "../../tools/endisk/command-line/failure.ts";
import { ask } from "../../tools/endisk/commands/admin.ts";
import { exportImage } from "../../tools/endisk/transfer/export-io.ts";
import {
  driverOf,
  type ImageFormat,
  imageFormats,
} from "../../tools/endisk/transfer/image-checks.ts";
import { importImage, importOva } from "../../tools/endisk/transfer/import-io.ts";
import { ovaMembers, writeOva } from "../../tools/endisk/transfer/testing/ova-io.ts";
import type { TransferDeps } from "../../tools/endisk/transfer/transfer-io.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo, run, startTool } from "../harness/run-tool-io.ts";
import { isRelease, releaseTest } from "../tiers/run-size.ts";

/** Imports and exports with the real `qemu-img`. Most calls skip the start of a new process. */

const cluster = new RealCluster({ bricks: 3, restart: false, volumes: ["disk0:64MiB"] });
const at = (name: string) => join(cluster.folder, name);
const deps: TransferDeps = {
  ask: (route, ...fields) => ask({ data: cluster.data }, route, ...fields),
  signal: new AbortController().signal,
  progress: () => {},
  // A kernel without Landlock, or a container, weakens the sandbox and causes a note.
  note: (text) => assert.match(text, /^qemu-img (can read all|can use the network|runs as root)/),
  brickDownMsMax: 60_000,
};

before(async () => {
  await cluster.start();
  // Data at the start, and at an unaligned place far behind a hole.
  const file = fs.openSync(at("source.raw"), "w");
  for (const offset of [0, 50 * MiB + 512]) {
    fs.writeSync(file, new Prng(offset).fill(Buffer.alloc(2 * MiB)), 0, 2 * MiB, offset);
  }
  fs.ftruncateSync(file, 64 * MiB);
  fs.closeSync(file);
});
after(() => cluster.dispose());

const importAs = (name: string, file: string, sizeBytes: number | null = null) =>
  importImage(deps, { file: at(file), format: null, sizeBytes, volume: { name } });
const exportTo = (name: string, file: string, format: ImageFormat, snapshot?: string) =>
  exportImage(deps, { name, file: at(file), format, snapshot });

async function assertFails(call: Promise<unknown>, exit: number, pattern: RegExp): Promise<void> {
  const failure = await call.then(() => assert.fail("it succeeded"), failureOf);
  assert.match(failure.text, pattern);
  assert.equal(failure.exit, exit);
}

/** The names of all that a transfer makes for itself, in the cluster and in the test's folder. */
async function temporaries(): Promise<string[]> {
  const lists = ["volumes", "deleted-volumes", "hosts", "snapshots"] as const;
  const replies = await Promise.all(lists.map((list) => cluster.callApi(`GET /v1/${list}`)));
  const names = replies.flatMap(({ items }) => items.map(({ name }) => name));
  return [...names, ...fs.readdirSync(cluster.folder)].filter((name) =>
    /port-|transfer|\.part$/.test(name),
  );
}

test("an image goes in and out, and stays identical and sparse", async () => {
  let file = "source.raw";
  // The tests of sources and destinations try every format without a cluster.
  for (const format of isRelease ? imageFormats : (["qcow2", "vmdk"] as const)) {
    const volume = await importAs(`to-${format}`, file);
    assert.deepEqual([volume.sizeBytes, volume.access], [64 * MiB, "loopback"]);
    file = `out,1:x.${format}`;
    await exportTo(volume.name, file, format);
    await run(
      "qemu-img",
      "compare",
      "-f",
      "raw",
      "-F",
      driverOf(format),
      at("source.raw"),
      at(file),
    );
    const { blocks, mode } = fs.statSync(at(file));
    assert.ok(blocks * 512 < 32 * MiB, `${format} takes ${blocks} blocks`);
    assert.equal(mode & 0o777, 0o600);
  }
  const options = ["--encrypt", "--size", "300MiB", "--copies", "3", "--iops", "9000"];
  await run(endiskPath, "volume", "import", "last", at(file), ...options, "--data", cluster.data);
  await run(
    "qemu-img",
    "compare",
    "-f",
    "raw",
    "-F",
    "raw",
    at("source.raw"),
    cluster.url(2, "last"),
  );
  const last = await cluster.callApi("GET /v1/volumes/{name}", { name: "last" });
  assert.deepEqual([last.sizeBytes, last.encrypted, last.copies], [300 * MiB, true, 3]);
  assert.equal(last.limits?.iops, 9000);
  assert.ok(last.usedBytes < 8 * MiB, `${last.usedBytes}`);
  assert.deepEqual(await temporaries(), []);
});

releaseTest("an OVA becomes a volume for each disk, or none at all", async () => {
  await importAs("streamed", "source.raw");
  const stream = ["--format", "vmdk-stream", "--data", cluster.data];
  const said = await run(endiskPath, "volume", "export", "streamed", at("s.vmdk"), ...stream);
  const lines = said.match(/^(?:export|check): .* of 4[.\d]*MiB \(\d+ %\)/gm) ?? [];
  assert.ok(lines.length >= 2 && lines.length <= 10, said);
  const disks = { "a.vmdk": fs.readFileSync(at("s.vmdk")), "b.img": Buffer.alloc(MiB, "two") };
  await writeOva(at("vm.ova"), ovaMembers(disks));
  let createdCount = 0;
  const failing: TransferDeps = {
    ...deps,
    ask: (route, ...fields) => {
      if (route === "POST /v1/volumes") createdCount += 1;
      if (createdCount === 2 && route === "POST /v1/volumes") throw new Error("no second one");
      return deps.ask(route, ...fields);
    },
  };
  const request = { file: at("vm.ova"), format: null, sizeBytes: null, volume: { name: "vm" } };
  await assert.rejects(importOva(failing, request), /no second one/);
  assert.deepEqual(await temporaries(), []);
  await cluster.endisk("volume", "import", "vm", at("vm.ova"));
  await run("qemu-img", "compare", "-f", "raw", at("source.raw"), cluster.url(1, "vm-1"));
  const second = await cluster.callApi("GET /v1/volumes/{name}", { name: "vm-2" });
  assert.equal(second.sizeBytes, MiB);
});

releaseTest("the guide's commands come from VMware, and go to vSphere and Azure", async () => {
  const guide = fs.readFileSync(new URL("../../docs/guides/import-export.md", import.meta.url));
  const [ova, ...exports] = String(guide).match(/(?<=^endisk ).*?(?:\.ova|--format \S+)/gm)!;
  const runLine = (line: string) =>
    cluster.endisk(
      ...line
        .split(" ")
        .map((word) => (word.includes(".") ? at(word) : word.replace(/^(vm|web)$/, "guide"))),
    );
  await writeOva(at("vm.ova"), ovaMembers({ "a.img": fs.readFileSync(at("source.raw")) }));
  await runLine(ova!);
  assert.equal(exports.length, 2);
  for (const line of exports) await runLine(line);
  assert.match(await run("qemu-img", "info", at("web.vmdk")), /streamOptimized/);
  await run("qemu-img", "compare", at("source.raw"), at("web.vmdk"));
  await run("qemu-img", "compare", "-f", "raw", "-F", "vpc", at("source.raw"), at("web.vhd"));
});

test("data between holes of many GiB go in and out at their places", async () => {
  const places = ["-P 1 20G 64k", "-P 2 50G 4k", "-P 3 51G 1M"];
  await run("qemu-img", "create", "-f", "qcow2", at("thin.qcow2"), "100G");
  await run("qemu-io", ...places.flatMap((it) => ["-c", `write ${it}`]), at("thin.qcow2"));
  await importAs("thin", "thin.qcow2");
  assert.equal((await exportTo("thin", "thin-out.qcow2", "qcow2")).sizeBytes, 100 * 2 ** 30);
  await run("qemu-img", "compare", at("thin.qcow2"), at("thin-out.qcow2"));
});

test("QEMU opens a volume of 1 PiB, and writes its last sector", async () => {
  await cluster.callApi("POST /v1/volumes", { name: "huge", sizeBytes: 2 ** 50 });
  const last = `-P 9 ${2 ** 50 - 512} 512`;
  await qemuIo(cluster.url(1, "huge"), `write ${last}`, `read ${last}`);
});

test("an export has the snapshot's state, or else the present one", async () => {
  const io = (command: string, target: string) =>
    run("qemu-io", "-f", "raw", "-c", command, target);
  await io("write -P 1 0 1M", cluster.url(1));
  await cluster.callApi("POST /v1/snapshots", { name: "monday", volumes: ["disk0"] });
  await io("write -P 2 0 1M", cluster.url(1));
  await cluster.endisk("volume", "export", "disk0", at("monday.raw"), "--snapshot", "monday");
  await exportTo("disk0", "now.raw", "raw");
  await io("read -P 1 0 1M", at("monday.raw"));
  await io("read -P 2 0 1M", at("now.raw"));
  await cluster.callApi("GET /v1/snapshots/{name}", { name: "monday" });
  await assertFails(exportTo("disk0", "none.raw", "raw", "sunday"), 4, /sunday/);
  assert.deepEqual(await temporaries(), []);
});

test("a project that has reached its quotas can still be exported", async () => {
  await cluster.callApi("POST /v1/projects", { name: "lab", volumesMax: 1, snapshotsMax: 0 });
  await cluster.callApi("POST /v1/volumes", { name: "only", sizeBytes: MiB, project: "lab" });
  assert.equal((await exportTo("only", "only.raw", "raw")).sizeBytes, MiB);
});

test("an image is refused with the figures if its distinct data do not fit", async () => {
  const nearlyFull: TransferDeps = {
    ...deps,
    note: () => {},
    ask: async (route, ...fields) =>
      Object.assign((await deps.ask(route, ...fields))!, { freeBytes: MiB }),
  };
  const request = {
    file: at("source.raw"),
    format: null,
    sizeBytes: null,
    volume: { name: "fit" },
  };
  await assertFails(importImage(nearlyFull, request), 5, /takes about 4.*MiB, and only 1MiB fit/);
  fs.writeFileSync(at("alike.raw"), Buffer.alloc(2 * MiB, 1));
  await importImage(nearlyFull, { ...request, file: at("alike.raw") });
});

test("the volume of a transfer admits nobody else, not even at loopback portals", async () => {
  const seen: string[] = [];
  const watching: TransferDeps = {
    ...deps,
    ask: async (route, ...fields) => {
      if (route === "POST /v1/hosts") {
        const { items } = await cluster.callApi("GET /v1/volumes");
        seen.push(...items.filter(({ name }) => /port-/.test(name)).map(({ access }) => access));
      }
      return deps.ask(route, ...fields);
    },
  };
  const file = at("closed.raw");
  await exportImage(watching, { name: "disk0", file, format: "raw" });
  await importImage(watching, { file, format: null, sizeBytes: null, volume: { name: "closed" } });
  assert.deepEqual(seen, ["nobody", "nobody"]);
});

test("an export does not follow a link that replaces its folder", async () => {
  fs.mkdirSync(at("victim"));
  fs.writeFileSync(at("victim/swapped.raw"), "kept");
  const swapping: TransferDeps = {
    ...deps,
    progress: () => {
      if (fs.existsSync(at("moved"))) return;
      fs.renameSync(at("swapped.raw.part"), at("moved"));
      fs.symlinkSync(at("victim"), at("swapped.raw.part"));
    },
  };
  const file = at("swapped.raw");
  await exportImage(swapping, { name: "disk0", file, format: "raw" });
  fs.unlinkSync(at("swapped.raw.part"));
  assert.equal(fs.readFileSync(at("victim/swapped.raw"), "utf8"), "kept");
  assert.equal(fs.statSync(file).size, 64 * MiB);
});

test("neither a volume nor a file is ever overwritten", async () => {
  await assertFails(importAs("disk0", "source.raw"), 5, /there is a volume disk0 already/);
  await assertFails(importAs("small", "source.raw", MiB), 2, /--size 1MiB is less than the 64MiB/);
  fs.writeFileSync(at("taken.raw"), "mine");
  await assertFails(exportTo("disk0", "taken.raw", "raw"), 5, /taken\.raw exists/);
  const late = { name: "disk0", file: at("late.raw"), format: "raw" } as const;
  const progress = () => fs.writeFileSync(late.file, "mine");
  await assertFails(exportImage({ ...deps, progress }, late), 5, /has appeared/);
  for (const name of ["taken.raw", "late.raw"])
    assert.equal(fs.readFileSync(at(name), "utf8"), "mine");
  assert.deepEqual(await temporaries(), []);
});

test("an image that names other files, is cut short or is packed is refused", async () => {
  const create = (name: string, options: string) =>
    run("qemu-img", "create", "-f", name.split(".")[1]!, "-o", options, at(name), "1M");
  await create("backed.qcow2", `backing_file=${at("source.raw")},backing_fmt=raw`);
  await assertFails(importAs("bad", "backed.qcow2"), 2, /has the backing file ".*source\.raw"/);
  fs.renameSync(at("backed.qcow2"), at("backed.img"));
  await assertFails(importAs("bad", "backed.img"), 2, /has the backing file/);
  await create("split.qcow2", `data_file=${at("elsewhere")}`);
  await assertFails(importAs("bad", "split.qcow2"), 2, /its data are in ".*elsewhere"/);

  await create("esx.vmdk", "subformat=monolithicFlat");
  assert.equal((await importAs("esx", "esx.vmdk")).sizeBytes, MiB);
  const descriptor = fs.readFileSync(at("esx.vmdk"), "utf8");
  fs.symlinkSync("/etc/passwd", at("link.vmdk"));
  for (const extent of ["/etc/passwd", "data/brick-1/cluster.secret", "source.raw", "link.vmdk"]) {
    fs.writeFileSync(at("thief.vmdk"), descriptor.replace("esx-flat.vmdk", extent));
    await assertFails(
      importAs("bad", "thief.vmdk"),
      2,
      /its extent .* is not a \.vmdk file beside/,
    );
  }

  await run("qemu-img", "convert", "-O", "qcow2", at("source.raw"), at("cut.qcow2"));
  fs.truncateSync(at("cut.qcow2"), 3 * MiB);
  await assertFails(importAs("bad", "cut.qcow2"), 2, /cut short/);
  fs.renameSync(at("cut.qcow2"), at("cut.qcow2.xz"));
  await assertFails(importAs("bad", "cut.qcow2.xz"), 2, /unpack it/);
  fs.renameSync(at("cut.qcow2.xz"), at("misnamed.raw"));
  await assertFails(importAs("bad", "misnamed.raw"), 2, /it is a qcow2 file/);
  fs.writeFileSync(at("packed.img"), gzipSync(randomBytes(MiB)));
  await assertFails(importAs("bad", "packed.img"), 2, /it is a gzip file/);
});

/** Starts an import, and freezes its qemu-img as soon as that has logged in. */
async function frozenImport() {
  if (!fs.existsSync(at("large.raw"))) {
    fs.writeFileSync(at("large.raw"), Buffer.alloc(96 * MiB, "endisk"));
  }
  const args = ["volume", "import", "slow", at("large.raw"), "--data", cluster.data];
  const { process: child, untilSaid, ended } = startTool(endiskPath, args);
  await untilSaid(/import: [1-9]/);
  const children = fs.readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, "utf8");
  const pids = children.match(/\d+/g)!.map(Number);
  const pid = pids.find((it) => fs.readFileSync(`/proc/${it}/comm`, "utf8") === "qemu-img\n")!;
  const parserSecret = fs.readFileSync(`/proc/${pids.find((it) => it !== pid)}/fd/3`, "utf8");
  process.kill(pid, "SIGSTOP");
  const isGone = async () => !pids.some((it) => fs.existsSync(`/proc/${it}/fd/3`));
  const end = async (signal: NodeJS.Signals) => {
    child.kill(signal);
    const { output } = await ended;
    await cluster.waitFor("the end of qemu-img", isGone);
    return output;
  };
  return { pid, parserSecret, end };
}

test("Ctrl-C removes the half-made volume and its host, whose secret no process shows", async () => {
  const { pid, parserSecret, end } = await frozenImport();
  const [secret, ...shown] = ["fd/3", "cmdline", "environ"].map((name) =>
    fs.readFileSync(`/proc/${pid}/${name}`, "utf8"),
  );
  const during = await temporaries();
  assert.match(await end("SIGINT"), /the import was interrupted/);
  assert.equal(secret!.length, 16);
  assert.ok(![...shown, parserSecret].join().includes(secret!));
  assert.equal(during.length, 2);
  assert.deepEqual(await temporaries(), []);
});

test("after kill -9 no volume has the name, and prune removes the rest, but no running import", async () => {
  const { end } = await frozenImport();
  const isLoggedIn = async () =>
    (await cluster.callApi("GET /v1/volumes")).items.some(({ connected }) => connected.length > 0);
  let during: string;
  try {
    await cluster.waitFor("the session", isLoggedIn);
    during = await cluster.endisk("volume", "prune");
  } finally {
    await end("SIGKILL");
  }
  assert.equal(during, "nothing is left behind\n");
  await assert.rejects(cluster.callApi("GET /v1/volumes/{name}", { name: "slow" }), /not_found/);
  await cluster.waitFor("the end of the session", async () => !(await isLoggedIn()));
  assert.match(
    await cluster.endisk("volume", "prune"),
    /^removed volume slow\.import-.*\nremoved host/,
  );
  assert.deepEqual(await temporaries(), []);
});

test("an import whose brick stays down gives up, and cleans up at another brick", async () => {
  const progress = (bytes: number) => void (bytes > 0 && cluster.isRunning(1) && cluster.kill(1));
  const request = { file: at("large.raw"), format: null, sizeBytes: null, volume: { name: "cut" } };
  const call = importImage({ ...deps, progress, brickDownMsMax: 500 }, request);
  await assertFails(call, 3, /brick 1, whose portal was in use, has been down/);
  assert.deepEqual(await temporaries(), []);
});

releaseTest(
  "an import that fills the cluster says so and removes its volume, also with a brick down",
  async (t) => {
    const small = new RealCluster({ bricks: 3, restart: false, capacity: "256MiB" });
    t.after(() => small.dispose());
    await small.start();
    const file = join(small.folder, "unique.raw");
    fs.writeFileSync(file, randomBytes(512 * MiB));
    const notes: string[] = [];
    const there: TransferDeps = {
      ...deps,
      ask: (route, ...fields) => ask({ data: small.data }, route, ...fields),
      note: (text) => notes.push(text),
    };
    const request = { file, format: null, sizeBytes: null, force: true, volume: { name: "large" } };
    small.kill(3);
    await assertFails(importImage(there, request), 5, /does not fit: the cluster is full/);
    assert.match(notes.join(), /takes 512MiB.*may not fit/);
    const { items } = await small.callApi("GET /v1/volumes");
    assert.ok(!items.some(({ name }) => /large/.test(name)));
  },
);
