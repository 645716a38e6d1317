import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { GiB } from "../../brick/sizes.ts";
import { assertFails } from "../../tools/csi/testing/csi-client-io.ts";
import { ApiProxy, type HeldRequest, pass } from "./api-proxy-io.ts";
import { type Controller, CsiCluster, fromSnapshot, fromVolume } from "./csi-cluster-io.ts";
import { ScriptedNode } from "./scripted-node.ts";

/**
 * The controller's only effects are its requests to the cluster, so those are the steps of a call.
 * Each call that changes something is cut off after each step by kill -9, and then repeated. Its
 * change is also held back, as by a frozen brick, and delivered after the repeat.
 */

const cluster = new CsiCluster();
const node = new ScriptedNode("node-a");
let proxy: ApiProxy;
let proxyFiles: Record<string, string>;
/** `victim` reaches the cluster through the proxy, and `steady` directly. */
let victim: Controller;
let steady: Controller;

before(async () => {
  await cluster.start();
  proxy = new ApiProxy(cluster.bricks.api(1));
  proxyFiles = await proxy.listen();
  [victim, steady] = [cluster.addController(proxyFiles), cluster.addController()];
});
after(async () => {
  proxy.close();
  await cluster.dispose();
});

/** A call with its preparations made. `check` gets the reply of its repeat. */
interface Trial<Reply = never> {
  call(controller: Controller): Promise<Reply>;
  check(reply: Reply): Promise<void>;
}

function trial<Reply>(call: Trial<Reply>["call"], check: Trial<Reply>["check"]) {
  return { call, check } as Trial<unknown>;
}

async function written(name: string): Promise<string> {
  const id = await steady.create(`source-${name}`);
  await node.using(steady, id, (disk) => disk.write(name));
  return id;
}

async function assertHolds(id: string, text: string): Promise<void> {
  assert.equal(await node.using(steady, id, (disk) => disk.read()), text);
}

async function volumesNamed(name: string): Promise<string[]> {
  const { items } = await cluster.bricks.callApi("GET /v1/volumes", { label: `csi/name=${name}` });
  return items.map(({ uuid }) => uuid);
}

async function snapshotsOf(sourceVolumeId: string): Promise<string[]> {
  const { entries } = await steady.calls.ListSnapshots({ sourceVolumeId });
  return entries.map(({ snapshot }) => snapshot!.snapshotId);
}

function creation(name: string, fields: object, text: string, check = async () => {}) {
  return trial(
    (controller) => controller.create(name, fields),
    async (id) => {
      assert.deepEqual(await volumesNamed(name), [id]);
      await assertHolds(id, text);
      await check();
    },
  );
}

const trials: Record<string, (name: string) => Promise<Trial<unknown>>> = {
  CreateVolume: async (name) => creation(name, { parameters: { encrypt: "true" } }, ""),
  "CreateVolume from a volume": async (name) => {
    const id = await written(name);
    return creation(name, fromVolume(id), name, async () => {
      assert.deepEqual(await snapshotsOf(id), []);
    });
  },
  "CreateVolume from a snapshot": async (name) =>
    creation(name, fromSnapshot(await steady.snapshot(name, await written(name))), name),
  DeleteVolume: async (name) => {
    const volumeId = await written(name);
    const snapshotId = await steady.snapshot(name, volumeId);
    return trial(
      ({ calls }) => calls.DeleteVolume({ volumeId }),
      async () => {
        assert.deepEqual(await volumesNamed(`source-${name}`), []);
        await assertHolds(await steady.create(name, fromSnapshot(snapshotId)), name);
      },
    );
  },
  ControllerPublishVolume: async (name) => {
    const id = await written(name);
    return trial(
      (controller) => node.publish(controller, id),
      async (context) => {
        const session = (await node.logIn(id, context))!;
        assert.equal(await session.read(), name);
        await session.logOut();
      },
    );
  },
  ControllerUnpublishVolume: async (name) => {
    const id = await steady.create(name);
    const context = await node.publish(steady, id);
    return trial(
      (controller) => node.unpublish(controller, id),
      async () => assert.equal(await node.logIn(id, context), null),
    );
  },
  ControllerExpandVolume: async (name) => {
    const volumeId = await written(name);
    const capacityRange = { requiredBytes: GiB };
    return trial(
      ({ calls }) => calls.ControllerExpandVolume({ volumeId, capacityRange }),
      async ({ capacityBytes }) => {
        assert.deepEqual([capacityBytes, (await cluster.show(volumeId)).sizeBytes], [GiB, GiB]);
        await assertHolds(volumeId, name);
      },
    );
  },
  CreateSnapshot: async (name) => {
    const id = await written(name);
    return trial(
      (controller) => controller.snapshot(name, id),
      async (snapshotId) => {
        assert.deepEqual(await snapshotsOf(id), [snapshotId]);
        await assertHolds(await steady.create(name, fromSnapshot(snapshotId)), name);
      },
    );
  },
  DeleteSnapshot: async (name) => {
    const id = await steady.create(name);
    const snapshotId = await steady.snapshot(name, id);
    return trial(
      ({ calls }) => calls.DeleteSnapshot({ snapshotId }),
      async () => assert.deepEqual(await snapshotsOf(id), []),
    );
  },
  CreateVolumeGroupSnapshot: async (name) => {
    const sourceVolumeIds = [await steady.create(`${name}a`), await steady.create(`${name}b`)];
    return trial(
      ({ groups }) => groups.CreateVolumeGroupSnapshot({ name, sourceVolumeIds }),
      async ({ groupSnapshot }) => {
        assert.equal(groupSnapshot!.snapshots.length, 2);
        for (const { sourceVolumeId, snapshotId } of groupSnapshot!.snapshots) {
          assert.deepEqual(await snapshotsOf(sourceVolumeId), [snapshotId]);
        }
      },
    );
  },
  DeleteVolumeGroupSnapshot: async (name) => {
    const sourceVolumeIds = [await steady.create(name)];
    const made = await steady.groups.CreateVolumeGroupSnapshot({ name, sourceVolumeIds });
    const { groupSnapshotId } = made.groupSnapshot!;
    const snapshotIds = await snapshotsOf(sourceVolumeIds[0]!);
    return trial(
      ({ groups }) => groups.DeleteVolumeGroupSnapshot({ groupSnapshotId, snapshotIds }),
      async () => assert.deepEqual(await snapshotsOf(sourceVolumeIds[0]!), []),
    );
  },
};

