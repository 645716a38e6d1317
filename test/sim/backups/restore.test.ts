import assert from "node:assert/strict";
import { test } from "node:test";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import { damagedRangesMax } from "../../../brick/cluster/records/restore.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { GiB, grainBytes, MiB, TiB } from "../../../brick/sizes.ts";
import type { SnapshotReader } from "../../../brick/volume/snapshot/snapshot-reader.ts";
import type { VolumeDone, VolumeRead } from "../../../brick/volume/volume.ts";
import { sized } from "../../tiers/run-size.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { keepDoing, patiently, pause, type Scene, workUntil } from "../engine/scene.ts";
import { SimCluster, type SimClusterOptions, someSeeds, volumeName } from "../sim-cluster.ts";
import { RestoreLoad } from "../testing/restore-load.ts";
import { apiAt } from "../testing/sim-api.ts";
import { openStopped } from "../testing/stopped-files.ts";
import { backupRecord, TestBackup } from "../testing/test-backup.ts";

/** Volumes that are used while they are being restored from a backup. */

const name = "restored";
const volumeBytes = 128 * MiB;
const slowMs = 100;
/** The longest that a command may take: END's command timeout of 20 s, plus a margin. */
const commandMsMax = 25_000;

/** Starts to restore a volume from a backup that is as slow, or as absent, as `dials` say. */
async function beginRestore(
  dials: Partial<Pick<TestBackup, "grainMs" | "isAway">>,
  options: SimClusterOptions = {},
) {
  const backup = Object.assign(
    new TestBackup(new Prng(1), options.volumeBytes ?? volumeBytes, 900, 1200),
    dials,
  );
  const { encrypt, ...others } = options;
  const cluster = await SimCluster.start({ volumeBytes, backups: backup.openAt, ...others });
  await cluster.addVolume(name, "d".repeat(32), encrypt, backupRecord);
  const disk = new KnownDisk(cluster, name);
  for (const brick of cluster.bricks) await disk.open(brick);
  return { cluster, backup, disk };
}

async function done(cluster: SimCluster, command: Promise<VolumeDone>): Promise<void> {
  assert.deepEqual(await cluster.world.complete(command, commandMsMax), { ok: true });
}

/** Returns the data, or the fault's code. */
async function tryRead(
  cluster: SimCluster,
  offsetBytes: number,
  lengthBytes: number,
  volume = name,
): Promise<Buffer | string> {
  const read = cluster.volumeAt(2, volume)!.read(offsetBytes, lengthBytes);
  return bytesOf(await cluster.world.complete(read, commandMsMax));
}

/** Opens the snapshot for reading, as a backup does. */
function openSnapshot(cluster: SimCluster, snapshot: string): SnapshotReader {
  const { control, volumes } = cluster.anyNode()!;
  const { id } = control.state().snapshots.find((record) => record.name === snapshot)!;
  return volumes.openSnapshot({
    snapshot: id,
    volume: cluster.state.volumes[name]!.uuid,
    older: "",
  })!;
}

async function untilRestored(cluster: SimCluster): Promise<void> {
  await cluster.until(() => cluster.state.volumes[name]!.restore === undefined, 600_000);
}

function expectSame(found: Buffer | string, wanted: Buffer): void {
  assert.ok(typeof found !== "string", `the read ended with ${found}`);
  assert.ok(found.equals(wanted), "the data are others");
}

/** Keeps data out of the assertion, whose diff of one grain takes minutes. */
function expectFault(found: Buffer | string, code: string): void {
  assert.equal(typeof found === "string" ? found : "data", code);
}

function bytesOf(read: VolumeRead): Buffer | string {
  return read.ok ? Buffer.concat(read.buffers) : read.fault.code;
}

