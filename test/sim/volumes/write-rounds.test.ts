import assert from "node:assert/strict";
import { test } from "node:test";
import { mapRoundMessage } from "../../../brick/map/messages/round-messages.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { type BrickNumber, KiB } from "../../../brick/sizes.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { SimCluster } from "../sim-cluster.ts";
import { metricsAt } from "../testing/metrics.ts";

/** `compare` runs the same hosts twice: with rounds, and with one brick of an older build. */

const blockBytes = 8 * KiB;
const warmUpMs = 150;
const measureMs = 300;

interface Load {
  readonly depth: number;
  /** One volume on each of so many bricks. Default: one. */
  readonly volumes?: number;
  /** Brick 1 serves all volumes, and the other portals forward to it. */
  readonly isForwarded?: boolean;
  readonly syncMs?: number;
  /** Chooses the block of a write. Default: any of 2048. */
  block?(prng: Prng): number;
  /** The host waits for all its writes, then for a single one, and so on, as a journal does. */
  readonly isBursty?: boolean;
  prepare?(cluster: SimCluster): void;
}

interface Host {
  readonly brick: BrickNumber;
  readonly disk: KnownDisk;
  writes: number;
  slowestMs: number;
}

/** Links have 1 Gbit/s. A host sends each write 0.05 to 0.3 ms after the answer before it. */
async function startHosts(load: Load, isUpgraded: boolean) {
  const { depth, volumes = 1, syncMs = 2, block = (prng) => prng.between(0, 2047) } = load;
  const cluster = await SimCluster.start({
    disk: { syncMs: [syncMs, 1.1 * syncMs] },
    levelsOf: (brick) => (isUpgraded || brick > 1 ? ownLevels : { ...ownLevels, newest: 1 }),
  });
  const { clock, network } = cluster.world;
  const hosts: Host[] = [];
  for (const brick of cluster.bricks.slice(0, volumes)) {
    await cluster.addVolume(`on${brick}`, String(brick).repeat(32));
    const disk = new KnownDisk(cluster, `on${brick}`);
    await disk.writeText(load.isForwarded ? 1 : brick, 0, "attaches the volume");
    hosts.push({ brick, disk, writes: 0, slowestMs: 0 });
  }
  await cluster.run(2000);
  await cluster.settled();
  for (const from of cluster.bricks) {
    for (const to of cluster.bricks.filter((brick) => brick !== from))
      network.set(from, to, { latencyMs: [0.03, 0.05], bytesPerSecond: 117e6 });
  }
  load.prepare?.(cluster);
  const prng = new Prng(cluster.options.seed);
  const fromMs = clock.nowMs + warmUpMs;
  const write = async (host: Host) => {
    const { brick, disk } = host;
    await pauseFor(cluster.node(brick).platform.clock, prng.between(50, 300) / 1000);
    const [offsetBytes, data] = [block(prng) * blockBytes, prng.fill(Buffer.alloc(blockBytes))];
    const startMs = clock.nowMs;
    disk.remember(offsetBytes, data);
    assert.ok((await cluster.volumeAt(brick, disk.name)!.write(offsetBytes, [data])).ok);
    host.slowestMs = Math.max(host.slowestMs, clock.nowMs - startMs);
    if (clock.nowMs >= fromMs) host.writes += 1;
  };
  const together = (act: () => Promise<void>) => Promise.all(Array.from({ length: depth }, act));
  const repeat = async (act: () => Promise<unknown>) => {
    while (clock.nowMs < fromMs + measureMs) await act();
  };
  const running = hosts.map((host) =>
    load.isBursty
      ? repeat(() => together(() => write(host)).then(() => write(host)))
      : together(() => repeat(() => write(host))),
  );
  return { cluster, hosts, done: Promise.all<unknown>(running) };
}

async function run(load: Load, isUpgraded: boolean) {
  const { cluster, hosts, done } = await startHosts(load, isUpgraded);
  await cluster.world.complete(done);
  for (const { brick, disk } of hosts) await disk.verify({ through: brick });
  const writes = hosts.reduce((sum, host) => sum + host.writes, 0);
  return { writes, rounds: cluster.node(1).volumes.stats.writeRounds };
}

async function compare(load: Load) {
  const [before, after] = [await run(load, false), await run(load, true)];
  assert.equal(before.rounds, 0);
  return { gain: after.writes / before.writes, rounds: after.rounds };
}

test("where flushes are slow, rounds speed up a deep queue of small writes", async () => {
  const { gain } = await compare({ depth: 16 });
  assert.ok(gain > 1.15, `${gain}`);
});

test("metrics show the flush time, and that writes go in rounds", async () => {
  const { cluster, done } = await startHosts({ depth: 16 }, true);
  await cluster.world.complete(done);
  const metrics = metricsAt(cluster, 1);
  const seconds = metrics.endisk_flush_seconds!;
  assert.ok(seconds >= 0.002 && seconds < 0.004, `${seconds}`);
  assert.ok(metrics.endisk_write_rounds_total! > 0);
});

releaseTest("rounds cost nothing with a busy gateway on each machine", async () => {
  const { gain } = await compare({ depth: 8, volumes: 3 });
  assert.ok(gain > 0.95, `${gain}`);
});

test("the volumes of one gateway share rounds, also if other portals forward to it", async () => {
  const { gain } = await compare({ depth: 4, volumes: 3, isForwarded: true });
  assert.ok(gain > 1.15, `${gain}`);
});

test("there are no rounds where flushes are fast, or at depth 1", async () => {
  for (const load of [{ depth: 4, syncMs: 0.5 }, { depth: 1 }]) {
    const { gain, rounds } = await compare(load);
    assert.equal(rounds, 0);
    assert.ok(gain > 0.98, `${gain}`);
  }
});

test("a round does not wait for hosts whose writes overlap others", async () => {
  const block = (prng: Prng) => (prng.chance(0.2) ? 0 : prng.between(1, 2047));
  const { gain } = await compare({ depth: 16, block });
  assert.ok(gain > 1.15, `${gain}`);
});

releaseTest(
  "rounds do not slow down bursts of writes, or a queue that fills the link",
  async () => {
    for (const load of [{ depth: 8, isBursty: true }, { depth: 96 }]) {
      const { gain } = await compare(load);
      assert.ok(gain > 0.93, `${gain}`);
    }
  },
);

test("rounds cost nothing if their messages are lost", async () => {
  const prepare = (cluster: SimCluster) => cluster.lose(1, mapRoundMessage.type);
  const { gain } = await compare({ depth: 16, prepare });
  assert.ok(gain > 0.95, `${gain}`);
});

test("a frozen gateway holds up other volumes for only a few flush times", async () => {
  const { cluster, hosts } = await startHosts({ depth: 8, volumes: 2 }, true);
  await cluster.run(warmUpMs);
  const [, other] = hosts;
  const replicasOf = ({ disk }: Host) => cluster.shard(disk.record.shards[0]).members.toSorted();
  assert.deepEqual(hosts.map(replicasOf).join(" "), "1,2 2,3");
  assert.ok(cluster.node(1).volumes.stats.writeRounds > 0);
  other!.slowestMs = 0;
  cluster.world.machine(1).freeze(200);
  await cluster.run(150);
  assert.ok(other!.slowestMs > 0 && other!.slowestMs < 15, `${other!.slowestMs}`);
});
