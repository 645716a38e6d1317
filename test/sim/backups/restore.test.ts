import assert from "node:assert/strict";
import { test } from "node:test";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB, TiB } from "../../../brick/sizes.ts";
import type { SnapshotReader } from "../../../brick/volume/snapshot/snapshot-reader.ts";
import type { VolumeDone, VolumeRead } from "../../../brick/volume/volume.ts";
import { StoppedBricks } from "../../../tools/endisk/rescue/stopped-bricks.ts";
import { keepDoing, patiently, pause, type Scene } from "../engine/scene.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { RestoreLoad } from "../testing/restore-load.ts";
import { apiAt } from "../testing/sim-api.ts";
import { stoppedFiles } from "../testing/stopped-files.ts";
import { backupRecord, TestBackup } from "../testing/test-backup.ts";

/** Volumes that are used while they are being restored from a backup. */

const name = "restored";
const volumeBytes = 128 * MiB;
const slowMs = 100;
/** The longest that a command may take: END's command timeout of 20 s, plus a margin. */
const commandMsMax = 25_000;

class RestoreScene {
  readonly backup: TestBackup;
  readonly cluster: SimCluster;

  constructor(seed: number, sizeBytes = volumeBytes) {
    this.backup = new TestBackup(new Prng(seed), sizeBytes, 900, 1200);
    const sizes = { bricks: 3, shardCount: 8, shardSpan: 2, volumeBytes: sizeBytes, copies: 2 };
    this.cluster = new SimCluster({ seed, ...sizes, backups: this.backup.openAt });
  }

  async begin(encrypt = false): Promise<void> {
    await this.cluster.create();
    await this.cluster.addVolume(name, "d".repeat(32), encrypt, backupRecord);
    const { nodes, world } = this.cluster;
    const isKnown = () => [...nodes.values()].every(({ volumes }) => volumes.open(name));
    await world.runUntil(isKnown);
  }

  get record() {
    return this.cluster.anyNode()!.control.state().volumes[name]!;
  }

  at(brick: number, volume = name) {
    return this.cluster.volumeAt(brick, volume)!;
  }

  async done(command: Promise<VolumeDone>): Promise<void> {
    assert.deepEqual(await this.cluster.world.complete(command, commandMsMax), { ok: true });
  }

  /** Returns the data, or the fault's code. */
  async read(offsetBytes: number, lengthBytes: number, volume = name): Promise<Buffer | string> {
    const read = this.at(2, volume).read(offsetBytes, lengthBytes);
    return bytesOf(await this.cluster.world.complete(read, commandMsMax));
  }

  /** Opens the snapshot for reading, as a backup does. */
  past(snapshot: string): SnapshotReader {
    const { control, volumes } = this.cluster.anyNode()!;
    const { id } = control.state().snapshots.find((record) => record.name === snapshot)!;
    return volumes.openSnapshot({ snapshot: id, volume: this.record.uuid, older: "" })!;
  }

  async restored(): Promise<void> {
    await this.cluster.world.runUntil(() => this.record.restore === undefined, 600_000);
  }
}

function expectSame(found: Buffer | string, wanted: Buffer): void {
  assert.ok(typeof found !== "string", `the read ended with ${found}`);
  assert.ok(found.equals(wanted), "the data are others");
}

function bytesOf(read: VolumeRead): Buffer | string {
  return read.ok ? Buffer.concat(read.buffers) : read.fault.code;
}

test("grains that hosts read are restored first, and fetched only once", async () => {
  const scene = new RestoreScene(1);
  const { backup, cluster } = scene;
  backup.grainMs = slowMs;
  await scene.begin();
  const [offsetBytes, lengthBytes] = [1150 * grainBytes + 4096, grainBytes];
  const wanted = backup.bytesAt(offsetBytes, lengthBytes);
  const reads = [1, 2, 3, 1, 2, 3].map((brick) => scene.at(brick).read(offsetBytes, lengthBytes));
  for (const read of await cluster.world.complete(Promise.all(reads), 2000)) {
    expectSame(bytesOf(read), wanted);
  }
  assert.deepEqual([backup.timesAsked(1150), backup.timesAsked(1151)], [1, 1]);
  await scene.restored();
  assert.equal(backup.timesAsked(1150), 1);
});

