import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, beforeEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { readPid } from "../../tools/endisk/server/pid-file-io.ts";
import { Initiator } from "../harness/load/initiator-io.ts";
import { type LoadReport, VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";

/**
 * Processes are killed with -9 while initiators write; every acknowledged write must be read back.
 */

const areaBytes = 64 * 1024 * 1024;
const pauseMsMax = 10_000;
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

function assertUnbroken(report: LoadReport): void {
  const shown = JSON.stringify({ seed, ...report }, null, 2);
  assert.deepEqual(report.violations, [], shown);
  assert.deepEqual(report.refusals, {}, shown);
  assert.equal(report.disconnects, 0, shown);
  assert.ok(report.longestPauseMs < pauseMsMax, shown);
  assert.ok(report.longestCommandMs < pauseMsMax, shown);
}

async function assertNothingCopied(cluster: RealCluster, bricks: readonly number[]): Promise<void> {
  for (const number of bricks) {
    for (const name of ["endisk_repair_bytes_total", "endisk_rebalance_bytes_total"]) {
      assert.equal(await cluster.metric(number, name), 0, `${name} of brick ${number}`);
    }
  }
}

describe("one brick dies under load", () => {
  const cluster = new RealCluster({ restart: false, peerEncryption: "on" });
  let area = 0;
  after(() => cluster.dispose());
  beforeEach(async () => {
    area += 1;
    if (area === 1) await cluster.start();
    for (const number of [1, 2, 3]) await cluster.waitHealthy(number);
  });

  for (const victim of [2, 3]) {
    test(`killing brick ${victim} causes no I/O error at portal 1 and no rebuild`, async () => {
      const load = loadOn(cluster, [1], area);
      load.start();
      assert.ok(await load.progress(500), "the load makes progress");
      cluster.kill(victim);
      assert.ok(await load.progress(2_000), "the load goes on without the brick");
      cluster.restartBrick(victim);
      await cluster.waitHealthy(victim);
      assert.ok(await load.progress(500), "the load goes on with the brick");
      const report = await load.stop();
      assertUnbroken(report);
      assert.deepEqual(await load.verify(cluster.portal(1)), []);
      await assertNothingCopied(cluster, [1, 2, 3]);
    });
  }

  test("data written while a brick was down has two copies", async () => {
    const load = loadOn(cluster, [1], area);
    cluster.kill(2);
    load.start();
    assert.ok(await load.progress(1_000), "the load makes progress without brick 2");
    assertUnbroken(await load.stop());
    cluster.restartBrick(2);
    await cluster.waitHealthy(2);
    await allWhole(cluster);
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
    assert.ok(await load.progress(500), "the load makes progress");
    load.usePortals([cluster.portal(2), cluster.portal(3)]);
    cluster.kill(1);
    assert.ok(await load.progress(500), "the load goes on through another portal");
    const report = await load.stop();
    assert.deepEqual(report.violations, [], JSON.stringify(report));
    assert.deepEqual(await load.verify(cluster.portal(2)), []);
    cluster.restartBrick(1);
    await cluster.waitHealthy(1);
    assert.deepEqual(await load.verify(cluster.portal(1)), []);
    await assertNothingCopied(cluster, [1, 2, 3]);
  });

  test("a fourth brick joins under load and takes new chunks", async () => {
    const load = loadOn(cluster, [1], area);
    load.start();
    assert.ok(await load.progress(200), "the load makes progress");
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
    assertUnbroken(await load.stop());
    assert.deepEqual(await load.verify(cluster.portal(2)), []);
  });
});

describe("the supervisor", () => {
  const cluster = new RealCluster({ restart: true });
  after(() => cluster.dispose());

  test("the supervisor reports a brick that died, and restarts it", async () => {
    await cluster.start();
    const pid = cluster.pid(2);
    cluster.kill(2);
    await cluster.waitFor("brick 2 started again", () => {
      return cluster.lines.some((line) => /^brick 2 died \(SIGKILL\)/.test(line));
    });
    await cluster.waitFor("another process", () => cluster.pidOrNull(2) !== pid);
    await cluster.waitHealthy(2);
    assert.equal(await cluster.stop(), 0);
  });

  test("if the supervisor is killed, its bricks stop and the cluster can be restarted", async () => {
    await cluster.start();
    await cluster.killAll([]);
    await cluster.start();
    assert.equal(await cluster.stop(), 0);
  });

  test("the supervisor leaves no brick running if its start is interrupted", async () => {
    for (const cut of ["stopped", "its starter killed"]) {
      cluster.lines.length = 0;
      const start = cluster.start().then(
        () => "ready",
        (error: Error) => error.message,
      );
      await cluster.waitFor("the bricks' turn", () =>
        cluster.lines.some((line) => line.startsWith("cluster in ")),
      );
      if (cut === "stopped") assert.equal(await cluster.stop(), 0);
      else {
        const supervisor = readPid(join(cluster.data, "endisk.pid"))!;
        const children = readFileSync(`/proc/${supervisor}/task/${supervisor}/children`, "latin1");
        process.kill(Number(children.split(" ")[0]), "SIGKILL");
      }
      const code = cut === "stopped" ? 0 : 1;
      assert.match(await start, new RegExp(`ended with exit code ${code}`));
      for (const number of [1, 2, 3])
        assert.equal(cluster.pidOrNull(number), null, `brick ${number}`);
    }
    await cluster.start();
    assert.equal(await cluster.stop(), 0);
  });
});

describe("all bricks die at once under load", () => {
  const cluster = new RealCluster({ restart: false });
  after(() => cluster.dispose());

  test("after kill -9 of all three bricks, twice, every acknowledged write survives", async () => {
    await cluster.start();
    const load = loadOn(cluster, [1]);
    for (let round = 1; round <= 2; round += 1) {
      if (round > 1) await cluster.start();
      load.start();
      const progressed = await load.progress(1_500);
      assert.ok(progressed, `round ${round}: ${JSON.stringify(load.report)}`);
      await cluster.killAll([1, 2, 3]);
      await sleep(200);
      await load.stop();
    }
    await cluster.start();
    assert.deepEqual(await load.verify(cluster.portal(2)), []);
    await assertNothingCopied(cluster, [1, 2, 3]);
  });
});

describe("the first brick after a power cut", () => {
  const cluster = new RealCluster({ restart: false });
  after(() => cluster.dispose());

  function login(target: string | null): Promise<Initiator> {
    const [host, port] = cluster.portal(1).split(":");
    const initiator = "iqn.2026-11.example:host";
    return Initiator.connect({ host: host!, port: Number(port), target, initiator });
  }

  test("a brick refuses logins with 'service unavailable' until it has a quorum", async () => {
    await cluster.start();
    await cluster.killAll([1, 2, 3]);
    cluster.restartBrick(1);
    const isAnswering = async () => (await cluster.healthStatus(1)) !== null;
    await cluster.waitFor("an answer of brick 1", isAnswering);
    for (const target of [targetOf("disk0"), targetOf("unknown"), null]) {
      await assert.rejects(login(target), /status 0x0301/, `${target}`);
    }
    for (const number of [2, 3]) cluster.restartBrick(number);
    await cluster.waitHealthy(1);
    await (await login(targetOf("disk0"))).logout();
    await assert.rejects(login(targetOf("unknown")), /status 0x0203/);
  });
});

/** Waits until every shard has all its replicas up and complete. */
async function allWhole(cluster: RealCluster): Promise<void> {
  await cluster.waitFor("all shards whole", async () => {
    const { shards } = await cluster.status();
    return shards.healthy === shards.total;
  });
}
