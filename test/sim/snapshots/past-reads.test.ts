import assert from "node:assert/strict";
import { test } from "node:test";
import { grainsPerShardRun } from "../../../brick/cluster/cluster-state.ts";
import { grainState } from "../../../brick/cluster/snapshot-source.ts";
import { walkSnapshot } from "../../../brick/cluster/snapshot-walk.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB, sectorBytes, TiB } from "../../../brick/sizes.ts";
import { ChunkReader } from "../../../brick/volume/chunks/chunk-reader.ts";
import type { SnapshotReader } from "../../../brick/volume/snapshot/snapshot-reader.ts";
import { messageType } from "../../formats/message-table.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { keepDoing, patiently, pause, workUntil } from "../engine/scene.ts";
import { SimCluster, someSeeds, volumeName } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";

/** Snapshots are read at every brick, while hosts write, bricks restart and primaries move. */

const volumeUuid = "abcdef0123456789".repeat(2);
const volumeBytes = 128 * MiB;
/** Adjacent grains, and grains on both sides of a shard boundary. */
const grains = [0, 1, 2, 3, 40, 1022, 1023, 1024, 1500, 2047];
const unwritten = 2000;
const rounds = 4;
const writesPerRound = 12;
const troubleMs = 12_000;

/** A snapshot's content by grain, and the round in which each grain was last written. */
interface Taken {
  readonly id: string;
  readonly round: number;
  readonly held: ReadonlyMap<number, Buffer>;
  readonly writtenIn: ReadonlyMap<number, number>;
}

function create(seed: number, sizeBytes = volumeBytes): Promise<SimCluster> {
  return SimCluster.start({ seed, volumeBytes: sizeBytes, encrypt: seed % 2 === 0 });
}

async function takeSnapshot(cluster: SimCluster, round: number): Promise<string> {
  const id = round.toString(16).padStart(32, "0");
  const request = { id, name: `round-${round}`, kind: "named", uuids: [volumeUuid] } as const;
  const taken = await cluster.world.complete(cluster.anyNode()!.volumes.snapshots.take(request));
  assert.deepEqual(taken, { ok: true });
  return id;
}

/** Picks a random write or unmap within one grain. `data` is the resulting content. */
function anyChange(prng: Prng): { grain: number; at: number; data: Buffer; unmaps: boolean } {
  const lengthBytes = prng.pick([grainBytes, 16_384, 4096, sectorBytes]);
  const at = prng.between(0, grainBytes / lengthBytes - 1) * lengthBytes;
  const unmaps = prng.chance(0.2);
  const data = Buffer.alloc(lengthBytes);
  if (!unmaps) prng.fill(data);
  return { grain: prng.pick(grains), at, data, unmaps };
}

async function change(cluster: SimCluster, brick: number, prng: Prng) {
  const made = anyChange(prng);
  const offsetBytes = made.grain * grainBytes + made.at;
  const volume = cluster.volumeAt(brick);
  if (volume === undefined) return null;
  const done = made.unmaps
    ? volume.unmap(offsetBytes, made.data.length)
    : volume.write(offsetBytes, [made.data]);
  return { ...made, done };
}

/** Writes in rounds, with a snapshot after each. */
async function takeRounds(cluster: SimCluster, prng: Prng): Promise<Taken[]> {
  const held = new Map(grains.map((grain) => [grain, Buffer.alloc(grainBytes)]));
  const writtenIn = new Map(grains.map((grain) => [grain, 0]));
  const all: Taken[] = [];
  for (let round = 1; round <= rounds; round += 1) {
    for (let write = 0; write < writesPerRound; write += 1) {
      const { grain, at, data, done } = (await change(cluster, prng.between(1, 3), prng))!;
      assert.equal((await cluster.world.complete(done)).ok, true);
      const before = held.get(grain)!;
      held.set(
        grain,
        Buffer.concat([before.subarray(0, at), data, before.subarray(at + data.length)]),
      );
      writtenIn.set(grain, round);
    }
    const id = await takeSnapshot(cluster, round);
    all.push({ id, round, held: new Map(held), writtenIn: new Map(writtenIn) });
  }
  return all;
}

