import assert from "node:assert/strict";
import { MiB } from "../../brick/sizes.ts";
import { inRelease, waitMsMax } from "./cluster-io.ts";
import { until } from "./control-plane-io.ts";
import { assertHasRows, checkScript, Database, podSpec, writeBlock } from "./database-io.ts";
import type { Node } from "./nodes-io.ts";
import type { KubeObject } from "./sidecars/kube-client-io.ts";
import {
  assertDriverMemory,
  assertDriverRanClean,
  claim,
  deleteClaims,
  installChart,
  mostNodesDown,
  startStory,
} from "./story-io.ts";

/** The long story: a database on two workers, from `helm install` until all is deleted. */

const ballastMiB = 24;
const trimOften = "--set=node.trimEvery=1m";
const outOfService = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
/** The processes that remove a fenced node's old devices: the kubelet and the node plugin. */
const cleaners = "$(pidof kubelet) $(pgrep -f '/node .* cs[i] node')";
const { cluster, step } = await startStory(2);
const [first, second] = cluster.workers as [Node, Node];
const database = new Database(cluster);

step("a pod with SQLite writes to a claim, whose volume names it", async () => {
  await installChart(cluster, trimOften);
  await database.startOn(first.name);
  await database.sh(`dd if=/dev/urandom of=/data/ballast bs=1M count=${ballastMiB} conv=fsync`);
  const { labels, connected } = await dataVolume();
  assert.equal(labels!["kubernetes/namespace"], "default");
  assert.deepEqual(connected.map(({ brick }) => brick).sort(), [1, 2, 3]);
});

step("the claim grows while the pod writes", async () => {
  const sizeMiB = async () =>
    Number(/ (\d+) /.exec(await database.sh("df -Pm /data | tail -1"))![1]);
  assert.ok((await sizeMiB()) <= 256);
  const larger = { spec: { resources: { requests: { storage: "512Mi" } } } };
  await cluster.kubectl("patch", "pvc/data", `--patch=${JSON.stringify(larger)}`);
  await cluster.untilObject("pvc/data", "larger", (pvc) => pvc.status.capacity.storage === "512Mi");
  assert.ok((await sizeMiB()) > 450);
  await database.untilWriting(first.name);
});

step("the pod deletes a file, and the cluster's space comes back", async (t) => {
  const freeMiB = async () => (await cluster.status()).space.freeBytes / MiB;
  // Each byte has two copies, and the database goes on growing.
  const changeMiB = 1.5 * ballastMiB;
  const before = await freeMiB();
  await database.sh(`dd if=/dev/urandom of=/data/old bs=1M count=${ballastMiB} conv=fsync`);
  const full = await until("the file to take space", waitMsMax, async () => {
    const free = await freeMiB();
    return free <= before - changeMiB && free;
  });
  await database.sh("rm /data/old");
  await until("the space", waitMsMax, async () => (await freeMiB()) >= full + changeMiB);
  t.diagnostic(`${Math.round((await freeMiB()) - full)} MiB came back`);
  await database.assertIntact();
});

step("a snapshot becomes a second claim, which opens clean with all earlier rows", async () => {
  const [apiGroup, kind] = ["snapshot.storage.k8s.io", "VolumeSnapshot"];
  const earlierRows = new Set(database.committed);
  await cluster.create({
    ...{ apiVersion: `${apiGroup}/v1`, kind, metadata: { name: "noon" } },
    spec: { volumeSnapshotClassName: "endisk", source: { persistentVolumeClaimName: "data" } },
  });
  await cluster.untilObject("volumesnapshot/noon", "ready", (noon) => noon.status.readyToUse);
  await database.sh("touch /data/later; sync /data");
  await cluster.create(claim("copy", "512Mi", { dataSource: { apiGroup, kind, name: "noon" } }));
  // On the same node, which thus mounts two file systems with one UUID.
  const script = `test ! -e /data/later; ${checkScript}`;
  const spec = { ...podSpec("copy", script), nodeName: first.name, restartPolicy: "Never" };
  await cluster.create({ apiVersion: "v1", kind: "Pod", metadata: { name: "check" }, spec });
  await cluster.untilObject("pod/check", "over", (pod) =>
    /Succeeded|Failed/.test(pod.status.phase),
  );
  assertHasRows(await cluster.kubectl("logs", "check"), earlierRows);
  await cluster.kubectl("delete", "pod/check");
  await untilAttachedTo(first, 2);
});

step(
  "a read-only clone of the mounted claim has its synced file on two nodes at once",
  async () => {
    await database.sh("echo synced >/data/note; sync /data/note");
    const dataSource = { kind: "PersistentVolumeClaim", name: "data" };
    await cluster.create(claim("shared", "512Mi", { accessModes: ["ReadOnlyMany"], dataSource }));
    await Promise.all(
      cluster.workers.map((node) => startPod(node, podSpec("shared", "sleep inf"))),
    );
    for (const node of cluster.workers) {
      assert.equal(await cluster.kubectl("exec", node.name, "--", "cat", "/data/note"), "synced");
      assert.match(await node.sh("dmsetup table"), / snapshot /);
    }
    await cluster.kubectl("delete", "pods", first.name, second.name);
    await untilAttachedTo(first, 2);
  },
);

