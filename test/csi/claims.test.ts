import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { recoveryKeyIn } from "../../brick/backup/recovery-file.ts";
import { GiB, MiB } from "../../brick/sizes.ts";
import { assertFails, capability } from "../../tools/csi/testing/csi-client-io.ts";
import { runProgram } from "../../tools/linux/run-program-io.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { runTool } from "../harness/run-tool-io.ts";
import { hangMsMax } from "../harness/wait-io.ts";
import { type Controller, CsiCluster, fromSnapshot, fromVolume, range } from "./csi-cluster-io.ts";
import { ScriptedNode } from "./scripted-node.ts";

/** What claims survive, with real bricks and a real controller. */

const cluster = new CsiCluster();
const nodeA = new ScriptedNode("node-a");
let csi: Controller;

before(async () => {
  await cluster.start();
  csi = cluster.addController();
});
after(() => cluster.dispose());

const write = (id: string, text: string) => nodeA.using(csi, id, (disk) => disk.write(text));
const read = (id: string) => nodeA.using(csi, id, (disk) => disk.read());

test("a reinstalled node gets its volume, and its older key is fenced", async () => {
  for (const mode of ["SINGLE_NODE_WRITER", "MULTI_NODE_MULTI_WRITER"] as const) {
    const [id, use] = [await csi.create(`reinstalled-${mode}`), capability("block", mode)];
    const session = (await nodeA.logIn(id, await nodeA.publish(csi, id, use)))!;
    const reinstalled = new ScriptedNode("node-a");
    await reinstalled.publish(csi, id, use);
    assert.notEqual(await session.write("late"), "good");
    const { status } = await csi.calls.ControllerGetVolume({ volumeId: id });
    assert.deepEqual(status!.publishedNodeIds, [reinstalled.id]);
    await session.logOut();
  }
});

test("a deleted volume's snapshots stay listed and usable, also if it was encrypted", async () => {
  const volumeId = await csi.create("mortal", { parameters: { encrypt: "true" } });
  await write(volumeId, "kept");
  const snapshotId = await csi.snapshot("immortal", volumeId);
  await csi.calls.DeleteVolume({ volumeId });
  assert.equal(await read(await csi.create("early", fromSnapshot(snapshotId))), "kept");
  await cluster.bricks.endisk("volume", "destroy", volumeId);
  const { entries } = await csi.calls.ListSnapshots({ sourceVolumeId: volumeId });
  assert.partialDeepStrictEqual(entries, [{ snapshot: { snapshotId, readyToUse: true } }]);
  assert.equal(await csi.snapshot("immortal", volumeId), snapshotId);
  const restored = await csi.create("mortal", fromSnapshot(snapshotId));
  await csi.calls.DeleteSnapshot({ snapshotId });
  assert.equal(await read(restored), "kept");
});

/** What the provisioner sends for the claim "NAMESPACE/NAME" of a class of the chart. */
function claim(path: string, more: Record<string, string> = {}) {
  const [namespace, name] = path.split("/") as [string, string];
  const names = {
    "csi.storage.k8s.io/pvc/namespace": namespace,
    "csi.storage.k8s.io/pvc/name": name,
  };
  return { parameters: { className: "gold", reclaimPolicy: "Delete", ...names, ...more } };
}

function run({ bricks }: CsiCluster, line: string, input = "") {
  const args = [...line.split(" "), `--data=${bricks.data}`];
  return runProgram(endiskPath, args, { input, timeoutMs: hangMsMax });
}

async function manifests(at: CsiCluster, line: string) {
  const { exit, stdout, stderr } = await run(at, `claim ${line}`);
  assert.equal(exit, 0, stderr);
  return JSON.parse(stdout).items;
}

const endisk = (line: string, { bricks } = cluster) => bricks.endisk(...line.split(" "));

async function addRepository(name: string, encrypt: boolean): Promise<string> {
  const address = join(cluster.bricks.folder, name);
  mkdirSync(address);
  return (await cluster.bricks.callApi("POST /v1/repositories", { name, address, encrypt }))
    .recoveryFile;
}

