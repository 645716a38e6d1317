import { isPastBranch, ownBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { numbersOf } from "../../cluster/placement/failure-domain.ts";
import { isPinOpen } from "../../cluster/placement/pins.ts";
import { isWriteUnsafe, redundancyOf, writingCount } from "../../cluster/placement/redundancy.ts";
import { paceOf } from "../../cluster/space/brick-space.ts";
import { canCodeNow, changesForm } from "../../cluster/volume-codes.ts";
import { recordsOfGrain } from "../../map/replica/grain-records.ts";
import { isLeadConfirmed } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { hasChunk, isAsWritten } from "../../map/table/grain.ts";
import { Throughput } from "../../metrics/throughput.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import { sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import { isRaisedByCoder } from "../repair/raise-plan.ts";
import { type MapWalk, type Page, runTasks, type WalkOf } from "../walk/map-walk.ts";
import { addCounts, type CodeCounts } from "./code-counts.ts";
import { codeGoal, outdatesScans } from "./code-goal.ts";
import { planCoding } from "./code-plan.ts";
import { CodeWalk } from "./code-walk.ts";
import { GrainRewriter, type RewriterDeps } from "./grain-rewriter.ts";
import { bricksWithSpaceFor, type RewriteTask } from "./new-chunks.ts";
import { type RewriteOptions, rewriteOptionsDefault } from "./rewrite-options.ts";
import { rewriteChunksMax, sourcesReadFor } from "./rewrite-plan.ts";
import { type GrainInShard, readRecords } from "./rewrite-records.ts";

/**
 * The grains of a batch share their messages and commits. A batch has about this many chunks, or
 * one grain while hosts are busy or wait for space.
 */
const idleBatchChunks = 16;
const batchesInFlightMax = 2;
/** A primary carries out a request to treat all data as cold only if it is younger than this. */
const requestLastsMs = 24 * 3_600_000;

interface CoderDeps extends RewriterDeps {
  readonly walk: MapWalk;
  readonly share: TimeShare;
  /** Whether repair has chunks to copy now. It goes first. */
  isRepairing(): boolean;
  readonly options?: Partial<RewriteOptions>;
}

interface Plan {
  readonly task: RewriteTask;
  readonly counts: CodeCounts;
  /** The op of the grain's newest record, and whether that is not cold yet. */
  readonly lastOp: number;
  readonly isWarm: boolean;
}

/**
 * Gives the cold data of the shards led here the form that their readers want: fragments of an
 * erasure code, or copies again (docs/internals/copies.md). The map is its only persistent state,
 * so a new primary finds the remaining work.
 */
export class Coder {
  readonly #deps: CoderDeps;
  readonly #options: RewriteOptions;
  readonly #rewriter: GrainRewriter;
  readonly #branches = new Branches();
  readonly #walkOf: WalkOf<CodeWalk>;
  readonly #rate = new Throughput();
  #seenState: ClusterState | null = null;
  /** The version of the state that last restarted the scans. Empty if all want plain copies. */
  #scanVersion = "";

  constructor(deps: CoderDeps) {
    this.#deps = deps;
    this.#options = { ...rewriteOptionsDefault, ...deps.options };
    this.#rewriter = new GrainRewriter(deps, "new");
    const { clock } = deps.platform;
    this.#walkOf = deps.walk.add("erasure coding", {
      newWalk: ({ metadata }) =>
        new CodeWalk(clock.nowMs(), metadata.lastOp, this.#options.coldAfterMs, deps.state),
      goalOf: () => this.#scanGoal(),
      mayRun: (replica, walk) => isLeadConfirmed(replica) && !(walk.isActing && deps.isRepairing()),
      visit: (page) => this.#visit(page),
    });
    deps.map.onCommit.push((replica, { op }) => {
      const walk = this.#walkOf(replica);
      walk?.noteCommit(clock.nowMs(), op);
      if (walk?.goal || walk?.counted?.size) walk.noteChange();
    });
  }

  get counters() {
    return this.#rewriter.counters;
  }

  close(): void {
    this.#rewriter.close();
  }

  /** The counts of the shards that have been scanned for the `goal` (see `codeGoal`). */
  progress() {
    const { map, platform, state } = this.#deps;
    const all = new Map<number, CodeCounts>();
    const scanned = map.led().filter((replica) => this.#walkOf(replica)!.counted !== null);
    for (const replica of scanned) {
      for (const [branch, more] of this.#walkOf(replica)!.counted!) addCounts(all, branch, more);
    }
    return {
      goal: codeGoal(state()).fingerprint,
      shards: scanned.map(({ shard }) => shard),
      bytesPerSecond: this.#rate.bytesPerSecond(platform.clock.nowMs()),
      branches: [...all].map(([branch, counts]) => ({ branch, ...counts })),
    };
  }

  #scanGoal(): string {
    const state = this.#deps.state();
    const seen = this.#seenState;
    if (seen === null || (seen !== state && outdatesScans(seen, state))) {
      this.#scanVersion = codeGoal(state).forms.size === 0 ? "" : String(state.version);
    }
    this.#seenState = state;
    return this.#scanVersion;
  }

  #visit(page: Page<CodeWalk>): Promise<boolean> | boolean {
    const { walk } = page;
    const { share, state } = this.#deps;
    const { found } = walk;
    const plans: Plan[] = [];
    let before: TableEntry | undefined;
    for (const entry of page.entriesWithinBudget()) {
      const at = this.#grainBegunBy(page, entry, before);
      before = entry;
      const plan = at && this.#plan(at, walk);
      if (!plan) continue;
      addCounts(found.counts, at.branch, plan.counts);
      found.isWarm ||= plan.isWarm;
      if (plan.task.chunks.length === 0) continue;
      if (canStore(state(), plan.task)) plans.push(plan);
      else found.isBlocked = true;
    }
    found.hasTasks ||= plans.length > 0;
    if (!walk.isActing) return true;
    const isShort = Object.values(state().bricks).some((brick) => paceOf(brick) !== "free");
    const batchChunks = isShort || share.areHostsBusy ? 1 : idleBatchChunks;
    let chunkCount = 0;
    const batches = Map.groupBy(plans, ({ task }) => {
      chunkCount += weightOf(task);
      return Math.ceil(chunkCount / batchChunks);
    });
    return runTasks(page, [...batches.values()], batchesInFlightMax, (batch) =>
      this.#carryOut(page, batch),
    );
  }

  async #carryOut(page: Page<CodeWalk>, batch: readonly Plan[]): Promise<void> {
    const { walk } = page;
    const { found } = walk;
    const { platform, share, state } = this.#deps;
    // A page can take minutes. An old plan would store fragments of data that are gone by now.
    let plans = batch.flatMap(({ task }) => this.#plan(task.at, walk) ?? []);
    while (page.mayGoOn()) {
      const due = plans.filter(({ task }) => task.chunks.length > 0);
      const ready = due.filter(({ task }) => canStore(state(), task));
      found.isBlocked ||= ready.length < due.length;
      if (ready.length === 0) return;
      const begunMs = platform.clock.nowMs();
      const areDone = await this.#rewriter.rewrite(ready.map(({ task }) => task));
      plans = ready.flatMap((plan, nth) => this.#noteOutcome(page, plan, areDone[nth]!) ?? []);
      await share.rest(platform.clock.nowMs() - begunMs, share.usualUrgency);
    }
  }

  /** Returns the grain's next plan if it may have more chunks than one rewrite takes. */
  #noteOutcome(page: Page<CodeWalk>, { task, counts, lastOp }: Plan, isDone: boolean): Plan | null {
    const { walk } = page;
    const { platform } = this.#deps;
    const after = page.mayGoOn() ? this.#plan(task.at, walk) : null;
    // A grain that has changed meanwhile is warm, and hosts must not keep a pass from ending.
    if (!isDone) walk.hasWorkLeft ||= (after?.lastOp ?? lastOp) === lastOp;
    if (!isDone && after?.lastOp === lastOp) {
      page.noteError("a chunk could not be read, or stored in its new form");
    } else if (isDone && after !== null && walk.counted !== null) {
      this.#rate.add(platform.clock.nowMs(), Math.max(0, counts.dueBytes - after.counts.dueBytes));
      const sum = addCounts(walk.counted, task.at.branch, after.counts, counts);
      // The last scan has not counted what hosts wrote since. Only the next one can say "done".
      sum.dueBytes ||= sectorBytes;
    }
    return isDone && task.chunks.length >= rewriteChunksMax ? after : null;
  }

  /** The record's grain, unless it needs no coding, or the walk has met it at an earlier record. */
  #grainBegunBy({ replica }: Page, entry: TableEntry, before?: TableEntry): GrainInShard | null {
    const branch = ownBranch(entry.branch);
    // Skip records of cross-shard writes that are about to move to their own shard.
    if (entry.branch !== branch && !isPastBranch(entry.branch)) return null;
    const isWanted = changesForm(this.#branches.coldFormOf(this.#deps.state(), branch));
    const isOfConcern = ({ value }: TableEntry) => isWanted || !value.extents.every(isAsWritten);
    if (!isOfConcern(entry)) return null;
    // Reading all versions of a grain for each of them would take minutes under a long journal.
    const isSameGrain = before?.branch === entry.branch && before.grain === entry.grain;
    if (isSameGrain && isOfConcern(before)) return null;
    const isFirst =
      entry.branch === branch ||
      recordsOfGrain(replica, branch, entry.grain).find(isOfConcern)?.generation ===
        entry.generation;
    return isFirst ? this.#rewriter.grainAt(replica, branch, entry.grain) : null;
  }

  /** Null if nobody reads the grain. */
  #plan(at: GrainInShard, walk: CodeWalk): Plan | null {
    const state = this.#deps.state();
    const form = this.#branches.coldFormOf(state, at.branch);
    const records = readRecords(at);
    if (form === null || records.length === 0) return null;
    const isRequested = state.clusterTimeMs - (form.coldAtMs ?? -Infinity) < requestLastsMs;
    const isAllCold = isRequested && walk.metRequests.get(at.branch) !== form.coldAtMs;
    // Chunks that wait for this rewrite to raise their redundancy do not wait until they are cold.
    const isRaised = records.some((record) => {
      const own = redundancyOf(this.#branches, state, record)!;
      return record.value.extents.some(
        (it) => hasChunk(it) && isRaisedByCoder(state, own, form, it),
      );
    });
    const coldOp = isAllCold || isRaised ? Infinity : walk.coldOp;
    const wanted = { ...this.#rewriter.redundancyOf(records), ...form };
    // A branch has one code, so that records which share a chunk agree on its fragments.
    if (form.dataFragments) wanted.copies = this.#branches.copiesOf(state, at.branch)!;
    const { counts, chunks } = planCoding(records, wanted, coldOp);
    const lastOp = Math.max(...records.map(({ value }) => value.op));
    const task = { at, plannedIn: state, records, chunks, ...wanted };
    return { task, counts, lastOp, isWarm: lastOp > coldOp };
  }
}

/** A task counts as its new chunks, or as the full chunks that it reads, if those are more. */
function weightOf({ chunks }: RewriteTask): number {
  const readSectors = sourcesReadFor(chunks).reduce(
    (sum, { chunkSectors }) => sum + chunkSectors,
    0,
  );
  return Math.max(chunks.length, readSectors / sectorsPerGrain);
}

/** Whether enough bricks are up and have space for the wanted form, with its whole redundancy. */
function canStore(state: ClusterState, task: RewriteTask): boolean {
  const mayTake = bricksWithSpaceFor(state, task);
  if (task.dataFragments !== undefined) return canCodeNow(state, task, mayTake);
  const withSpace = Object.values(state.bricks).filter(({ number }) => mayTake(number));
  if (isWriteUnsafe(state, numbersOf(withSpace), task.copies)) return false;
  const arePinsOpen = task.pins.every((pin) => isPinOpen(state, pin) && mayTake(pin));
  return task.copies <= Math.min(writingCount(state), withSpace.length) && arePinsOpen;
}
