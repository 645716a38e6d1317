import assert from "node:assert/strict";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import { chartFolder, inRelease, waitMsMax } from "./cluster-io.ts";
import { until } from "./control-plane-io.ts";
import {
  assertDriverMemory,
  assertDriverRanClean,
  claim,
  deleteClaims,
  installChart,
  startStory,
} from "./story-io.ts";

/** The short story: the chart and its controller on three storage nodes, without any VM. */

const claimNames = Array.from({ length: 100 }, (_, index) => `claim-${index}`);
const { cluster, step } = await startStory(0);

step("the API server accepts the chart for a cluster outside, which has no bricks", async () => {
  const outside = "bricks.enabled=false,cluster.api=10.0.0.99:3280,cluster.secretName=outside";
  const input = await cluster.plane.helm(["template", "outside", chartFolder, `--set=${outside}`]);
  const create = ["create", "--dry-run=server", "--validate=strict", "--output=name", "-f", "-"];
  const created = await cluster.plane.kubectl(create, { input });
  assert.match(created, /^deployment.*controller$/m);
  assert.doesNotMatch(created, /brick/);
});

step("the chart's bricks form one cluster, with a brick on each storage node", async () => {
  await cluster.kubectl("create", "namespace", "endisk");
  const key = `--from-literal=master.key=${"5a".repeat(32)}`;
  await cluster.kubectl("create", "secret", "generic", "master", key, inRelease);
  await installChart(cluster, "--set=bricks.masterKeySecret=master,bricks.capacity=2GiB");
  const machines = (await cluster.untilBricksAreUp()).map(({ machine }) => machine);
  assert.deepEqual(machines.sort(), ["storage-1", "storage-2", "storage-3"]);
});

step("100 claims at once are bound, and each volume names its claim and namespace", async (t) => {
  await bindAtOnce(
    t,
    claimNames.map((name) => claim(name, "1G")),
  );
  const named = (await cluster.status()).volumes.map(
    ({ labels }) => `${labels?.["kubernetes/namespace"]}/${labels?.["kubernetes/claim"]}`,
  );
  assert.deepEqual(named.sort(), claimNames.map((name) => `default/${name}`).sort());
});

step("deleting the claims deletes their volumes", () => deleteClaims(cluster));

step("an undeleted claim is bound, and takes its original manifest again", async () => {
  const send = (manifest: unknown, ...verb: string[]) =>
    cluster.plane.kubectl([...verb, "--filename=-"], { input: JSON.stringify(manifest) });
  await send(await cluster.endisk("claim", "undelete", "default", "claim-0"), "create");
  await cluster.untilObject("pvc/claim-0", "bound", ({ status }) => status.phase === "Bound");
  await send(claim("claim-0", "1G"), "apply", "--server-side");
  await send(claim("claim-0", "1G"), "apply");
  await deleteClaims(cluster);
});

step("100 clones of one volume are bound on a cluster that is 70 % full", async (t) => {
  await cluster.create(claim("golden", "4Gi"));
  await cluster.untilObject("pvc/golden", "bound", ({ status }) => status.phase === "Bound");
  const { volumes, space } = await cluster.status();
  const { name, target, copies } = volumes[0]!;
  await cluster.endisk("volume", "allow", name, "--no-auth");
  const image = join(cluster.plane.folder, "golden.raw");
  const fill = `
    head -c ${Math.ceil((0.7 * space.capacityBytes) / copies / MiB)}M /dev/urandom >${image}
    qemu-img convert -n -f raw -O raw ${image} iscsi://${cluster.storageNodes[0]!.address}/${target}/0`;
  await outputOf(runProgram, ...cluster.onNetwork("sh", "-ec", fill), { timeoutMs: waitMsMax });
  assert.ok((await cluster.status()).space.usedBytes >= 0.7 * space.capacityBytes);
  const dataSource = { kind: "PersistentVolumeClaim", name: "golden" };
  await bindAtOnce(
    t,
    claimNames.map((clone) => claim(clone, "4Gi", { dataSource })),
  );
  const clones = (await cluster.status()).volumes.filter(({ source }) => source?.volume === name);
  assert.equal(clones.length, claimNames.length);
  await deleteClaims(cluster);
});

step("the controller has stayed under 150 MiB, and its role has sufficed", async (t) => {
  await assertDriverMemory(t, "controller", cluster.storageNodes);
  await assertDriverRanClean(cluster);
});

step("by the guide, a release without bricks uses that cluster as one outside", async () => {
  const inOutside = "--namespace=outside";
  await cluster.endisk("project", "create", "outside");
  const role = ["--role=operator", "--project=outside"];
  const { token } = await cluster.endisk<{ token: string }>("api-token", "add", "outside", ...role);
  const { pem } = await cluster.endisk<{ pem: string }>("certificate", "show");
  await cluster.kubectl("create", "namespace", "outside");
  const metadata = { name: "endisk", namespace: "outside" };
  const stringData = { token, "ca.crt": pem };
  await cluster.create({ apiVersion: "v1", kind: "Secret", metadata, stringData });
  const api = (await cluster.status()).bricks.map(({ apiAddress }) => apiAddress).join("\\,");
  await cluster.helmRelease("install", "outside", [
    `--set=bricks.enabled=false,cluster.secretName=endisk,cluster.api=${api}`,
    // Two releases in one Kubernetes cluster need names of their own.
    "--set=driverName=outside.endisk.io,storageClasses[0].name=outside,snapshotClass.name=outside",
    "--set=controller.replicas=1",
  ]);
  await cluster.create(claim("outside", "1G", { storageClassName: "outside" }));
  await cluster.untilObject("pvc/outside", "bound", ({ status }) => status.phase === "Bound");
  const volumes = (await cluster.status()).volumes.map(({ project, claim }) => [project, claim]);
  assert.deepEqual(volumes, [["outside", "default/outside"]]);
  assert.doesNotMatch(await cluster.kubectl("get", "daemonsets", inOutside), /brick/);
  await deleteClaims(cluster);
});

async function bindAtOnce(t: TestContext, claims: readonly object[]): Promise<void> {
  const startedMs = performance.now();
  await cluster.create(...claims);
  await until("all claims to be bound", waitMsMax, async () => {
    const bound = (await cluster.kubectl("get", "pvc")).match(/^claim-\d+ +Bound /gm);
    return bound?.length === claims.length;
  });
  t.diagnostic(`all were bound after ${Math.round((performance.now() - startedMs) / 1000)} s`);
}
