import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { GiB, MiB, volumeBytesMax } from "../../brick/sizes.ts";
import type { CsiError } from "../../tools/csi/csi-error.ts";
import { assertFails, capability } from "../../tools/csi/testing/csi-client-io.ts";
import {
  type Controller,
  CsiCluster,
  createRequest,
  fromSnapshot,
  fromVolume,
  goneId,
  project,
  range,
  volumeBytes,
} from "./csi-cluster-io.ts";
import { ScriptedNode } from "./scripted-node.ts";

/**
 * Every call of the controller, over its socket and against real bricks. Each suite follows the
 * section of the CSI specification with its name, and each test a sentence or a row of its errors.
 */

const cluster = new CsiCluster();
const [nodeA, nodeB] = [new ScriptedNode("node-a"), new ScriptedNode("node-b")];
let csi: Controller;
/** A second controller, as during an update. Only the cluster can order the calls of the two. */
let rival: Controller;

before(async () => {
  await cluster.start();
  [csi, rival] = [cluster.addController(), cluster.addController()];
});
after(() => cluster.dispose());

const write = (id: string, text: string) => nodeA.using(csi, id, (disk) => disk.write(text));
const read = (id: string) => nodeA.using(csi, id, (disk) => disk.read());
const sizeOf = async (id: string) => (await cluster.show(id)).sizeBytes;

/** Makes the call three times at once at each controller, and once more. Returns the replies. */
async function atOnce<Reply>(call: (controller: Controller) => Promise<Reply>): Promise<Reply[]> {
  const ends = await Promise.allSettled([csi, rival, csi, rival, csi, rival].map(call));
  const codes = ends.map((end) =>
    end.status === "rejected" ? (end.reason as CsiError).code : "OK",
  );
  assert.deepEqual(new Set(codes), new Set(["OK", "ABORTED"]));
  const replies = ends.flatMap((end) => (end.status === "fulfilled" ? [end.value] : []));
  return [...replies, await call(rival)];
}

function assertAllEqual(values: readonly unknown[]): void {
  for (const value of values) assert.deepEqual(value, values[0]);
}

