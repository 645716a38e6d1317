import assert from "node:assert/strict";
import { test } from "node:test";
import type { FeatureLevels } from "../../../brick/rpc/feature-level.ts";
import { grainBytes, KiB } from "../../../brick/sizes.ts";
import { brickStatsMessage } from "../../../control/node/brick-stats.ts";
import { type InstalledBuild, serveRestart } from "../../../control/node/installed-build.ts";
import { applyEntry } from "../../../control/state/committed-entry.ts";
import { sized } from "../../tiers/run-size.ts";
import { SimCluster } from "../sim-cluster.ts";
import { isReady } from "../testing/busy-host.ts";
import { nextBuild, previousBuild } from "./next-build.ts";

const raised = { level: nextBuild.newest, levelBefore: previousBuild.newest };
const pieceBytes = 4 * KiB;
/** Number of grains that are rewritten continuously, in small pieces. */
const grains = 4;
const pauseMs = sized({ gate: 100, release: 20 });

/** Starts three bricks of one build. A brick gets its entry of `builds` at its next start. */
async function startWith(build: FeatureLevels) {
  const builds = new Map([1, 2, 3].map((brick) => [brick, build]));
  const cluster = await SimCluster.start({
    gcEveryMs: 500,
    levelsOf: (brick) => builds.get(brick)!,
    // Compact constantly: its notice to gateways is a message that only the new build knows.
    rewriteOptions: { compactAfterMs: 200 },
  });
  return { cluster, builds };
}

/** Writes through any running brick, for at least this long. Fails if hosts are not served. */
async function writeFor({ disk, world }: SimCluster, ms: number): Promise<void> {
  for (
    const endMs = world.clock.nowMs + ms;
    world.clock.nowMs < endMs;
    await world.runFor(pauseMs)
  ) {
    const piece = world.prng.between(0, (grains * grainBytes) / pieceBytes - 1);
    await disk.write(piece * pieceBytes, pieceBytes, { retry: true });
  }
}

test("a rolling upgrade under load enables new features once all bricks have them", async () => {
  const { cluster, builds } = await startWith(previousBuild);
  /** For each message of the new level, whether its receiver knows it. */
  const understood: boolean[] = [];
  cluster.world.network.filter = (_from, to, { type, reply }) => {
    const level = nextBuild.messages.get(type);
    if (!reply && level !== undefined) understood.push(level <= builds.get(to)!.newest);
    return true;
  };
  await writeFor(cluster, 5000);
  for (const brick of [3, 2, 1]) {
    assert.equal(cluster.state.level, previousBuild.newest, `before brick ${brick} is upgraded`);
    assert.equal(understood.length, 0, "a brick was told what is of a later level");
    cluster.crash(brick);
    builds.set(brick, nextBuild);
    cluster.world.after(1000, () => cluster.start(brick));
    await writeFor(cluster, 6000);
    await cluster.settled();
    if (brick !== 1)
      assert.match(
        JSON.stringify(await cluster.ask("POST /v1/upgrade/finish")),
        new RegExp(`level ${nextBuild.newest} needs bricks? 1\\b`),
      );
  }
  assert.equal(
    cluster.state.level,
    previousBuild.newest,
    "the way back is open until the operator's word",
  );
  assert.deepEqual(await cluster.ask("POST /v1/upgrade/finish"), {
    ok: true,
    value: raised,
  });
  await cluster.until(() => cluster.state.level === nextBuild.newest);
  const compacted = () => cluster.sum((node) => node.compactor.counters.grains);
  const before = compacted();
  await writeFor(cluster, 1000);
  await cluster.until(() => compacted() > before && understood.length > 0, 120_000);
  assert.ok(understood.every(Boolean));
  // Garbage collection gets the time to delete what compaction has replaced.
  await cluster.run(sized({ gate: 5000, release: 35_000 }));
  await cluster.disk.verify();
});

test("a build that applies a command differently is found, and keeps the level from rising", async () => {
  let appliedCount = 0;
  const cluster = await SimCluster.start({
    applyEntry: (machine, payload) => {
      const applied = applyEntry(machine, payload);
      // The second brick that applies this entry makes something else of it.
      if (!applied.ok || !payload.includes("labelVolume") || ++appliedCount !== 2) return applied;
      const { cluster } = applied.machine;
      const odd = { ...cluster, rebalance: "off" } as const;
      return { ...applied, machine: { ...applied.machine, cluster: odd } };
    },
  });
  const codes = async () =>
    (await cluster.api("GET /v1/status")).health.problems.map((it) => it.code);
  await cluster.reboot(2);
  assert.ok(!(await codes()).includes("states_differ"));
  await cluster.api("POST /v1/volumes/{name}/label", { name: "disk0", set: { a: "b" } });
  await cluster.run(1000);
  assert.ok((await codes()).includes("states_differ"));
  const odd = cluster.bricks.filter((at) => cluster.node(at).control.state().rebalance === "off");
  const refusal = await cluster.refusal("POST /v1/upgrade/finish");
  assert.match(refusal, new RegExp(`^conflict: the cluster state of brick ${odd} differs`));
});