test("grains that hosts read are restored first, and fetched only once", async () => {
  const { cluster, backup } = await beginRestore({ grainMs: slowMs });
  const [offsetBytes, lengthBytes] = [1150 * grainBytes + 4096, grainBytes];
  const wanted = backup.bytesAt(offsetBytes, lengthBytes);
  const reads = [1, 2, 3, 1, 2, 3].map((brick) =>
    cluster.volumeAt(brick, name)!.read(offsetBytes, lengthBytes),
  );
  for (const read of await cluster.world.complete(Promise.all(reads), 2000)) {
    expectSame(bytesOf(read), wanted);
  }
  assert.deepEqual([backup.timesAsked(1150), backup.timesAsked(1151)], [1, 1]);
  await untilRestored(cluster);
  assert.equal(backup.timesAsked(1150), 1);
});

test("a nearly empty volume of 1 TiB is restored with few requests", async () => {
  const { cluster, backup } = await beginRestore({ isAway: true }, { volumeBytes: TiB });
  const far = [1300, 5_000_000, 5_000_063, 5_000_200, TiB / grainBytes - 1];
  for (const grain of far) backup.grains.set(grain, Buffer.alloc(grainBytes, `grain ${grain}`));
  backup.isAway = false;
  await untilRestored(cluster);
  assert.ok(backup.requests.length < 100, `${backup.requests.length} requests`);
  backup.isAway = true;
  for (const grain of [899, 900, 1198, 5_000_001, ...far]) {
    const range = [grain * grainBytes, grainBytes] as const;
    expectSame(await tryRead(cluster, ...range), backup.bytesAt(...range));
  }
});

test("a restore ends although 16 GiB of other fetches have overtaken a slow one", async () => {
  const sizeBytes = 16 * GiB + 16 * MiB;
  const dials = { isAway: true, grainMs: 0 };
  const { cluster, backup } = await beginRestore(dials, { volumeBytes: sizeBytes });
  backup.grains.clear();
  for (const grain of [0, 64]) backup.grains.set(grain, Buffer.alloc(grainBytes, 1));
  backup.requestMs = (firstGrain) => (firstGrain === 0 ? 20_000 : 0);
  backup.isAway = false;
  await cluster.until(() => backup.requests.length >= sizeBytes / (4 * MiB), 20_000);
  await untilRestored(cluster);
  expectSame(await tryRead(cluster, 64 * grainBytes, grainBytes), backup.grains.get(64)!);
});

test("hosts can write and unmap while the backup is down, and the restore preserves that", async () => {
  const { cluster, backup } = await beginRestore({ isAway: true });
  const volume = cluster.volumeAt(2, name)!;
  const data = new Prng(3).fill(Buffer.alloc(grainBytes));
  const at = (grain: number) => grain * grainBytes;
  await done(cluster, volume.write(at(1020), [data]));
  await done(cluster, volume.write(at(1021) + 8192, [data.subarray(0, 4096)]));
  await done(cluster, volume.write(at(1053), [data.subarray(0, 4096)]));
  await done(cluster, volume.write(at(1026), [Buffer.alloc(grainBytes)]));
  await done(cluster, volume.unmap(at(1029), 10 * grainBytes + 512));
  const zeros = Buffer.alloc(2 * grainBytes);
  const expectOwn = async () => {
    expectSame(await tryRead(cluster, at(1020), grainBytes), data);
    expectSame(await tryRead(cluster, at(1021) + 8192, 4096), data.subarray(0, 4096));
    expectSame(await tryRead(cluster, at(1053), 4096), data.subarray(0, 4096));
    expectSame(await tryRead(cluster, at(1026), grainBytes), zeros.subarray(grainBytes));
    expectSame(await tryRead(cluster, at(1035), 2 * grainBytes), zeros);
    expectSame(await tryRead(cluster, at(1039), 512), zeros.subarray(0, 512));
  };
  await expectOwn();
  expectFault(await tryRead(cluster, at(1021), 4096), "unavailable");
  const status = await cluster.world.complete(apiAt(cluster.node(1))("GET /v1/status"));
  const [job] = status.ok ? status.value.jobs : [];
  assert.deepEqual([job?.kind, job?.waitsFor], ["restore", "the repository does not answer"]);

  const written = () =>
    cluster.world.complete(cluster.volumeAt(3, name)!.allocation(0, volumeBytes, 16));
  const all = [{ lengthBytes: volumeBytes, mapped: true }];
  assert.deepEqual(await written(), { ok: true, runs: all }, "nobody knows yet");

  backup.isAway = false;
  const mixed = backup.bytesAt(at(1021), grainBytes);
  data.copy(mixed, 8192, 0, 4096);
  expectSame(await tryRead(cluster, at(1021), grainBytes), mixed);
  await untilRestored(cluster);
  backup.isAway = true;
  const found = await written();
  assert.deepEqual(found.ok && found.runs[0], { lengthBytes: at(900), mapped: false });
  await expectOwn();
  expectSame(await tryRead(cluster, at(1021), grainBytes), mixed);
  // The gateway has so far cached only the part of this grain that the host wrote.
  const seen = backup.bytesAt(at(1053), grainBytes);
  data.copy(seen, 0, 0, 4096);
  expectSame(await tryRead(cluster, at(1053), grainBytes), seen);
  expectSame(
    await tryRead(cluster, at(1039), 4096),
    backup.bytesAt(at(1039), 4096).fill(0, 0, 512),
  );
});