test("a nearly empty volume of 1 TiB is restored with few requests", async () => {
  const scene = new RestoreScene(3, TiB);
  const { backup } = scene;
  const far = [1300, 5_000_000, 5_000_063, 5_000_200, TiB / grainBytes - 1];
  for (const grain of far) backup.grains.set(grain, Buffer.alloc(grainBytes, `grain ${grain}`));
  await scene.begin();
  await scene.restored();
  assert.ok(backup.requests.length < 100, `${backup.requests.length} requests`);
  backup.isAway = true;
  for (const grain of [899, 900, 1198, 5_000_001, ...far]) {
    const range = [grain * grainBytes, grainBytes] as const;
    expectSame(await scene.read(...range), backup.bytesAt(...range));
  }
});

test("hosts can write and unmap while the backup is down, and the restore preserves that", async () => {
  const scene = new RestoreScene(2);
  const { backup, cluster } = scene;
  backup.isAway = true;
  await scene.begin();
  const volume = scene.at(2);
  const data = new Prng(3).fill(Buffer.alloc(grainBytes));
  const at = (grain: number) => grain * grainBytes;
  await scene.done(volume.write(at(1020), [data]));
  await scene.done(volume.write(at(1021) + 8192, [data.subarray(0, 4096)]));
  await scene.done(volume.write(at(1053), [data.subarray(0, 4096)]));
  await scene.done(volume.write(at(1026), [Buffer.alloc(grainBytes)]));
  await scene.done(volume.unmap(at(1029), 10 * grainBytes + 512));
  const zeros = Buffer.alloc(2 * grainBytes);
  const expectOwn = async () => {
    expectSame(await scene.read(at(1020), grainBytes), data);
    expectSame(await scene.read(at(1021) + 8192, 4096), data.subarray(0, 4096));
    expectSame(await scene.read(at(1053), 4096), data.subarray(0, 4096));
    expectSame(await scene.read(at(1026), grainBytes), zeros.subarray(grainBytes));
    expectSame(await scene.read(at(1035), 2 * grainBytes), zeros);
    expectSame(await scene.read(at(1039), 512), zeros.subarray(0, 512));
  };
  await expectOwn();
  assert.equal(await scene.read(at(1021), 4096), "unavailable");
  const status = await cluster.world.complete(apiAt(cluster.nodes.get(1)!)("GET /v1/status"));
  const [job] = status.ok ? status.value.jobs : [];
  assert.deepEqual([job?.kind, job?.waitsFor], ["restore", "the repository does not answer"]);

  const written = () => cluster.world.complete(scene.at(3).allocation(0, volumeBytes, 16));
  const all = [{ lengthBytes: volumeBytes, mapped: true }];
  assert.deepEqual(await written(), { ok: true, runs: all }, "nobody knows yet");

  backup.isAway = false;
  const mixed = backup.bytesAt(at(1021), grainBytes);
  data.copy(mixed, 8192, 0, 4096);
  expectSame(await scene.read(at(1021), grainBytes), mixed);
  await scene.restored();
  backup.isAway = true;
  const found = await written();
  assert.deepEqual(found.ok && found.runs[0], { lengthBytes: at(900), mapped: false });
  await expectOwn();
  expectSame(await scene.read(at(1021), grainBytes), mixed);
  // The gateway has so far cached only the part of this grain that the host wrote.
  const seen = backup.bytesAt(at(1053), grainBytes);
  data.copy(seen, 0, 0, 4096);
  expectSame(await scene.read(at(1053), grainBytes), seen);
  expectSame(await scene.read(at(1039), 4096), backup.bytesAt(at(1039), 4096).fill(0, 0, 512));
});

