import assert from "node:assert/strict";
import { ChunkCache } from "../../../brick/chunk/chunk-cache.ts";
import { chunkKey } from "../../../brick/chunk/key.ts";
import type { VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { VolumeCipher } from "../../../brick/crypt/volume-cipher.ts";
import { dataKeyBytes, Xts } from "../../../brick/crypt/xts.ts";
import { StageTimes } from "../../../brick/metrics/stage-times.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { BrickLatency } from "../../../brick/volume/chunks/brick-latency.ts";
import type { ChunkContext } from "../../../brick/volume/chunks/chunk-context.ts";
import { ChunkReader } from "../../../brick/volume/chunks/chunk-reader.ts";
import { ChunkWriter } from "../../../brick/volume/chunks/chunk-writer.ts";
import { SliceReader } from "../../../brick/volume/chunks/slice-reader.ts";
import type { GatewayDeps } from "../../../brick/volume/gateway/attached-volume.ts";
import { Gateway } from "../../../brick/volume/gateway/gateway.ts";
import { ReadAheadBudget } from "../../../brick/volume/gateway/read-ahead-budget.ts";
import { ProjectThrottles } from "../../../brick/volume/limits/project-throttles.ts";
import { type VolumeOptions, volumeOptionsDefault } from "../../../brick/volume/options.ts";
import { WriteRounds } from "../../../brick/volume/rounds/write-rounds.ts";
import { SlowCommands } from "../../../brick/volume/slow-commands.ts";
import { VolumeStats } from "../../../brick/volume/stats.ts";
import type { VolumeRead } from "../../../brick/volume/volume.ts";
import { FakeCluster } from "./fake-cluster.ts";

/** Returns the volume's cipher. Each key id has a fixed test key, which every gateway knows. */
function cipherOf({ keyDomain }: VolumeRecord): VolumeCipher | null {
  if (keyDomain === undefined) return null;
  const key = new Prng(keyDomain).fill(Buffer.alloc(dataKeyBytes));
  return new VolumeCipher(keyDomain, new Xts(key));
}

/** A test fixture: one gateway on a fake cluster, with the events that the gateway reported. */
export interface Bench {
  cluster: FakeCluster;
  gateway: Gateway;
  stats: VolumeStats;
  health: BrickLatency;
  lease: { valid: boolean };
  fencedEpochs: number[];
}

export function makeBench(
  cluster: FakeCluster,
  options: Partial<VolumeOptions> = {},
  epoch = 1,
  self = 1,
  name = "disk",
): Bench {
  const all = { ...volumeOptionsDefault, ...options };
  const lease = { valid: true };
  const fencedEpochs: number[] = [];
  const { platform, calls } = cluster.brick(self);
  const stats = new VolumeStats(new StageTimes(platform.clock));
  const context: ChunkContext = {
    platform,
    calls,
    self,
    options: all,
    stats,
    hooks: { answered: () => {} },
    health: new BrickLatency(all.hedgeMs),
    state: () => cluster.state,
  };
  const writer = new ChunkWriter(context);
  const chunks = new ChunkCache(all.chunkCacheBytes);
  const readAheadBudget = new ReadAheadBudget(all.readAheadBytes);
  const parts: GatewayDeps = {
    context,
    chunks,
    readAheadBudget,
    reader: new ChunkReader(context),
    slices: new SliceReader(context, chunks, cluster.brick(self)),
    writer,
    projectThrottles: new ProjectThrottles(platform.clock, self),
    slow: new SlowCommands(platform),
    lateReplicas: () => [],
    rounds: new WriteRounds({ ...context, clock: platform.clock, slowFlushMs: () => 0 }),
    leaseValid: () => lease.valid,
    cipherOf,
    fenced: (fencedEpoch) => fencedEpochs.push(fencedEpoch),
    restore: () => assert.fail("no volume here is made from a backup"),
    mirrorGateOf: () => null,
    attachedHere: () => undefined,
    readElsewhere: () => assert.fail("no volume here is made from a backup"),
  };
  const gateway = new Gateway(parts, cluster.state.volumes[name]!, epoch);
  cluster.onState.add(() => {
    gateway.attached.onState(cluster.state.volumes[name]!);
  });
  return { cluster, gateway, stats, health: context.health, lease, fencedEpochs };
}

export function makeCluster(seed: number, volume = {}, bricks = 4): FakeCluster {
  return new FakeCluster({ seed, bricks, shards: 5, volume });
}

export function bytesOf(result: VolumeRead): Buffer {
  if (!result.ok) assert.fail(JSON.stringify(result.fault));
  return Buffer.concat(result.buffers);
}

/** Options without a chunk cache, and with short deadlines. */
export const uncached = { chunkCacheBytes: 0, operationDeadlineMs: 2000, chunkTimeoutMs: 300 };

export async function write(bench: Bench, offsetBytes: number, bytes: Buffer) {
  return bench.cluster.time.until(bench.gateway.write(offsetBytes, [bytes]));
}

export async function read(bench: Bench, offsetBytes: number, lengthBytes: number) {
  return bench.cluster.time.until(bench.gateway.read(offsetBytes, lengthBytes));
}

export function holdersOf(bench: Bench, bytes: Buffer): number[] {
  const name = chunkKey(bytes).toString("hex");
  return [...bench.cluster.bricks.values()]
    .filter((brick) => brick.chunks.has(name))
    .map((brick) => brick.number);
}