test("a chain of rollbacks that is flattened before the backup answers still hides it", async () => {
  const { cluster, backup, disk } = await beginRestore({ isAway: true });
  const [firstBytes, count] = [1016 * grainBytes, flattenFromCount + 2];
  const wanted = backup.bytesAt(firstBytes, count * grainBytes);
  const prng = new Prng(3);
  for (let step = 0; step < count; step += 1) {
    // In turn: a write, an unmap of a whole grain, and an unmap of a part.
    const part = wanted.subarray(step * grainBytes).subarray(0, step % 3 === 1 ? grainBytes : 4096);
    const [volume, offsetBytes] = [cluster.volumeAt(1, name)!, firstBytes + step * grainBytes];
    if (step % 3 === 0) await done(cluster, volume.write(offsetBytes, [prng.fill(part)]));
    else await done(cluster, volume.unmap(offsetBytes, part.fill(0).length));
    const snapshot = `s${step}`;
    await cluster.snapshot(snapshot, name);
    await cluster.api("POST /v1/volumes/{name}/rollback", { name, snapshot, force: true });
  }
  await cluster.until(() => disk.record.origins.length < flattenFromCount);
  expectFault(await tryRead(cluster, firstBytes + 3 * grainBytes, grainBytes), "unavailable");
  backup.isAway = false;
  expectSame(await tryRead(cluster, firstBytes, wanted.length), wanted);
  await untilRestored(cluster);
  backup.isAway = true;
  cluster.crash(...cluster.bricks);
  for (const brick of cluster.bricks) cluster.start(brick);
  await cluster.until(() => cluster.nodes.get(2)?.volumes.open(name) !== undefined);
  expectSame(await tryRead(cluster, firstBytes, wanted.length), wanted);
});