test("a chain of rollbacks that is flattened before the backup answers still hides it", async () => {
  const scene = new RestoreScene(2);
  const { backup, cluster } = scene;
  backup.isAway = true;
  await scene.begin();
  const api = apiAt(cluster.nodes.get(1)!);
  const [firstBytes, count] = [1016 * grainBytes, flattenFromCount + 2];
  const wanted = backup.bytesAt(firstBytes, count * grainBytes);
  const prng = new Prng(3);
  for (let step = 0; step < count; step += 1) {
    // In turn: a write, an unmap of a whole grain, and an unmap of a part.
    const part = wanted.subarray(step * grainBytes).subarray(0, step % 3 === 1 ? grainBytes : 4096);
    const [volume, offsetBytes] = [scene.at(1), firstBytes + step * grainBytes];
    if (step % 3 === 0) await scene.done(volume.write(offsetBytes, [prng.fill(part)]));
    else await scene.done(volume.unmap(offsetBytes, part.fill(0).length));
    const snapshot = `s${step}`;
    const taking = api("POST /v1/snapshots", { name: snapshot, volumes: [name] });
    assert.ok((await cluster.world.complete(taking)).ok);
    const back = api("POST /v1/volumes/{name}/rollback", { name, snapshot, force: true });
    assert.ok((await cluster.world.complete(back)).ok);
  }
  await cluster.world.runUntil(() => scene.record.origins.length < flattenFromCount);
  assert.equal(await scene.read(firstBytes + 3 * grainBytes, grainBytes), "unavailable");
  backup.isAway = false;
  expectSame(await scene.read(firstBytes, wanted.length), wanted);
  await scene.restored();
  backup.isAway = true;
  for (const brick of cluster.bricks) cluster.crash(brick);
  for (const brick of cluster.bricks) cluster.start(brick);
  await cluster.world.runUntil(() => cluster.nodes.get(2)?.volumes.open(name) !== undefined);
  expectSame(await scene.read(firstBytes, wanted.length), wanted);
});

test("a rescue reports unrestored data as missing, not as zeros", async () => {
  const scene = new RestoreScene(5);
  const { backup, cluster } = scene;
  backup.grainMs = slowMs;
  await scene.begin();
  const data = new Prng(6).fill(Buffer.alloc(4096));
  await scene.done(scene.at(1).write(1100 * grainBytes, [data]));
  expectSame(await scene.read(1050 * grainBytes, 4096), backup.bytesAt(1050 * grainBytes, 4096));
  cluster.world.crashAll();
  const stopped = cluster.bricks.map((brick) => {
    return { files: stoppedFiles(cluster.world.machine(brick).disk), identity: null };
  });
  const opened = await StoppedBricks.open({ log: () => {} }, stopped);
  const volume = opened!.volume(opened!.state.volumes[name]!, null);
  const contentOf = async (grain: number) => {
    const runs = await Promise.all(volume.lookup(grain, 1).map((found) => volume.read(found)));
    return runs.flat().map(({ content }) => content);
  };
  const [restored, ...others] = await contentOf(1050);
  expectSame(restored!, backup.bytesAt(1050 * grainBytes, grainBytes));
  assert.deepEqual(others, []);
  assert.deepEqual(await contentOf(1100), [data, "unmapped"]);
  assert.deepEqual(await contentOf(1101), ["unmapped"]);
});

for (const encrypt of [false, true]) {
  const what = encrypt ? "an encrypted volume" : "a volume";
  test(`${what} being restored can be the source of a copy, but not yet of a clone`, async () => {
    const scene = new RestoreScene(4);
    const { backup, cluster } = scene;
    backup.grainMs = slowMs;
    await scene.begin(encrypt);
    const { world } = cluster;
    const offsetBytes = 1000 * grainBytes + 512;
    const lengthBytes = 6 * grainBytes;
    const wanted = backup.bytesAt(offsetBytes, lengthBytes);
    const source = { uuid: scene.record.uuid, offsetBytes };
    await scene.done(scene.at(1, volumeName).copyFrom(source, 4096, lengthBytes));
    expectSame(await scene.read(4096, lengthBytes, volumeName), wanted);
    await scene.done(scene.at(1).copyFrom(source, 8 * MiB, lengthBytes));
    expectSame(await scene.read(8 * MiB, lengthBytes), wanted);

    const api = apiAt(cluster.nodes.get(1)!);
    const taken = await world.complete(
      api("POST /v1/snapshots", { id: "5a".repeat(16), name: "monday", volumes: [name] }),
    );
    assert.ok(taken.ok);
    const monday = { snapshot: "monday" };
    const clone = () =>
      world.complete(api("POST /v1/volumes/{name}/clone", { name, as: "copy", ...monday }));
    const early = await clone();
    assert.match(early.ok ? "" : early.fault.message, /volume restored is still being restored/);
    const readPast = () => world.complete(scene.past("monday").read([1000]));
    await assert.rejects(readPast(), { code: "unavailable" });
    backup.grainMs = 1;
    await scene.restored();
    backup.isAway = true;
    expectSame((await readPast())[0]!, backup.bytesAt(1000 * grainBytes, grainBytes));
    assert.ok((await clone()).ok);
    expectSame(
      await scene.read(1000 * grainBytes, 64 * grainBytes, "copy"),
      backup.bytesAt(1000 * grainBytes, 64 * grainBytes),
    );
  });
}

