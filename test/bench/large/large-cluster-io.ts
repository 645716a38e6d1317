import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { noOwner } from "../../../brick/chunk/owner.ts";
import { grainsPerShardRun } from "../../../brick/cluster/cluster-state.ts";
import { recordBytesInBatch } from "../../../brick/log/batch-format.ts";
import { newSegment } from "../../../brick/log/segment.ts";
import { logFolder, segmentOfName, segmentPath } from "../../../brick/log/segment-files.ts";
import * as metadata from "../../../brick/map/replica/replica-metadata.ts";
import { encodeGrain } from "../../../brick/map/table/grain.ts";
import * as mapKeys from "../../../brick/map/table/map-table-keys.ts";
import { memoryBytesDefault, memoryBytesFor } from "../../../brick/memory/memory-budget.ts";
import { openRealDisk } from "../../../brick/platform/linux/platform-io.ts";
import type { Disk, Kv, KvChange } from "../../../brick/platform/platform.ts";
import { GiB, grainBytes, KiB, sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import * as storeKeys from "../../../brick/store/index/store-keys.ts";
import { packedBytesOf } from "../../../brick/store/space/space.ts";
import { readCheckpoint, readSuperblock } from "../../../brick/store/store-open.ts";
import { transferCdb } from "../../harness/load/initiator-io.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import { commandUntilReady, connectToVolume } from "../start-up/write-grains-io.ts";
import type { SparseVolume } from "./sparse-volume.ts";

/**
 * Writing a terabyte takes hours, and needs a terabyte. So benches of large stores build them
 * sparsely: the map and the chunk index are real, and the segments are sparse files. Keys are
 * written in order, which gives RocksDB a better shape than years of use would.
 */

/** The bricks that hold the chunks. The map lies wherever the cluster has put its shards. */
export const holders = [1, 2];
export const bricks = [1, 2, 3];
/** A volume's shards take its runs of grains in turn. */
const shardsPerVolume = 4;
const probeBytes = 4 * KiB;
const changesPerBatch = 8192;

/**
 * Returns a stopped cluster of three bricks, whose volume `disk0` begins with these grains. The
 * folder `keep` saves later runs the building: each of them gets a copy. Only one copy can run at
 * a time, because a brick refuses to start beside its original.
 */
export async function largeCluster(volume: SparseVolume, keep?: string): Promise<RealCluster> {
  const sizeGiB = Math.ceil((volume.grains * grainBytes) / GiB);
  const cluster = new RealCluster({
    bricks: bricks.length,
    restart: false,
    capacity: `${Math.max(8, 5 * sizeGiB)}GiB`,
    memory: `${memoryBudgetOf(volume)}`,
    volumes: [`disk0:${sizeGiB + 1}GiB`],
  });
  const kept = keep && join(keep, `${volume.grains}x${volume.chunksPerGrain}`);
  try {
    if (kept && existsSync(kept)) copySparsely(kept, cluster.folder);
    else await build(cluster, volume, sizeGiB * GiB);
    if (kept && !existsSync(kept)) {
      mkdirSync(keep, { recursive: true });
      copySparsely(cluster.folder, `${kept}.partial`);
      renameSync(`${kept}.partial`, kept);
    }
    process.stderr.write(`the store is ready after ${Math.round(process.uptime())} s\n`);
    return cluster;
  } catch (error) {
    await cluster.dispose();
    throw error;
  }
}

/** What the sizing guide recommends for a brick that holds these chunks. */
export function memoryBudgetOf(volume: SparseVolume): number {
  return Math.max(memoryBytesDefault, memoryBytesFor(volume.chunks));
}

/** Node's own copy would fill the holes of the segments. */
function copySparsely(from: string, to: string): void {
  execFileSync("cp", ["--archive", "--no-target-directory", "--sparse=always", from, to]);
}

async function build(cluster: RealCluster, volume: SparseVolume, endBytes: number): Promise<void> {
  await cluster.start();
  await cluster.waitFullyReplicated();
  // A backup replica learns that an entry has committed only from a later one.
  for (let pass = 0; pass < 3; pass += 1) await writeProbes(cluster, endBytes);
  await cluster.waitFullyReplicated();
  await cluster.stop();
  for (const brick of bricks) {
    const disk = await openRealDisk(join(cluster.brickFolder(brick), "store"));
    const kv = await disk.openKv("index");
    if (holders.includes(brick)) await addChunks(disk, kv, volume);
    addRecords(kv, volume);
    await kv.close();
  }
}

/** Writes another length to each shard, so that a replica's size tells which runs are its own. */
async function writeProbes(cluster: RealCluster, fromBytes: number): Promise<void> {
  const initiator = await connectToVolume(cluster);
  for (let run = 0; run < shardsPerVolume; run += 1) {
    const write = Buffer.alloc((run + 1) * probeBytes, 1);
    const offsetBytes = fromBytes + run * grainsPerShardRun * grainBytes;
    await commandUntilReady(initiator, transferCdb("write", offsetBytes, write.length), { write });
  }
  initiator.destroy();
}

async function addChunks(disk: Disk, kv: Kv, volume: SparseVolume): Promise<void> {
  const { segmentBytes } = (await readSuperblock(disk))!;
  const { checkpoint, rows } = readCheckpoint(kv);
  const files = (await disk.list(logFolder)).map((name) => segmentOfName(name) ?? 0);
  const first = 1 + Math.max(0, ...rows.keys(), ...files);
  const strideBytes = recordBytesInBatch(grainBytes / volume.chunksPerGrain);
  const perSegment = Math.floor(packedBytesOf(segmentBytes) / strideBytes);
  const readableStride = volume.readableEvery * volume.chunksPerGrain;
  const changes: KvChange[] = [];
  for (let from = 0; from < volume.chunks; from += perSegment) {
    const number = first + from / perSegment;
    const contents: Buffer[] = [];
    let liveBytes = 0;
    for (let chunk = from; chunk < Math.min(volume.chunks, from + perSegment); chunk += 1) {
      if (volume.isReadable(chunk)) contents.push(volume.contentOf(chunk));
      liveBytes += recordBytesInBatch(volume.lengthBytesOf(chunk));
      checkpoint.chunkBytes += volume.lengthBytesOf(chunk);
    }
    const file = await disk.open(segmentPath(number), { create: true, synced: false });
    if (contents.length > 0) await file.write(0, [Buffer.concat(contents)]);
    await file.truncate(segmentBytes);
    await file.close();
    // No byte counts as written, or the scrub would find the chunks damaged.
    const row = { ...newSegment(number), state: "closed", lastPosition: 1, liveBytes } as const;
    changes.push({ key: storeKeys.segmentKvKey(number), value: storeKeys.encodeSegmentRow(row) });
  }
  writeAll(kv, volume.byKey(), ({ key, chunk }) => {
    const nth = chunk % perSegment;
    const offsetBytes = volume.isReadable(chunk)
      ? Math.floor(nth / readableStride) * sectorBytes
      : nth * strideBytes;
    const segment = first + Math.floor(chunk / perSegment);
    const lengthBytes = volume.lengthBytesOf(chunk);
    const entry = {
      segment,
      epoch: 1,
      offsetBytes,
      lengthBytes,
      damaged: false,
      owner: noOwner,
      gcEpoch: 0,
    };
    return { key: storeKeys.chunkKvKey(key), value: storeKeys.encodeChunkEntry(entry) };
  });
  checkpoint.chunkCount += volume.chunks;
  changes.push({ key: storeKeys.checkpointKvKey, value: storeKeys.encodeCheckpoint(checkpoint) });
  kv.write(changes, { sync: true });
}

/** Adds the volume's records to each replica that has got a probe. */
function addRecords(kv: Kv, volume: SparseVolume): void {
  const statesEnd = Buffer.from([mapKeys.keyPrefix, mapKeys.stateByte + 1]);
  const states: KvChange[] = [];
  for (const [key, value] of kv.range(mapKeys.stateKey(0), statesEnd, 2 ** 16)) {
    const image = metadata.decodeCheckpoint(value)!;
    const { shard, metadata: stored, mapped, pending } = image;
    const [branch, sectors] = [...mapped].find(([, count]) => count > 0) ?? [];
    if (branch === undefined || sectors === undefined) continue;
    const table = { kind: "base", shard, incarnation: stored.incarnation } as const;
    const firstRun = (sectors * sectorBytes) / probeBytes - 1;
    writeAll(kv, grainsFrom(firstRun, volume), (grain) => {
      const extents = extentsOf(volume, grain);
      for (const { sectorCount } of extents) mapped.set(branch, mapped.get(branch)! + sectorCount);
      const record = encodeGrain({ op: 1, generation: 1, extents });
      return { key: mapKeys.recordKey(table, { branch, grain, generation: 0 }), value: record };
    });
    states.push({ key, value: metadata.encodeCheckpoint(shard, stored, image, pending) });
  }
  kv.write(states, { sync: true });
}

function* grainsFrom(firstRun: number, { grains }: SparseVolume): IterableIterator<number> {
  for (let run = firstRun; run * grainsPerShardRun < grains; run += shardsPerVolume) {
    for (let at = 0; at < grainsPerShardRun; at += 1) yield run * grainsPerShardRun + at;
  }
}

function extentsOf(volume: SparseVolume, grain: number) {
  const extents = [];
  for (let nth = 0; nth < volume.chunksPerGrain; nth += 1) {
    const chunk = grain * volume.chunksPerGrain + nth;
    const sectorCount = volume.lengthBytesOf(chunk) / sectorBytes;
    const firstSector = (nth * sectorsPerGrain) / volume.chunksPerGrain;
    const key = volume.keyOf(chunk);
    extents.push({
      firstSector,
      sectorCount,
      chunkSector: 0,
      chunkSectors: sectorCount,
      key,
      owner: noOwner,
      holders,
    });
  }
  return extents;
}

function writeAll<T>(kv: Kv, items: Iterable<T>, changeOf: (item: T) => KvChange): void {
  const changes: KvChange[] = [];
  for (const item of items) {
    if (changes.push(changeOf(item)) >= changesPerBatch)
      kv.write(changes.splice(0), { sync: false });
  }
  kv.write(changes, { sync: false });
}