async function examine(reader: SnapshotReader, taken: Taken, older: Taken | null): Promise<void> {
  const wanted = [...grains, unwritten];
  const read = await reader.read(wanted);
  const zeros = Buffer.alloc(grainBytes);
  for (const [index, grain] of wanted.entries()) {
    const holds = taken.held.get(grain) ?? zeros;
    const where = `grain ${grain} of round ${taken.round}`;
    assert.ok(read[index]!.equals(holds), `${where} reads as something else`);
    const [state] = await reader.look(grain, 1);
    if (state === grainState.empty) assert.ok(holds.equals(zeros), `${where} is not empty`);
    else if (state === grainState.same) {
      const before = older?.held.get(grain) ?? zeros;
      assert.ok(older !== null && before.equals(holds), `${where} is not the same`);
    } else {
      const writtenIn = taken.writtenIn.get(grain) ?? 0;
      assert.ok(writtenIn > (older?.round ?? 0), `${where} has not changed`);
    }
  }
  assert.equal(await reader.confirm(), true);
}

for (const seed of someSeeds(2)) {
  test(`seed ${seed}: snapshots read correctly at every brick during writes and crashes`, async () => {
    const cluster = await create(seed);
    const { world, nodes } = cluster;
    const prng = new Prng(seed);
    const all = await takeRounds(cluster, prng);
    let examined = 0;
    const scene = workUntil(cluster, troubleMs, () => examined > 20);
    const read = async () => {
      const brick = prng.pick([0, ...nodes.keys()]);
      const taken = prng.pick(all);
      const older = prng.pick([null, ...all.slice(0, taken.round)]);
      const choice = { snapshot: taken.id, volume: volumeUuid, older: older?.id ?? "" };
      const reader = nodes.get(brick)?.volumes.openSnapshot(choice);
      if (!reader) return;
      const asked = examine(reader, taken, older).then(() => true);
      // While two bricks are down, a read may fail as unavailable.
      const done = await patiently(
        scene,
        brick,
        asked.catch((fault) => unavailable(fault)),
      );
      if (done === true) examined += 1;
    };
    const write = async () => {
      const brick = prng.pick([0, ...nodes.keys()]);
      const made = await change(cluster, brick, prng);
      if (made !== null) await patiently(scene, brick, made.done);
    };
    const crash = async () => {
      const brick = prng.between(1, 3);
      cluster.crash(brick);
      await pause(scene, 2000 * prng.unit());
      cluster.start(brick);
    };
    const work = [
      ...[1, 2].map(() => keepDoing(scene, prng.fork(), 200, read)),
      ...[1, 2].map(() => keepDoing(scene, prng.fork(), 50, write)),
      keepDoing(scene, prng.fork(), 6000, crash),
    ];
    await world.complete(Promise.all(work), 20 * troubleMs);
  });
}

function unavailable(fault: { code?: string }): false {
  if (fault.code !== "unavailable") throw fault;
  return false;
}

test("a backup program can update its copy from the changes between two snapshots", async () => {
  const cluster = await create(4);
  const { world } = cluster;
  const all = await takeRounds(cluster, new Prng(4));
  const api = apiAt(cluster.node(2));
  const readAt = (name: string, offset: number, length: number) =>
    api("GET /v1/snapshots/{name}/data", { name, offset, length });
  const copy = new Map<number, Buffer>();
  for (const [since, { round, held }] of [
    [undefined, all[0]!],
    ["round-1", all[3]!],
  ] as const) {
    const name = `round-${round}`;
    const changes = await world.complete(api("GET /v1/snapshots/{name}/changes", { name, since }));
    assert.ok(changes.ok && changes.value.next === undefined);
    for (const { offset: offsetBytes, length: lengthBytes, hasData } of changes.value.ranges) {
      const parts: Buffer[] = [];
      // One request reads at most 4 MiB.
      for (let at = 0; at < lengthBytes; at += 4 * MiB) {
        const length = Math.min(4 * MiB, lengthBytes - at);
        const read = await world.complete(readAt(name, offsetBytes + at, length));
        assert.ok(read.ok, read.ok ? "" : read.fault.message);
        parts.push(read.value);
      }
      const data = Buffer.concat(parts);
      assert.equal(!data.equals(Buffer.alloc(lengthBytes)), hasData);
      for (let at = 0; at < lengthBytes; at += grainBytes) {
        copy.set((offsetBytes + at) / grainBytes, data.subarray(at, at + grainBytes));
      }
    }
    const zeros = Buffer.alloc(grainBytes);
    for (const [grain, bytes] of held) assert.ok((copy.get(grain) ?? zeros).equals(bytes));
    const few = await world.complete(readAt(name, grainBytes - 3, 5));
    const around = [held.get(0)!.subarray(-3), held.get(1)!.subarray(0, 2)];
    assert.deepEqual(few, { ok: true, value: Buffer.concat(around) });
  }
  const beyond = await world.complete(readAt("round-1", volumeBytes - 1, 2));
  assert.ok(!beyond.ok && beyond.fault.code === "invalid");
});