/** Makes the victim's call, and returns false if that has fewer steps than `step`. */
async function killAfter(step: number, { call }: Trial<unknown>): Promise<boolean> {
  // A new process first asks whose token it has.
  await victim.calls.GetCapacity({});
  let steps = 0;
  proxy.intercept = async (request) => {
    steps += 1;
    if (steps < step) return pass(request);
    // A request that was sent at the same time must not kill the next process.
    if (steps > step) return;
    await request.deliver();
    await victim.kill();
  };
  const error = await call(victim).then(
    () => null,
    (error) => error,
  );
  proxy.intercept = pass;
  if (steps < step) {
    assert.ifError(error);
    return false;
  }
  assert.match(error.code, /UNAVAILABLE|CANCELLED|INTERNAL/);
  victim.start();
  return true;
}

/** Makes the victim's call fail without its change reaching the brick, and returns that change. */
async function holdChange(call: (controller: Controller) => Promise<unknown>) {
  const held = Promise.withResolvers<HeldRequest>();
  proxy.intercept = async (request) => {
    if (!request.isChange) return pass(request);
    held.resolve(request);
    request.hangUp();
  };
  await assertFails(call(victim), "UNAVAILABLE");
  proxy.intercept = pass;
  return held.promise;
}

for (const [title, prepare] of Object.entries(trials)) {
  test(`${title} can be repeated after a kill at each step`, async () => {
    let step = 1;
    for (; ; step += 1) {
      const made = await prepare(`${title} ${step}`);
      if (!(await killAfter(step, made))) break;
      await made.check(await made.call(victim));
    }
    assert.ok(step > 2);
  });

  test(`${title}: a change that arrives after the repeat does no harm`, async () => {
    const made = await prepare(`${title} late`);
    const late = await holdChange(made.call);
    const reply = await made.call(victim);
    await late.deliver();
    await made.check(reply);
  });
}

test("a late unpublish does not end the node's next publication", async () => {
  const id = await written("returned");
  await node.publish(steady, id);
  const late = await holdChange((controller) => node.unpublish(controller, id));
  await node.unpublish(steady, id);
  const session = (await node.logIn(id, await node.publish(steady, id)))!;
  await late.deliver();
  assert.equal(await session.write("again"), "good");
  await session.logOut();
});

test("a late publish after its unpublish does not block the volume", async () => {
  const id = await written("cancelled");
  const late = await holdChange((controller) => node.publish(controller, id));
  await node.unpublish(steady, id);
  await late.deliver();
  assert.equal(await new ScriptedNode("b").using(steady, id, (disk) => disk.read()), "cancelled");
});

test("the token is not sent to a server with another certificate", async () => {
  let requests = 0;
  proxy.intercept = (request) => {
    requests += 1;
    return pass(request);
  };
  const deceived = cluster.addController({ api: proxyFiles.api! });
  await assertFails(deceived.calls.ListVolumes({}), "UNAVAILABLE", /certificate is not trusted/);
  assert.equal(requests, 0);
  // The cluster's own certificate at the next address is accepted.
  deceived.setFiles({ api: `${proxyFiles.api},${cluster.bricks.api(2)}` });
  for (let call = 0; call < 3; call += 1) await deceived.calls.GetCapacity({});
  assert.equal(requests, 0);
  proxy.intercept = pass;
});

test("a frozen brick does not hold up the calls that other bricks can answer", async (t) => {
  const frozen = new ApiProxy(cluster.bricks.api(2));
  t.after(() => frozen.close());
  const api = `${(await frozen.listen()).api},${proxyFiles.api}`;
  const { calls } = cluster.addController({ ...proxyFiles, api });
  proxy.intercept = pass;
  await calls.GetCapacity({});
  const held: HeldRequest[] = [];
  frozen.intercept = async (request) => void held.push(request);
  let answered = 0;
  const all = Array.from({ length: 30 }, () => calls.GetCapacity({}).then(() => (answered += 1)));
  const isSettled = async () => held.length > 4 || answered + held.length >= all.length;
  await cluster.bricks.waitFor("the others are answered", isSettled);
  assert.ok(held.length <= 4, `${held.length} of the 8 running calls wait for the frozen brick`);
  for (const request of held) request.hangUp();
  await Promise.all(all);
});
