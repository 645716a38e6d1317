import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { Prng } from "../../brick/platform/prng.ts";
import { parseAddress } from "../../brick/rpc/address.ts";
import { KiB, MiB, sectorBytes } from "../../brick/sizes.ts";
import { write10 } from "../../iscsi/testing/initiator.ts";
import { Initiator } from "../harness/load/initiator-io.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { RealSites } from "../harness/real-sites-io.ts";
import { releaseTest } from "../tiers/run-size.ts";

/** Three stalls in real bricks. The output of `endisk report` alone must name each cause. */

const small = { capacity: "256MiB", volumes: ["disk0:1GiB"] };
const lightLoad = { areaBytes: 4 * MiB, depth: 2, sizesBytes: [4 * KiB], commandsPerSecond: 20 };

/** Starts a host at brick 1, and waits until its writes are answered. */
async function startHost(cluster: RealCluster, shape = lightLoad): Promise<VerifiedLoad> {
  const portals = [cluster.portal(1)];
  const load = new VerifiedLoad({
    portals,
    target: targetOf("disk0"),
    seed: 1,
    readShare: 0,
    ...shape,
  });
  load.start();
  await cluster.waitFor("a write", () => load.report.writes > 0);
  return load;
}

async function fill(cluster: RealCluster, sizeBytes: number): Promise<void> {
  const host = await Initiator.connect({
    ...parseAddress(cluster.portal(1)),
    target: targetOf("disk0"),
  });
  for (let offsetBytes = 0; offsetBytes < sizeBytes;) {
    const write = new Prng(1 + offsetBytes / MiB).fill(Buffer.alloc(MiB));
    const cdb = Buffer.concat([write10(offsetBytes / sectorBytes, MiB / sectorBytes)], 16);
    const { status, sense } = await host.command(cdb, { write });
    if (status === 0) offsetBytes += MiB;
    else assert.match(sense, /^6\//, `no unit attention at ${offsetBytes}: ${status} ${sense}`);
  }
  await host.logout();
}

/** Runs `endisk report`, and returns a function that reads its files. */
async function reportOf(cluster: RealCluster): Promise<(name: string) => string> {
  const file = join(cluster.folder, "report.tar.gz");
  await cluster.endisk("report", file);
  return (name) => execFileSync("tar", ["-xzOf", file, `endisk-report/${name}`]).toString();
}

test("a report names a frozen replica, and does not hang on it", async (t) => {
  const cluster = new RealCluster(small);
  t.after(() => cluster.dispose());
  await cluster.start();
  await cluster.callApi("POST /v1/volumes/{name}/set", { name: "disk0", copies: 3 });
  const load = await startHost(cluster);
  await cluster.waitFullyReplicated();
  cluster.signal(3, "SIGSTOP");
  try {
    await cluster.waitForLine(/volume disk0: a slow write has taken .*brick 3/);
    const read = await reportOf(cluster);
    assert.match(read("traces.txt"), /brick 1: command.slow volume="disk0" .*waitsFor=".*brick 3/);
    assert.match(read("traces.txt"), /brick 2: shard.view /);
    assert.ok(read("missing.txt").includes(`${cluster.api(3).replace(":", "_")}-traces.txt`));
    assert.ok(!cluster.lines.some((line) => line.includes("trace: ")));
  } finally {
    cluster.signal(3, "SIGCONT");
    await load.stop();
  }
});

releaseTest(
  "a report names a brick that throttles writes, and so does its debug log",
  async (t) => {
    const cluster = new RealCluster({ ...small, bricks: 1, upArgs: ["--log-level", "debug"] });
    t.after(() => cluster.dispose());
    await cluster.start();
    // Less space is left than the host has in flight, so a write waits for rounds of GC.
    // Data that is written twice is shared, so overwriting it releases nothing.
    for (let pass = 0; pass < 2; pass += 1) await fill(cluster, 228 * MiB);
    const overwrites = {
      areaBytes: 228 * MiB,
      depth: 24,
      sizesBytes: [MiB],
      commandsPerSecond: 1000,
    };
    const load = await startHost(cluster, overwrites);
    const cause = /command.slow .*brick 1 \(throttling writes for lack of space\) to store/;
    try {
      await cluster.waitForLine(cause);
    } finally {
      await load.stop();
    }
    t.diagnostic(`the slowest write took ${Math.round(load.report.longestCommandMs)} ms`);
    assert.equal(load.report.refusals["sense 7/27/07"], undefined);
    const traces = (await reportOf(cluster))("traces.txt");
    assert.match(traces, cause);
    assert.match(traces, /brick 1: space.throttled /);
  },
);

releaseTest("a report names the mirror whose link is dead", async (t) => {
  const sites = new RealSites({ ...small, bricks: 1, delayMs: 1, lossChance: 0 });
  const { bern, link } = sites;
  t.after(() => sites.dispose());
  await sites.start();
  await sites.pair();
  const mirror = ["m1", "--volume", "disk0", "--to", "oslo", "--mode", "remote-sync", "--strict"];
  await bern.endisk("mirror", "create", ...mirror, "--wait");
  const shown = () => bern.callApi("GET /v1/mirrors/{name}", { name: "m1" });
  await bern.waitFor("protection", async () => (await shown()).protected === true);
  const load = await startHost(bern);
  link.isCut = true;
  try {
    await bern.waitFor("the session's end", async () => !(await shown()).connected);
    const traces = (await reportOf(bern))("traces.txt");
    assert.match(traces, /command.slow .*waitsFor="mirror m1 to site oslo: /);
    assert.match(traces, /mirror.failed mirror="m1" site="oslo" why="the connection /);
  } finally {
    link.isCut = false;
    await load.stop();
  }
});
