import { assert } from "../../../brick/assert.ts";
import { belongsTo, provenSpan } from "../../../brick/chunk/block-checks.ts";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { isSliced } from "../../../brick/chunk/outboard.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { outboardsPath } from "../../../brick/store/reads/outboard-file.ts";
import type { HealOptions } from "../../../brick/upkeep/repair/heal-options.ts";
import { RaftStore } from "../../../control/raft/raft-store.ts";
import { Script } from "../../../control/raft/testing/script.ts";
import { BrickStopped, SimClock } from "../platform/sim-clock.ts";
import { SimDiskStore } from "../platform/sim-disk.ts";
import type { SimFile } from "../platform/sim-file.ts";
import { SimCluster, type SimClusterOptions } from "../sim-cluster.ts";
import type { DamageRow, RestDamage } from "./damage-table.ts";
import { bricksWith, extentsOf } from "./replication.ts";

const pageBytes = 4 * KiB;
const pieceCount = 24;
/** Fast scrubbing, so that damage is found within seconds. */
const healOptions: Partial<HealOptions> = {
  scrubBytesPerSecondMin: 16 * MiB,
  healRetryMs: 500,
};

/** The file and offset at which to inject damage. */
interface Target {
  readonly path: string;
  readonly atBytes: number;
}

interface UsedFile {
  readonly path: string;
  readonly endBytes: number;
}

/** Starts a cluster with known data, whose files a test can damage. */
export async function startForDamage(options: SimClusterOptions = {}): Promise<SimCluster> {
  // The volume moves only its own two shards to its gateway, so other bricks lead shards too.
  const cluster = await SimCluster.start({
    shardCount: 4,
    gcEveryMs: 3000,
    healOptions,
    ...options,
  });
  await writePieces(cluster);
  return cluster;
}

export function writePieces({ disk }: SimCluster): Promise<void> {
  return disk.scatter({ retry: true }, pieceCount);
}

/** Checks that every portal serves exactly what was written. */
export async function verifyEverywhere({ nodes, disk }: SimCluster): Promise<void> {
  for (const through of nodes.keys()) await disk.verify({ through });
}

/** Waits until every chunk has two copies that can be read. */
export function untilHealed(cluster: SimCluster): Promise<void> {
  return cluster.poll(async () => {
    const extents = cluster.isWhole() ? extentsOf(cluster) : [];
    for (const { key } of extents) {
      const reads = bricksWith(cluster, key).map((brick) =>
        cluster.node(brick).store.chunks.read(key),
      );
      const results = await cluster.world.complete(Promise.all(reads));
      if (results.filter(({ ok }) => ok).length < 2) return false;
    }
    return extents.length >= pieceCount;
  }, 120_000);
}

/** Starts the brick. Returns the reason if it refuses, or else null. */
export async function tryBoot(cluster: SimCluster, brick: BrickNumber): Promise<unknown> {
  let failure: unknown = null;
  cluster.onStartFailure = (_brick, error) => {
    failure = error;
  };
  cluster.start(brick);
  await cluster.until(() => cluster.nodes.has(brick) || failure !== null);
  if (failure !== null) cluster.crash(brick);
  return failure;
}

/** Reads a part of each large chunk on the brick, and verifies the chunk's hash tree. */
export async function readSlices(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  const { store } = cluster.node(brick);
  for (const data of cluster.disk.grains.values()) {
    const key = chunkKey(data);
    if (!isSliced(data.length) || !store.chunks.has(key)) continue;
    const span = { first: 5, count: 1, inBlocks: true };
    const asked = Promise.resolve(store.chunks.slices.read(key, span));
    const read = await cluster.world.complete(asked);
    assert(read.ok && belongsTo(read.outboard, key), "a block has its chunk's outboard");
    assert(
      provenSpan(read.outboard, span, data.length, read.bytes) !== null,
      "a block agrees with it",
    );
  }
}

/** Destroys the log except its newest batch, from which the brick can detect the loss. */
export function loseLog(cluster: SimCluster, brick: BrickNumber): void {
  const { disk } = cluster.world.machine(brick);
  let newest: { file: SimFile; atBytes: number; position: number } | null = null;
  for (const path of disk.paths().filter((name) => name.startsWith("log/"))) {
    const file = disk.file(path)!;
    const bytes = file.read(0, file.sizeBytes);
    for (let at = 0; at < bytes.length; at += pageBytes) {
      if (bytes.toString("latin1", at, at + 4) !== "ENDb") continue;
      const position = bytes.readUInt32BE(at + 28);
      if (position > (newest?.position ?? 0)) newest = { file, atBytes: at, position };
    }
  }
  assert(newest !== null, "the brick has a log");
  for (const path of disk.paths().filter((name) => name.startsWith("log/"))) {
    const file = disk.file(path)!;
    const endBytes = file === newest.file ? newest.atBytes : file.sizeBytes;
    put(file, 0, Buffer.alloc(endBytes, 0xa5));
  }
}

