import assert from "node:assert/strict";
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { KiB, MiB } from "../../brick/sizes.ts";
import { tokenClient } from "../../control/api/client/token-client-io.ts";
import { loopbackCertificate } from "../../control/notify/testing/receivers-io.ts";
import { proxmoxIdOf, tokenPathOf } from "../../tools/proxmox/config-folder-io.ts";
import { Storage } from "../../tools/proxmox/storage-io.ts";
import { expireUndoSnapshots, undoCountMax } from "../../tools/proxmox/undo-snapshots.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { runTool, startTool } from "../harness/run-tool-io.ts";
import { waitFor } from "../harness/wait-io.ts";
import { releaseTest } from "../tiers/run-size.ts";
import { Proxmox } from "./proxmox-io.ts";

/** Every method of the plugin that needs no device. test/operators/proxmox.test.ts has the rest. */

const pve = new Proxmox();
const { bricks, call } = pve;
before(() => pve.start());
after(() => pve.dispose());

async function listed(filter: string): Promise<string[]> {
  const [images] = await call(`list_images fast ${filter}`);
  return images.map(({ volid }: { volid: string }) => volid.slice("fast:".length)).sort();
}

const isOnline = (storage: string) => async () =>
  / active /.test(await pve.run("pvesm", "status", "--storage", storage));

test("an activation tells the agent the process of its task", async (t) => {
  const PVE_SOCKET = join(pve.folder, "recorder.sock");
  const requests: unknown[] = [];
  const agent = createServer((socket) => {
    createInterface(socket).once("line", (line) => {
      requests.push(JSON.parse(line));
      socket.end("{}\n");
    });
  }).listen(PVE_SOCKET);
  t.after(() => agent.close());
  const args = ["activate_volume", "fast", "vm-100-disk-0", "s"];
  const task = startTool("pve", args, { env: { ...pve.env, PVE_SOCKET } });
  await task.ended;
  assert.partialDeepStrictEqual(requests, [{ snapshot: "s", pid: task.process.pid }]);
});

test("paths and features need neither the disk nor the cluster", async () => {
  const filename = "/dev/endisk/fast/vm-100-cloudinit";
  assert.deepEqual(await call("path fast vm-100-cloudinit"), [filename, "100", "images"]);
  assert.deepEqual(await call("map_volume fast vm-100-cloudinit a_"), [`${filename}@a_`]);
  assert.deepEqual(await call("qemu_blockdev_options fast vm-100-cloudinit"), [
    { driver: "host_device", filename },
  ]);
  assert.deepEqual(await call("parse_volname fast base-7-x"), [
    "images",
    "base-7-x",
    "7",
    null,
    null,
    1,
    "raw",
  ]);
  const features = {
    "clone base-1-a": 1,
    "clone vm-1-a s": 1,
    "clone vm-1-a": null,
    "snapshot base-1-a": null,
  };
  for (const [asked, has] of Object.entries(features)) {
    assert.deepEqual(await call(`volume_has_feature fast ${asked}`), [has], asked);
  }
  await assert.rejects(call("path fast vm-100-a/../../sda"), /is not the name of a disk/);
  await assert.rejects(call("path fast vm-100-a /../sda"), /is not a name/);
});

test("a disk is allocated in whole MiB, listed, grown, freed and undeleted", async () => {
  assert.deepEqual(await call("alloc_image fast 100 raw - 528"), ["vm-100-disk-0"]);
  assert.deepEqual(await call("alloc_image fast 100 raw - 4096"), ["vm-100-disk-1"]);
  await call("alloc_image fast 101 raw vm-101-of-100-a 1024");
  assert.deepEqual(await call("volume_size_info fast vm-100-disk-0"), [MiB, "raw", 0, null]);
  assert.deepEqual(await listed("100"), ["vm-100-disk-0", "vm-100-disk-1"]);
  const image = { volid: "fast:vm-100-disk-1", vmid: 100, size: 4 * MiB, used: 0, format: "raw" };
  assert.deepEqual(await call("list_images fast 101 [fast:vm-100-disk-1]"), [[image]]);
  const { guest, access } = await pve.show("fast.vm-100-disk-0");
  assert.deepEqual([guest, access], ["100", "nobody"]);

  assert.deepEqual(await call(`volume_resize fast vm-100-disk-0 ${MiB + 1} 1`), [2 * MiB]);
  await pve.content("fast.vm-100-disk-0", "kept");
  for (const _time of [1, 2]) assert.deepEqual(await call("free_image fast vm-100-disk-0"), [null]);
  assert.deepEqual(await listed("100"), ["vm-100-disk-1"]);
  await bricks.endisk("volume", "undelete", "fast.vm-100-disk-0");
  assert.deepEqual(await listed("100"), ["vm-100-disk-0", "vm-100-disk-1"]);
  assert.equal(await pve.content("fast.vm-100-disk-0"), "kept");
});