test("a class gives no volume unless the schedules that it names would take effect", async () => {
  const source = await csi.create("unscheduled", { parameters: { encrypt: "true" } });
  const refused = (parameters: Record<string, string>, why: RegExp, from = {}) =>
    assertFails(csi.create("scheduled", { parameters, ...from }), "INVALID_ARGUMENT", why);
  await addRepository("clear", false);
  await endisk("project create other");
  await endisk("snapshot schedule --label schedule/backups=a --keep daily=1");
  await endisk(
    "backup schedule --to clear --project other --label schedule/backups=a --keep daily=1",
  );
  await refused({ backups: "a" }, /`endisk backup schedule --label schedule.backups=a /);
  await endisk("backup schedule --to clear --label schedule/backups=a --keep daily=1");
  await refused({ backups: "a", snapshots: "a" }, /no schedule of snapshots/);
  await refused({ backups: "a", encrypt: "true" }, /to an encrypted repository/);
  for (const from of [fromVolume(source), fromSnapshot(await csi.snapshot("secret", source))]) {
    await refused({ backups: "a" }, /to an encrypted repository/, from);
  }
  await endisk("snapshot schedule --label schedule/snapshots=a --keep daily=1");
  await csi.create("scheduled", { parameters: { backups: "a", snapshots: "a" } });
  const isWarning = async () =>
    (await cluster.bricks.status()).health.problems.some(({ code }) => code === "schedule_missing");
  assert.equal(await isWarning(), false);
  await endisk("snapshot schedule --label schedule/snapshots=a --off");
  assert.equal(await isWarning(), true);
});

test("a deleted claim comes back with its data, and never beside a newer volume", async () => {
  const volumeId = await csi.create("pvc-first", claim("blog/db"));
  await csi.create("pvc-bystander", claim("blog/other"));
  await write(volumeId, "posts");
  const original = await manifests(cluster, "manifest blog db");
  assert.equal(original[0].spec.persistentVolumeReclaimPolicy, "Retain");
  original[0].spec.persistentVolumeReclaimPolicy = "Delete";
  await csi.calls.DeleteVolume({ volumeId });
  assert.match(await endisk("volume list --deleted"), /pvc-first .* blog\/db/);
  const empty = await csi.create("pvc-empty", claim("blog/db"));
  await assert.rejects(endisk("claim undelete blog"), /have a volume now/);
  await csi.calls.DeleteVolume({ volumeId: empty });
  await assert.rejects(endisk("claim undelete blog"), /several volumes/);
  await assert.rejects(endisk(`claim undelete blog --since ${Date.now() + 60_000}`), /found no/);
  for (const _ of ["first", "repeated"]) {
    assert.deepEqual(await manifests(cluster, `undelete blog --except ${empty}`), original);
  }
  assert.equal(await read(volumeId), "posts");
  await nodeA.publish(csi, volumeId);
  assert.match(await endisk(`volume deny pvc-first ${nodeA.host} --force`), /grant returns/);
});

test("a deleted claim comes back although another volume has taken its name", async () => {
  const volumeId = await csi.create("pvc-taken", claim("wiki/db"));
  await csi.calls.DeleteVolume({ volumeId });
  await endisk("volume create pvc-taken --size 1GiB");
  assert.equal((await manifests(cluster, "undelete wiki"))[0].spec.csi.volumeHandle, volumeId);
});

test("a volume made by hand gets manifests, unless a label is missing or malformed", async () => {
  await endisk("project create own");
  await endisk("volume create hand --size 1GiB --project own");
  await endisk("volume label hand kubernetes/namespace=lab kubernetes/claim=db");
  const line = "manifest lab --project own --driver-name own.example";
  await assert.rejects(endisk(`claim ${line}`), /label kubernetes.format is missing/);
  await endisk("volume label hand kubernetes/format=ext4");
  await assert.rejects(endisk(`claim ${line}`), /name one with --class/);
  assert.partialDeepStrictEqual((await manifests(cluster, `${line} --class a`))[0].spec, {
    ...{ storageClassName: "a", persistentVolumeReclaimPolicy: "Retain" },
    csi: { driver: "own.example" },
  });
  for (const key of ["mount-options", "access-modes", "format", "claim"]) {
    await endisk(`volume label hand kubernetes/${key}=a"\n---\nkind:Pod`);
    await assert.rejects(endisk(`claim ${line} --class a`), new RegExp(`label kubernetes/${key}`));
  }
});

