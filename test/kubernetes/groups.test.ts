import assert from "node:assert/strict";
import { inRelease, ofBricks, waitMsMax } from "./cluster-io.ts";
import { until } from "./control-plane-io.ts";
import type { Node } from "./nodes-io.ts";
import type { KubeObject } from "./sidecars/kube-client-io.ts";
import {
  assertDrainWaits,
  assertDriverRanClean,
  claim,
  drain,
  mostNodesDown,
  startStory,
  untilBudgetIsOpen,
} from "./story-io.ts";

/** Three nodes that differ: one with a disk, one with two, and a witness. There is no VM. */

const { cluster, step } = await startStory(0);
const [small, large, witness] = cluster.storageNodes as [Node, Node, Node];
const groups = [
  { name: "large", folders: ["/srv/disk1/a", "/srv/disk1/b"], capacity: "1GiB" },
  { name: "witness", witness: true },
];
const values = [
  `--set-json=bricks.groups=${JSON.stringify(groups)}`,
  "--set=bricks.subnets.peer=10.1.0.0/24,bricks.subnets.portal=10.1.0.0/24",
  "--set=ingress.enabled=true,ingress.host=end.example.org,controller.replicas=1",
];
const bricks = async () => (await cluster.status()).bricks;
const inService = (...args: string[]) =>
  cluster.kubectl("exec", inRelease, "service/endisk-dashboard", "--", "endisk", ...args);

step("the groups form one cluster, in their zones and on the storage network", async () => {
  const zone = "topology.kubernetes.io/zone";
  await large.sh("mkdir /srv/disk1/a /srv/disk1/b");
  await cluster.kubectl("label", "node", small.name, `${zone}=east`);
  await cluster.kubectl("label", "node", large.name, `${zone}=west`, "endisk.io/group=large");
  await cluster.kubectl("label", "node", witness.name, "endisk.io/group=witness");
  await cluster.helm("install", ...values, "--wait");
  await untilBudgetIsOpen(cluster);
  const found = (await bricks()).map(
    (brick) =>
      `${brick.peerAddress} ${brick.witness ? "witness" : [brick.domain, brick.portalAddress]}`,
  );
  assert.deepEqual(found.sort(), [
    "10.1.0.1:3320 east,10.1.0.1:3260",
    "10.1.0.2:3320 west,10.1.0.2:3260",
    "10.1.0.2:3321 west,10.1.0.2:3261",
    "10.1.0.3:3320 witness",
  ]);
  await cluster.create(claim("data", "16Mi"));
  await cluster.untilObject("pvc/data", "bound", ({ status }) => status.phase === "Bound");
});

step(
  "the Service leads to the dashboard under the Ingress's name, and a report works",
  async () => {
    const [{ endpoints, ports }] = (await cluster.get(inRelease, "endpointslices")).items;
    assert.equal(endpoints.length, 3);
    const url = `https://${endpoints[0].addresses[0]}:${ports[0].port}/`;
    assert.match(await small.sh(`curl -ksf -H 'Host: end.example.org' ${url}`), /<html/);
    assert.match(await inService("login"), /https:\/\/end\.example\.org\/login#/);
    await inService("report");
  },
);

step("`helm upgrade` restarts one node of all groups at a time", async () => {
  const boots = (await bricks()).map(({ boot }) => boot + 1).join();
  const downMax = await mostNodesDown(cluster, async () => {
    await cluster.helm("upgrade", ...values, "--set=bricks.resources.requests.cpu=90m");
    const hasRestarted = async () => (await bricks()).map(({ boot }) => boot).join() === boots;
    await until("all bricks to restart", waitMsMax, hasRestarted);
    await untilBudgetIsOpen(cluster);
  });
  assert.equal(downMax, 1);
});

step("of three drains at once, one ends, and the next when that node is back", async () => {
  const ended: string[] = [];
  const guardsOnly = "--pod-selector=app.kubernetes.io/component=guard";
  const drains = cluster.storageNodes.map(async ({ name }) => {
    await drain(cluster, name, guardsOnly);
    ended.push(name);
  });
  for (const count of [1, 2, 3]) {
    const last = await until("a drain to end", waitMsMax, async () => ended[count - 1]);
    const next = cluster.storageNodes.find(({ name }) => !ended.includes(name));
    if (next) await assertDrainWaits(cluster, next.name, new RegExp(`${last} must first be back`));
    assert.equal(ended.length, count);
    await cluster.kubectl("uncordon", last);
  }
  await Promise.all(drains);
  await untilBudgetIsOpen(cluster);
});

step("without a quorum no drain ends, and only the bricks that hang are restarted", async () => {
  for (const node of [large, witness]) await node.sh("kill -STOP $(pgrep -f '/node .* bric[k]')");
  await until("all guards to fail their probe", waitMsMax, async () => {
    return (await cluster.get(inRelease, "pdb/endisk-guard")).status.currentHealthy === 0;
  });
  await assert.rejects(drain(cluster, small.name, "--timeout=8s"), /disruption budget/);
  await cluster.kubectl("uncordon", small.name);
  await untilBudgetIsOpen(cluster);
  const restarts = (await cluster.get("pods", inRelease, ofBricks)).items.map(
    ({ spec, status }: KubeObject) =>
      `${spec.nodeName} ${status.containerStatuses[0].restartCount}`,
  );
  assert.deepEqual(restarts.sort(), ["storage-1 0", "storage-2 1", "storage-3 1"]);
  await assertDriverRanClean(cluster);
});

step("a node that is reinstalled with an empty disk replaces its old brick", async () => {
  await cluster.destroyStorageNode(small, "wiped");
  await cluster.addStorageNode(small.name);
  await untilStatesOn(small, "failed,up");
  await untilBudgetIsOpen(cluster);
});

step("a deleted node that returns with its disk keeps its brick", async () => {
  const node = cluster.storageNodes.at(-1)!;
  await cluster.destroyStorageNode(node, "kept");
  await cluster.kubectl("delete", "node", node.name);
  await untilStatesOn(node, "failed,failed");
  await cluster.addStorageNode(node.name, node);
  await untilStatesOn(node, "failed,up");
});

step("a lost brick is removed after a day", async () => {
  await until("the removal", waitMsMax, async () => {
    const { data } = await cluster.get(inRelease, "configmap/endisk-bricks");
    const keys = Object.keys(data).filter((key) => key.startsWith("lost."));
    const dayAgo = new Date(Date.now() - 24 * 3_600_000).toISOString();
    const patch = JSON.stringify({ data: Object.fromEntries(keys.map((key) => [key, dayAgo])) });
    await cluster.kubectl("patch", inRelease, "configmap/endisk-bricks", `--patch=${patch}`);
    return keys.length === 0;
  });
  await untilStatesOn(small, "up");
});

function untilStatesOn({ name }: Node, states: string): Promise<unknown> {
  return until(`the bricks of ${name} to be ${states}`, waitMsMax, async () => {
    const there = (await bricks()).filter((it) => it.machine === name && it.status !== "removed");
    return there.map(({ status }) => status).join() === states;
  });
}
