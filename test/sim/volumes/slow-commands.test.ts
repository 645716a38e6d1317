import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, MiB } from "../../../brick/sizes.ts";
import { slowLinesMax } from "../../../brick/volume/slow-commands.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import { messageType } from "../../formats/message-table.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { backupRecord, TestBackup } from "../testing/test-backup.ts";

/** Each test makes a command wait for one thing, and reads what the brick says meanwhile. */

/** The gateway leads the only shard. `portal` has no replica of it. */
async function start(options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start({ bricks: 3, shardCount: 1, ...options });
  const { disk } = cluster;
  const { primary: gateway, members } = cluster.shard();
  const backup = members.find((brick) => brick !== gateway)!;
  await disk.writeText(gateway, 0, "first");
  await cluster.run(200);
  const lines: string[] = [];
  cluster.world.onLog = (brick, line) => line.includes("slow") && lines.push(`${brick}: ${line}`);
  return { cluster, disk, gateway, backup, portal: cluster.otherThan(...members), lines };
}

async function nextCause(cluster: SimCluster, at: BrickNumber): Promise<string> {
  const { fields } = await cluster.untilTrace("command.slow", ({ brick }) => brick === at);
  return String(fields.waitsFor);
}

function hangDisk(cluster: SimCluster, brick: BrickNumber): void {
  cluster.world.machine(brick).disk.dials.syncMs = [60_000, 60_000];
}

test("writes that hang on a frozen replica leave one line that names it; fast ones leave none", async () => {
  const { cluster, disk, gateway, backup, lines } = await start();
  await disk.fill(20);
  cluster.world.machine(backup).freeze(1500);
  const writes = [1, 2, 3].map((grain) => disk.askWrite(gateway, grain, "late"));
  await nextCause(cluster, gateway);
  assert.equal(writes[0]!.outcome, null);
  assert.equal(await cluster.answerTo(writes[2]!, 10_000), "good");
  const cause = `brick ${backup} to log an entry of shard 0`;
  assert.deepEqual(lines, [
    `${gateway}: volume disk0: a slow write has taken 1.0 s, and waits for ${cause}`,
  ]);
  const { traces } = await cluster.at(gateway).api("GET /v1/traces");
  assert.equal(
    traces.findLast(({ name }) => name === "shard.waiting")?.facts,
    `shard=0 bricks=[${backup}]`,
  );
});

test("a forwarded write is reported at its portal and at its gateway", async () => {
  const { cluster, disk, gateway, portal, lines } = await start();
  hangDisk(cluster, gateway);
  disk.askWrite(portal, 1, "late");
  assert.equal(await nextCause(cluster, portal), `the gateway on brick ${gateway}`);
  await cluster.until(() => lines.length === 2);
  assert.match(lines.join("\n"), new RegExp(`^${gateway}: .* for brick ${gateway} to log`, "m"));
});

test("a portal warns of a frozen gateway even if the volume has a limit", async (t) => {
  const { cluster, disk, gateway, portal } = await start();
  await cluster.api("POST /v1/volumes/{name}/limit", { name: volumeName, bytesPerSecond: 8 * MiB });
  await cluster.run(200);
  const { mock } = t.mock.method(cluster.node(portal).platform, "log");
  cluster.world.machine(gateway).freeze(2500);
  disk.askWrite(portal, 1, "late");
  assert.equal(await nextCause(cluster, portal), `the gateway on brick ${gateway}`);
  assert.equal(mock.calls.find((call) => call.arguments[0].includes("slow"))?.arguments[1], "warn");
});

test("a frozen gateway blames itself", async () => {
  const { cluster, disk, gateway } = await start();
  disk.askWrite(gateway, 1, "late");
  cluster.world.machine(gateway).freeze(1200);
  assert.equal(await nextCause(cluster, gateway), "this brick's own process to run");
});

test("a read and GET LBA STATUS name the shard whose primary does not answer", async () => {
  for (const command of ["read", "allocation"] as const) {
    const { cluster, disk, gateway, backup, portal } = await start();
    const volume = await disk.open(portal);
    await cluster.world.complete(volume.moveTo(portal));
    await disk.readText(portal, 0);
    cluster.world.machine(gateway).freeze(1500);
    void (command === "read" ? volume.read(8 * MiB, 512) : volume.allocation(8 * MiB, MiB, 1));
    const cause = `shard 0: its primary on brick ${gateway}, or a backup replica on brick ${backup}`;
    assert.match(await nextCause(cluster, portal), new RegExp(`^${cause}`));
  }
});

test("a large write names the brick that does not store its chunk", async () => {
  const { cluster, disk, gateway, backup } = await start({ bricks: 2 });
  hangDisk(cluster, backup);
  disk.askWrite(gateway, 1, "late", grainBytes);
  assert.equal(await nextCause(cluster, gateway), `brick ${backup} to store a chunk`);
});

test("a read names the only holder of its chunk, which is down", async () => {
  const { cluster, disk } = await start({ copies: 1 });
  const key = chunkKey(await disk.write(grainBytes, grainBytes));
  const holder = cluster.bricks.find((brick) => cluster.node(brick).store.chunks.has(key))!;
  await cluster.takeDown(holder);
  await disk.writeText(cluster.otherThan(holder), 2, "served");
  const gateway = cluster.volumeHolder(volumeName)!;
  disk.askRead(gateway, 1);
  assert.equal(await nextCause(cluster, gateway), `a chunk from brick ${holder} (down)`);
});