step("a block claim that holds LVM moves between two nodes that have lvm2", async () => {
  await cluster.create(claim("guest", "16Mi", { volumeMode: "Block" }));
  const { containers, ...rest } = podSpec("guest", "sleep inf");
  const volumeDevices = [{ name: "data", devicePath: "/dev/raw" }];
  const spec = { ...rest, containers: [{ ...containers[0], volumeMounts: [], volumeDevices }] };
  const isActive = async (node: Node) =>
    /guest-root/.test(await node.sh("udevadm settle; dmsetup ls"));
  await startPod(second, spec);
  const device = await second.sh("udevadm settle; ls /dev/disk/by-id/dm-uuid-mpath-*");
  // The kubelet's loop device shows the same disk a second time.
  await second.sh(
    `vgcreate guest ${device}; lvcreate --devices ${device} -an -Zn -L 4M -n root guest`,
  );
  for (const [from, to] of [
    [second, first],
    [first, second],
  ] as const) {
    await cluster.kubectl("delete", "pod", from.name);
    await startPod(to, spec);
    await cluster.kubectl("exec", to.name, "--", "grep", "-q", "LABELONE", "/dev/raw");
    assert.equal(await isActive(to), false);
  }
  // The control: one event activates it without END's rule, and not with it.
  const announce = `udevadm control --reload; udevadm trigger --action=add ${device}`;
  await second.sh(announce);
  assert.equal(await isActive(second), false);
  await second.sh(`rm /run/udev/rules.d/*endisk*; ${announce}`);
  assert.equal(await isActive(second), true);
  await second.sh("vgchange -an guest");
  await cluster.kubectl("delete", "pod", second.name);
  await untilAttachedTo(first, 2);
});

step("the pod goes on when the brick that serves its volume is killed", async () => {
  const { servedBy } = await dataVolume();
  const isServer = ({ number }: { number: number }) => number === servedBy;
  const { machine, boot } = (await cluster.untilBricksAreUp()).find(isServer)!;
  const node = cluster.storageNodes.find(({ name }) => name === machine)!;
  // Its kubelet is stopped, so that the pod cannot just wait for the brick's return.
  await node.sh("kill -STOP $(pidof kubelet); kill -9 $(pgrep -f '/node .* bric[k]')");
  await database.untilWriting(first.name);
  await node.sh("kill -CONT $(pidof kubelet)");
  assert.equal((await cluster.untilBricksAreUp()).find(isServer)!.boot, boot + 1);
});

step("`helm upgrade` restarts the bricks one node at a time, and the pod goes on", async () => {
  await cluster.untilRolledOut("daemonset/endisk-brick");
  const before = await cluster.untilBricksAreUp();
  const downMax = await mostNodesDown(cluster, async () => {
    await cluster.helm("upgrade", trimOften, "--set=bricks.memory=600MiB");
    await cluster.untilRolledOut("daemonset/endisk-brick");
  });
  assert.equal(downMax, 1);
  const boots = (await cluster.untilBricksAreUp()).map(({ boot }) => boot - 1);
  assert.deepEqual(
    boots,
    before.map(({ boot }) => boot),
  );
  await database.untilWriting(first.name);
});

// The control for the next step: the same writes do land if the node is not fenced.
step("the writes that a frozen node had queued land if it keeps its volumes", async () => {
  await freezeWithQueuedWrites([0], "late");
  await thawWithoutCleaners();
  await first.sh(`kill -CONT ${cleaners}`);
  await database.untilWriting(first.name);
  await until("the write", waitMsMax, async () => (await database.readBlock(0)) === "late");
});

step(
  "the pod leaves a frozen node and returns, and nothing that was queued there lands",
  async () => {
    await freezeWithQueuedWrites([1, 2], "stale");
    await cluster.kubectl("taint", "node", first.name, outOfService);
    await database.untilWriting(second.name);
    await database.sh(writeBlock(1, "fresh"));
    await database.assertIntact();

    // The worst case: the node has access again before anything on it could clean up.
    await cluster.kubectl("cordon", second.name);
    await cluster.kubectl("taint", "node", first.name, `${outOfService}-`);
    await cluster.kubectl("delete", "pod/database-0");
    await untilAttachedTo(first, 2);
    await thawWithoutCleaners();
    await until("the old sessions to be refused", waitMsMax, async () => {
      const refusals = await first.sh("grep -c 'login rejected' /var/log/iscsid.log");
      return Number(refusals) >= 2 * cluster.storageNodes.length;
    });
    await first.sh(`kill -CONT ${cleaners}`);
    await database.untilWriting(first.name);

    assert.equal(await first.sh("pgrep -cx dd || true"), "0", "a write is still queued");
    assert.deepEqual([await database.readBlock(1), await database.readBlock(2)], ["fresh", ""]);
    await database.assertIntact();
  },
);

