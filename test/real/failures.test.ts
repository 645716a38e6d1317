import assert from "node:assert/strict";
import { after, afterEach, beforeEach, describe, type TestContext, test } from "node:test";
import { Initiator } from "../harness/load/initiator-io.ts";
import { type LoadReport, VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { isRelease, sized } from "../tiers/run-size.ts";

/**
 * Processes are killed with -9 while initiators write; every acknowledged write must be read back.
 * The pauses are only reported here. test/sim/bricks/pauses.test.ts limits them.
 */

const areaBytes = sized({ gate: 8, release: 64 }) * 1024 * 1024;
const stepCommands = sized({ gate: 200, release: 2_000 });
let seed = Number(process.env.SEED ?? 1);

// A load that a failed test left running would keep the process from ending.
const loads: VerifiedLoad[] = [];
afterEach(() => Promise.all(loads.splice(0).map((load) => load.stop())));

function loadOn(cluster: RealCluster, portals: readonly number[], area = 0): VerifiedLoad {
  seed += 1;
  const load = new VerifiedLoad({
    portals: portals.map((number) => cluster.portal(number)),
    target: targetOf("disk0"),
    areaBytes,
    offsetBytes: area * areaBytes,
    depth: 16,
    seed,
  });
  loads.push(load);
  return load;
}

function assertUnbroken(t: TestContext, report: LoadReport): void {
  const shown = JSON.stringify({ seed, ...report }, null, 2);
  assert.deepEqual(report.violations, [], shown);
  assert.deepEqual(report.refusals, {}, shown);
  assert.equal(report.disconnects, 0, shown);
  t.diagnostic(`the longest command took ${Math.round(report.longestCommandMs)} ms`);
}

async function assertNothingCopied(cluster: RealCluster, bricks: readonly number[]): Promise<void> {
  for (const number of bricks) {
    for (const name of ["endisk_repair_bytes_total", "endisk_rebalance_bytes_total"]) {
      assert.equal(await cluster.metric(number, name), 0, `${name} of brick ${number}`);
    }
  }
}

describe("bricks die under load", () => {
  const cluster = new RealCluster({ restart: false, peerEncryption: "on" });
  let area = 0;
  after(() => cluster.dispose());
  beforeEach(async () => {
    area += 1;
    if (area === 1) await cluster.start();
    for (const number of [1, 2, 3]) await cluster.waitHealthy(number);
    await cluster.waitFullyReplicated();
  });

  for (const victim of sized({ gate: [3], release: [2, 3] })) {
    test(`killing brick ${victim} causes no I/O error at portal 1 and no rebuild`, async (t) => {
      const load = loadOn(cluster, [1], area);
      load.start();
      assert.ok(await load.progress(stepCommands), "the load makes progress");
      cluster.kill(victim);
      assert.ok(await load.progress(stepCommands), "the load goes on without the brick");
      cluster.restartBrick(victim);
      await cluster.waitHealthy(victim);
      assert.ok(await load.progress(stepCommands), "the load goes on with the brick");
      const report = await load.stop();
      assertUnbroken(t, report);
      assert.deepEqual(await load.verify(cluster.portal(1)), []);
      await assertNothingCopied(cluster, [1, 2, 3]);
    });
  }

  // In the gate, test/smoke kills the gateway, and all bricks at once.
  if (isRelease) {
    test("data written while a brick was down has two copies", async (t) => {
      const load = loadOn(cluster, [1], area);
      cluster.kill(2);
      load.start();
      assert.ok(await load.progress(stepCommands), "the load makes progress without brick 2");
      assertUnbroken(t, await load.stop());
      cluster.restartBrick(2);
      await cluster.waitHealthy(2);
      await cluster.waitFullyReplicated();
      // Kill one of the two bricks that have the new data. The other copy must be enough.
      cluster.kill(3);
      assert.deepEqual(await load.verify(cluster.portal(1)), []);
      cluster.restartBrick(3);
      await cluster.waitHealthy(3);
      await assertNothingCopied(cluster, [1, 2, 3]);
    });

    test("after brick 1 is killed, every acknowledged write is read through another portal", async () => {
      const load = loadOn(cluster, [1, 2, 3], area);
      load.start();
      assert.ok(await load.progress(stepCommands), "the load makes progress");
      load.usePortals([cluster.portal(2), cluster.portal(3)]);
      cluster.kill(1);
      assert.ok(await load.progress(stepCommands), "the load goes on through another portal");
      const report = await load.stop();
      assert.deepEqual(report.violations, [], JSON.stringify(report));
      assert.deepEqual(await load.verify(cluster.portal(2)), []);
      cluster.restartBrick(1);
      await cluster.waitHealthy(1);
      assert.deepEqual(await load.verify(cluster.portal(1)), []);
      await assertNothingCopied(cluster, [1, 2, 3]);
    });

    function login(target: string | null): Promise<Initiator> {
      const [host, port] = cluster.portal(1).split(":");
      const initiator = "iqn.2026-11.example:host";
      return Initiator.connect({ host: host!, port: Number(port), target, initiator });
    }

    test("after kill -9 of all bricks, the first one waits for a quorum, and no write is lost", async () => {
      const load = loadOn(cluster, [1], area);
      for (let round = 1; round <= 2; round += 1) {
        load.start();
        assert.ok(await load.progress(stepCommands), JSON.stringify(load.report));
        await cluster.killAll([1, 2, 3]);
        await load.stop();
        cluster.restartBrick(1);
        const isAnswering = async () => (await cluster.healthStatus(1)) !== null;
        await cluster.waitFor("an answer of brick 1", isAnswering);
        for (const target of [targetOf("disk0"), targetOf("unknown"), null]) {
          await assert.rejects(login(target), /status 0x0301/, `${target}`);
        }
        for (const number of [2, 3]) cluster.restartBrick(number);
        for (const number of [1, 2, 3]) await cluster.waitHealthy(number);
        await (await login(targetOf("disk0"))).logout();
        await assert.rejects(login(targetOf("unknown")), /status 0x0203/);
      }
      assert.deepEqual(await load.verify(cluster.portal(2)), []);
      await assertNothingCopied(cluster, [1, 2, 3]);
    });
  }

  test("a fourth brick joins under load and takes new chunks", async (t) => {
    const load = loadOn(cluster, [1], area);
    load.start();
    assert.ok(await load.progress(stepCommands), "the load makes progress");
    const before = await cluster.status();
    await cluster.startBrick(4);
    await cluster.waitFor("brick 4 up", async () => {
      const { bricks } = await cluster.status();
      return bricks.some((brick) => brick.number === 4 && brick.status === "up");
    });
    await cluster.waitFor("chunks on brick 4", async () => {
      return (await cluster.metric(4, "endisk_chunk_written_bytes_total")) > 0;
    });
    const after = await cluster.status();
    const free = (status: typeof after) =>
      status.volumes.find((volume) => volume.name === "disk0")!.freeBytes;
    assert.ok(free(after) > free(before), `${free(before)} then ${free(after)}`);
    assertUnbroken(t, await load.stop());
    assert.deepEqual(await load.verify(cluster.portal(2)), []);
  });
});
