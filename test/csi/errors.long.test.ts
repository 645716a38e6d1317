import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { GiB } from "../../brick/sizes.ts";
import { assertFails, capability } from "../../tools/csi/testing/csi-client-io.ts";
import {
  type Controller,
  CsiCluster,
  fromSnapshot,
  goneId,
  project,
  range,
} from "./csi-cluster-io.ts";
import { ScriptedNode } from "./scripted-node.ts";

/** What the controller says of itself, and how it fails if a field, file or brick is missing. */

const cluster = new CsiCluster();
const nodeA = new ScriptedNode("node-a");
let csi: Controller;

before(async () => {
  await cluster.start();
  csi = cluster.addController();
});
after(() => cluster.dispose());

describe("Identity", () => {
  test("the plugin has a domain name, a version and its services, and is ready", async () => {
    const { name, vendorVersion } = await csi.identity.GetPluginInfo({});
    assert.equal(name, "csi.endisk.io");
    assert.match(vendorVersion, /^\d+\.\d+\.\d+/);
    const { capabilities } = await csi.identity.GetPluginCapabilities({});
    assert.deepEqual(
      capabilities.map(({ service, volumeExpansion }) => (service ?? volumeExpansion)!.type),
      ["CONTROLLER_SERVICE", "GROUP_CONTROLLER_SERVICE", "ONLINE"],
    );
    assert.deepEqual(await csi.identity.Probe({}), { ready: { value: true } });
  });

  test("the controller and the group controller list their calls", async () => {
    const typesOf = ({ capabilities }: { capabilities: { rpc: { type: unknown } | null }[] }) =>
      capabilities.map(({ rpc }) => rpc!.type);
    const types = typesOf(await csi.calls.ControllerGetCapabilities({}));
    assert.equal(new Set(types).size, 13);
    assert.ok(types.includes("PUBLISH_UNPUBLISH_VOLUME") && !types.includes("UNKNOWN"));
    assert.deepEqual(typesOf(await csi.groups.GroupControllerGetCapabilities({})), [
      "CREATE_DELETE_GET_VOLUME_GROUP_SNAPSHOT",
    ]);
  });
});

describe("Error Scheme", () => {
  test("a missing required field is INVALID_ARGUMENT, and the message names it", async () => {
    const { calls, groups } = csi;
    const [volumeId, block] = [goneId, capability("block")];
    const publish = { volumeId, nodeId: nodeA.id };
    const missing = (field: string, call: Promise<unknown>) =>
      assertFails(call, "INVALID_ARGUMENT", new RegExp(field));
    await missing("name", csi.create(""));
    await missing("volume_capabilities", csi.create("a", { volumeCapabilities: [] }));
    await missing("access_mode", csi.create("a", { volumeCapabilities: [{ block: {} }] }));
    const untyped = [{ accessMode: block.accessMode }];
    await missing("block or mount", csi.create("a", { volumeCapabilities: untyped }));
    await missing("volume_content_source", csi.create("a", { volumeContentSource: {} }));
    await missing("snapshot_id", csi.create("a", fromSnapshot("")));
    await missing("volume_id", calls.DeleteVolume({}));
    await missing("volume_id", calls.ControllerPublishVolume({ nodeId: nodeA.id }));
    await missing("node_id", calls.ControllerPublishVolume({ volumeId, volumeCapability: block }));
    await missing("volume_capability", calls.ControllerPublishVolume(publish));
    await missing("volume_id", calls.ControllerUnpublishVolume({ nodeId: nodeA.id }));
    await missing("volume_id", calls.ValidateVolumeCapabilities({ volumeCapabilities: [block] }));
    await missing("volume_capabilities", calls.ValidateVolumeCapabilities({ volumeId }));
    await missing("volume_id", calls.ControllerGetVolume({}));
    await missing("volume_id", calls.ControllerExpandVolume(range(GiB)));
    await missing("capacity_range", calls.ControllerExpandVolume({ volumeId }));
    await missing("name", calls.CreateSnapshot({ sourceVolumeId: volumeId }));
    await missing("source_volume_id", calls.CreateSnapshot({ name: "a" }));
    await missing("snapshot_id", calls.DeleteSnapshot({}));
    await missing("name", groups.CreateVolumeGroupSnapshot({ sourceVolumeIds: [volumeId] }));
    await missing("source_volume_ids", groups.CreateVolumeGroupSnapshot({ name: "a" }));
    await missing("group_snapshot_id", groups.DeleteVolumeGroupSnapshot({}));
    await missing("group_snapshot_id", groups.GetVolumeGroupSnapshot({}));
    assert.deepEqual((await calls.ListVolumes({})).entries, []);
  });
});

describe("the controller's credentials", () => {
  test("missing and wrong files get clear errors, and count as soon as they are mended", async () => {
    const controller = cluster.addController({ token: "" });
    const list = (changed: Record<string, string>) => {
      controller.setFiles({ ...cluster.files, ...changed });
      return controller.calls.ListVolumes({ maxEntries: 1 });
    };
    const tokenOf = async (name: string, role: "operator" | "viewer", project?: string) =>
      (await cluster.bricks.callApi("POST /v1/api-tokens", { name, role, project })).token;
    await assertFails(list({ token: "" }), "UNAVAILABLE", /token is missing/);
    assert.ok((await controller.identity.Probe({})).ready!.value);
    await assertFails(list({ token: "guess" }), "UNAUTHENTICATED");
    await assertFails(list({ token: "two\nlines" }), "FAILED_PRECONDITION", /one API token/);
    await assertFails(list({ api: "a:0" }), "FAILED_PRECONDITION", /HOST:PORT/);
    await assertFails(list({ "ca.crt": "none" }), "FAILED_PRECONDITION", /certificate show/);
    await assertFails(list({ api: "127.0.0.1:1" }), "UNAVAILABLE", /nothing listens/);
    for (const token of [await tokenOf("all", "operator"), await tokenOf("v", "viewer", project)]) {
      await assertFails(list({ token }), "PERMISSION_DENIED", /--project PROJECT/);
    }
    await list({});
    assert.equal(await controller.kill("SIGTERM"), 0);
  });
});

describe("with bricks down", () => {
  test("with one down every call works, and without a quorum none lies", async () => {
    const volumeId = await csi.create("steady", { parameters: { copies: "3" } });
    const conditionNow = async () =>
      (await csi.calls.ControllerGetVolume({ volumeId })).status!.volumeCondition!;
    await nodeA.using(csi, volumeId, (disk) => disk.write("before"));
    assert.equal((await conditionNow()).abnormal, false);
    cluster.bricks.kill(3);
    await cluster.bricks.waitFor("an abnormal volume", () =>
      conditionNow().then(
        ({ abnormal }) => abnormal,
        () => false,
      ),
    );
    const snapshotId = await csi.snapshot("steady", volumeId);
    const restored = await csi.create("restored", fromSnapshot(snapshotId));
    assert.equal(await nodeA.using(csi, restored, (disk) => disk.read()), "before");
    await nodeA.publish(csi, volumeId);
    cluster.bricks.kill(2);
    const calls = [
      nodeA.unpublish(csi, volumeId),
      csi.calls.DeleteVolume({ volumeId: restored }),
      csi.calls.DeleteSnapshot({ snapshotId }),
      csi.create("no-quorum"),
    ];
    await Promise.all(calls.map((call) => assertFails(call, "UNAVAILABLE")));
  });
});