step("controller and node plugin have stayed under 150 MiB, and never ended", async (t) => {
  await assertDriverMemory(t, "controller", cluster.storageNodes);
  await assertDriverMemory(t, "node", cluster.workers);
  await assertDriverRanClean(cluster);
});

step("`helm uninstall` leaves the data, and the pod goes on after a new install", async () => {
  const { clusterId } = await cluster.status();
  await cluster.plane.helm(["uninstall", "endisk", inRelease]);
  const isEmpty = async () => (await cluster.get("pods", inRelease)).items.length === 0;
  await until("the release's pods to go", waitMsMax, isEmpty);
  await installChart(cluster);
  await cluster.untilBricksAreUp();
  assert.equal((await cluster.status()).clusterId, clusterId);
  await database.untilWriting(first.name);
  assert.equal(await database.readBlock(1), "fresh");
  await first.sh("echo 1 >/proc/sys/vm/drop_caches");
  await database.assertIntact();
});

step("everything is deleted, and the space comes back", async (t) => {
  const before = (await cluster.status()).space;
  await cluster.kubectl("delete", "statefulset/database");
  // The volumes go first, so the snapshot has to outlive them.
  await deleteClaims(cluster);
  const deleted = await cluster.endisk<{ items: { uuid: string }[] }>(
    "volume",
    "list",
    "--deleted",
  );
  for (const { uuid } of deleted.items) await cluster.endisk("volume", "destroy", uuid);
  assert.equal(await snapshotCount(), 1);
  await cluster.kubectl("delete", "volumesnapshot/noon");
  const freedMiB = await until("the space to come back", waitMsMax, async () => {
    const freed = ((await cluster.status()).space.freeBytes - before.freeBytes) / MiB;
    return freed >= before.copies * ballastMiB && freed;
  });
  t.diagnostic(`${Math.round(freedMiB)} MiB came back`);
  assert.equal(await snapshotCount(), 0);
  for (const worker of cluster.workers) {
    assert.equal(
      await worker.sh("ls /sys/class/iscsi_session; ls /sys/block | grep dm- || true"),
      "",
    );
  }
});

/** Starts a pod on a node, under that node's name. */
async function startPod({ name }: Node, spec: object): Promise<void> {
  const pod = { apiVersion: "v1", kind: "Pod", metadata: { name } };
  await cluster.create({ ...pod, spec: { ...spec, nodeName: name } });
  await cluster.untilCondition(`pod/${name}`, "Ready");
}

async function snapshotCount(): Promise<number> {
  return (await cluster.endisk<{ items: unknown[] }>("snapshot", "list")).items.length;
}

async function dataVolume() {
  return (await cluster.status()).volumes.find(
    ({ labels }) => labels?.["kubernetes/claim"] === "data",
  )!;
}

/** Waits until `count` volumes are attached to the node, and none to any other. */
async function untilAttachedTo({ name }: Node, count: number): Promise<void> {
  const isThere = ({ metadata, spec, status }: KubeObject) =>
    spec.nodeName === name && status.attached && !metadata.deletionTimestamp;
  await cluster.untilObject("volumeattachments", `at ${name}`, ({ items }) => {
    return items.length === count && items.every(isThere);
  });
}

/**
 * Cuts the first worker off from the bricks, lets its pod write `text` to the blocks, and freezes
 * it once multipath holds these writes, and SQLite's, in its queue.
 */
async function freezeWithQueuedWrites(blocks: readonly number[], text: string): Promise<void> {
  await first.sh(routesScript("add"));
  await database.sh(
    blocks.map((block) => `(${writeBlock(block, text)}) >/dev/null 2>&1 &`).join("\n"),
  );
  await until("all paths to fail", waitMsMax, async () => {
    const states = await first.sh("multipathd show paths raw format %t");
    return states.includes("failed") && !states.includes("active");
  });
  await database.readLog();
  const waiting = await first.sh("ps -eo state,comm | sed -n 's/^D //p'");
  assert.equal(waiting.match(/^dd$/gm)?.length, blocks.length);
  assert.match(waiting, /^sqlite3$/m);
  await first.sh(`kill -STOP ${cleaners}; : >/var/log/iscsid.log`);
  first.freeze();
}

async function thawWithoutCleaners(): Promise<void> {
  first.thaw();
  // An ARP request from the time of the freeze may still fail, and with it a new connection.
  await until("the node to answer", waitMsMax, () => first.sh("true"));
  await first.sh(routesScript("delete"));
}

function routesScript(verb: string): string {
  return cluster.storageNodes
    .map(({ address }) => `ip route ${verb} blackhole ${address}`)
    .join("\n");
}