test("a snapshot read retries a missing chunk before it reports the data as lost", async (t) => {
  const cluster = await create(5);
  const [taken] = await takeRounds(cluster, new Prng(5));
  const holder = cluster.volumeHolder(volumeName);
  const other = cluster.bricks.find((brick) => brick !== holder)!;
  const choice = { snapshot: taken!.id, volume: volumeUuid, older: "" };
  const reader = cluster.node(other).volumes.openSnapshot(choice)!;
  const [grain, held] = [...taken!.held].find(([, bytes]) => bytes.some((byte) => byte !== 0))!;
  const { fetch } = ChunkReader.prototype;
  const faults: ("lost" | "away")[] = [];
  let isGone = false;
  t.mock.method(ChunkReader.prototype, "fetch", function (this: ChunkReader, ...asked) {
    const fault = isGone ? "lost" : faults.shift();
    if (fault === undefined) fetch.apply(this, asked);
    else asked[1]({ ok: false, fault });
  } satisfies typeof fetch);
  for (const some of [["lost"], ["away", "away", "away"], ["lost", "away"]] as const) {
    faults.push(...some);
    assert.ok((await cluster.world.complete(reader.read([grain])))[0]!.equals(held));
    assert.deepEqual(faults, []);
  }
  isGone = true;
  const message = `no brick has the data at byte ${grain * grainBytes} of the snapshot`;
  await assert.rejects(cluster.world.complete(reader.read([grain])), { code: "lost", message });
});

test("a snapshot read fails its final check if the snapshot was deleted meanwhile", async () => {
  const cluster = await create(3);
  const { world } = cluster;
  const [taken] = await takeRounds(cluster, new Prng(3));
  const choice = { snapshot: taken!.id, volume: volumeUuid, older: "" };
  const reader = cluster.node(3).volumes.openSnapshot(choice)!;
  await world.complete(examine(reader, taken!, null));
  // Brick 3 is partitioned, so it does not learn of the deletion.
  world.network.partition([3], [1, 2]);
  const [first] = cluster.nodes.values();
  await world.runUntil(() => first!.control.state().bricks["3"]!.status === "down");
  await cluster.submit({ type: "deleteSnapshots", ids: [taken!.id], why: "asked" });
  await assert.rejects(world.complete(reader.confirm()), { code: "unavailable" });
  world.network.heal();
  await cluster.settled();
  assert.equal(await world.complete(reader.confirm()), false);
  await assert.rejects(world.complete(reader.read([0])), { code: "deleted" });
  assert.equal(cluster.node(3).volumes.openSnapshot(choice), null);
});

