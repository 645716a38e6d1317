import { holdersMax } from "../../map/table/grain.ts";
import type { BrickNumber } from "../../sizes.ts";
import { nextCountMs } from "../gc/grain-walk.ts";
import { ShardWalk } from "../walk/shard-walk.ts";
import type { DeferredTask } from "./raise-plan.ts";
import type { RepairTask } from "./repair-plan.ts";

/** The delay before repeating a walk that could not repair everything. */
export const retryMs = 2000;
/** The delay before rescanning a shard in which none of the needed repairs could be attempted. */
export const stuckRetryMs = 30_000;
/** That delay doubles up to this while nothing changes, as where copies outnumber the bricks. */
const stuckRetryMsMax = 3_600_000;

/** The most brick sets tracked per shard. Past that, any brick may hold a chunk's last copy. */
const thinSetsMax = 256;

/** The rank of a shard that needed no repair: after every repair pass. */
const cleanRank = holdersMax + 1;

const noneDeferred = () => ({ count: 0, blockedBytes: 0, branches: new Set<number>() });

/** One shard's repair backlog. */
class Shortage {
  /** A histogram: how many extents have each number of copies left. */
  readonly extents = new Map<number, number>();
  /** The bytes to copy, keyed by the draining or lost brick whose copies they replace. */
  readonly bytes = new Map<BrickNumber, number>();

  add(task: RepairTask, times: 1 | -1): void {
    addTo(this.extents, task.living, times);
    addTo(this.bytes, task.from, times * copiedBytes(task));
  }
}

/**
 * The state of one shard's repair, in which two passes alternate. A scan counts the
 * under-replicated extents by the number of copies left. A repair pass then copies those with the
 * fewest. This repeats until a scan finds nothing, so the data closest to loss is repaired first.
 * A second walk of this kind carries out the shard's raises.
 */
export class RepairWalk extends ShardWalk {
  /** The `goal` of the last scan that found nothing to repair; empty if there was none. */
  cleanGoal = "";
  /** The `goal` of the last completed scan; empty if there was none. */
  scannedGoal = "";
  /** The repair pass handles extents with at most this many copies left. Null during a scan. */
  livingMax: number | null = null;
  /** The backlog found by the last scan, less what has been repaired since. */
  #short = new Shortage();
  /** Extents that cannot be repaired until more bricks are up, or have space. */
  #stuck = 0;
  /** The tasks (raise-plan.ts) that the last scan has deferred. They do not count as short. */
  deferred = noneDeferred();
  #foundDeferred = noneDeferred();
  #begunMs = 0;
  /** The distinct sets of bricks that hold under-replicated chunks. */
  #thin = new Map<string, readonly BrickNumber[]>();
  #foundThin = new Map<string, readonly BrickNumber[]>();
  /** The bricks with chunks that want only one copy. */
  singleHolders = new Set<BrickNumber>();
  #foundSingle = new Set<BrickNumber>();
  /** The backlog found so far by the scan in progress. */
  #found = new Shortage();
  #foundStuck = 0;
  /** Counts under-replicated writes since the scan began, which the scan may have missed. */
  #missed = 0;
  /** The repair pass could not repair everything. */
  #failed = false;
  #view: number | undefined;
  #changeCount = 0;
  #backoffMs = 0;
  /** When the last scan is to be repeated if anything has changed. */
  #rescanMs = Number.POSITIVE_INFINITY;

  override restart(): void {
    super.restart();
    // A goal can come back, as when a drain is cancelled and begun again.
    this.cleanGoal = this.scannedGoal = "";
    this.#setPass(null);
  }