const runMs = 60_000;

for (const seed of [2, 4]) {
  test(`seed ${seed}: hosts and snapshots see correct data despite faults in a restore`, async () => {
    const scene = new RestoreScene(seed);
    const { backup, cluster } = scene;
    const { world } = cluster;
    backup.grainMs = 5 * slowMs;
    await scene.begin();
    const violations: string[] = [];
    const endMs = world.clock.nowMs + runMs;
    // Make the backup reachable again, so that the last commands can complete.
    world.after(runMs + 10_000, () => {
      backup.isAway = false;
    });
    const host: Scene = {
      cluster,
      working: () => violations.length === 0 && world.clock.nowMs < endMs,
      calm: () => false,
      violation: (what) => violations.push(what),
      fault: () => {},
    };
    const first = 950;
    const lengthBytes = 128 * grainBytes;
    const content = Buffer.from(backup.bytesAt(first * grainBytes, lengthBytes));
    const load = new RestoreLoad(host, name, first, content);
    const prng = new Prng(seed);
    const faults = [
      keepDoing(host, prng.fork(), 6000, async () => {
        backup.isAway = !backup.isAway;
      }),
      keepDoing(host, prng.fork(), 12_000, () => failSomething(host, prng)),
      keepDoing(host, prng.fork(), 8000, async () => {
        const number = String(load.snapshots.length + 1);
        await load.snapshot(`snapshot-${number}`, number.padStart(32, "5"));
      }),
      keepDoing(host, prng.fork(), 20_000, () => load.rollback(prng)),
    ];
    await world.complete(Promise.all([load.run(prng.fork()), ...faults]), 20 * runMs);
    assert.deepEqual(violations, []);
    backup.grainMs = 1;
    for (const brick of cluster.bricks) cluster.start(brick);
    await cluster.settled();
    await scene.restored();
    const { reads, writes, unmaps, rollbacks, unanswered } = load.counts;
    const isBusy = Math.min(reads, writes, unmaps) > 50 && rollbacks > 0 && unanswered > 0;
    assert.ok(load.snapshots.length > 2);
    assert.ok(isBusy, JSON.stringify([load.counts, load.snapshots.length]));

    backup.isAway = true;
    const show = async (volume: string) => scene.read(first * grainBytes, lengthBytes, volume);
    expectSame(await show(name), load.content);
    const api = apiAt(cluster.nodes.get(2)!);
    const grains = Array.from({ length: lengthBytes / grainBytes }, (_, at) => first + at);
    for (const { name: snapshot, content: then } of load.snapshots) {
      const read = await world.complete(scene.past(snapshot).read(grains));
      expectSame(Buffer.concat(read), then);
      const cloned = api("POST /v1/volumes/{name}/clone", {
        name,
        as: snapshot,
        snapshot,
        readOnly: true,
      });
      assert.ok((await world.complete(cloned)).ok);
      expectSame(await show(snapshot), then);
    }
  });
}

/** Restarts a random brick, or moves the volume to another gateway. */
async function failSomething(scene: Scene, prng: Prng): Promise<void> {
  const { cluster } = scene;
  const brick = prng.pick(cluster.bricks);
  if (prng.chance(0.5)) {
    const moved = cluster.volumeAt(brick, name)?.moveTo(prng.pick(cluster.bricks));
    if (moved !== undefined) await patiently(scene, brick, moved);
    return;
  }
  cluster.crash(brick);
  await pause(scene, 4000 * prng.unit());
  cluster.start(brick);
}