test("an empty cluster gets a namespace's newest backups, and none of other projects", async (t) => {
  const recoveryFile = await addRepository("offsite", true);
  const late = `sleep 2; echo ${recoveryKeyIn(recoveryFile)}`;
  const confirm = `${endiskPath} repository confirm offsite --data ${cluster.bricks.data}`;
  assert.match((await runTool("sh", ["-c", `(${late}) | ${confirm}`])).output, /is right/);
  const schedule = "backup schedule --to offsite --label schedule/backups=b --keep daily=1";
  await endisk(schedule);
  const mount = { fsType: "xfs", mountFlags: ["noatime"] };
  const db = await csi.create("pvc-db", {
    ...claim("shop/db", { copies: "3", compress: "true", bandwidth: "20Mi", backups: "b" }),
    volumeCapabilities: [{ mount, accessMode: { mode: "SINGLE_NODE_SINGLE_WRITER" } }],
  });
  await csi.create("pvc-vm", {
    ...claim("shop/vm", { encrypt: "true", reclaimPolicy: "Retain" }),
    volumeCapabilities: [capability("block", "MULTI_NODE_MULTI_WRITER")],
  });
  await csi.create("pvc-elsewhere", claim("mail/db"));
  const set = { ...(await cluster.show(db)).labels, "kubernetes/claim": "forged" };
  await cluster.bricks.callApi("POST /v1/volumes/{name}/label", { name: "foreign", set });
  await write(db, "old");
  await endisk("backup create pvc-db pvc-vm pvc-elsewhere foreign --to offsite");
  const betweenMs = Date.now();
  await write(db, "new");
  await endisk("backup create pvc-db --to offsite");

  const next = new CsiCluster();
  t.after(() => next.dispose());
  await next.start();
  const controller = next.addController();
  const readThere = async () =>
    nodeA.using(controller, (await next.show("pvc-db")).uuid, (disk) => disk.read());
  const added = await run(next, "repository create offsite --recovery-file -", recoveryFile);
  assert.match(added.stdout, /^repository offsite is at .*\n$/, added.stderr);
  const isHeld = (path: string) =>
    assertFails(
      controller.create("pvc-early", claim(path)),
      "FAILED_PRECONDITION",
      /claim restore/,
    );
  await isHeld("shop/db");
  await controller.create("pvc-forged", claim("shop/forged"));
  await controller.calls.DeleteVolume({ volumeId: (await next.show("pvc-forged")).uuid });
  await assert.rejects(endisk("claim restore shop db typo", next), /no backup of typo/);
  await endisk(`claim restore shop db --at ${betweenMs}`, next);
  assert.equal(await readThere(), "old");
  await assert.rejects(endisk("claim restore shop", next), /have a volume now/);
  await controller.calls.DeleteVolume({ volumeId: (await next.show("pvc-db")).uuid });
  // This leaves what a kill after the first claim leaves.
  assert.match(await endisk("claim restore shop db --wait", next), /no schedule of backups/);
  await endisk(schedule, next);
  await next.bricks.waitFor("a backup by the new cluster", async () =>
    (await next.bricks.callApi("GET /v1/backup-status")).items.some((it) => it.lastGoodAt),
  );
  const items = await manifests(next, "restore shop");
  assert.deepEqual(await manifests(next, "restore shop"), items);
  assert.equal(await readThere(), "new");

  // The volume is back, but Kubernetes may not have bound it yet.
  await isHeld("shop/vm");
  await assert.rejects(endisk("claim undelete shop vm", next), /found no deleted volume/);
  const restored = await next.show("pvc-db");
  assert.partialDeepStrictEqual(restored, {
    ...{ copies: 3, compress: true, encrypted: false, access: "nobody" },
    limits: { bytesPerSecond: 20 * MiB },
  });
  assert.equal((await next.show("pvc-vm")).encrypted, true);
  assert.equal(items.length, 4);
  assert.deepEqual(items[0].spec, {
    ...{ accessModes: ["ReadWriteOncePod"], volumeMode: "Filesystem", mountOptions: ["noatime"] },
    ...{ storageClassName: "gold", persistentVolumeReclaimPolicy: "Delete" },
    ...{ capacity: { storage: "300Mi" }, claimRef: { namespace: "shop", name: "db" } },
    csi: { driver: "csi.endisk.io", volumeHandle: restored.uuid, fsType: "xfs" },
  });
  assert.partialDeepStrictEqual(items.slice(2), [
    { spec: { persistentVolumeReclaimPolicy: "Retain" } },
    { spec: { volumeName: "pvc-vm", volumeMode: "Block", accessModes: ["ReadWriteMany"] } },
  ]);

  await controller.calls.ControllerExpandVolume({ volumeId: restored.uuid, ...range(GiB) });
  await controller.calls.DeleteVolume({ volumeId: restored.uuid });
  const volumeId = await controller.create("pvc-anew", claim("shop/db"));
  await controller.calls.DeleteVolume({ volumeId });
  await assert.rejects(endisk("claim restore shop", next), /several clusters/);
  await endisk(`claim restore shop --cluster ${(await next.bricks.status()).clusterId}`, next);
  assert.equal(await readThere(), "new");
});

test("other calls overtake the waiting clones of one volume", async () => {
  const volumeId = await csi.create("golden");
  let madeCount = 0;
  const clones = Array.from({ length: 40 }, async (_, at) => {
    await csi.create(`clone-${at}`, fromVolume(volumeId));
    madeCount += 1;
  });
  await Promise.race(clones);
  await csi.calls.ControllerGetVolume({ volumeId });
  const madeBefore = madeCount;
  await Promise.all(clones);
  assert.ok(madeBefore < clones.length / 2, `it waited for ${madeBefore} clones`);
});