releaseTest(
  "the data and changes of a nearly empty 1 TiB volume are found with few requests",
  async () => {
    const cluster = await create(7, TiB);
    const { world } = cluster;
    const grainCount = TiB / grainBytes;
    const writeRound = async (round: number, written: readonly number[]) => {
      for (const grain of written) {
        const volume = cluster.volumeAt(1)!;
        await world.complete(volume.write(grain * grainBytes, [Buffer.alloc(4096, round)]));
      }
      return takeSnapshot(cluster, round);
    };
    const rounds = [
      [0, 127, 128, 1023, 1024, 3_000_000, 3_000_200, grainCount - 1],
      [1023, 2 ** 20, 9_000_000],
    ];
    const ids = [await writeRound(1, rounds[0]!), await writeRound(2, rounds[1]!)];
    let requestCount = 0;
    world.network.filter = (_from, _to, { type, reply }) => {
      if (type === messageType.mapChanges && !reply) requestCount += 1;
      return true;
    };
    for (const [round, snapshot] of ids.entries()) {
      const choice = { snapshot, volume: volumeUuid, older: ids[round - 1] ?? "" };
      for (const { volumes } of cluster.nodes.values()) {
        const reader = volumes.openSnapshot(choice)!;
        const changed: number[] = [];
        for (let first = 0; first < grainCount; first += grainsPerShardRun) {
          const states = await world.complete(reader.look(first, grainsPerShardRun));
          if (!states.includes(grainState.changed)) continue;
          for (const [at, state] of states.entries()) {
            if (state === grainState.changed) changed.push(first + at);
          }
        }
        assert.deepEqual(changed, rounds[round]);
      }
    }
    assert.ok(requestCount > 0 && requestCount < 500, `${requestCount} requests`);
    const choice = { snapshot: ids[1]!, volume: volumeUuid, older: ids[0]! };
    const reader = cluster.node(1).volumes.openSnapshot(choice)!;
    const look = async (isFull: boolean) => [
      ...(await world.complete(reader.look(1024, 2, isFull))),
    ];
    assert.deepEqual(await look(false), [grainState.same, grainState.same]);
    assert.deepEqual(await look(true), [grainState.changed, grainState.empty]);
  },
);

test("a walk passes empty and unchanged TiB in few steps, also after a brick's restart", async () => {
  const cluster = await create(7, 20 * TiB + MiB);
  const { world } = cluster;
  const write = (grain: number) =>
    world.complete(cluster.volumeAt(1)!.write(grain * grainBytes, [Buffer.alloc(4096, 1)]));
  const [kept, trimmed, changed, last] = [5, 3_000_000, 9_000_000, (20 * TiB) / grainBytes + 15];
  for (const grain of [kept, trimmed, last]) await write(grain);
  const older = await takeSnapshot(cluster, 1);
  await write(changed);
  await world.complete(cluster.volumeAt(1)!.unmap(trimmed * grainBytes, grainBytes));
  const choice = { snapshot: await takeSnapshot(cluster, 2), volume: volumeUuid, older };
  const statesIn = async (isFull: boolean, asked: readonly number[]) => {
    const reader = cluster.node(1).volumes.openSnapshot(choice)!;
    const steps = await world.complete(Array.fromAsync(walkSnapshot(reader, isFull)));
    assert.ok(steps.length < 60, `${steps.length} steps`);
    const ends = steps.map(({ endGrain }) => endGrain);
    assert.deepEqual([0, ...ends], [...steps.map(({ firstGrain }) => firstGrain), last + 1]);
    return asked.map((grain) => {
      const step = steps.find(({ endGrain }) => grain < endGrain)!;
      return "state" in step ? step.state : step.states[grain - step.firstGrain];
    });
  };
  const { empty, same, changed: data } = grainState;
  const all = [kept, trimmed, changed, last];
  assert.deepEqual(await statesIn(true, all), [data, empty, data, data]);
  assert.deepEqual(await statesIn(false, [...all, 5_000_000]), [same, empty, data, same, same]);
  await cluster.reboot(2);
  await cluster.settled();
  assert.deepEqual(await statesIn(false, all), [same, empty, data, same]);
});

test("a scan of an empty snapshot lets the event loop run", async () => {
  const cluster = await create(7, TiB);
  const choice = { snapshot: await takeSnapshot(cluster, 1), volume: volumeUuid, older: "" };
  const { volumes, platform } = cluster.node(1);
  const reader = volumes.openSnapshot(choice)!;
  let looksInTurn = 0;
  const scan = async () => {
    for (let run = 0; run < 5000; run += 1) {
      if (looksInTurn === 0) platform.clock.soon(() => (looksInTurn = 0));
      looksInTurn += 1;
      assert.ok(looksInTurn < 1000);
      await reader.look(run * grainsPerShardRun, grainsPerShardRun);
    }
  };
  await cluster.world.complete(scan());
});