  /** A new view often means that a brick is back, so repairs that were stuck are tried at once. */
  noteView(view: number | undefined): void {
    const isWaiting = this.#stuck + this.deferred.count > 0;
    if (view !== this.#view && isWaiting) this.repeatBy(Number.NEGATIVE_INFINITY);
    if (view !== this.#view && this.#stuck > 0) this.#setPass(this.livingMax);
    this.#view = view;
  }

  /** Ends the backoff if `count`, of the changes to the cluster and to the shard, has grown. */
  noteChanges(count: number): void {
    if (count === this.#changeCount) return;
    this.#changeCount = count;
    this.#backoffMs = 0;
    this.repeatBy(this.#rescanMs);
  }

  /** Extents known to be short of copies, including the stuck ones. */
  get left(): number {
    let extents = this.#stuck + this.#missed;
    for (const count of this.#short.extents.values()) extents += count;
    return extents;
  }

  get stuck(): number {
    return this.#stuck;
  }

  /** The bytes still to copy, keyed by the draining or lost brick whose copies they replace. */
  get leftBytes(): ReadonlyMap<BrickNumber, number> {
    return this.#short.bytes;
  }

  /** Sets of bricks that may hold the only copies of some chunk. */
  get thinHolders(): Iterable<readonly BrickNumber[]> {
    return this.#thin.values();
  }

  noteSingle(holder: BrickNumber): void {
    for (const bricks of [this.singleHolders, this.#foundSingle]) bricks.add(holder);
  }

  /** Records which bricks hold a chunk that is under-replicated. */
  noteThin(holders: readonly BrickNumber[]): void {
    for (const sets of [this.#thin, this.#foundThin]) {
      const set = sets.size < thinSetsMax ? holders : [];
      sets.set(set.join(), set);
    }
  }

  /** Records that a write committed with too few copies, so the shard needs another scan. */
  noteCommittedShort(nowMs: number): void {
    this.repeatBy(nowMs + retryMs);
    this.cleanGoal = "";
    this.#missed += 1;
    if (this.#stuck === 0) this.#setPass(this.livingMax);
  }

  /** Asks for another scan, while the last one stays valid. A stuck shard gets one anyway. */
  refresh(): void {
    if (this.#stuck === 0) this.repeatBy(Number.NEGATIVE_INFINITY);
  }

  /** Records that a chunk committed without the further copies that its volume is getting. */
  noteCommittedUnraised(nowMs: number, branch: number): void {
    if (this.deferred.count === 0) this.repeatBy(nowMs + retryMs);
    for (const deferred of [this.deferred, this.#foundDeferred]) {
      deferred.count ||= 1;
      deferred.branches.add(branch);
    }
  }

  override begin(nowMs: number): void {
    super.begin(nowMs);
    if (this.livingMax !== null) return;
    this.#rescanMs = Number.POSITIVE_INFINITY;
    this.#found = new Shortage();
    this.#foundStuck = 0;
    this.#foundDeferred = noneDeferred();
    this.#begunMs = nowMs;
    this.#foundThin = new Map();
    this.#foundSingle = new Set();
    this.#missed = 0;
  }

  /** Counts an under-replicated extent that the scan found. */
  noteShort(task: RepairTask | "stuck"): void {
    if (task === "stuck") this.#foundStuck += 1;
    else this.#found.add(task, 1);
  }

  noteDeferred({ blockedBytes }: DeferredTask, branch: number): void {
    this.#foundDeferred.count += 1;
    this.#foundDeferred.blockedBytes += blockedBytes;
    this.#foundDeferred.branches.add(branch);
  }

  /** Records whether the repair pass completed the task. */
  noteRepaired(task: RepairTask, done: boolean): void {
    if (done) this.#short.add(task, -1);
    else this.#failed = true;
  }

  override finish(nowMs: number): void {
    super.finish(nowMs);
    if (this.livingMax !== null) {
      // Scan again to find what is still under-replicated.
      this.repeatBy(this.#failed ? nowMs + retryMs : nowMs);
      this.#setPass(null);
      return;
    }
    const { count, blockedBytes } = this.#foundDeferred;
    const pauseMs = blockedBytes > 0 && count === this.deferred.count ? stuckRetryMs : retryMs;
    this.deferred = this.#foundDeferred;
    if (this.deferred.count > 0) this.#rescanMs = nextCountMs(this.#begunMs, nowMs, pauseMs);
    this.#short = this.#found;
    this.#stuck = this.#foundStuck;
    this.#thin = this.#foundThin;
    this.singleHolders = this.#foundSingle;
    this.scannedGoal = this.goal;
    this.cleanGoal = this.left === 0 ? this.goal : "";
    if (this.#short.extents.size > 0) {
      this.#setPass(Math.min(...this.#short.extents.keys()));
      this.#failed = false;
      this.repeatBy(nowMs);
      return;
    }
    if (this.left === 0) this.rank = cleanRank;
    else this.#rescanMs = Math.min(this.#rescanMs, nowMs + stuckRetryMs);
    // Waiting shards come last, and take turns. Their scans could keep all repairs from running.
    if (this.#stuck > 0 || (this.left === 0 && count > 0)) this.rank = cleanRank + nowMs;
    this.repeatBy(Math.max(this.#rescanMs, nowMs + this.#backoffMs));
    this.#backoffMs = Math.min(stuckRetryMsMax, 2 * (this.#backoffMs || stuckRetryMs));
  }

  /** Scans precede all repairs, because they find what is most urgent. */
  #setPass(livingMax: number | null): void {
    this.livingMax = livingMax;
    this.rank = livingMax ?? -1;
  }
}

/** Adds to a key's count, and deletes the key when the count reaches 0. */
function addTo<Key>(counts: Map<Key, number>, key: Key, by: number): void {
  const count = (counts.get(key) ?? 0) + by;
  if (count > 0) counts.set(key, count);
  else counts.delete(key);
}

export function copiedBytes({ targets, chunkBytes }: RepairTask): number {
  return targets.length * chunkBytes;
}