/** Writes a checkpoint. If that stops the brick, `world.crashes` records it. */
export async function checkpoint(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  cluster.world.after(0, () => {
    try {
      cluster.nodes.get(brick)?.store.checkpoint();
    } catch (error) {
      assert(error instanceof BrickStopped);
    }
  });
  await cluster.run(100);
}

/** Saves the files of a stopped brick, so that `putBack` can restore them. */
export function keepFiles(cluster: SimCluster, brick: BrickNumber): { putBack(): void } {
  const { disk } = cluster.world.machine(brick);
  const files = disk.paths().map((path) => {
    const file = disk.file(path)!;
    return { file, bytes: file.read(0, file.sizeBytes) };
  });
  const kv = disk.kv("index")!;
  return {
    putBack: () => {
      disk.fault = null;
      disk.keepKv("index", kv);
      for (const { file, bytes } of files) {
        file.truncate(bytes.length);
        put(file, 0, bytes);
      }
    },
  };
}

/** Chooses the files and offsets to damage for a row of the damage table. */
export function targetsIn(
  cluster: SimCluster,
  brick: BrickNumber,
  file: DamageRow["file"],
): Target[] {
  const { disk } = cluster.world.machine(brick);
  const all = (pattern: RegExp) => disk.paths().filter((path) => pattern.test(path));
  const middle = (path: string) => ({
    path,
    atBytes: Math.floor(disk.file(path)!.sizeBytes / 2),
  });
  switch (file) {
    case "segment: a chunk":
    case "segment: a new chunk":
      return [findPiece(cluster, brick, grainBytes, (at) => at + 9000)];
    case "segment: a map record":
      return [findPiece(cluster, brick, 4 * KiB, (at) => at - 8)];
    case "segment: a batch header":
      return [findPiece(cluster, brick, 4 * KiB, (at, bytes) => headerBefore(bytes, at) + 24)];
    case "superblock: one copy":
      return [{ path: cluster.world.prng.pick(["superblock-a", "superblock-b"]), atBytes: 20 }];
    case "superblock: both copies":
      return all(/^superblock-/).map((path) => ({ path, atBytes: 20 }));
    case "Raft log":
      return all(/^raft\/log-/)
        .slice(-1)
        .map(middle);
    case "Raft term and vote: one copy":
      return [middle(cluster.world.prng.pick(["raft/state-a", "raft/state-b"]))];
    case "Raft term and vote: both copies":
      return all(/^raft\/state-/).map(middle);
    case "Raft tail":
      return all(/^raft\/tail$/).map(middle);
    case "list of peers":
      return all(/^control\/peers\.json$/).map(middle);
    case "sightings of peers":
      return all(/^control\/sightings\.json$/).map(middle);
    case "outboards":
      return [firstOutboard(cluster, brick)];
    default:
      throw new Error(`no bytes of ${file} are known`);
  }
}

/** The files of the brick's log, each up to its last written byte. */
export function usedLog(cluster: SimCluster, brick: BrickNumber): UsedFile[] {
  const { disk } = cluster.world.machine(brick);
  const paths = disk.paths().filter((path) => path.startsWith("log/"));
  return paths.flatMap((path) => {
    const file = disk.file(path)!;
    const bytes = file.read(0, file.sizeBytes);
    const zeros = Buffer.alloc(pageBytes);
    let endBytes = bytes.length;
    while (endBytes > 0 && bytes.subarray(endBytes - pageBytes, endBytes).equals(zeros)) {
      endBytes -= pageBytes;
    }
    return endBytes > pageBytes ? [{ path, endBytes }] : [];
  });
}

function firstOutboard(cluster: SimCluster, brick: BrickNumber): Target {
  const file = cluster.world.machine(brick).disk.file(outboardsPath)!;
  const atBytes = file.read(0, file.sizeBytes).findIndex((byte) => byte !== 0);
  assert(atBytes >= 0, `brick ${brick} has kept no outboard`);
  return { path: outboardsPath, atBytes };
}

