import assert from "node:assert/strict";
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import { Lab } from "../operators/machines-io.ts";
import { root } from "../tiers/tiers.ts";
import { type Container, imageIn } from "./containers-io.ts";
import { ControlPlane, until } from "./control-plane-io.ts";

/**
 * The chart's bricks against a real API server, with the chart's permissions. The test takes the
 * kubelets' place, so that it decides which brick starts when, and where it is killed.
 */

const lab = await Lab.open();
after(() => lab.close());
const run = await imageIn(lab);
const plane = await ControlPlane.start(lab);
const kubectl = (line: string) => plane.kubectl(["-n", "endisk", ...line.split(" ")]);
const waitMsMax = 420_000;
const started = /brick \d+ \(boot \d+\): portal/;
const account = join(lab.folder, "account");
const pathOn = (node: number, path: string) => join(lab.folder, `node-${node}`, path);
const running = new Map<number, Container>();

async function install(): Promise<void> {
  // Without kubelets, the nodes count as unreachable.
  const values =
    "bricks.folders={/srv/d},bricks.capacity=1GiB,bricks.tolerations[0].operator=Exists,guard.enabled=false";
  const chart = join(root, "tools/packaging/chart");
  await plane.helm(["install", "endisk", chart, "-nendisk", "--create-namespace", "--set", values]);
  mkdirSync(account, { recursive: true });
  writeFileSync(join(account, "token"), await kubectl("create token endisk-brick"));
  writeFileSync(join(account, "namespace"), "endisk");
  copyFileSync(join(plane.folder, "cert.pem"), join(account, "ca.crt"));
}

async function addNode(node: number): Promise<void> {
  await lab.prepare(`ip address add 10.0.0.${node}/24 dev ${lab.bridge}`);
  const metadata = { name: `node-${node}.lab`, labels: { "kubernetes.io/os": "linux" } };
  const status = { allocatable: { cpu: "8", memory: "8Gi", pods: "99" } };
  const input = JSON.stringify({ apiVersion: "v1", kind: "Node", metadata, status });
  await plane.kubectl(["create", "-f", "-"], { input });
}

await Promise.all([1, 2, 3].map(addNode));
await install();
const pod = JSON.parse(await kubectl("get daemonset endisk-brick -ojson")).spec.template.spec;

/** Starts the DaemonSet's container on a node. */
function start(node: number, { isInterrupted = false, apiServerPort = "443" } = {}): Container {
  const [{ args, env, volumeMounts }] = pod.containers;
  const fields: Record<string, string> = {
    "status.hostIP": `10.0.0.${node}`,
    "spec.nodeName": `node-${node}.lab`,
  };
  const environment: Record<string, string> = {
    KUBERNETES_SERVICE_HOST: lab.address,
    KUBERNETES_SERVICE_PORT: apiServerPort,
  };
  for (const { name, value, valueFrom } of env) {
    const expanded = value?.replace(/\$\((\w+)\)/, (_: string, key: string) => environment[key]);
    environment[name] = expanded ?? fields[valueFrom.fieldRef.fieldPath];
  }
  const mounts: Record<string, string> = {
    "/var/run/secrets/kubernetes.io/serviceaccount": account,
  };
  for (const { mountPath } of volumeMounts) mounts[mountPath] = pathOn(node, mountPath);
  const steps = isInterrupted && { stepsFolder: pathOn(node, "steps") };
  const container = run({ args, environment, mounts, isReadOnly: true, ...steps });
  running.set(node, container);
  return container;
}

async function secret(name: string): Promise<Record<string, string>> {
  const { data = {} } = JSON.parse(await kubectl(`get secret endisk-${name} -ojson`));
  return Object.fromEntries(Object.entries<string>(data).map(([key, text]) => [key, atob(text)]));
}

const endisk = async (line: string, node = 1) =>
  JSON.parse(await running.get(node)!.exec(`endisk ${line} --json`));
const curl = (args: string) =>
  outputOf(runProgram, ...lab.inside(`curl -sf --noproxy '*' ${args}`));
const clusterIdOn = (node: number) =>
  JSON.parse(readFileSync(pathOn(node, "/srv/d/brick.json"), "utf8")).clusterId;
const stopAll = () => Promise.all([...running.values()].map((brick) => brick.stop("KILL")));