test("a rescue reports unrestored data as missing, not as zeros", async () => {
  const { cluster, backup } = await beginRestore({ grainMs: slowMs });
  const data = new Prng(6).fill(Buffer.alloc(4096));
  await done(cluster, cluster.volumeAt(1, name)!.write(1100 * grainBytes, [data]));
  expectSame(
    await tryRead(cluster, 1050 * grainBytes, 4096),
    backup.bytesAt(1050 * grainBytes, 4096),
  );
  cluster.world.crashAll();
  const opened = await openStopped(cluster);
  const volume = opened.volume(opened.state.volumes[name]!, null);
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
    const { cluster, backup, disk } = await beginRestore({ grainMs: slowMs }, { encrypt });
    const { world } = cluster;
    const offsetBytes = 1000 * grainBytes + 512;
    const lengthBytes = 6 * grainBytes;
    const wanted = backup.bytesAt(offsetBytes, lengthBytes);
    const source = { uuid: disk.record.uuid, offsetBytes };
    await done(cluster, cluster.volumeAt(1, volumeName)!.copyFrom(source, 4096, lengthBytes));
    expectSame(await tryRead(cluster, 4096, lengthBytes, volumeName), wanted);
    await done(cluster, cluster.volumeAt(1, name)!.copyFrom(source, 8 * MiB, lengthBytes));
    expectSame(await tryRead(cluster, 8 * MiB, lengthBytes), wanted);

    await cluster.snapshot("monday", name);
    const clone = () =>
      cluster.ask("POST /v1/volumes/{name}/clone", { name, as: "copy", snapshot: "monday" });
    const early = await clone();
    assert.match(early.ok ? "" : early.fault.message, /volume restored is still being restored/);
    const readPast = () => world.complete(openSnapshot(cluster, "monday").read([1000]));
    await assert.rejects(readPast(), { code: "unavailable" });
    backup.grainMs = 1;
    await untilRestored(cluster);
    backup.isAway = true;
    expectSame((await readPast())[0]!, backup.bytesAt(1000 * grainBytes, grainBytes));
    assert.ok((await clone()).ok);
    expectSame(
      await tryRead(cluster, 1000 * grainBytes, 64 * grainBytes, "copy"),
      backup.bytesAt(1000 * grainBytes, 64 * grainBytes),
    );
  });
}

const runMs = sized({ gate: 12_000, release: 60_000 });

