import { z } from "zod";
import { type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import { writableBytesOn } from "../../brick/cluster/fill-weights.ts";
import type { KeyService } from "../../brick/crypt/key-service.ts";
import type { Host } from "../../brick/host/host.ts";
import type { MapService } from "../../brick/map/map-service.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import type { LevelRange } from "../../brick/rpc/feature-level.ts";
import { messageType } from "../../brick/rpc/message-types.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { Store } from "../../brick/store/store.ts";
import type { Gc } from "../../brick/upkeep/gc/gc.ts";
import type { PastCount } from "../../brick/upkeep/gc/past-space-walk.ts";
import type { PinnedCopies } from "../../brick/upkeep/pin/pinned-copies.ts";
import type { Heal } from "../../brick/upkeep/repair/heal.ts";
import type { Repair } from "../../brick/upkeep/repair/repair.ts";
import type { Backups } from "../backup/backups.ts";
import type { Control } from "../control.ts";

/** At most this many volumes with missing keys are named. */
const keysNamedMax = 8;
const count = z.number().min(0);

/** What a brick reports about itself for `endisk status`; sent as JSON. */
const statsSchema = z.object({
  version: z.literal(1),
  capacityBytes: count,
  usedBytes: count,
  freeBytes: count,
  reserveBytes: z.number(),
  overheadBytes: count,
  reclaimableBytes: count,
  hiddenBytes: count,
  chunkCount: count,
  chunkBytes: count,
  dedupHits: count,
  dedupBytes: count,
  shardsLed: count,
  shardsMember: count,
  shardsCandidate: count,
  /** Version of the cluster state on which the report is based. */
  stateVersion: count,
  /** Shards led here that may still need chunks from leaving bricks. */
  repairPending: count,
  /** Shards led here whose missing copies were not counted since a brick last left or was lost. */
  uncountedShards: count,
  /** Extents short of copies that cannot be made until bricks return or have more space. */
  repairStuck: count,
  /** For each leaving brick, the bytes that were copied to others, and those still to be copied. */
  moves: z.array(z.object({ brick: count, doneBytes: count, leftBytes: count })),
  /** The speed of these copies, and of those to growing bricks. */
  repairBytesPerSecond: count,
  fillBytesPerSecond: count,
  /** For each volume, how much of it its pinned brick has, as far as the shards led here tell. */
  pins: z.array(
    z.object({
      volume: z.string(),
      doneBytes: count,
      leftBytes: count,
      counted: z.array(count),
      complete: z.array(count),
    }),
  ),
  pinBytesPerSecond: count,
  /** Damaged chunks found since the start, and damaged places found when the log was replayed. */
  corruptChunks: count,
  damagedRanges: count,
  /** Chunks that were replaced by a copy from another brick, and those that wait for that. */
  healedChunks: count,
  healingChunks: count,
  /** Some chunk is damaged here, and no good copy of it has been found yet. */
  chunksInDoubt: z.boolean(),
  /** Sets of bricks that alone hold some chunk with too few copies, or a single one. */
  thinHolders: z.array(z.array(count)),
  /** The log may lack acknowledged records, until other replicas have restored them. */
  logLoss: z.boolean(),
  /** It was an older copy, and does not vote until the other voters have elected a leader. */
  awaitsElection: z.boolean(),
  /** The file system is full, even if the brick's capacity is not used up. */
  fileSystemFull: z.boolean(),
  /** Encrypted volumes whose keys are missing here. */
  keysLacking: z.array(z.string()).max(keysNamedMax),
  /** The last entry of the Raft log, and whether none before it is damaged. */
  raftLog: z.object({ lastTerm: count, lastIndex: count, isWhole: z.boolean() }),
  /** For how long the brick has been without a lease. */
  unleasedMs: count,
  /** The uuids of volumes whose commands wait for long here. */
  stalledVolumes: z.array(z.string()),
  /** The process gets too little processor time. */
  isStarved: z.boolean(),
  /** The running build, and the wall clock at the time of the report. */
  build: z.string().max(64),
  wallMs: count,
  /** Feature levels that the build supports. */
  levels: z.object({ oldest: count, newest: count }),
  /** Memory budget of the process (0: no limit) and its present use. */
  memoryBytes: count,
  residentBytes: count,
  /** Bytes with data by branch, in the shards led here. */
  mapped: z.array(z.tuple([count, z.number()])),
  /** How many shards these are, and the branches of which `mapped` is only a guess yet. */
  mappedShards: count,
  mappedGuesses: z.array(count),
  /** How far the backup runs are that this brick carries out, by repository id and volume. */
  backups: z.array(
    z.object({
      repository: z.string(),
      uuid: z.string(),
      sentBytes: count,
      progress: z.object({
        doneBytes: count,
        totalBytes: count,
        bytesPerSecond: count,
        leftMs: count,
      }),
    }),
  ),
  /** What the past of volumes takes in these shards, by branch (past-space.ts). */
  past: z.object({
    shards: z.array(count),
    branches: z.array(
      z.object({
        branch: count,
        bytes: count,
        recoveryPointBytes: count,
        /** By generation. */
        snapshotBytes: z.array(z.tuple([count, count])),
      }),
    ),
  }),
});
export type BrickStats = Omit<z.infer<typeof statsSchema>, "version">;

const statsTimeoutMs = 1500;

/** Parts of the brick that supply the numbers. */
interface StatsSources {
  readonly number: BrickNumber;
  readonly host: Host;
  readonly calls: Calls;
  readonly store: Store;
  readonly map: MapService;
  readonly repair: Repair;
  readonly heal: Pick<Heal, "counters" | "queuedCount">;
  readonly audit: { readonly isSuspicious: boolean };
  readonly volumes: { stalledVolumes(nowMs: number): string[] };
  readonly pins: PinnedCopies;
  readonly gc: Pick<Gc, "dataBytes" | "guessedBranches" | "pastSpace">;
  readonly control: Control;
  readonly keys: KeyService;
  readonly backups: Pick<Backups, "reports">;
  readonly loopDelay: { readonly isStarved: boolean };
  readonly levels: LevelRange;
  readonly build: string;
  readonly memory: { readonly budgetBytes: number; residentBytes(): number };
}

export function brickStats(node: StatsSources): BrickStats {
  const { full: _full, ...space } = node.store.space();
  const { dedupHits, dedupBytes } = node.store.counters;
  const { inlineDedupHits, inlineDedupBytes } = node.map.counters;
  const repair = node.repair.progress();
  const self = node.number;
  const nowMs = node.host.clock.nowMs();
  const { shards } = node.control.state();
  const { oldest, newest } = node.levels;
  return {
    ...space,
    dedupHits: dedupHits + inlineDedupHits,
    dedupBytes: dedupBytes + inlineDedupBytes,
    shardsLed: shards.filter((shard) => shard.primary === self).length,
    shardsMember: shards.filter((shard) => shard.members.includes(self)).length,
    shardsCandidate: shards.filter((shard) => shard.candidates.includes(self)).length,
    stateVersion: node.control.state().version,
    repairPending: node.repair.pendingShards().length,
    uncountedShards: repair.uncounted,
    repairStuck: repair.stuck,
    moves: [...repair.moves],
    repairBytesPerSecond: repair.bytesPerSecond,
    fillBytesPerSecond: repair.fillBytesPerSecond,
    pins: node.pins.progress().map((pin) => {
      return { ...pin, counted: [...pin.counted], complete: [...pin.complete] };
    }),
    pinBytesPerSecond: node.pins.bytesPerSecond(),
    corruptChunks: node.store.counters.corruptChunks,
    damagedRanges: node.store.counters.damagedRanges,
    healedChunks: node.heal.counters.healedChunks,
    healingChunks: node.heal.queuedCount,
    chunksInDoubt: node.heal.queuedCount > 0 || node.audit.isSuspicious,
    thinHolders: repair.thinHolders.map((holders) => [...holders]),
    awaitsElection:
      node.control.term() > 0 && node.control.term() === node.store.superblock.lineage.termFloor,
    logLoss: node.store.cut || node.store.damaged,
    fileSystemFull: node.store.isFileSystemFull,
    keysLacking: node.keys.lackingVolumes.slice(0, keysNamedMax).map(({ name }) => name),
    raftLog: node.control.logEnd(),
    unleasedMs: node.control.unleasedMs(nowMs),
    stalledVolumes: node.volumes.stalledVolumes(nowMs),
    isStarved: node.loopDelay.isStarved,
    build: node.build,
    levels: { oldest, newest },
    memoryBytes: node.memory.budgetBytes,
    residentBytes: node.memory.residentBytes(),
    wallMs: Math.max(0, node.host.clock.wallMs()),
    mapped: [...node.gc.dataBytes()],
    mappedShards: [...node.map.replicas()].filter(({ role }) => role.is === "primary").length,
    mappedGuesses: node.gc.guessedBranches(),
    backups: [...node.backups.reports],
    past: pastStats(node.gc.pastSpace()),
  };
}

function pastStats({ shards, branches }: PastCount): BrickStats["past"] {
  const counted = [...branches].map(([branch, { bytes, recoveryPointBytes, snapshotBytes }]) => {
    return { branch, bytes, recoveryPointBytes, snapshotBytes: [...snapshotBytes] };
  });
  return { shards: [...shards], branches: counted };
}

export function serveStats(node: StatsSources): void {
  node.calls.serve(messageType.brickStats, (_from, _body, reply) => {
    reply([Buffer.from(JSON.stringify({ version: 1, ...brickStats(node) }))]);
  });
}

/** Resolves to null if the brick does not answer. */
export function askStats(calls: Calls, brick: BrickNumber): Promise<BrickStats | null> {
  return new Promise((resolve) => {
    calls.call(brick, messageType.brickStats, [], statsTimeoutMs, (reply) => {
      resolve(reply.ok ? decodeStats(reply.body) : null);
    });
  });
}

/** Asks every reachable brick at once; those that do not answer are missing from the result. */
export async function askAllStats(
  calls: Calls,
  { bricks }: ClusterState,
): Promise<Map<BrickNumber, BrickStats>> {
  const reachable = Object.values(bricks).filter((brick) => isReachable(brick));
  const answers = await Promise.all(
    reachable.map(async ({ number }) => [number, await askStats(calls, number)] as const),
  );
  const stats = new Map<BrickNumber, BrickStats>();
  for (const [number, answer] of answers) if (answer !== null) stats.set(number, answer);
  return stats;
}

function decodeStats(body: Buffer): BrickStats | null {
  try {
    const parsed = statsSchema.safeParse(JSON.parse(body.toString("utf8")));
    return parsed.success ? parsed.data : null;
  } catch {
    return null;
  }
}

/**
 * Whether the reports tell how much data the branch has. Right after a start they do not: shards
 * have no primary yet, and the data of clones are still to be counted.
 */
export function isMappedKnown(
  { shards }: ClusterState,
  stats: ReadonlyMap<number, BrickStats>,
  branch: number,
): boolean {
  const all = [...stats.values()];
  const counted = all.reduce((sum, one) => sum + one.mappedShards, 0);
  return counted >= shards.length && !all.some((one) => one.mappedGuesses.includes(branch));
}

/** The bytes that hosts can still write in so many copies, on the bricks that have answered. */
export function writableBytesBy(
  state: ClusterState,
  stats: ReadonlyMap<number, BrickStats>,
  copies: number,
): number {
  const free = new Map([...stats].map(([number, { freeBytes }]) => [number, freeBytes]));
  return writableBytesOn(state, free, copies);
}

/** Mapped bytes by branch. */
export function mappedBytes(stats: ReadonlyMap<number, BrickStats>): Map<number, number> {
  const mapped = new Map<number, number>();
  for (const one of stats.values()) {
    for (const [branch, bytes] of one.mapped) {
      mapped.set(branch, (mapped.get(branch) ?? 0) + bytes);
    }
  }
  return mapped;
}