/** Waits until these nodes' bricks are the cluster, pass their probe, and are in the Secrets. */
async function formed(nodes: readonly number[]): Promise<void> {
  const addresses = nodes.map((node) => `10.0.0.${node}:3280`);
  await until("one cluster with working credentials", waitMsMax, async () => {
    for (const address of addresses) await curl(`http://${address}/ready`);
    const [cluster, credentials] = [await secret("cluster"), await secret("credentials")];
    assert.deepEqual(Object.keys(cluster).sort(), ["api", "cluster-id", "cluster.secret"]);
    for (const { api } of [cluster, credentials])
      assert.deepEqual(api!.split(",").sort(), addresses);
    for (const node of nodes) assert.equal(clusterIdOn(node), cluster["cluster-id"]);
    const session = `-H 'Authorization: Bearer ${credentials.token}' https://${addresses[0]}/v1/session`;
    assert.deepEqual(JSON.parse(await curl(`-k ${session}`)), {
      role: "operator",
      project: "kubernetes",
    });
    assert.equal(credentials["ca.crt"], (await endisk("certificate show")).pem);
    return true;
  });
  const bricks: { machine: string; status: string }[] = (await endisk("brick list")).items;
  assert.deepEqual(
    bricks.flatMap(({ machine, status }) => (status === "removed" ? [] : [machine])).sort(),
    nodes.map((node) => `node-${node}.lab`),
  );
}

test("a brick may touch its two Secrets alone, and the controller none", async () => {
  const may = (name: string, what: string) =>
    kubectl(`auth can-i ${what} --as=system:serviceaccount:endisk:endisk-${name}`).catch(
      () => "no",
    );
  assert.equal(await may("brick", "patch secret/endisk-cluster"), "yes");
  for (const what of ["create secrets", "list secrets", "get secret/other", "create pods"]) {
    assert.equal(await may("brick", what), "no", what);
  }
  assert.equal(await may("brick", "delete pods --namespace=default"), "no");
  assert.equal(await may("controller", "create persistentvolumes"), "yes");
  for (const what of ["get secret/endisk-cluster", "list secrets", "create pods"]) {
    assert.equal(await may("controller", what), "no", what);
  }
});

test("three bricks that race, and are killed at every step, form one cluster", async () => {
  let isFormed = false;
  const keep = async (node: number) => {
    let kills = 0;
    for (; !isFormed && (await start(node, { isInterrupted: true }).ended) === 137;) kills += 1;
    assert.ok(isFormed, running.get(node)!.output());
    return kills;
  };
  const kept = Promise.all([1, 2, 3].map(keep));
  await Promise.race([kept, formed([1, 2, 3])]);
  isFormed = true;
  await stopAll();
  for (const kills of await kept) assert.ok(kills >= 5, `${kills} kills`);
});

test("after a power cut, bricks serve again without the API server", async () => {
  for (const node of [1, 2, 3]) start(node, { apiServerPort: "1" });
  await formed([1, 2, 3]);
  await running.get(1)!.printed(/the Secrets cannot be kept up to date: .*ECONNREFUSED/);
  const tokens = (await endisk("api-token list")).items;
  assert.deepEqual(
    tokens.map(({ name, validUntil }: Record<string, string>) => [name, validUntil]),
    [["kubernetes-csi", undefined]],
  );
  assert.match((await endisk("login")).links[0], /^https:\/\/10\.0\.0\.\d:3280\/login#/);
  await stopAll();
});

test("after the namespace was deleted, an empty brick waits for those with data", async () => {
  const clusterId = clusterIdOn(1);
  await plane.helm(["uninstall", "endisk", "-nendisk"]);
  assert.equal((await secret("cluster"))["cluster-id"], clusterId);
  await kubectl("delete pods --all --force");
  await kubectl("delete namespace endisk");
  await addNode(4);
  await install();
  await start(4).printed(/the folders of node-1.lab, node-2.lab, node-3.lab may hold a cluster/);
  assert.ok(!existsSync(pathOn(4, "/srv/d/brick.json")));
  for (const node of [1, 2, 3]) start(node);
  await formed([1, 2, 3, 4]);
  assert.equal(clusterIdOn(4), clusterId);
});

test("a rotation that revokes the controller's token reaches both Secrets", async () => {
  const before = await secret("cluster");
  await endisk("secret rotate --revoke-tokens");
  await formed([1, 2, 3, 4]);
  assert.notEqual((await secret("cluster"))["cluster.secret"], before["cluster.secret"]);
});

test("an emptied folder gets a new brick only once its old one is removed", async () => {
  await running.get(4)!.stop("TERM");
  await lab.prepare(`rm -r ${pathOn(4, "/srv/d")}`);
  const refused = start(4);
  assert.equal(await refused.ended, 2);
  assert.match(refused.output(), /had brick 4 of .* mount its disk; .*brick remove 4 --lost/);
  await until("the removal", waitMsMax, () => endisk("brick remove 4 --lost"));
  await start(4).printed(started);
  await formed([1, 2, 3, 4]);
});

test("bricks leave the Secret of another cluster alone, and say so", async () => {
  const patch = JSON.stringify({ stringData: { "cluster-id": "other\n" } });
  await kubectl(`patch secret endisk-cluster -p ${patch}`);
  const said = /endisk-cluster names cluster other\?, but this brick is of/;
  await Promise.any([...running.values()].map((brick) => brick.printed(said)));
  assert.equal((await secret("cluster"))["cluster-id"], "other\n");
  await stopAll();
});