for (const seed of someSeeds(2)) {
  test(`seed ${seed}: hosts and snapshots see correct data despite faults in a restore`, async () => {
    const { cluster, backup, disk } = await beginRestore({ grainMs: 5 * slowMs }, { seed });
    const { world } = cluster;
    const hasTriedAll = (): boolean => {
      const { reads, writes, unmaps, rollbacks, unanswered } = load.counts;
      return (
        Math.min(reads, writes, unmaps) > sized({ gate: 10, release: 50 }) &&
        Math.min(rollbacks, unanswered) > 0 &&
        load.snapshots.length > sized({ gate: 1, release: 2 })
      );
    };
    const host = workUntil(cluster, runMs, hasTriedAll);
    const first = 950;
    const lengthBytes = 128 * grainBytes;
    const content = Buffer.from(backup.bytesAt(first * grainBytes, lengthBytes));
    const load = new RestoreLoad(host, name, first, content);
    const prng = new Prng(seed);
    // Whatever chance does later, a snapshot and a rollback meet the restore.
    const aimed = load.snapshot("early", "e".repeat(32)).then(() => load.rollback(prng));
    await world.complete(aimed);
    assert.ok(load.counts.rollbacks > 0 && disk.record.restore !== undefined);
    const faults = [
      keepDoing(host, prng.fork(), 6000, async () => {
        backup.isAway = !backup.isAway;
      })
        // The last commands need the backup to complete.
        .then(() => Object.assign(backup, { isAway: false })),
      keepDoing(host, prng.fork(), 12_000, () => failSomething(host, prng)),
      keepDoing(host, prng.fork(), 8000, async () => {
        const number = String(load.snapshots.length + 1);
        await load.snapshot(`snapshot-${number}`, number.padStart(32, "5"));
      }),
      keepDoing(host, prng.fork(), 20_000, () => load.rollback(prng)),
    ];
    await world.complete(Promise.all([load.run(prng.fork()), ...faults]), 1_200_000);
    backup.grainMs = 1;
    await cluster.bringBack(...cluster.bricks);
    await untilRestored(cluster);

    backup.isAway = true;
    const show = async (volume: string) =>
      tryRead(cluster, first * grainBytes, lengthBytes, volume);
    expectSame(await show(name), load.content);
    const grains = Array.from({ length: lengthBytes / grainBytes }, (_, at) => first + at);
    for (const { name: snapshot, content: then } of load.snapshots) {
      const read = await world.complete(openSnapshot(cluster, snapshot).read(grains));
      expectSame(Buffer.concat(read), then);
      await cluster
        .at(2)
        .api("POST /v1/volumes/{name}/clone", { name, as: snapshot, snapshot, readOnly: true });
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

test("scattered damage outlasts a power cut, and costs only the grains that stay damaged", async () => {
  const { cluster, backup, disk } = await beginRestore({ isAway: true });
  const accept = ["POST /v1/backups/accept-loss", { volume: name }] as const;
  assert.match(await cluster.refusal(...accept), /has found no damage/);
  for (const grain of backup.grains.keys()) if (grain > 910) backup.grains.delete(grain);
  backup.grains.set(1, Buffer.alloc(grainBytes, 1));
  // There are too many ranges, so the closest ones are joined, across grain 1.
  for (let at = 0; at < damagedRangesMax; at += 1) backup.damaged.add(2 + 3 * at);
  backup.damaged.add(0).add(900).add(906);
  backup.isAway = false;
  await cluster.until(() => disk.record.restore!.damage?.passedBytes === volumeBytes);
  assert.deepEqual(disk.record.restore!.damage!.ranges[0], [0, 3 * grainBytes]);
  cluster.crash(...cluster.bricks);
  for (const brick of cluster.bricks) cluster.start(brick);
  await cluster.run(10_000);
  await disk.open(2);
  const read = (grain: number) => tryRead(cluster, grain * grainBytes, grainBytes);
  expectFault(await read(900), "unavailable");
  backup.damaged.delete(900);
  expectSame(await read(900), backup.grains.get(900)!);
  backup.damaged.add(1).delete(906);
  await cluster.api(...accept);
  await untilRestored(cluster);
  for (const grain of [1, 901, 906]) expectSame(await read(grain), backup.grains.get(grain)!);
  for (const grain of [0, 2]) expectFault(await read(grain), "lost");
});

test("a copy ends although its source lies between too many damaged ranges", async () => {
  const { cluster, backup, disk } = await beginRestore({ isAway: true });
  backup.grains.clear();
  backup.grains.set(2, Buffer.alloc(grainBytes, 1));
  // The closest ranges are joined, across the empty grains 1 and 3.
  for (let at = 0; at < damagedRangesMax; at += 1) backup.damaged.add(4 + 6 * at);
  backup.damaged.add(0);
  for (const grain of backup.damaged) backup.grains.set(grain, backup.grains.get(2)!);
  backup.isAway = false;
  await cluster.until(() => disk.record.restore!.damage?.passedBytes === volumeBytes);
  const source = { uuid: disk.record.uuid, offsetBytes: grainBytes };
  const target = [120 * MiB, 3 * grainBytes] as const;
  backup.requests.length = 0;
  await done(cluster, cluster.volumeAt(1, name)!.copyFrom(source, ...target));
  assert.deepEqual([backup.timesAsked(1), backup.timesAsked(3)], [1, 1]);
  expectSame(await tryRead(cluster, ...target), backup.bytesAt(grainBytes, 3 * grainBytes));
});

test("a restore completes unasked once the damaged part of its backup is back", async () => {
  const { cluster, backup, disk } = await beginRestore({ isAway: true }, { shardCount: 1 });
  for (const grain of backup.grains.keys()) if (grain > 900) backup.grains.delete(grain);
  backup.damaged.add(900);
  backup.isAway = false;
  await cluster.until(() => disk.record.restore!.damage !== undefined);
  await cluster.until(() => backup.timesAsked(900) === 2);
  await cluster.run(1000);
  backup.damaged.clear();
  await untilRestored(cluster);
  expectSame(await tryRead(cluster, 900 * grainBytes, grainBytes), backup.grains.get(900)!);
});