describe("CreateVolume", () => {
  test("a volume has the class's settings, its claim's labels, and admits no host", async () => {
    const parameters = {
      ...{ copies: "3", encrypt: "true", iops: "500", bandwidth: "20Mi" },
      "csi.storage.k8s.io/pvc/name": "data",
      "csi.storage.k8s.io/pvc/namespace": "shop",
      "csi.storage.k8s.io/pv/name": "pvc-1",
    };
    const volume = await cluster.show(await csi.create("pvc-1", { parameters }));
    assert.partialDeepStrictEqual(volume, {
      ...{ name: "pvc-1", project, copies: 3, encrypted: true, access: "nobody" },
      limits: { iops: 500, bytesPerSecond: 20 * MiB },
      labels: { "kubernetes/claim": "data", "kubernetes/namespace": "shop" },
    });
    const coded = await csi.create("coded", { parameters: { code: "2+1", compress: "true" } });
    assert.partialDeepStrictEqual(await cluster.show(coded), { code: "2+1", compress: true });
    const fast = await csi.create("fast", { parameters: { deviceClass: "SSD" } });
    assert.equal((await cluster.show(fast)).deviceClass, "ssd");
  });

  test("a repeated call returns the same volume, also at once and at two controllers", async () => {
    const ids = await atOnce((controller) => controller.create("pvc-repeated"));
    assertAllEqual([...ids, await csi.create("pvc-repeated", range(MiB, GiB))]);
  });

  test("the same name with another size, class or source is ALREADY_EXISTS", async () => {
    const id = await csi.create("pvc-taken");
    const others = [range(2 * volumeBytes), range(MiB, MiB), fromVolume(id)];
    const xfs = { volumeCapabilities: [capability("xfs")] };
    const classes = [{ encrypt: "true" }, { deviceClass: "hdd" }].map((it) => ({ parameters: it }));
    for (const fields of [...others, xfs, ...classes]) {
      await assertFails(csi.create("pvc-taken", fields), "ALREADY_EXISTS");
    }
    assert.partialDeepStrictEqual(await cluster.show(id), { sizeBytes: volumeBytes });
  });

  test("a volume that somebody else made under that name is never handed out", async () => {
    for (const fields of [{ name: "pvc-by-hand", project }, { name: "pvc-outside" }]) {
      await cluster.bricks.callApi("POST /v1/volumes", { ...fields, sizeBytes: volumeBytes });
      await assertFails(csi.create(fields.name), "ALREADY_EXISTS");
    }
  });

  test("any name of up to 128 bytes is allowed, except with control characters", async () => {
    const long = "pvc-".padEnd(127, "x");
    const names = [`${long}a`, `${long}b`, "\u00e4".repeat(64), "A b\t/\n", "foreign", goneId];
    const ids = await Promise.all(names.map((name) => csi.create(name)));
    assert.equal(new Set(ids).size, names.length);
    assert.deepEqual(await Promise.all(names.map((name) => rival.create(name))), ids);
    assert.equal((await cluster.show(ids[0]!)).labels!["csi/name"], names[0]);
    for (const name of [`${long}ab`, "a\u0000", "a\u001b", "a\u0085"]) {
      await assertFails(csi.create(name), "INVALID_ARGUMENT", /at most 128 bytes/);
    }
  });

  test("no name or parameter can steer the terminal that shows an event or the log", async () => {
    const parameters = { copies: "\u009b2J\u202e" };
    await assert.rejects(csi.create("steer\u202e", { parameters }), { message: /"\?2J\?"/ });
    await cluster.bricks.waitFor("the log line", () => csi.log.includes('"steer?"'));
  });

  test("the capacity range is honoured in whole MiB, or the call is OUT_OF_RANGE", async () => {
    const xfs = { volumeCapabilities: [capability("xfs")] };
    const sizes = [
      [range(1e9), 954 * MiB],
      [range(1), MiB],
      [range(0, 1e8), 95 * MiB],
      [{ capacityRange: null }, GiB],
      [xfs, 300 * MiB],
    ] as const;
    for (const [index, [fields, bytes]] of sizes.entries()) {
      const { volume } = await csi.calls.CreateVolume(createRequest(`size-${index}`, fields));
      assert.deepEqual([volume!.capacityBytes, await sizeOf(volume!.volumeId)], [bytes, bytes]);
    }
    const impossible = [range(1e9, 1e9), range(GiB, MiB), range(0, 1), range(2 ** 62)];
    for (const fields of [...impossible, { ...xfs, ...range(0, volumeBytes) }]) {
      await assertFails(csi.create("no-size", fields), "OUT_OF_RANGE", /whole MiB/);
    }
    await assertFails(csi.create("no-size", range(-1)), "INVALID_ARGUMENT", /negative/);
  });

  test("unknown parameters, wrong values and unsupported capabilities are refused", async () => {
    const parameters = [
      [{ encrypted: "true" }, /"encrypted" is unknown; use copies, code/],
      [{ encrypt: "yes" }, /encrypt "yes" must be "true" or "false"/],
      [{ copies: "9" }, /copies "9" must be from 1 to 4/],
      [{ code: "3+3" }, /code "3\+3" must be/],
      [{ deviceClass: "nvme" }, /there is no class nvme/],
      [{ iops: "5" }, /below the lowest limit/],
      [{ bandwidth: "fast" }, /is not a rate/],
      [{ encrypt: "true", compress: "true" }, /encrypted/],
      [{ code: "2+1", copies: "3" }, /leave the copies out/],
    ] as const;
    for (const [given, message] of parameters) {
      await assertFails(csi.create("wrong", { parameters: given }), "INVALID_ARGUMENT", message);
    }
    const capabilities = [
      [capability("btrfs"), /use ext4 or xfs/],
      [capability("ext4", "MULTI_NODE_MULTI_WRITER"), /would corrupt ext4/],
      [capability("block", "MULTI_NODE_SINGLE_WRITER"), /not supported/],
      [capability("block", 99), /access mode 99/],
    ] as const;
    for (const [given, message] of capabilities) {
      const volumeCapabilities = [capability("block"), given];
      await assertFails(csi.create("wrong", { volumeCapabilities }), "INVALID_ARGUMENT", message);
    }
    const four = csi.create("wrong", { parameters: { copies: "4" } });
    await assertFails(four, "PERMISSION_DENIED", /project set kubernetes --copies 4/);
    const mutableParameters = { copies: "3" };
    await assertFails(csi.create("wrong", { mutableParameters }), "INVALID_ARGUMENT");
  });

  test("a clone and a restored snapshot have their source's data and their own class", async () => {
    const source = await csi.create("source", { parameters: { code: "2+1", iops: "200" } });
    await write(source, "old");
    const snapshotId = await csi.snapshot("of-source", source);
    await write(source, "new");
    const sources = [fromSnapshot(snapshotId), fromVolume(source)];
    for (const [index, from] of sources.entries()) {
      const request = createRequest(`copy-${index}`, {
        ...from,
        ...range(GiB),
        parameters: { copies: "3" },
      });
      const volumes = await atOnce(
        async ({ calls }) => (await calls.CreateVolume(request)).volume!,
      );
      assertAllEqual(volumes);
      const { volumeId, contentSource } = volumes[0]!;
      assert.partialDeepStrictEqual(contentSource, from.volumeContentSource);
      const { sizeBytes, copies, code, limits } = await cluster.show(volumeId);
      assert.deepEqual([sizeBytes, copies, code, limits], [GiB, 3, undefined, undefined]);
      assert.equal(await read(volumeId), ["old", "new"][index]);
      await write(volumeId, "the copy's");
    }
    assert.equal(await read(source), "new");
    assert.equal((await csi.calls.ListSnapshots({ sourceVolumeId: source })).entries.length, 1);
  });

  test("a source that is gone, too large or not encrypted is refused", async () => {
    const id = await csi.create("plain");
    const snapshotId = await csi.snapshot("of-plain", id);
    const { uuid: foreign } = await cluster.show("foreign");
    const gone = [goneId, "plain", foreign].map(fromVolume);
    const wrongMember = snapshotId.replace(id, goneId);
    for (const from of [...gone, ...["x", `${goneId}/${id}`, wrongMember].map(fromSnapshot)]) {
      await assertFails(csi.create("no-source", from), "NOT_FOUND");
    }
    for (const from of [fromVolume(id), fromSnapshot(snapshotId)]) {
      await assertFails(csi.create("no-source", { ...from, ...range(MiB, MiB) }), "OUT_OF_RANGE");
      const encrypted = { ...from, parameters: { encrypt: "true" } };
      await assertFails(csi.create("no-source", encrypted), "INVALID_ARGUMENT", /not encrypted/);
    }
  });

  test("a repeated clone succeeds after its source has been deleted", async () => {
    const volumeId = await csi.create("short-lived");
    const clone = await csi.create("survivor", fromVolume(volumeId));
    await csi.calls.DeleteVolume({ volumeId });
    assert.equal(await csi.create("survivor", fromVolume(volumeId)), clone);
  });
});

