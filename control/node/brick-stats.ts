import { z } from "zod";
import { troubleKinds } from "../../brick/backup/worker/store-troubles.ts";
import { type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import { isLasting } from "../../brick/cluster/placement/failure-domain.ts";
import { writableBytesOn } from "../../brick/cluster/placement/fill-weights.ts";
import type { KeyService } from "../../brick/crypt/key-service.ts";
import type { MapService } from "../../brick/map/map-service.ts";
import type { MirrorReport } from "../../brick/mirror/mirror-report.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import { reportedWorkersMax, type Workers } from "../../brick/platform/workers.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import type { LevelRange } from "../../brick/rpc/feature-level.ts";
import { messageBodyBytesMax } from "../../brick/rpc/frame.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { Store } from "../../brick/store/store.ts";
import type { CopyJob } from "../../brick/upkeep/copies/copy-job.ts";
import { copyStats } from "../../brick/upkeep/copies/copy-report.ts";
import type { Gc } from "../../brick/upkeep/gc/gc.ts";
import type { PastCount } from "../../brick/upkeep/gc/snapshot-space-walk.ts";
import type { Heal } from "../../brick/upkeep/repair/heal.ts";
import { addCounts, type CodeCounts, sumOfCounts } from "../../brick/upkeep/rewrite/code-counts.ts";
import { codeGoal } from "../../brick/upkeep/rewrite/code-goal.ts";
import type { Coder } from "../../brick/upkeep/rewrite/coder.ts";
import { workerReport } from "../api/resources/cluster-resources.ts";
import type { Backups } from "../backup/backups.ts";
import type { Control } from "../control.ts";
import { type SpaceHistory, usedByDay } from "../history/space-history.ts";
import { usualCopies } from "../state/bricks/free-space.ts";
import { type DiskReport, diskReports } from "./disk-report.ts";
import { type Installation, installedBuild } from "./installed-build.ts";
import { projectBytes } from "./project-space.ts";
import { type StartedJobs, startedJobsMax } from "./started-jobs.ts";

/** The most volumes that a report lists as missing their encryption keys. */
const keysNamedMax = 8;
/** The length of the lists in a report that had to be shortened. */
const shortListMax = 2048;
const keysFaultLengthMax = 256;
const count = z.number().min(0);

const mirrorReport: z.ZodType<MirrorReport> = z.object({
  id: z.string(),
  isConnected: z.boolean(),
  fault: z.string(),
  lagMs: z.number().nullable(),
  resync: z.object({ doneBytes: count, totalBytes: count, elapsedMs: count }).nullable(),
  queuedBytes: count,
  link: z.object({
    ...{ streamBytes: count, packets: count, packetsLost: count, blocksUnrepaired: count },
    ...{ bytesPerSecond: count, lossShare: count },
  }),
});

/** What a brick reports about itself for `endisk status`. */
const statsSchema = z.object({
  capacityBytes: count,
  /** By how much the capacity is below the given one, as the file system has no space for it. */
  lackingBytes: count,
  usedBytes: count,
  /** Absent from 1.0.0-rc.1. */
  usedByDay: usedByDay.optional(),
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
  stateHashes: z.array(z.object({ entryCount: count, hash: z.string() })),
  /** How many shards led by this brick may still have data on draining or lost bricks. */
  repairPending: count,
  /** How many shards led by this brick await a repair scan since a brick last left or was lost. */
  uncountedShards: count,
  /** Under-replicated extents that repair cannot fix until bricks return or have free space. */
  repairStuck: count,
  /** The bytes of further copies that an operator has asked for, and that no brick can take. */
  raiseBlockedBytes: count,
  /** The same for the copies that repair has to make. */
  repairBlockedBytes: count.optional(),
  /** All extents that are known to lack copies, also those whose bytes no scan has counted yet. */
  repairShort: count,
  /** For each draining or lost brick: the bytes already re-replicated, and the bytes left. */
  moves: z.array(z.object({ brick: count, doneBytes: count, leftBytes: count })),
  /** The copy rates of repair and of rebalancing. */
  repairBytesPerSecond: count,
  fillBytesPerSecond: count,
  /** The progress of each volume's pinned copy, in the shards led by this brick. */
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
  /** For volumes with a device class: the shards counted here, and where the copies lie. */
  classes: z
    .object({
      counted: z.array(count),
      branches: z.array(
        z.object({ branch: count, doneBytes: count, dueBytes: count, otherBytes: count }),
      ),
      bytesPerSecond: count,
    })
    .optional(),
  /** Present while flash sheds data to spinning disks. */
  shedBytesPerSecond: count.optional(),
  /** Corrupt chunks found since the brick started, and damaged ranges found in log replay. */
  corruptChunks: count,
  damagedRanges: count,
  /** Corrupt chunks that were replaced from another brick, and those still queued for that. */
  healedChunks: count,
  healingChunks: count,
  /** Some chunk is damaged here, and no good copy of it has been found yet. */
  chunksInDoubt: z.boolean(),
  /** For chunks that are under-replicated or have one copy: the sets of bricks that hold them. */
  thinHolders: z.array(z.array(count)),
  /** The bricks with data of volumes that want only one copy. */
  singleHolders: z.array(count),
  /** True while the log may lack acknowledged records that other replicas must restore. */
  logLoss: z.boolean(),
  /** The brick still searches for chunks that damage may have cost (`Refill`). */
  hasUnhealedDamage: z.literal(true).optional(),
  /**
   * The brick started from an older copy of its data, and cannot vote until a leader is elected.
   */
  awaitsElection: z.boolean(),
  /** The file system is full, even if the brick's capacity is not used up. */
  fileSystemFull: z.boolean(),
  /** What has run out there: a code of brick/platform/shortages.ts. */
  shortage: z.string().max(16).exactOptional(),
  /** Names of encrypted volumes whose keys this brick lacks. */
  keysLacking: z.array(z.string()).max(keysNamedMax),
  /** The Raft log's last entry. `isWhole` is true if no entry up to it is damaged. */
  raftLog: z.object({ lastTerm: count, lastIndex: count, isWhole: z.boolean() }),
  /** How long the brick has been without a lease. */
  unleasedMs: count,
  /** The uuids of volumes that have stalled commands on this brick. */
  stalledVolumes: z.array(z.string()),
  /** The health of the brick's disks. Absent if nothing checks it. */
  disks: diskReports.optional(),
  /** Why the brick's keys lie in its data folder, though they should have left it. */
  keysFault: z.string().max(keysFaultLengthMax).optional(),
  /** Its disk needs the recovery key on another machine, and it has shown that key to nobody. */
  isRecoveryKeyUnseen: z.boolean().optional(),
  /** The bricks that have made different chunks from one recipe of this brick's compaction. */
  disagreeingBricks: z.array(count).optional(),
  /** The process gets too little CPU time. */
  isStarved: z.boolean(),
  /** The running build, and the wall clock at the time of the report. */
  build: z.string().max(64),
  wallMs: count,
  /** The range of feature levels (cluster format versions) that the build supports. */
  levels: z.object({ oldest: count, newest: count }),
  /** The build that a restart would run. It is absent unless a package runs the brick. */
  installed: installedBuild.optional(),
  /** Something starts the brick again if it is asked to restart. */
  isRestartable: z.literal(true).optional(),
  /** The iSCSI sessions of the portal, and how many it takes. Absent while it is closed. */
  sessions: z.object({ count, max: count }).optional(),
  /** The memory budget of the process (0 means no limit), and its resident size. */
  memoryBytes: count,
  residentBytes: count,
  /** Pairs of a branch (one line of a volume's history) and its mapped bytes in shards led here. */
  mapped: z.array(z.tuple([count, z.number()])),
  /** How many shards `mapped` covers. `mappedGuesses` lists its entries that are only estimates. */
  mappedShards: count,
  mappedGuesses: z.array(count),
  /** Pairs of a project and the space that it uses in the shards led here. */
  projectBytes: z.array(z.tuple([z.string(), count])),
  /** Jobs that were started through this brick's API. The API layer validates their schema. */
  jobs: z.array(z.unknown()).max(8 * startedJobsMax),
  /** What is wrong with the stores of the repositories (by id) that this brick serves. */
  storeTroubles: z.array(
    z.object({ repository: z.string(), kind: z.enum(troubleKinds), text: z.string() }),
  ),
  /** The progress of the backups that this brick is running, by repository id and volume uuid. */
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
  /** The progress of the restores that read from this brick's repositories, by volume uuid. */
  restores: z.array(z.object({ uuid: z.string(), doneBytes: count, totalBytes: count })).optional(),
  workers: z.array(workerReport).max(reportedWorkersMax),
  /** The mirrors that this brick serves. */
  mirrors: z.array(mirrorReport),
  /** The UDP receive buffer of the site port, or 0 if that port is closed. */
  siteBufferBytes: count,
  /** Erasure coding in the shards led here. The fields of a branch are those of `CodeCounts`. */
  coding: z.object({
    /** The settings (`codeGoal`), and the shards that have been counted with them. */
    goal: z.string(),
    shards: z.array(count),
    bytesPerSecond: count,
    branches: z.array(
      z.object({
        ...{ branch: count, codedBytes: count, waitingBytes: count, dueBytes: count },
        ...{ dataBytes: count, storedBytes: count },
      }),
    ),
  }),
  /** The space that snapshots and recovery points hold in the shards that this brick leads. */
  past: z.object({
    shards: z.array(count),
    /** Only the largest branches are listed, and without `snapshotBytes`. */
    isShortened: z.literal(true).optional(),
    branches: z.array(
      z.object({
        branch: count,
        bytes: count,
        recoveryPointBytes: count,
        /** A generation, and the bytes that only its snapshot reads. */
        snapshotBytes: z.array(z.tuple([count, count])),
      }),
    ),
  }),
});
export type BrickStats = z.infer<typeof statsSchema>;

/** Asks for a brick's statistics, for `endisk status`. */
export const brickStatsMessage = message({
  type: 6,
  level: 1,
  request: json(z.object({})),
  reply: json(statsSchema),
  timeoutMs: 1500,
});

/** The parts of a brick that supply its statistics. */
/** The files with a brick's keys. The statistics explain the fields. */
export interface KeyFiles {
  readonly fault: string | null;
  readonly isRecoveryKeyUnseen: boolean;
  noteRecoveryKeyShown(secret: Buffer): void;
}

interface StatsSources {
  readonly jobs: StartedJobs;
  readonly history: { readonly space: Pick<SpaceHistory, "days"> };
  readonly number: BrickNumber;
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly store: Store;
  readonly map: MapService;
  readonly repair: CopyJob;
  readonly heal: Pick<Heal, "counters" | "queuedCount">;
  readonly refill: { readonly hasUnhealedDamage: boolean };
  readonly lossCheck: { readonly isSuspicious: boolean };
  readonly volumes: { stalledVolumes(nowMs: number): string[] };
  readonly compactor: { readonly disagreeingBricks: number[] };
  readonly coder: Pick<Coder, "progress">;
  readonly gc: Pick<Gc, "dataBytes" | "guessedBranches" | "pastSpace">;
  readonly control: Control;
  readonly keys: KeyService;
  readonly backups: Pick<Backups, "reports" | "troubles" | "reads">;
  readonly mirrors: { reports(): MirrorReport[] };
  readonly sites: { readonly network: { readonly receiveBufferBytes: number } };
  readonly loopDelay: { readonly isStarved: boolean };
  readonly levels: LevelRange;
  readonly build: string;
  readonly installation: Installation | undefined;
  readonly sessions?: () => BrickStats["sessions"];
  readonly keyFiles?: KeyFiles;
  disks(): DiskReport[] | undefined;
  readonly memory: { readonly budgetBytes: number; residentBytes(): number };
}

export function brickStats(node: StatsSources): BrickStats {
  const { full: _full, ...space } = node.store.gauge.shownSpace();
  const { dedupHits, dedupBytes } = node.store.counters;
  const { inlineDedupHits, inlineDedupBytes } = node.map.counters;
  const self = node.number;
  const nowMs = node.platform.clock.nowMs();
  const state = node.control.state();
  const { shards, projects } = state;
  const past = node.gc.pastSpace();
  const { oldest, newest } = node.levels;
  return {
    ...space,
    usedByDay: node.history.space.days,
    lackingBytes: node.store.gauge.capacity.offeredBytes - space.capacityBytes,
    dedupHits: dedupHits + inlineDedupHits,
    dedupBytes: dedupBytes + inlineDedupBytes,
    shardsLed: shards.filter((shard) => shard.primary === self).length,
    shardsMember: shards.filter((shard) => shard.members.includes(self)).length,
    shardsCandidate: shards.filter((shard) => shard.candidates.includes(self)).length,
    stateVersion: node.control.state().version,
    stateHashes: node.control.recentStates.hashes(),
    ...copyStats(node.repair, state),
    corruptChunks: node.store.counters.corruptChunks,
    damagedRanges: node.store.counters.damagedRanges,
    healedChunks: node.heal.counters.healedChunks,
    healingChunks: node.heal.queuedCount,
    chunksInDoubt: node.heal.queuedCount > 0 || node.lossCheck.isSuspicious,
    awaitsElection:
      node.control.term() > 0 && node.control.term() === node.store.superblock.lineage.termFloor,
    logLoss: node.store.damaged,
    ...(node.refill.hasUnhealedDamage && { hasUnhealedDamage: true as const }),
    fileSystemFull: node.store.isFileSystemFull,
    ...(node.store.shortage !== null && { shortage: node.store.shortage }),
    keysLacking: node.keys.lackingVolumes.slice(0, keysNamedMax).map(({ name }) => name),
    raftLog: node.control.logEnd(),
    unleasedMs: node.control.unleasedMs(nowMs),
    stalledVolumes: node.volumes.stalledVolumes(nowMs),
    isStarved: node.loopDelay.isStarved,
    disagreeingBricks: node.compactor.disagreeingBricks,
    disks: node.disks(),
    keysFault: node.keyFiles?.fault?.slice(0, keysFaultLengthMax),
    isRecoveryKeyUnseen: node.keyFiles?.isRecoveryKeyUnseen,
    build: node.build,
    levels: { oldest, newest },
    installed: node.installation?.build(),
    isRestartable: node.installation && true,
    sessions: node.sessions?.(),
    memoryBytes: node.memory.budgetBytes,
    residentBytes: node.memory.residentBytes(),
    wallMs: Math.max(0, node.platform.clock.wallMs()),
    mapped: [...node.gc.dataBytes()],
    mappedShards: [...node.map.replicas()].filter(({ role }) => role.is === "primary").length,
    mappedGuesses: node.gc.guessedBranches(),
    projectBytes:
      Object.keys(projects).length === 0
        ? []
        : projectBytes(state, node.map.mappedBytes(), past.branches),
    jobs: node.jobs.list(),
    storeTroubles: node.backups.troubles,
    backups: [...node.backups.reports],
    restores: node.backups.reads.restores,
    workers: node.workers.reports(),
    mirrors: node.mirrors.reports(),
    siteBufferBytes: node.sites.network.receiveBufferBytes,
    coding: node.coder.progress(),
    past: pastStats(past),
  };
}

function pastStats({ shards, branches }: PastCount): BrickStats["past"] {
  const counted = [...branches].map(([branch, { bytes, recoveryPointBytes, snapshotBytes }]) => {
    return { branch, bytes, recoveryPointBytes, snapshotBytes: [...snapshotBytes] };
  });
  return { shards: [...shards], branches: counted };
}

export function serveStats(node: StatsSources): void {
  node.calls.handle(brickStatsMessage, (_request, reply) => {
    reply(shortenedToFit(brickStats(node)));
  });
}

/**
 * With thousands of volumes a report outgrows a message, and the brick would seem silent. So it
 * leaves out figures of single volumes, which then show as not counted.
 */
export function shortenedToFit(stats: BrickStats): BrickStats {
  const fits = (it: BrickStats) => Buffer.byteLength(JSON.stringify(it)) <= messageBodyBytesMax;
  if (fits(stats)) return stats;
  const branches = stats.past.branches
    .toSorted((a, b) => b.bytes - a.bytes)
    .slice(0, shortListMax)
    .map((branch) => ({ ...branch, snapshotBytes: [] }));
  const shorter: BrickStats = { ...stats, past: { ...stats.past, branches, isShortened: true } };
  if (fits(shorter)) return shorter;
  return {
    ...shorter,
    coding: { ...stats.coding, shards: [], branches: [] },
    pins: [],
    classes: undefined,
    stalledVolumes: stats.stalledVolumes.slice(0, shortListMax),
  };
}

/** Resolves to null if the brick does not answer. */
export function askStats(calls: Calls, brick: BrickNumber): Promise<BrickStats | null> {
  return calls.request(brick, brickStatsMessage, {});
}

/**
 * Queries all reachable bricks in parallel. The result omits bricks that do not answer. A brick
 * that comes up meanwhile is asked too, or it would be reported as silent. None is asked twice.
 */
export async function askAllStats(
  calls: Calls,
  state: () => ClusterState,
): Promise<Map<BrickNumber, BrickStats>> {
  const asked = new Set<BrickNumber>();
  const stats = new Map<BrickNumber, BrickStats>();
  for (;;) {
    const due = Object.values(state().bricks).filter(
      (brick) => isReachable(brick) && !asked.has(brick.number),
    );
    if (due.length === 0) return stats;
    const answers = await Promise.all(
      due.map(async ({ number }) => [number, await askStats(calls, number)] as const),
    );
    for (const [number, answer] of answers) {
      asked.add(number);
      if (answer !== null) stats.set(number, answer);
    }
  }
}

/**
 * Whether the reports give the mapped bytes of a branch (one line of a volume's history). Right
 * after a start they do not: shards have no primary, and clones are not counted yet.
 */
export function isMappedKnown(
  { shards }: ClusterState,
  stats: ReadonlyMap<number, BrickStats>,
  branch: number,
): boolean {
  const all = [...stats.values()];
  const counted = all.reduce((sum, report) => sum + report.mappedShards, 0);
  return counted >= shards.length && !all.some((report) => report.mappedGuesses.includes(branch));
}

/** Whether some primary knows of chunks with too few copies. */
export function areCopiesMissing(stats: ReadonlyMap<number, BrickStats>): boolean {
  return [...stats.values()].some(({ repairShort }) => repairShort > 0);
}

/** The free space of the answering bricks that take data: no spares, and none that are leaving. */
function freeBytesByBrick(
  state: ClusterState,
  stats: ReadonlyMap<number, BrickStats>,
): Map<number, number> {
  const taking = Object.values(state.bricks).filter((it) => isLasting(it) && stats.has(it.number));
  return new Map(taking.map(({ number }) => [number, stats.get(number)!.freeBytes]));
}

/** The copies that a write gets now: no more than there are answering bricks that take data. */
export function copiesWritable(
  state: ClusterState,
  stats: ReadonlyMap<number, BrickStats>,
  copies: number,
): number {
  return Math.min(copies, freeBytesByBrick(state, stats).size);
}

/** How many bytes hosts can still write with `copies` copies, on the bricks that answered. */
export function writableBytesBy(
  state: ClusterState,
  stats: ReadonlyMap<number, BrickStats>,
  copies: number,
): number {
  return writableBytesOn(state, freeBytesByBrick(state, stats), copies);
}

/** The free space that new data can use: each copy needs a brick that has space for it. */
export function usableFreeBytes(
  state: ClusterState,
  stats: ReadonlyMap<number, BrickStats>,
): number {
  const copies = copiesWritable(state, stats, usualCopies(Object.values(state.volumes)));
  return copies * writableBytesBy(state, stats, copies);
}

/** Sums the mapped bytes over all bricks, by branch (one line of a volume's history). */
export function mappedBytes(stats: ReadonlyMap<number, BrickStats>): Map<number, number> {
  const mapped = new Map<number, number>();
  for (const report of stats.values()) {
    for (const [branch, bytes] of report.mapped) {
      mapped.set(branch, (mapped.get(branch) ?? 0) + bytes);
    }
  }
  return mapped;
}

/**
 * Sums the counts of erasure coding over all bricks, by branch. They are complete if every shard
 * has been counted with the settings of `state`. A branch without `dueBytes` is then converted.
 */
export function codeCounts(
  state: ClusterState,
  stats: ReadonlyMap<number, Pick<BrickStats, "coding">>,
) {
  const all = [...stats.values()].map(({ coding }) => coding);
  const branches = new Map<number, CodeCounts>();
  for (const counts of all.flatMap((coding) => coding.branches)) {
    addCounts(branches, counts.branch, counts);
  }
  const shards = new Set(
    all.flatMap(({ goal, shards }) => (goal === codeGoal(state).fingerprint ? shards : [])),
  );
  const bytesPerSecond = all.reduce((sum, coding) => sum + coding.bytesPerSecond, 0);
  const allDueBytes = sumOfCounts(branches.values()).dueBytes;
  return { branches, isComplete: shards.size >= state.shards.length, bytesPerSecond, allDueBytes };
}