test("a write behind one that has timed out names the lock, and what holds that up", async () => {
  const { cluster, disk, gateway, backup, lines } = await start();
  cluster.lose(backup, messageType.mapReplica);
  const first = disk.askWrite(gateway, 1, "first");
  assert.equal(await cluster.answerTo(first, 30_000), "fault: unavailable");
  assert.equal(lines.length, 2, "one line in ten seconds");
  disk.askWrite(gateway, 1, "second");
  assert.match(await nextCause(cluster, gateway), new RegExp(`^the range lock.* brick ${backup}`));
});

test("a gateway that is cut off names its lease, and still lists its traces", async () => {
  const { cluster, disk, gateway } = await start();
  cluster.isolate(gateway);
  await cluster.untilTrace("lease.expired", ({ brick }) => brick === gateway);
  disk.askRead(gateway, 0);
  assert.match(await nextCause(cluster, gateway), /^this brick's lease/);
  const { traces } = await cluster.at(gateway).api("GET /v1/traces");
  assert.ok(traces.some(({ name }) => name === "lease.expired"));
});

test("a command names the handover that it waits for", async () => {
  const { cluster, disk, gateway, backup, portal } = await start();
  void (await disk.open(portal)).moveTo(portal);
  for (const brick of [backup, portal]) hangDisk(cluster, brick);
  await cluster.untilTrace("attachment.moving");
  disk.askRead(gateway, 0);
  assert.equal(await nextCause(cluster, gateway), "the volume to be attached to a new gateway");
});

const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: 1 };

test("a reset names the brick that has not applied it", async () => {
  const { cluster, disk, gateway } = await start();
  const frozen = cluster.otherThan(gateway, cluster.raftLeader);
  cluster.world.machine(frozen).freeze(1500);
  void (await disk.open(gateway)).changeUnit({ type: "reset", nexus });
  assert.equal(await nextCause(cluster, gateway), `brick ${frozen} to apply it`);
});

test("a command names the limit of its volume or its project, while it waits", async () => {
  const { cluster } = await start({ bricks: 1, copies: 1 });
  await cluster.api("POST /v1/volumes/{name}/limit", { name: volumeName, bytesPerSecond: 8 * MiB });
  await cluster.api("POST /v1/projects", { name: "lab", bytesPerSecondMax: 8 * MiB });
  const shared = await cluster.volume("lab.db", { project: "lab" });
  for (const [owner, disk] of [
    ["volume", cluster.disk],
    ["project", shared],
  ] as const) {
    await disk.read(0, 512);
    const volume = await disk.open();
    const read = () => volume.read(0, 32 * MiB, new VolumeTask(nexus, volume.unit().noticeNext));
    void Promise.all([read(), read()]);
    const { fields } = await cluster.untilTrace("command.slow", { volume: disk.name }, 1100);
    assert.equal(fields.waitsFor, `the ${owner}'s limit on IOPS or bandwidth`);
  }
});

test("writes name the brick that throttles them, and then the lack of space", async () => {
  const { cluster, disk } = await start({ bricks: 1, copies: 1, capacityBytes: 32 * MiB });
  const volume = await disk.open();
  const prng = new Prng(1);
  let places = 20;
  const write = async (place: number) => {
    // Data that is written twice is shared, so only a round of GC frees it.
    const data = prng.fill(Buffer.alloc(MiB));
    await volume.write((place % places) * MiB, [data]);
    const done = await volume.write((place % places) * MiB, [data]);
    if (done.ok) await write(place + 10);
  };
  for (let place = 0; place < 10; place += 1) void write(place);
  const waitsFor = "brick 1 (throttling writes for lack of space) to store a chunk";
  await cluster.untilTrace("command.slow", { waitsFor });
  places = 60;
  await cluster.untilTrace("command.slow", { waitsFor: "space: too few bricks take new data" });
});

test("a read names the backup that its volume is restored from", async () => {
  const backup = new TestBackup(new Prng(1), 8 * MiB, 0, 4);
  const options = { bricks: 1, copies: 1, volumeBytes: 8 * MiB, backups: backup.openAt };
  const { cluster } = await start(options);
  backup.isAway = true;
  await cluster.addVolume("restored", "d".repeat(32), false, backupRecord);
  void cluster.volumeAt(1, "restored")!.read(0, 512);
  assert.equal(await nextCause(cluster, 1), "its data to be restored from the backup");
});

test("many slow volumes leave a bounded number of lines, and a trace each", async () => {
  const { cluster, lines } = await start({ bricks: 1, copies: 1 });
  const disks = [];
  while (disks.length < slowLinesMax + 2)
    disks.push(await cluster.volume(`v${disks.length}`, { filledGrains: 1 }));
  hangDisk(cluster, 1);
  for (const disk of disks) disk.askWrite(1, 0, "late");
  await cluster.until(() => cluster.world.traces.of("command.slow").length === disks.length, 1100);
  assert.equal(lines.length, slowLinesMax);
});