test("a disk that replaces one with a journal comes with the cluster's warning", async () => {
  const [disk] = await call("alloc_image fast 105 raw - 1024");
  await bricks.callApi("POST /v1/volumes/{name}/journal", {
    name: `fast.${disk}`,
    windowSeconds: 3600,
  });
  await call(`free_image fast ${disk}`);
  const said = await pve.run("pve", "alloc_image", "fast", "105", "raw", disk, "1024");
  assert.match(said, /^fast: .* no longer has .*journal/m);
});

test("a wrong call is refused with its reason", async () => {
  await call("alloc_image fast 110 raw - 2048");
  await call("alloc_image fast 110 raw - 2048");
  await call("volume_snapshot fast vm-110-disk-0 once");
  await bricks.callApi("POST /v1/volumes", { name: "fast.vm-112-disk-0", sizeBytes: MiB });
  const refusals = {
    "volume_import fast - vm-110-disk-2 zfs - - 0 0": /raw\+size, not zfs/,
    "volume_export fast - vm-110-disk-0 raw+size - - 1": /have no snapshots/,
    "alloc_image fast 112 raw - 1024": /endisk volume move fast.vm-112-disk-0 --project fast/,
    "alloc_image fast 110 raw vm-110-disk-0 2048": /there is a disk vm-110-disk-0/,
    "alloc_image fast 110 qcow2 - 1024": /raw, not qcow2/,
    "alloc_image fast 110 raw vm-111-disk-0 1024": /begin it with vm-110-/,
    "alloc_image fast 110 raw - 0": /must be above 0/,
    "volume_resize fast vm-110-disk-0 1024": /cannot shrink/,
    "volume_resize fast vm-110-disk-0 9000000 0 once": /cannot be resized/,
    "volume_size_info fast vm-110-cloudinit": /there is no disk vm-110-cloudinit/,
    "activate_volume fast vm-110-cloudinit": /there is no disk vm-110-cloudinit/,
    "volume_snapshot fast vm-110-disk-0 once": /has a snapshot once already/,
    "volume_snapshot_rollback fast vm-110-disk-0 never": /has no snapshot never/,
    "rename_volume fast vm-110-disk-0 110 vm-110-disk-1": /there is a disk vm-110-disk-1/,
  };
  for (const [line, reason] of Object.entries(refusals))
    await assert.rejects(call(line), reason, line);
  for (const line of ["{", '{"version":1,"method":"constructor"}']) {
    const socket = connect(pve.socket);
    socket.write(`${line}\n`);
    assert.match(await text(socket), /^{"error":"(?:the call is damaged|method: )/);
  }
  assert.equal(statSync(pve.socket).mode & 0o077, 0);
});

test("names that END does not take are kept, and temporary disks are destroyed at once", async () => {
  const names = ["cloudinit", "fleece-0", "state-My_Snap", "state-my_snap"].map(
    (end) => `vm-120-${end}`,
  );
  for (const name of names) await call(`alloc_image fast 120 raw ${name} 4096`);
  assert.deepEqual(await listed("120"), names);
  await call("rename_volume fast vm-120-state-My_Snap 121 vm-121-Other_");
  assert.deepEqual(await listed("121"), ["vm-121-Other_"]);
  for (const name of names) await call(`free_image fast ${name}`);
  assert.deepEqual(await listed("120"), []);
  const { items } = await bricks.callApi("GET /v1/deleted-volumes");
  assert.ok(!items.some(({ name }) => name.includes("-120-")));
});

test("a rollback goes to any snapshot, and only the newest undos stay, for a day", async () => {
  const [[disk], name] = [await call("alloc_image fast 130 raw - 1024"), "fast.vm-130-disk-0"];
  for (const snapshot of ["auto-daily", "a_"]) {
    await pve.content(name, snapshot);
    await call(`volume_snapshot fast ${disk} ${snapshot}`);
  }
  const byHand = await bricks.callApi("POST /v1/volumes/{name}/rollback", {
    name,
    snapshot: "pve.a_.s",
  });
  for (const snapshot of ["auto-daily", "a_", "a_", "a_"]) {
    await call(`volume_snapshot_rollback fast ${disk} ${snapshot}`);
    assert.equal(await pve.content(name), snapshot);
  }
  assert.deepEqual(await call(`clone_image fast ${disk} 131 auto-daily`), ["vm-131-disk-0"]);
  for (const snapshot of ["auto-daily", "a_", "a_"])
    await call(`volume_snapshot_delete fast ${disk} ${snapshot}`);
  assert.equal(await pve.content("fast.vm-131-disk-0"), "auto-daily");

  const cluster = { api: tokenClient(pve.changeToken("fast", {})), project: "fast" };
  await expireUndoSnapshots(cluster);
  const undos = await pve.snapshotsOf(name);
  assert.equal(undos.length, 1 + undoCountMax);
  // The repeated rollbacks have left the state before the first of them.
  const snapshot = undos[undoCountMax - 1]!.id;
  await bricks.callApi("POST /v1/volumes/{name}/clone", { name, snapshot, as: "undone" });
  assert.equal(await pve.content("undone"), "auto-daily");
  await expireUndoSnapshots(cluster, 0);
  assert.deepEqual(
    (await pve.snapshotsOf(name)).map((it) => it.name),
    [byHand.undo],
  );
});

test("Proxmox learns of each refusal before it rolls the first disk back", async () => {
  const [[disk], name] = [await call("alloc_image fast 132 raw - 1024"), "fast.vm-132-disk-0"];
  const isPossible = (snapshot = "s") =>
    call(`volume_rollback_is_possible fast ${disk} ${snapshot}`);
  const assertRefused = async (reason: RegExp, snapshot = "s") => {
    await assert.rejects(isPossible(snapshot), reason);
    await assert.rejects(call(`volume_snapshot_rollback fast ${disk} ${snapshot}`));
  };
  await call(`volume_snapshot fast ${disk} s`);
  await assertRefused(/has no snapshot never/, "never");
  const guest = await pve.logIn(name);
  pve.setFacts({ owners: { 132: "b" } });
  await assertRefused(/is active on node b/);
  pve.setFacts({ owners: { 132: "a" } });
  const to = "iqn.2026-11.example:rescue";
  await (await pve.logIn(name, to)).logOut();
  await assertRefused(/which is no node/);
  await bricks.callApi("POST /v1/volumes/{name}/deny", { name, to, force: true });

  // The question leaves a running guest alone.
  assert.deepEqual(await isPossible(), [1]);
  assert.equal(await guest.write("still"), "good");
  assert.equal((await pve.snapshotsOf(name)).length, 1);
  await guest.logOut();
});

test("Proxmox also learns of a refusal that only the cluster's rules give", async () => {
  await bricks.callApi("POST /v1/projects", { name: "tight", provisionedBytesMax: 2 * MiB });
  await pve.add("tight");
  await call("alloc_image tight 100 raw - 2048");
  await call("volume_snapshot tight vm-100-disk-0 s");
  const smaller = { name: "tight.vm-100-disk-0", sizeBytes: MiB, shrink: true };
  await bricks.callApi("POST /v1/volumes/{name}/resize", smaller);
  await call("alloc_image tight 100 raw - 1024");
  for (const method of ["volume_rollback_is_possible", "volume_snapshot_rollback"]) {
    await assert.rejects(call(`${method} tight vm-100-disk-0 s`), /quota of provisioned size/);
  }
});

test("a container's backup replaces the snapshot that an earlier one has left", async () => {
  const [[disk], name] = [await call("alloc_image fast 135 raw - 1024"), "fast.vm-135-disk-0"];
  for (const text of ["old", "new"]) {
    await pve.content(name, text);
    await call(`volume_snapshot fast ${disk} vzdump`);
  }
  await call(`clone_image fast ${disk} 136 vzdump`);
  assert.equal(await pve.content("fast.vm-136-disk-0"), "new");
});

releaseTest("20 linked clones are made at once, and outlive their template", async (t) => {
  await call("alloc_image fast 140 raw - 33554432");
  await pve.content("fast.vm-140-disk-0", "system");
  for (const _time of [1, 2])
    assert.deepEqual(await call("create_base fast vm-140-disk-0"), ["base-140-disk-0"]);
  const startMs = performance.now();
  await Promise.all(
    Array.from({ length: 20 }, (_, at) => call(`clone_image fast base-140-disk-0 ${200 + at}`)),
  );
  t.diagnostic(`20 clones took ${Math.round(performance.now() - startMs)} ms`);
  await call("free_image fast base-140-disk-0");
  assert.deepEqual(await call("rename_volume fast vm-219-disk-0 200"), ["fast:vm-200-disk-1"]);
  assert.equal(await pve.content("fast.vm-200-disk-1"), "system");
});

test("only the guest's owner takes a disk from another node, and never from another host", async () => {
  const lines = [
    "volume_snapshot_rollback fast DISK s",
    "create_base fast DISK",
    "free_image fast DISK",
  ];
  for (const pattern of lines) {
    const [disk] = await call("alloc_image fast 150 raw - 1024");
    await call(`volume_snapshot fast ${disk} s`);
    const [line, name] = [pattern.replace("DISK", disk), `fast.${disk}`];
    const atNode = await pve.logIn(name);
    for (const facts of [{ owners: { 150: "b" } }, { owners: { 150: "a" }, hasQuorum: false }]) {
      pve.setFacts(facts);
      await assert.rejects(call(line), /is active on node b/);
    }
    pve.setFacts({ owners: { 150: "a" }, online: { a: true, b: true } });
    const to = "iqn.2026-11.example:rescue";
    await (await pve.logIn(name, to)).logOut();
    await assert.rejects(call(line), /host iqn.2026-11.example:rescue, which is no node/);
    assert.equal(await atNode.write("still"), "good");
    await bricks.callApi("POST /v1/volumes/{name}/deny", { name, to, force: true });
    await call(line);
    assert.notEqual(await atNode.write("late"), "good");
    await atNode.logOut();
  }
});

test("a disk belongs to the node whose guest uses it, whatever number its name has", async (t) => {
  const [disk] = await call("alloc_image fast 151 raw - 1024");
  const nodes = join(pve.folder, "nodes");
  t.after(() => rmSync(nodes, { recursive: true }));
  const configure = (folder: string, guest: number, key: string) => {
    mkdirSync(join(nodes, folder), { recursive: true });
    writeFileSync(join(nodes, folder, `${guest}.conf`), `${key}: fast:${disk},size=1M\n`);
  };
  const atNode = await pve.logIn(`fast.${disk}`);
  pve.setFacts({ owners: { 151: "a", 152: "b" }, online: { a: true, b: true } });
  configure("b/qemu-server", 152, "scsi1");
  await assert.rejects(call(`free_image fast ${disk}`), /is active on node b/);
  configure("a/lxc", 153, "mp0");
  await assert.rejects(call(`free_image fast ${disk}`), /is active on node b/);
  pve.setFacts({ owners: { 151: "b" }, online: { a: true, b: true } });
  configure("b/qemu-server", 152, "unused0");
  await call(`free_image fast ${disk}`);
  assert.notEqual(await atNode.write("late"), "good");
  await atNode.logOut();
});

test("a storage's settings are checked, and reach its new disks", async () => {
  const set = (...args: string[]) => pve.run("pvesm", "set", "safe", ...args);
  await assert.rejects(pve.add("safe", "--encrypt", "--compress"), /encrypted/);
  await assert.rejects(pve.add("safe", "--device-class", "nvme"), /there is no class nvme/);
  await pve.add("safe", "--copies", "3", "--iops", "500", "--device-class", "ssd");
  await call("alloc_image safe 100 raw base-100-plain 1024");
  await assert.rejects(set("--endisk-copies", "9"), /endisk-copies "9" must be from 1 to 4/);
  await assert.rejects(set("--endisk-copies", "4"), /4 copies need 4 bricks/);
  await assert.rejects(set("--endisk-snapshots", "daily"), /schedule/);
  await assert.rejects(set("--delete", "shared"), /'shared' must be 1/);
  await bricks.callApi("POST /v1/schedules", {
    selector: { label: "schedule/snapshots=daily" },
    keep: { daily: 1 },
  });
  await set("--endisk-encrypt", "1", "--endisk-snapshots", "daily", "--endisk-device-class", "hdd");
  await call("alloc_image safe 100 raw - 1024");
  const { copies, encrypted, limits, labels, deviceClass } = await pve.show("safe.vm-100-disk-0");
  assert.deepEqual(
    [copies, encrypted, limits, labels, deviceClass],
    [3, true, { iops: 500 }, { "schedule/snapshots": "daily" }, "hdd"],
  );
  assert.equal((await pve.show("safe.base-100-plain")).deviceClass, "ssd");
  await assert.rejects(
    call("clone_image safe base-100-plain 101"),
    /not encrypted; make a full clone/,
  );
  await call("create_base safe vm-100-disk-0");
  await set("--endisk-encrypt", "0", "--endisk-compress", "1");
  await assert.rejects(call("clone_image safe base-100-disk-0 101"), /is encrypted; make a full/);
  await assert.rejects(set("--endisk-device-class", "nvme"), /endisk-device-class "nvme" must be/);
});

test("a quota that is used up refuses new disks, but neither a rollback nor freeing", async () => {
  const quotas = { provisionedBytesMax: 8 * MiB, snapshotsMax: 1 };
  await bricks.callApi("POST /v1/projects", { name: "small", ...quotas });
  await pve.add("small");
  await call("alloc_image small 100 raw - 6144");
  await waitFor("the status", isOnline("small"));
  assert.deepEqual(await call("status small"), [2 * MiB, 2 * MiB, 0, 1]);
  await call("volume_snapshot small vm-100-disk-0 s");
  const lines = ["alloc_image small 100 raw - 4096", "clone_image small vm-100-disk-0 101 s"];
  lines.push(
    `volume_resize small vm-100-disk-0 ${9 * MiB}`,
    "volume_snapshot small vm-100-disk-0 t",
  );
  for (const line of lines) await assert.rejects(call(line), /would exceed its quota/);
  for (const _time of [1, 2]) {
    await call("volume_rollback_is_possible small vm-100-disk-0 s");
    await call("volume_snapshot_rollback small vm-100-disk-0 s");
  }
  await assert.rejects(call("activate_volume small vm-100-disk-0 s"), /read through a clone/);

  // An older undo snapshot gives way to one of the guest's.
  await bricks.callApi("POST /v1/projects/{name}/set", { name: "small", snapshotsMax: 2 });
  await call("volume_snapshot_rollback small vm-100-disk-0 s");
  await call("volume_snapshot small vm-100-disk-0 t");
  assert.equal((await pve.snapshotsOf("small.vm-100-disk-0")).length, 3);
  await call("free_image small vm-100-disk-0");
  await call("alloc_image small 100 raw - 8192");
  await assert.rejects(call("volume_snapshot small vm-100-disk-0 s"), /removed disks count too/);
});

test("a project has one storage and one token, and no other project takes its names", async () => {
  const [file, wrong] = [join(bricks.folder, "far.token"), join(bricks.folder, "wrong.token")];
  await assert.rejects(
    bricks.endisk("proxmox", "token", "fast", "--out", file),
    /has a token for Proxmox already/,
  );
  await bricks.endisk("proxmox", "token", "far", "--out", file);
  await pve.add("Far_Away", "--token-file", file);
  await call("alloc_image Far_Away 100 raw - 1024");
  await assert.rejects(
    pve.add("twin", "--token-file", file),
    /storage Far_Away has its disks in project far/,
  );
  const given = JSON.parse(readFileSync(file, "utf8"));
  writeFileSync(wrong, JSON.stringify({ ...given, token: "wrong" }), { mode: 0o600 });
  await assert.rejects(pve.add("Far_Away", "--token-file", wrong), /does not work/);
  const taken = await tokenClient(given)("POST /v1/volumes", {
    name: "fast.vm-999-disk-0",
    sizeBytes: MiB,
  });
  assert.match(JSON.stringify(taken), /reserved for another project/);

  await bricks.callApi("POST /v1/api-tokens/{name}/remove", { name: "proxmox-far" });
  await assert.rejects(call("free_image Far_Away vm-100-disk-0"), /refuses this storage's token/);
  pve.changeToken("Far_Away", { certificates: loopbackCertificate().cert });
  await assert.rejects(call("volume_size_info Far_Away vm-100-disk-0 3"), /not trusted.*--replace/);
  const path = tokenPathOf(pve.folder, "Far_Away");
  await pve.add("Far_Away", "--replace");
  pve.changeToken("Far_Away", { addresses: [bricks.api(2)] });
  await waitFor("the status", isOnline("Far_Away"));
  await waitFor("the other bricks' addresses", () =>
    readFileSync(path, "utf8").includes(bricks.api(3)),
  );
  await pve.run("pvesm", "remove", "Far_Away");
  assert.ok(!existsSync(path));
  await pve.show("far.vm-100-disk-0");
});

test("a second cluster of Proxmox gets no disks by the first one's token", async () => {
  const [folder, path] = [join(bricks.folder, "second"), tokenPathOf(pve.folder, "fast")];
  mkdirSync(folder);
  await assert.rejects(proxmoxIdOf(folder), /pve-root-ca.pem is missing/);
  writeFileSync(join(folder, "pve-root-ca.pem"), "the second cluster's");
  const refusal = /another cluster of Proxmox keeps its disks in project fast/;
  const add = ["proxmox", "add", "fast", "--token-file", path, "--config-dir", folder];
  await assert.rejects(pve.run(endiskPath, ...add), refusal);
  assert.ok(!existsSync(tokenPathOf(folder, "fast")));
  cpSync(path, tokenPathOf(folder, "fast"));
  const connect = (at: string) =>
    new Storage("fast", at, assert.fail).connect(new AbortController().signal);
  await assert.rejects(connect(folder), refusal);

  writeFileSync(join(pve.folder, "pve-root-ca.pem"), "a renewed one");
  await connect(pve.folder);
});

test("a reinstalled Proxmox gets its disks back by the commands that its refusal names", async (t) => {
  await pve.add("again");
  await call("alloc_image again 100 raw - 1024");
  const [idPath, out] = [join(pve.folder, "priv/endisk.id"), join(bricks.folder, "again.token")];
  const id = readFileSync(idPath);
  t.after(() => writeFileSync(idPath, id));
  rmSync(idPath);
  writeFileSync(join(pve.folder, "pve-root-ca.pem"), "the new installation's");
  await assert.rejects(
    new Storage("again", pve.folder, assert.fail).connect(new AbortController().signal),
    /`endisk proxmox token again --replace --out FILE`/,
  );
  const token = ["proxmox", "token", "again", "--replace", "--out", out, "--data", bricks.data];
  await pve.run(endiskPath, ...token);
  await pve.add("again", "--token-file", out);
  assert.match(JSON.stringify(await call("list_images again")), /again:vm-100-disk-0/);
});

test("a storage is given neither an empty project nor another's by a guess", async () => {
  await bricks.callApi("POST /v1/projects", { name: "team" });
  await bricks.callApi("POST /v1/volumes", { name: "db", project: "team", sizeBytes: MiB });
  await assert.rejects(pve.add("team"), /not Proxmox's, such as db/);
  await pve.add("lost", "--project", "kept");
  await call("alloc_image lost 100 raw - 1024");
  rmSync(tokenPathOf(pve.folder, "lost"));
  await assert.rejects(call("volume_size_info lost vm-100-disk-0"), /is missing.*--replace/);
  for (const more of [[], ["--project", "new"]]) {
    await assert.rejects(pve.add("lost", "--replace", ...more), /may be in another project/);
  }
  await pve.add("lost", "--replace", "--project", "kept");
  await call("volume_size_info lost vm-100-disk-0");
  pve.changeToken("lost", { clusterId: "elsewhere" });
  await assert.rejects(pve.add("lost", "--replace"), /another project or cluster/);
});

test("a stream is imported whole or not at all, and exported again", async (t) => {
  // This agent passes all calls on to the real one, but gives a plain file as a disk's device.
  const [PVE_SOCKET, PVE_LINKS] = [join(pve.folder, "files.sock"), join(pve.folder, "links")];
  mkdirSync(join(PVE_LINKS, "fast"), { recursive: true });
  const agent = createServer((socket) =>
    socket.once("data", (line) => {
      const { method, disk } = JSON.parse(String(line));
      if (method !== "activate") {
        const real = connect(pve.socket);
        real.write(line);
        return void real.pipe(socket);
      }
      appendFileSync(join(PVE_LINKS, "fast", disk), "");
      truncateSync(join(PVE_LINKS, "fast", disk), MiB);
      socket.end("{}\n");
    }),
  ).listen(PVE_SOCKET);
  t.after(() => agent.close());
  const file = join(pve.folder, "stream");
  const pvesm = async (verb: string, ...more: string[]) => {
    const args = [verb, "fast:vm-160-disk-0", "raw+size", file, ...more];
    return (await runTool("pvesm", args, { env: { ...pve.env, PVE_SOCKET, PVE_LINKS } })).output;
  };
  const streamOf = (sizeBytes: number) => {
    const stream = Buffer.alloc(8 + sizeBytes).fill("data", 8 + 300 * KiB, 8 + 528 * KiB);
    stream.writeBigUInt64LE(BigInt(sizeBytes));
    return stream;
  };
  assert.deepEqual(await call("volume_import_formats fast vm-160-disk-0 - - 0"), ["raw+size"]);
  assert.deepEqual(await call("volume_export_formats fast vm-160-disk-0 - - 1"), []);
  writeFileSync(file, streamOf(528 * KiB).subarray(0, -1));
  assert.match(await pvesm("import"), /ended before the end/);
  assert.deepEqual(await listed("160"), []);

  writeFileSync(file, streamOf(528 * KiB));
  assert.equal(await pvesm("import"), "fast:vm-160-disk-0\n");
  assert.match(await pvesm("import"), /there is a disk vm-160-disk-0/);
  assert.equal(await pvesm("import", "--allow-rename", "1"), "fast:vm-160-disk-1\n");
  assert.ok(statSync(join(PVE_LINKS, "fast/vm-160-disk-1")).blocks * 512 < 400 * KiB);
  assert.equal(await pvesm("export"), "");
  assert.ok(readFileSync(file).equals(streamOf(MiB)));
});

test("no call waits longer than Proxmox does", async (t) => {
  const PVE_SOCKET = join(pve.folder, "spy.sock");
  const spy = createServer((socket) =>
    socket.once("data", (line) => {
      const { timeoutMs } = JSON.parse(String(line));
      socket.end(`${JSON.stringify({ error: `${timeoutMs}` })}\n`);
    }),
  ).listen(PVE_SOCKET);
  t.after(() => spy.close());
  const waitMsOf = async (line: string) => {
    const { output } = await runTool("pve", line.split(" "), { env: { ...pve.env, PVE_SOCKET } });
    // The agent gets nine tenths of the plugin's time.
    return Number(/^fast: (\d+)$/m.exec(output)?.[1]) / 0.9;
  };
  const lockMs = 60_000;
  assert.ok((await waitMsOf("status fast")) < 2000);
  const freeMs = await waitMsOf("free_image fast base-1-a");
  assert.ok((await waitMsOf("list_images fast")) + freeMs < lockMs);
  for (const line of ["alloc_image fast 1 raw vm-1-a 1024", "create_base fast vm-1-a"]) {
    assert.ok((await waitMsOf(line)) < lockMs, line);
  }
});