describe("DeleteVolume", () => {
  test("the volume is deleted; a repeat, and a volume that does not exist, are OK", async () => {
    const volumeId = await csi.create("pvc-deleted");
    await atOnce(({ calls }) => calls.DeleteVolume({ volumeId }));
    await assertFails(csi.calls.ControllerGetVolume({ volumeId }), "NOT_FOUND");
    const [deleted] = (await cluster.bricks.callApi("GET /v1/deleted-volumes")).items;
    assert.equal(deleted!.uuid, volumeId);
    // Neither the old id nor the name reaches a new volume of that name, or one of another project.
    const next = await csi.create("pvc-deleted");
    const { uuid: foreign } = await cluster.show("foreign");
    for (const id of [volumeId, "pvc-deleted", foreign, "../x"]) {
      await csi.calls.DeleteVolume({ volumeId: id });
    }
    assert.deepEqual([await sizeOf(next), await sizeOf(foreign)], [volumeBytes, volumeBytes]);
  });

  test("a published volume is FAILED_PRECONDITION, even while nobody is logged in", async () => {
    const volumeId = await csi.create("in-use");
    await nodeA.publish(csi, volumeId);
    await assertFails(csi.calls.DeleteVolume({ volumeId }), "FAILED_PRECONDITION", /node node-a/);
    assert.equal(await sizeOf(volumeId), volumeBytes);
  });
});