test("the level rises only when all bricks have reported the state after one entry", async () => {
  const { cluster, builds } = await startWith(previousBuild);
  for (const brick of cluster.bricks) {
    builds.set(brick, nextBuild);
    await cluster.reboot(brick);
  }
  // Brick 3 goes on reporting these states, as if it lagged behind a busy leader.
  const { recentStates } = cluster.node(3).control;
  const earlier = recentStates.hashes();
  assert.notEqual(earlier.length, 0);
  recentStates.hashes = () => earlier;
  for (const a of "123456") {
    await cluster.api("POST /v1/volumes/{name}/label", { name: "disk0", set: { a } });
  }
  assert.match(await cluster.refusal("POST /v1/upgrade/finish"), /^unavailable: .* not compared/);
  assert.equal(cluster.state.level, previousBuild.newest);
  cluster.world.after(1000, () => Reflect.deleteProperty(recentStates, "hashes"));
  const finished = await cluster.ask("POST /v1/upgrade/finish");
  assert.deepEqual(finished, { ok: true, value: raised });
});

test("a brick with a build older than the cluster's level stops and says what to do", async () => {
  const { cluster, builds } = await startWith(nextBuild);
  await writeFor(cluster, 1000);
  const { world } = cluster;
  await world.runUntil(() => cluster.state.level === nextBuild.newest, 60_000);
  const stops: string[] = [];
  cluster.world.isBug = ({ brick, reason, cause }) => {
    if (cause !== "power") stops.push(`brick ${brick}: ${String(reason)}`);
    return false;
  };
  cluster.onStartFailure = () => {};
  cluster.crash(3);
  builds.set(3, previousBuild);
  cluster.start(3);
  await world.runUntil(() => stops.length > 0, 60_000);
  assert.match(
    stops[0]!,
    new RegExp(
      `^brick 3: Error: this brick cannot go on: it knows feature levels up to ${raised.levelBefore}, and the cluster is at level ${raised.level}, .* run a newer build on it$`,
    ),
  );
  await writeFor(cluster, 10_000);
  builds.set(3, nextBuild);
  await cluster.bringBack(3);
  await cluster.disk.verify();
});

test("an upgrade that would pause hosts restarts nothing, unless that is allowed", async () => {
  const cluster = await SimCluster.start({ bricks: 2 });
  const restarts = install(cluster, 1, { build: "next", levels: nextBuild });
  await cluster.poll(() => isReady(cluster));
  const route = "POST /v1/bricks/{number}/upgrade";
  assert.match(await cluster.refusal(route, { number: 1 }), /cannot stop: .*--allow-pause/);
  await cluster.run(2000);
  assert.equal(restarts.count, 0);
  await cluster.api(route, { number: 1, allowPause: true });
  await cluster.until(() => restarts.count === 1);
});

test("an upgrade does not pass over a brick whose report is late", async () => {
  const cluster = await SimCluster.start();
  const restarts = install(cluster, 3, { build: "next", levels: nextBuild });
  await cluster.poll(() => isReady(cluster));
  const { network } = cluster.world;
  network.filter = (_from, to, { type }) => to !== 3 || type !== brickStatsMessage.type;
  const route = "POST /v1/bricks/{number}/upgrade";
  assert.match(await cluster.refusal(route, { number: 3 }), /^unavailable: no answer from brick 3/);
  network.filter = () => true;
  assert.deepEqual((await cluster.api(route, { number: 3 })).bricks, [3]);
  await cluster.until(() => restarts.count === 1);
});

test("a brick restarts once for each boot, and only if it is safe and will be started", async () => {
  const cluster = await SimCluster.start();
  const route = "POST /v1/bricks/{number}/restart";
  const restarts = install(cluster, 2);
  const { boot } = cluster.state.bricks[3]!;
  assert.match(await cluster.refusal(route, { number: 3 }), /^conflict: .* nothing would start/);
  cluster.crash(3);
  await cluster.until(() => cluster.state.bricks[3]!.status === "down");
  const paused = await cluster.refusal(route, { number: 2, allowPause: true });
  assert.match(paused, /^unavailable: brick 2 cannot stop/);
  await cluster.bringBack(3);
  await cluster.poll(() => isReady(cluster));
  assert.deepEqual((await cluster.api(route, { number: 3, boot })).bricks, []);
  assert.equal(restarts.count, 0);
  assert.deepEqual((await cluster.api(route, { number: 2 })).bricks, [2]);
  await cluster.until(() => restarts.count === 1);
});

/** Lets a brick be restarted into `build`, and counts how often it asks for that. */
function install(cluster: SimCluster, brick: number, build?: InstalledBuild) {
  const node = cluster.node(brick);
  const restarts = { count: 0 };
  const installation = { build: () => build, restart: () => (restarts.count += 1) };
  Object.assign(node, { installation });
  serveRestart(node.calls, node.platform.clock, installation);
  return restarts;
}
