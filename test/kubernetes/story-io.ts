import assert from "node:assert/strict";
import { after, type TestContext, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { Cluster, inRelease, waitMsMax } from "./cluster-io.ts";
import { until } from "./control-plane-io.ts";
import type { Node } from "./nodes-io.ts";
import type { KubeObject } from "./sidecars/kube-client-io.ts";

/** What the short and the long story share. */

const driverBytesMax = 150 * MiB;

/**
 * Starts a cluster. Each step goes on where the last one ended, so the first failure prints the
 * cluster's state and fails all later steps. With KEEP_CLUSTER=1, the cluster then stays.
 */
export async function startStory(workerCount: number) {
  const cluster = await Cluster.start(workerCount);
  let hasFailed = false;
  after(async () => {
    if (hasFailed && process.env.KEEP_CLUSTER) console.log(`see ${cluster.plane.binFolder}`);
    else await cluster.close();
  });
  const step = (title: string, act: (t: TestContext) => Promise<void>) =>
    void test(title, async (t) => {
      if (hasFailed) assert.fail("an earlier step has failed");
      await act(t).catch(async (error) => {
        hasFailed = true;
        console.log(error, await cluster.describe());
        throw error;
      });
    });
  return { cluster, step };
}

/** A claim of the chart's StorageClass, in the default namespace. */
export function claim(name: string, storage: string, more: object = {}): object {
  const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage } }, ...more };
  const kind = "PersistentVolumeClaim";
  return {
    apiVersion: "v1",
    kind,
    metadata: { name },
    spec: { storageClassName: "endisk", ...spec },
  };
}

export async function installChart(cluster: Cluster, ...args: string[]): Promise<void> {
  await cluster.helm("install", ...args);
  await cluster.untilRolledOut("daemonset/endisk-brick");
  await cluster.untilRolledOut("deployment/endisk-controller");
}

/** Deletes all claims, and waits until their volumes are gone from Kubernetes and from END. */
export async function deleteClaims(cluster: Cluster): Promise<void> {
  await cluster.kubectl("delete", "--raw", "/api/v1/namespaces/default/persistentvolumeclaims");
  const isEmpty = async () => (await cluster.kubectl("get", "pv", "--output=name")) === "";
  await until("all PersistentVolumes to go", waitMsMax, isEmpty);
  assert.deepEqual((await cluster.status()).volumes, []);
}

/** Checks the peak resident memory of `endisk csi PART` on those of `nodes` that run it. */
export async function assertDriverMemory(t: TestContext, part: string, nodes: readonly Node[]) {
  const script = `for pid in $(pgrep -f '/node .* cs[i] ${part}'); do grep VmHWM /proc/$pid/status; done`;
  const lines = (await Promise.all(nodes.map((node) => node.sh(script)))).join("\n");
  const peaks = lines.match(/\d+(?= kB)/g) ?? assert.fail(`no node runs \`endisk csi ${part}\``);
  const peakBytes = 1024 * Math.max(...peaks.map(Number));
  t.diagnostic(`endisk csi ${part}: at most ${Math.round(peakBytes / MiB)} MiB resident`);
  assert.ok(peakBytes < driverBytesMax);
}

/** No container of the driver has ended, and the API server has refused no call of the release. */
export async function assertDriverRanClean(cluster: Cluster): Promise<void> {
  for (const { metadata, status } of (await cluster.get("pods", inRelease)).items) {
    const logs = await cluster.kubectl("logs", inRelease, metadata.name, "--all-containers");
    assert.deepEqual(logs.match(/.*is forbidden.*|.*does not list it.*/g), null);
    if (metadata.name.startsWith("endisk-brick")) continue;
    const restarted = status.containerStatuses.filter((of: KubeObject) => of.restartCount > 0);
    assert.deepEqual(restarted, []);
  }
}

/** Runs `kubectl drain`, which ends when all its evictions have been allowed. */
export function drain(cluster: Cluster, node: string, ...more: string[]): Promise<string> {
  return cluster.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", ...more);
}

/** Waits until `kubectl describe node` gives this reason, and checks that a drain is refused. */
export async function assertDrainWaits(cluster: Cluster, node: string, reason: RegExp) {
  await cluster.kubectl("cordon", node);
  await until(`an event of ${node} with ${reason}`, waitMsMax, async () =>
    reason.test(await cluster.kubectl("describe", "node", node)),
  );
  await assert.rejects(drain(cluster, node, "--timeout=8s"), /endisk-guard.*disruption budget/);
}

/** Waits until each storage node has its guard, and the budget allows one eviction. */
export function untilBudgetIsOpen(cluster: Cluster): Promise<unknown> {
  return until("the budget to allow an eviction", waitMsMax, async () => {
    const { status } = await cluster.get(inRelease, "pdb/endisk-guard");
    return status.disruptionsAllowed === 1 && status.currentHealthy === cluster.storageNodes.length;
  });
}

/** Runs `act`, and returns on how many nodes at once the bricks' pod was not ready meanwhile. */
export async function mostNodesDown(cluster: Cluster, act: () => Promise<unknown>) {
  const podsPath = "/api/v1/namespaces/endisk/pods";
  const { items, metadata } = JSON.parse(await cluster.kubectl("get", "--raw", podsPath));
  await act();
  const query = `watch=true&timeoutSeconds=2&resourceVersion=${metadata.resourceVersion}`;
  const changes = (await cluster.kubectl("get", "--raw", `${podsPath}?${query}`)).split("\n");
  const isReady = new Map<string, boolean>();
  let downMax = 0;
  for (const pod of [...items, ...changes.map((line) => JSON.parse(line).object)]) {
    if (!pod.metadata.name.startsWith("endisk-brick") || !pod.spec.nodeName) continue;
    const ready = pod.status.conditions?.find(({ type }: KubeObject) => type === "Ready");
    isReady.set(pod.spec.nodeName, ready?.status === "True" && !pod.metadata.deletionTimestamp);
    downMax = Math.max(downMax, [...isReady.values()].filter((is) => !is).length);
  }
  return downMax;
}