/** Searches the brick's log for the data of a write of this size. */
function findPiece(
  cluster: SimCluster,
  brick: BrickNumber,
  pieceBytes: number,
  where: (atBytes: number, bytes: Buffer) => number,
): Target {
  const { disk } = cluster.world.machine(brick);
  const pieces = [...cluster.disk.grains.values()].filter(({ length }) => length === pieceBytes);
  // Skip the last two writes: damage there would look like a torn tail of the log.
  for (const data of pieces.slice(0, -2).reverse()) {
    for (const path of disk.paths().filter((name) => name.startsWith("log/"))) {
      const file = disk.file(path)!;
      const bytes = file.read(0, file.sizeBytes);
      const atBytes = bytes.indexOf(data.subarray(0, 512));
      if (atBytes >= 0) return { path, atBytes: where(atBytes, bytes) };
    }
  }
  throw new Error(`brick ${brick} holds no piece of ${pieceBytes} bytes`);
}

export function damageAt(
  cluster: SimCluster,
  brick: BrickNumber,
  target: Target,
  how: RestDamage,
): void {
  damageFile(cluster.world.machine(brick).disk, target, how, cluster.world.prng);
}

function damageFile(
  disk: SimDiskStore,
  { path, atBytes }: Target,
  how: RestDamage,
  prng: Prng,
): void {
  const file = disk.file(path)!;
  const page = atBytes - (atBytes % pageBytes);
  const lengthBytes = Math.min(pageBytes, file.sizeBytes - page);
  // A file with a single page gets zeros instead of another page's content.
  const otherPage = page >= pageBytes ? page - pageBytes : page + pageBytes;
  const other = Buffer.alloc(lengthBytes);
  file.read(otherPage, lengthBytes).copy(other);
  switch (how) {
    case "bit flip":
      file.flipBit(atBytes * 8 + 3);
      return;
    case "zeros":
      put(file, page, Buffer.alloc(lengthBytes));
      return;
    case "junk":
      put(file, page, prng.fill(Buffer.alloc(lengthBytes)));
      return;
    case "truncated":
      file.truncate(atBytes);
      file.endSync(file.beginSync());
      return;
    case "swapped": {
      const own = file.read(page, lengthBytes);
      put(file, page, other);
      if (otherPage < file.sizeBytes) put(file, otherPage, own);
      return;
    }
    case "misdirected write":
      put(file, page, other);
      return;
    case "EIO on read":
      disk.fault = (call, name, { from, to }) =>
        call === "read" && name === path && from < page + lengthBytes && to > page ? "EIO" : null;
  }
}

function put(file: SimFile, atBytes: number, bytes: Buffer): void {
  file.write(atBytes, [bytes]);
  file.endSync(file.beginSync());
}

/** The offset of the log batch that contains `atBytes`. */
function headerBefore(bytes: Buffer, atBytes: number): number {
  let page = atBytes - (atBytes % pageBytes);
  while (bytes.toString("latin1", page, page + 4) !== "ENDb") page -= pageBytes;
  return page;
}

/** Damages Raft's newest snapshot or all of them, and opens the files. */
export async function openWithDamagedSnapshot(how: RestDamage, which: "newest" | "both") {
  const clock = new SimClock();
  const failed = (error: unknown) => assert(false, String(error));
  const owner = { brick: 1, alive: true, frozenUntilMs: 0, failed };
  const prng = new Prng(11);
  const store = new SimDiskStore(prng);
  const run = async <T>(promise: Promise<T>): Promise<T> => {
    let settled = false;
    promise.then(
      () => (settled = true),
      () => (settled = true),
    );
    await clock.run({ until: () => settled, untilMs: clock.nowMs + 60_000 });
    return promise;
  };
  const open = async (onPersisted: (ticket: number) => void) => {
    const disk = store.mount(clock, owner, () => {});
    const onFailure = (reason: unknown) => assert(false, String(reason));
    const waitForSpace = () => Promise.reject(new Error("there is space"));
    const options = { disk, folder: "raft", onPersisted, onFailure, waitForSpace };
    const opened = await run(RaftStore.open(options));
    assert(opened.ok, "the store opens");
    return opened;
  };
  const script = new Script(prng);
  let persisted = 0;
  const first = await open((ticket) => {
    persisted = ticket;
  });
  const snapshots = () => store.paths().filter((path) => /snapshot-\d+$/.test(path));
  while (script.works.length < 100 || snapshots().length < 2) {
    first.store.persist(script.next());
    await clock.run({
      until: () => persisted === script.works.length,
      untilMs: clock.nowMs + 60_000,
    });
  }
  await run(first.store.close());
  const truth = script.model.load();
  for (const path of snapshots().slice(which === "newest" ? -1 : 0)) {
    damageFile(store, { path, atBytes: 30 }, how, prng);
  }
  const { loaded, report } = await open(() => {});
  return { loaded, report, wanted: truth.entries.at(-1)?.index ?? truth.snapshot?.index ?? 0 };
}