describe("ControllerPublishVolume", () => {
  test("a repeated call returns the same context, and the node's session goes on", async () => {
    const id = await csi.create("published");
    const contexts = await atOnce((controller) => nodeA.publish(controller, id));
    const session = (await nodeA.logIn(id, contexts[0]!))!;
    assertAllEqual([...contexts, await nodeA.publish(csi, id)]);
    assert.equal(await session.write("on"), "good");
    await session.logOut();
  });

  test("the context is of no use to another node, and the secret appears nowhere", async () => {
    const id = await csi.create("secret");
    const context = await nodeA.publish(csi, id);
    assert.equal(await nodeB.logIn(id, context), null);
    const audit = await cluster.bricks.callApi("GET /v1/audit");
    const visible = JSON.stringify([context, await cluster.show(id), audit, csi.log]);
    assert.ok(visible.includes(nodeA.host));
    assert.ok(!visible.includes(nodeA.secretOf(id, context)));
    assert.ok(!visible.includes(cluster.files.token!));
    assert.ok(Object.values(context).every((value) => value.length <= 128));
  });

  test("a volume or node that does not exist is NOT_FOUND", async () => {
    const { uuid: foreign } = await cluster.show("foreign");
    for (const id of [goneId, foreign, "x"]) await assertFails(nodeA.publish(csi, id), "NOT_FOUND");
    const request = { volumeId: await csi.create("nodeless"), volumeCapability: capability("xfs") };
    for (const nodeId of ["node-a", `node-a:${"A".repeat(43)}`]) {
      await assertFails(csi.calls.ControllerPublishVolume({ ...request, nodeId }), "NOT_FOUND");
    }
  });

  test("another capability or readonly flag at the same node is ALREADY_EXISTS", async () => {
    const id = await csi.create("incompatible");
    await nodeA.publish(csi, id);
    await assertFails(nodeA.publish(csi, id, capability("block"), true), "ALREADY_EXISTS");
    for (const other of [capability("ext4"), capability("block", "MULTI_NODE_MULTI_WRITER")]) {
      await assertFails(nodeA.publish(csi, id, other), "ALREADY_EXISTS");
    }
  });

  test("of two nodes that race for a volume, one wins, and the error names it", async () => {
    for (let round = 0; round < 5; round += 1) {
      const id = await csi.create(`race-${round}`);
      const ends = await Promise.allSettled([nodeA.publish(csi, id), nodeB.publish(rival, id)]);
      const [winner, loser] = ends[0].status === "fulfilled" ? [nodeA, nodeB] : [nodeB, nodeA];
      assert.deepEqual(ends.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
      await assertFails(loser.publish(csi, id), "FAILED_PRECONDITION", new RegExp(winner.id));
      const shared = capability("block", "MULTI_NODE_MULTI_WRITER");
      await assertFails(loser.publish(csi, id, shared), "FAILED_PRECONDITION");
    }
  });

  test("nobody writes to the device of a file system that another node reads", async () => {
    const id = await csi.create("read-and-raw");
    await nodeA.publish(csi, id, capability("ext4", "MULTI_NODE_READER_ONLY"));
    const raw = capability("block", "MULTI_NODE_MULTI_WRITER");
    await assertFails(nodeB.publish(csi, id, raw), "FAILED_PRECONDITION");
    await nodeB.publish(csi, id, raw, true);
  });

  test("several nodes write to a shared block volume, and cannot write when read-only", async () => {
    const id = await csi.create("shared");
    const shared = capability("block", "MULTI_NODE_MULTI_WRITER");
    const nodeC = new ScriptedNode("node-c");
    const open = async (node: ScriptedNode, readonly: boolean) =>
      (await node.logIn(id, await node.publish(csi, id, shared, readonly)))!;
    const [a, b, c] = [await open(nodeA, false), await open(nodeB, false), await open(nodeC, true)];
    assert.deepEqual([await a.write("a"), await b.write("b")], ["good", "good"]);
    assert.equal(await c.write("c"), "7/27/00");
    assert.deepEqual([await a.read(), await c.read()], ["b", "b"]);
    // A file system must not be mounted, even for reading, while another node writes.
    const reader = capability("ext4", "MULTI_NODE_READER_ONLY");
    await assertFails(new ScriptedNode("d").publish(csi, id, reader), "FAILED_PRECONDITION");
    for (const session of [a, b, c]) await session.logOut();
  });
});

describe("ControllerUnpublishVolume", () => {
  test("the node is fenced, and stays so when the volume returns to it", async () => {
    const id = await csi.create("fenced");
    const first = await nodeA.publish(csi, id);
    const session = (await nodeA.logIn(id, first))!;
    assert.equal(await session.write("first"), "good");
    await atOnce((controller) => nodeA.unpublish(controller, id));
    assert.notEqual(await session.write("late"), "good");
    assert.equal(await nodeA.logIn(id, first), null);
    await nodeB.using(csi, id, (disk) => disk.write("second"));
    await nodeA.publish(csi, id);
    assert.equal(await nodeA.logIn(id, first), null);
    assert.equal(await read(id), "second");
    await session.logOut();
  });

  test("a volume, node or publication that does not exist is OK, and changes nothing", async () => {
    const volumeId = await csi.create("untouched");
    await nodeA.publish(csi, volumeId);
    await nodeA.unpublish(csi, goneId);
    await nodeB.unpublish(csi, volumeId);
    await csi.calls.ControllerUnpublishVolume({ volumeId, nodeId: "unknown" });
    const { status } = await csi.calls.ControllerGetVolume({ volumeId });
    assert.deepEqual(status!.publishedNodeIds, [nodeA.id]);
  });

  test("a node that has registered a new key meanwhile is fenced all the same", async () => {
    const id = await csi.create("new-key");
    const shared = capability("block", "MULTI_NODE_MULTI_WRITER");
    // These names are equal once they are cut, so only their keys tell the nodes apart.
    const [long, twin] = ["1", "2"].map((end) => new ScriptedNode("n".repeat(63) + end));
    await long!.publish(csi, id, shared);
    const context = await nodeA.publish(csi, id, shared);
    for (const node of [new ScriptedNode("node-a"), twin!]) await node.unpublish(csi, id);
    assert.equal(await nodeA.logIn(id, context), null);
    assert.partialDeepStrictEqual((await cluster.show(id)).allowed, [{ host: long!.host }]);
  });

  test("without a node id, all nodes are unpublished", async () => {
    const volumeId = await csi.create("everywhere");
    const readers = capability("xfs", "MULTI_NODE_READER_ONLY");
    for (const node of [nodeA, nodeB]) await node.publish(csi, volumeId, readers);
    await csi.calls.ControllerUnpublishVolume({ volumeId });
    assert.deepEqual((await cluster.show(volumeId)).allowed, []);
  });

  test("a publication does not return with a volume that an admin has undeleted", async () => {
    const id = await csi.create("undeleted");
    const context = await nodeA.publish(csi, id);
    await cluster.bricks.callApi("POST /v1/volumes/{name}/delete", { name: id });
    await nodeA.unpublish(csi, id);
    await cluster.bricks.callApi("POST /v1/deleted-volumes/{volume}/restore", { volume: id });
    assert.equal(await nodeA.logIn(id, context), null);
    await nodeB.publish(csi, id);
  });
});

describe("ValidateVolumeCapabilities", () => {
  test("it confirms only if the volume has all capabilities and parameters", async () => {
    const volumeId = await csi.create("validated");
    const validate = (second: ReturnType<typeof capability>, parameters = {}, id = volumeId) => {
      const volumeCapabilities = [capability("ext4"), second];
      return csi.calls.ValidateVolumeCapabilities({ volumeId: id, volumeCapabilities, parameters });
    };
    assert.partialDeepStrictEqual(
      (await validate(capability("block"), { copies: "2" })).confirmed,
      {
        volumeCapabilities: [capability("ext4"), capability("block")],
        parameters: { copies: "2" },
      },
    );
    const refusals = [
      [await validate(capability("ext4", "MULTI_NODE_MULTI_WRITER")), /would corrupt/],
      [await validate(capability("xfs")), /xfs needs/],
      [await validate(capability("block"), { encrypt: "true" }), /encrypt is false, not true/],
    ] as const;
    for (const [{ confirmed, message }, why] of refusals) {
      assert.equal(confirmed, null);
      assert.match(message, why);
    }
    await assertFails(validate(capability("block"), {}, goneId), "NOT_FOUND");
  });
});

describe("ControllerExpandVolume", () => {
  test("a published volume grows to whole MiB, and never shrinks", async () => {
    const volumeId = await csi.create("growing");
    await nodeA.publish(csi, volumeId);
    const grown = { capacityBytes: 954 * MiB, nodeExpansionRequired: true };
    const expand = (fields: object, { calls } = csi) =>
      calls.ControllerExpandVolume({ volumeId, ...fields });
    assertAllEqual([grown, ...(await atOnce((controller) => expand(range(1e9), controller)))]);
    assert.deepEqual(await expand(range(MiB, MiB)), grown);
    await assertFails(expand(range(2e9, 2e9)), "OUT_OF_RANGE");
    await assertFails(expand(range(volumeBytesMax + MiB)), "OUT_OF_RANGE");
    const btrfs = { ...range(GiB), volumeCapability: capability("btrfs") };
    await assertFails(expand(btrfs), "INVALID_ARGUMENT");
    await assertFails(expand({ ...range(GiB), volumeId: goneId }), "NOT_FOUND");
    assert.equal(await sizeOf(volumeId), 954 * MiB);
  });
});

describe("CreateSnapshot and DeleteSnapshot", () => {
  test("a snapshot is taken once, and keeps its time and size", async () => {
    const sourceVolumeId = await csi.create("snapped");
    const request = { name: "snapshot-1", sourceVolumeId };
    const replies = await atOnce(({ calls }) => calls.CreateSnapshot(request));
    await csi.calls.ControllerExpandVolume({ volumeId: sourceVolumeId, ...range(GiB) });
    assertAllEqual([...replies, await csi.calls.CreateSnapshot(request)]);
    const snapshot = replies[0]!.snapshot!;
    const expected = { sourceVolumeId, sizeBytes: volumeBytes, readyToUse: true };
    assert.partialDeepStrictEqual(snapshot, { ...expected, groupSnapshotId: "" });
    assert.ok(Math.abs(snapshot.creationTime!.seconds - Date.now() / 1000) < 600);
    await assertFails(csi.snapshot("snapshot-1", await csi.create("other")), "ALREADY_EXISTS");
  });

  test("reserved and long names work; a missing source and parameters do not", async () => {
    const sourceVolumeId = await csi.create("named");
    for (const name of ["auto-daily", goneId, "s".repeat(128)]) {
      await csi.snapshot(name, sourceVolumeId);
    }
    await assertFails(csi.snapshot("s".repeat(129), sourceVolumeId), "INVALID_ARGUMENT");
    await assertFails(csi.snapshot("sourceless", goneId), "NOT_FOUND");
    const request = { name: "a", sourceVolumeId, parameters: { keep: "7" } };
    await assertFails(csi.calls.CreateSnapshot(request), "INVALID_ARGUMENT", /"keep" is unknown/);
  });

  test("a deletion can be repeated; a locked snapshot is FAILED_PRECONDITION", async () => {
    const id = await csi.create("unsnapped");
    const [snapshotId, locked] = [await csi.snapshot("free", id), await csi.snapshot("locked", id)];
    await atOnce(({ calls }) => calls.DeleteSnapshot({ snapshotId }));
    for (const gone of [snapshotId, "x", locked.replace(id, goneId)]) {
      await csi.calls.DeleteSnapshot({ snapshotId: gone });
    }
    const until = new Date(Date.now() + 3_600_000).toISOString();
    await cluster.bricks.callApi("POST /v1/snapshots/{name}/lock", {
      name: locked.slice(0, 32),
      until,
    });
    await assertFails(csi.calls.DeleteSnapshot({ snapshotId: locked }), "FAILED_PRECONDITION");
    const { entries } = await csi.calls.ListSnapshots({ sourceVolumeId: id });
    assert.deepEqual(
      entries.map(({ snapshot }) => snapshot!.snapshotId),
      [locked],
    );
  });
});

describe("GroupController", () => {
  test("a group snapshot is taken once, restored by member, and deleted as a whole", async () => {
    const sourceVolumeIds = [await csi.create("group-a"), await csi.create("group-b")];
    for (const id of sourceVolumeIds) await write(id, id);
    const request = { name: "groupsnapshot-1", sourceVolumeIds };
    const replies = await atOnce(({ groups }) => groups.CreateVolumeGroupSnapshot(request));
    const { groupSnapshotId, snapshots, readyToUse } = replies[0]!.groupSnapshot!;
    const group = { groupSnapshotId, snapshotIds: snapshots.map(({ snapshotId }) => snapshotId) };
    assertAllEqual([...replies, await csi.groups.GetVolumeGroupSnapshot(group)]);
    assert.deepEqual([readyToUse, snapshots.length], [true, 2]);
    const fewer = { ...request, sourceVolumeIds: sourceVolumeIds.slice(1) };
    await assertFails(csi.groups.CreateVolumeGroupSnapshot(fewer), "ALREADY_EXISTS");
    for (const { snapshotId, sourceVolumeId, ...member } of snapshots) {
      assert.equal(member.groupSnapshotId, groupSnapshotId);
      await csi.calls.DeleteVolume({ volumeId: sourceVolumeId });
      await assertFails(csi.calls.DeleteSnapshot({ snapshotId }), "INVALID_ARGUMENT", /group/);
      const restored = await csi.create(snapshotId, fromSnapshot(snapshotId));
      assert.equal(await read(restored), sourceVolumeId);
    }
    const mismatch = { groupSnapshotId, snapshotIds: group.snapshotIds.slice(1) };
    await assertFails(csi.groups.GetVolumeGroupSnapshot(mismatch), "INVALID_ARGUMENT");
    await assertFails(csi.groups.DeleteVolumeGroupSnapshot(mismatch), "INVALID_ARGUMENT");
    await atOnce(({ groups }) => groups.DeleteVolumeGroupSnapshot(group));
    await assertFails(csi.groups.GetVolumeGroupSnapshot(group), "NOT_FOUND");
    const snapshotId = group.snapshotIds[0];
    assert.deepEqual((await csi.calls.ListSnapshots({ snapshotId })).entries, []);
  });

  test("a group with a missing volume or too many leaves no snapshot", async () => {
    const id = await csi.create("group-c");
    const take = (sourceVolumeIds: string[]) =>
      csi.groups.CreateVolumeGroupSnapshot({ name: "refused", sourceVolumeIds });
    await assertFails(take([id, goneId]), "NOT_FOUND");
    const many = Array.from({ length: 1000 }, (_, index) => String(index).padStart(32, "0"));
    await assertFails(take(many), "FAILED_PRECONDITION", /at most/);
    assert.deepEqual((await csi.calls.ListSnapshots({ sourceVolumeId: id })).entries, []);
  });
});

describe("ListVolumes and ListSnapshots", () => {
  type List = (request: object) => Promise<{ entries: unknown[]; nextToken: string }>;
  const lists = (): List[] => [csi.calls.ListVolumes, csi.calls.ListSnapshots];

  test("pages of at most max_entries add up to the whole list", async () => {
    const id = await csi.create("listed");
    for (const name of ["l1", "l2", "l3", "l4"]) await csi.snapshot(name, id);
    for (const name of ["l1", "l2", "l3"]) await csi.create(name);
    for (const list of lists()) {
      const paged: unknown[] = [];
      let startingToken = "";
      do {
        const page = await list({ maxEntries: 3, startingToken });
        assert.ok(page.entries.length === 3 || page.nextToken === "");
        paged.push(...page.entries);
        startingToken = page.nextToken;
      } while (startingToken !== "");
      assert.ok(paged.length > 3);
      assert.deepEqual({ entries: paged, nextToken: "" }, await list({}));
    }
  });

  test("an invalid token is ABORTED, and a negative max_entries is INVALID_ARGUMENT", async () => {
    for (const list of lists()) {
      await assertFails(list({ startingToken: "17" }), "ABORTED");
      await assertFails(list({ maxEntries: -1 }), "INVALID_ARGUMENT");
    }
  });

  test("the lists have all of the project, however it was made, and nothing else", async () => {
    const { bricks } = cluster;
    const id = await csi.create("pvc-scheduled");
    for (const volume of [id, "foreign"]) {
      await bricks.callApi("POST /v1/snapshots", { name: "by-hand", volumes: [volume] });
    }
    const { uuid: foreign } = await cluster.show("foreign");
    const sources = (await csi.calls.ListSnapshots({})).entries.map(
      (e) => e.snapshot!.sourceVolumeId,
    );
    const ids = (await csi.calls.ListVolumes({})).entries.map(({ volume }) => volume!.volumeId);
    for (const all of [sources, ids]) assert.ok(all.includes(id) && !all.includes(foreign));
    for (const filter of [
      { sourceVolumeId: goneId },
      { sourceVolumeId: "x" },
      { snapshotId: "x" },
    ]) {
      assert.deepEqual((await csi.calls.ListSnapshots(filter)).entries, []);
    }
  });
});

describe("GetCapacity", () => {
  const available = async (request: object) =>
    (await csi.calls.GetCapacity(request)).availableCapacity;

  test("it follows the parameters and capabilities", async () => {
    const [two, three] = [await available({}), await available({ parameters: { copies: "3" } })];
    assert.ok(three > GiB && Math.abs(two / three - 1.5) < 0.1, `${two}, ${three}`);
    assert.equal(await available({ parameters: { code: "4+2" } }), 0);
    assert.equal(await available({ volumeCapabilities: [capability("btrfs")] }), 0);
    assert.ok((await available({ volumeCapabilities: [capability("", "UNKNOWN")] })) > GiB);
    await assertFails(available({ parameters: { copy: "3" } }), "INVALID_ARGUMENT");
    assert.equal((await csi.calls.GetCapacity({})).maximumVolumeSize!.value, volumeBytesMax);
  });

  test("a quota that is used up leaves none, and creations are RESOURCE_EXHAUSTED", async () => {
    const { bricks } = cluster;
    const volumeId = await csi.create("last");
    await csi.snapshot("last", volumeId);
    const used = await bricks.callApi("GET /v1/projects/{name}", { name: project });
    const setQuotas = (provisionedBytesMax: number | null, snapshotsMax: number | null) =>
      bricks.callApi("POST /v1/projects/{name}/set", {
        name: project,
        provisionedBytesMax,
        snapshotsMax,
      });
    await setQuotas(used.provisionedBytes, used.snapshots);
    assert.equal(await available({}), 0);
    await assertFails(csi.create("beyond"), "RESOURCE_EXHAUSTED", /quota/);
    await assertFails(csi.snapshot("beyond", volumeId), "RESOURCE_EXHAUSTED", /quota/);
    const expand = csi.calls.ControllerExpandVolume({ volumeId, ...range(GiB) });
    await assertFails(expand, "RESOURCE_EXHAUSTED", /quota/);
    assert.equal(await csi.create("last"), volumeId);
    await setQuotas(null, null);
  });
});
