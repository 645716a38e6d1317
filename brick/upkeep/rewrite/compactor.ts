import { isPastBranch, ownBranch, pastBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { ClusterDebt } from "../../cluster/placement/debt.ts";
import { hiddenShareOf, isAnyBrickTight, obeysReleases } from "../../cluster/space/brick-space.ts";
import { changesForm } from "../../cluster/volume-codes.ts";
import { preservedWith } from "../../map/replica/grain-records.ts";
import type { ReplacedRecord, Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { debtOfRecord, mappedInRecord } from "../../map/table/grain-splice.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import { grainBytes, KiB, MiB, sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import { type MapWalk, type Page, runTasks, type WalkOf } from "../walk/map-walk.ts";
import { ChunkMaker } from "./chunk-maker.ts";
import { compactionOrder } from "./compaction-place.ts";
import {
  allowDegradedWrites,
  areReleasable,
  askSharing,
  type CompactionPlan,
  hasSlackFor,
  isDegraded,
  planCompaction,
  redundancyNow,
} from "./compaction-plan.ts";
import { type CompactionNeed, CompactionWalk } from "./compaction-walk.ts";
import { GrainRewriter, type RewriterDeps } from "./grain-rewriter.ts";
import type { RewriteTask } from "./new-chunks.ts";
import { type RewriteOptions, rewriteOptionsDefault } from "./rewrite-options.ts";
import { sourcesOf } from "./rewrite-plan.ts";
import { readRecords } from "./rewrite-records.ts";

/**
 * Small overwrites scatter a grain over many chunks, and hide parts of large ones. The compactor
 * packs such grains again, in the shards that this brick leads (docs/internals/space.md). The
 * map is its only persistent state, so a new primary finds the remaining work.
 */

/** A batch shares its messages, disk reads and flushes. */
const batchBytesMax = 1 * MiB;
/** Hosts' commits queue behind a batch, so an even trickle costs them less than bursts. */
const batchBytesMin = 256 * KiB;
/** The old chunks are in memory too, and may be mostly hidden. */
const batchSourceBytesMax = 4 * MiB;
const batchGrainsMax = 32;
const batchesMax = 4;
/** The bytes in flight grow with the share by which the debt exceeds its budget, up to this. */
const fullPaceExcess = 0.16;
/** On small bricks a page can hold much of the debt. Its rest is passed below this excess. */
const excessMin = 0.9;
/** Batches in flight are also capped at the bytes that the throttle admits in this time. */
const inFlightSeconds = 0.5;
/** Where all grains have the mean debt, a count that is slightly off must not exclude them all. */
const meanMargin = 0.95;
const debtShareMax = 1 / 2;
/** How long the totals are cached, because the store reads them for every chunk. */
const countLastsMs = 100;
/** A gap of this length between hosts' commands is idle time, as is a shard that is not written. */
const quietMsMin = 250;
const unwrittenMsMin = 30_000;

interface CompactorDeps extends RewriterDeps {
  readonly store: Store;
  readonly walk: MapWalk;
  readonly share: TimeShare;
  /** Whether repair has chunks to copy now. It goes first, unless space is short. */
  isRepairing(): boolean;
  /** The epoch of this brick's last sweep. Rounds drop snapshots' records and restore owners. */
  sweptEpoch(): number;
  readonly options?: Partial<RewriteOptions>;
}

interface Totals extends CompactionNeed {
  readonly state: ClusterState;
  readonly cluster: ClusterDebt;
  readonly debtBytes: number;
  readonly hiddenBytes: number;
  readonly keptBytes: number;
  readonly excess: number;
}

/** `review`: debt is within its budget. `awaited`: it is not, and some brick is short of space. */
type Mode = "review" | "pressed" | "awaited";

interface Compaction extends RewriteTask {
  readonly plan: CompactionPlan;
  readonly lastOp: number;
  /** Some of the data would have fewer copies than before, until bricks return. */
  readonly isDegrading: boolean;
}

export class Compactor {
  readonly #deps: CompactorDeps;
  readonly #rewriter: GrainRewriter;
  readonly #maker: ChunkMaker;
  readonly #branches = new Branches();
  readonly #walkOf: WalkOf<CompactionWalk>;
  #totals: Totals | null = null;
  #totalsUntilMs = 0;

  constructor(deps: CompactorDeps) {
    this.#deps = deps;
    this.#rewriter = new GrainRewriter(deps, "upkeep");
    this.#maker = new ChunkMaker(deps);
    const { compactAfterMs } = { ...rewriteOptionsDefault, ...deps.options };
    this.#walkOf = deps.walk.add("compaction", {
      newWalk: ({ metadata }) =>
        new CompactionWalk(this.#nowMs(), metadata.lastOp, compactAfterMs, () => this.totals),
      goalOf: () => "",
      mayRun: isLeadConfirmed,
      visit: (page) => this.#visit(page),
      urgency: () => (this.totals.isPressed ? 1 : deps.share.usualUrgency),
    });
    deps.map.onCommit.push((replica, { op }) =>
      this.#walkOf(replica)?.ages.noteCommit(this.#nowMs(), op),
    );
    deps.map.onReplaced.push((replica, record) => this.#noteReplaced(replica, record));
  }

  get counters() {
    return this.#rewriter.counters;
  }

  get disagreeingBricks() {
    return this.#rewriter.disagreeingBricks;
  }

  /** The debt of this primary's shards, over all copies, and what follows from it. */
  get totals(): Totals {
    const last = this.#totals;
    const atMs = this.#nowMs();
    if (last !== null && atMs < this.#totalsUntilMs) return last;
    this.#totalsUntilMs = atMs + countLastsMs;
    const { map, self, walk } = this.#deps;
    const state = this.#deps.state();
    const cluster =
      last?.state.bricks === state.bricks ? last.cluster : new ClusterDebt(state, self);
    const walks = map.led().map((replica) => this.#walkOf(replica)!);
    const sum = (part: "bytes" | "hiddenBytes") =>
      walks.reduce(
        (bytes, { total, pass, isRunning }) =>
          bytes + Math.max(0, total[part], isRunning ? pass.found[part] : 0),
        0,
      );
    const debtBytes = sum("bytes");
    const excess = cluster.excess(debtBytes);
    const ready = Object.values(state.bricks).map((brick) => obeysReleases(brick) || brick.status);
    const space = [cluster.isShort, cluster.areWritesThrottled, hasSlackFor(state, 2)];
    const news = `${this.#deps.sweptEpoch()} ${space} ${this.#deps.isRepairing()} ${ready}`;
    const need = {
      isPressed: excess > 1 && debtBytes > 0,
      isTight: isAnyBrickTight(state),
      news,
      compactedCount: this.counters.grains,
    };
    this.#totals = {
      state,
      cluster,
      debtBytes,
      hiddenBytes: sum("hiddenBytes"),
      keptBytes: walks.reduce((bytes, { keptBytes }) => bytes + Math.max(0, keptBytes), 0),
      excess,
      ...need,
    };
    if (need.isPressed && !last?.isPressed) walk.wake();
    return this.#totals;
  }

  /** Whether every shard assigned to this primary has been scanned at least once. */
  get isCounted(): boolean {
    const { self, state, map } = this.#deps;
    const counted = map.led().filter((replica) => this.#walkOf(replica)!.isCounted);
    const shards = new Set(counted.map(({ shard }) => shard));
    return state().shards.every(({ primary }, shard) => primary !== self || shards.has(shard));
  }

  close(): void {
    this.#rewriter.close();
    this.#maker.close();
  }

  #nowMs(): number {
    return this.#deps.platform.clock.nowMs();
  }

  #noteReplaced(replica: Replica, record: ReplacedRecord): void {
    const { key, old, made, cause } = record;
    const walk = this.#walkOf(replica);
    if (walk === undefined || (cause !== "write" && cause !== "unmap")) return;
    // A trim under a snapshot must not seem to free space.
    const isKept = cause === "unmap" && preservedWith(replica, record) !== undefined;
    const [before, after] = [debtOfRecord(old), debtOfRecord(isKept ? old : made)];
    // A clone's first write to a part of a grain may hide data of its origin.
    const isClone = (replica.effects.originsOf(key.branch)?.length ?? 0) > 0;
    const covered = isClone ? (mappedInRecord(made) - mappedInRecord(old)) % sectorsPerGrain : 0;
    const coveredBytes = Math.max(0, covered) * sectorBytes * replica.view!.members.length;
    walk.pass.mayHaveDebt ||= isKept || isClone;
    const hiddenBytes = after.hiddenBytes - before.hiddenBytes;
    const isPreserved = hiddenBytes !== 0 && preservedWith(replica, record) !== undefined;
    const more = {
      bytes: after.bytes - before.bytes + coveredBytes,
      hiddenBytes: hiddenBytes + coveredBytes,
    };
    walk.noteChange(this.#nowMs(), key, more, isPreserved ? more.hiddenBytes : coveredBytes);
  }

  async #visit(page: Page<CompactionWalk>): Promise<boolean> {
    const { replica, walk, entries } = page;
    const { isPressed, cluster, debtBytes } = this.totals;
    const mode: Mode = !isPressed ? "review" : cluster.isShort ? "awaited" : "pressed";
    if (isPressed) {
      walk.notePressed(this.#nowMs(), mode === "awaited");
      // The shards take turns.
      walk.rank = this.#nowMs();
      this.#rewriter.dropUnread(replica, entries);
    }
    const meanShare =
      mode === "awaited"
        ? walk.demandedShare * hiddenShareOf(this.#deps.state())
        : cluster.meanShare(debtBytes);
    const shareMin = Math.min(debtShareMax, meanMargin * meanShare);
    const isExact = mode !== "pressed" || walk.fruitlessCount > 0;
    const planned = await this.#plan(page, this.#grainsIn(page, isExact ? 0 : shareMin));
    const due = planned.filter((task) => this.#isDue(walk, task, mode, shareMin));
    const { batchBytes, batchCount } = this.#pace(mode);
    await runTasks(page, inBatches(due, batchBytes), batchCount, (batch) =>
      this.#compact(walk, batch, mode),
    );
    // The page has been counted, and must not count twice. A later pass takes what is left of it.
    walk.pass.hasFailed ||= !page.mayGoOn();
    return true;
  }

  /**
   * The page's grains that may have at least this debt for each byte of data. The others are
   * counted at a glance. A grain is met at its present record, or else at its first past one.
   */
  *#grainsIn(page: Page<CompactionWalk>, shareMin: number): Iterable<TableEntry> {
    const { replica, walk } = page;
    const { table, shard, metadata } = replica;
    const state = this.#deps.state();
    // Only a plan can tell what clones have left unread of an origin.
    const isOrigin = (branch: number) => !this.#branches.isWritten(state, branch);
    let last = walk.after;
    const needsPlan = (entry: TableEntry) => {
      const { grain, bytes: record, value } = entry;
      const branch = ownBranch(entry.branch);
      if (isPastBranch(entry.branch)) {
        if (last?.branch === entry.branch && last.grain === grain) return false;
        const key = { branch, grain, generation: 0 };
        const present = table.getRecord("base", shard, metadata.incarnation, key);
        return present === undefined || (!isOrigin(branch) && debtOfRecord(present).bytes === 0);
      }
      // Skip records of cross-shard writes that are about to move to their own shard.
      if (entry.branch !== branch) return false;
      if (isOrigin(branch)) return true;
      const debt = debtOfRecord(record);
      if (debt.bytes === 0) return false;
      const dataBytes = mappedInRecord(record) * sectorBytes * value.extents[0]!.holders.length;
      if (debt.bytes >= shareMin * dataBytes) return true;
      walk.noteFound(debt);
      walk.pass.mayHaveDebt = walk.pass.isPutOff = true;
      return false;
    };
    for (const entry of page.entriesWithinBudget()) {
      if (needsPlan(entry)) yield entry;
      last = walk.pass.countedTo = entry;
    }
  }

  /** Counts the debt of these grains exactly, and returns the rewrites that would pay it. */
  async #plan(
    { replica, walk }: Page<CompactionWalk>,
    entries: Iterable<TableEntry>,
  ): Promise<Compaction[]> {
    const state = this.#deps.state();
    const grains = Array.from(entries, (entry) => {
      walk.pass.mayHaveDebt = true;
      const at = this.#rewriter.grainAt(replica, ownBranch(entry.branch), entry.grain);
      const records = readRecords(
        at,
        replica.mapped.has(pastBranch(at.branch)) ? undefined : [entry],
      );
      if (records.length === 0) return [];
      const sources = sourcesOf(records.map(({ value }) => value.extents));
      const wanted = this.#rewriter.redundancyOf(records);
      const grain = { at, records, sources, wanted, ...redundancyNow(state, wanted) };
      const plan = planCompaction(state, grain, new Map());
      return plan.debt.bytes > 0 ? { ...grain, plan } : [];
    }).flat();
    // If some sources prove to be shared, others may move in their place.
    const asked = grains.flatMap(({ sources, plan }) =>
      [...sources.values()].filter((it) => plan.sources.includes(it) || it.isRead.includes(0)),
    );
    const sharing = await askSharing(this.#deps.calls, state, asked);
    walk.pass.hasFailed ||= sharing === null;
    return grains.flatMap((grain) => {
      const { at, records, wanted, copies, deviceClass, pins } = grain;
      const isShared = grain.plan.sources.some((source) => sharing?.has(source));
      const plan = isShared ? planCompaction(state, grain, sharing!) : grain.plan;
      walk.noteFound(plan.debt);
      if (sharing === null || (plan.freedBytes <= 0 && plan.scatteredSectors === 0)) return [];
      const lastOp = Math.max(...records.map(({ value }) => value.op));
      const isDegrading = plan.sources.some((it) => isDegraded(state, it, wanted, grain));
      const task = { at, plannedIn: state, records, copies, deviceClass, pins };
      return { ...task, chunks: plan.chunks, plan, lastOp, isDegrading };
    });
  }

  #isDue(walk: CompactionWalk, task: Compaction, mode: Mode, shareMin: number): boolean {
    const { at, plan } = task;
    const state = this.#deps.state();
    const mayDegrade = mode === "awaited" && this.totals.cluster.areWritesThrottled;
    if (task.isDegrading && !(mayDegrade && allowDegradedWrites(state))) return false;
    const isFreeing = plan.freedBytes > 0;
    if (mode === "awaited") return isFreeing && plan.debt.bytes >= shareMin * plan.heldBytes;
    // A brick that reboots must not get its chunks copied, and one that keeps them gains nothing.
    if (this.#deps.isRepairing() || !areReleasable(state, plan.sources)) return false;
    if (this.totals.cluster.isShort && !isFreeing) return false;
    // The coder packs cold grains itself, and would have to code these again.
    if (mode === "review" && changesForm(this.#branches.coldFormOf(state, at.branch))) return false;
    const isDue =
      mode === "review"
        ? task.lastOp <= walk.ages.coldOpAt(this.#nowMs())
        : plan.debt.bytes >= shareMin * (plan.heldBytes - plan.debt.bytes);
    walk.pass.isPutOff ||= !isDue;
    return isDue;
  }

  /** Throttled stores time out, and a batch that is half stored frees nothing. */
  #pace(mode: Mode): { batchBytes: number; batchCount: number } {
    const admittedBytes = Math.max(
      2 * grainBytes,
      this.#deps.store.gauge.bytesPerSecond(true) * inFlightSeconds,
    );
    if (mode === "review") {
      return { batchBytes: Math.min(batchBytesMax, admittedBytes), batchCount: 1 };
    }
    const pace = Math.min(1, (this.totals.excess - 1) / fullPaceExcess);
    const wantedBytes = Math.max(batchBytesMin, pace * batchesMax * batchBytesMax);
    const bytes = Math.min(wantedBytes, admittedBytes);
    const batchCount = Math.max(1, Math.min(batchesMax, Math.round(bytes / batchBytesMin)));
    return { batchBytes: bytes / batchCount, batchCount };
  }

  async #compact(walk: CompactionWalk, batch: readonly Compaction[], mode: Mode): Promise<void> {
    const { share } = this.#deps;
    const isIdle =
      share.quietMs() >= quietMsMin || this.#nowMs() - walk.changedMs >= unwrittenMsMin;
    // The slack may have gone since the page was planned.
    const lacksSlack = batch.some(
      ({ plan, copies }) => plan.takesSpace && !hasSlackFor(this.#deps.state(), copies),
    );
    if (lacksSlack || (mode === "review" ? !isIdle : this.totals.excess < excessMin)) {
      walk.pass.isPutOff = true;
      return;
    }
    const rewrite = () => this.#rewriter.rewrite(this.#placed(batch, mode));
    const areDone = await (mode === "review" ? share.run(rewrite) : rewrite());
    for (const [at, { plan }] of batch.entries()) {
      if (areDone[at]) walk.notePaid(plan.debt);
      else walk.pass.hasFailed = true;
    }
    this.#totalsUntilMs = 0;
  }

  /** The grains of a batch share one chance, so that neighbours move together or not at all. */
  #placed(batch: readonly Compaction[], mode: Mode): RewriteTask[] {
    const state = this.#deps.state();
    const chance = this.#deps.platform.prng.unit();
    const common = { state, debt: this.totals.cluster, isIdle: mode === "review", chance };
    return batch.map((task) => {
      const { at, plan } = task;
      const gateway = state.attachments[this.#branches.writerOf(state, at.branch) ?? ""]?.brick;
      return { ...task, order: compactionOrder(plan, { ...common, wanted: task, gateway }) };
    });
  }
}

function inBatches(tasks: readonly Compaction[], bytesMax: number): Compaction[][] {
  const batches: Compaction[][] = [];
  let [bytes, sourceBytes] = [bytesMax, 0];
  for (const task of tasks) {
    const isFull = bytes >= bytesMax || sourceBytes >= batchSourceBytesMax;
    if (isFull || batches.at(-1)!.length >= batchGrainsMax) {
      batches.push([]);
      [bytes, sourceBytes] = [0, 0];
    }
    for (const { chunkSectors } of task.plan.sources) sourceBytes += chunkSectors * sectorBytes;
    batches.at(-1)!.push(task);
    for (const { sectorCount } of task.chunks) bytes += sectorCount * sectorBytes;
  }
  return batches;
}
