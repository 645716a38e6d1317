import type { GrainKey } from "../../map/table/map-table-keys.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { RepairTask } from "./repair-plan.ts";

/** A walk that could not do everything is repeated after this. */
export const retryMs = 2000;
/** When there was nothing that it could try, it is repeated after this. */
export const stuckRetryMs = 30_000;

/** Sets of holders that are kept for a shard; beyond that, any brick may be the last holder. */
const thinSetsMax = 256;

/** What is to be copied in one shard. */
class Shortage {
  /** Extents by the number of copies that they have left. */
  readonly extents = new Map<number, number>();
  /** Bytes to copy, by the leaving brick whose copies they replace. */
  readonly bytes = new Map<BrickNumber, number>();

  add(task: RepairTask, times: 1 | -1): void {
    addTo(this.extents, task.living, times);
    addTo(this.bytes, task.from, times * copiedBytes(task));
  }
}

/**
 * The repair of one shard alternates between two kinds of walk. A survey copies nothing; it counts
 * the extents that are short of copies, by how many they have left. A mending walk then repairs
 * those with the fewest left. This goes on until a survey finds nothing. So the data nearest to
 * loss is repaired first.
 */
export class RepairWalk {
  /** The purpose for which a survey last found nothing to repair; "": none. */
  cleanPurpose = "";
  /** The purpose for which a survey was last completed; "": none. */
  surveyedPurpose = "";
  /** The view, and the bricks that leave, for which the present walk is made. */
  purpose = "";
  /** The walk goes on behind this key. */
  after: GrainKey | null = null;
  resumeAtMs = 0;
  /** A mending walk repairs extents with at most this many copies left; null: it is a survey. */
  livingMax: number | null = null;
  /** What the last survey found, without what was repaired since. */
  #short = new Shortage();
  /** Extents that cannot be repaired until more bricks are up, or have space. */
  #stuck = 0;
  /** The holders of chunks with too few copies or a single one, each set once, by its text. */
  #thin = new Map<string, readonly BrickNumber[]>();
  #foundThin = new Map<string, readonly BrickNumber[]>();
  /** What the present survey has found so far. */
  #found = new Shortage();
  #foundStuck = 0;
  /**
   * Entries committed with too few copies since the survey began. It may have passed their grains.
   */
  #missed = 0;
  /** The mending walk could not repair everything. */
  #failed = false;

  /** Begins a new survey if the purpose has changed. */
  setPurpose(purpose: string): void {
    if (this.purpose === purpose) return;
    this.purpose = purpose;
    this.resumeAtMs = 0;
    this.#beginSurvey();
  }

  /** The smallest goes first. Surveys go before all mending: only they know what is most urgent. */
  get urgency(): number {
    return this.livingMax ?? -1;
  }

  isDue(nowMs: number): boolean {
    return this.cleanPurpose !== this.purpose && this.resumeAtMs <= nowMs;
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

  /** Bytes that are still to be copied, by the leaving brick whose copies they replace. */
  get leftBytes(): ReadonlyMap<BrickNumber, number> {
    return this.#short.bytes;
  }

  /** Some chunk may be on these bricks alone. */
  get thinHolders(): Iterable<readonly BrickNumber[]> {
    return this.#thin.values();
  }

  /** A survey has met a chunk with too few copies or a single one, or an entry has named one. */
  noteThin(holders: readonly BrickNumber[]): void {
    for (const sets of [this.#thin, this.#foundThin]) {
      const set = sets.size < thinSetsMax ? holders : [];
      sets.set(set.join(), set);
    }
  }

  /** An entry has committed with too few copies. */
  noteCommittedShort(): void {
    this.cleanPurpose = "";
    this.#missed += 1;
  }

  /** Call this before the first page. */
  begin(): void {
    if (this.livingMax !== null) return;
    this.#found = new Shortage();
    this.#foundStuck = 0;
    this.#foundThin = new Map();
    this.#missed = 0;
  }

  /** Counts what a survey has found. */
  noteShort(task: RepairTask | "stuck"): void {
    if (task === "stuck") this.#foundStuck += 1;
    else this.#found.add(task, 1);
  }

  /** Notes whether a mending walk could carry out the task. */
  noteMended(task: RepairTask, done: boolean): void {
    if (done) this.#short.add(task, -1);
    else this.#failed = true;
  }

  /** Call this when the walk has reached the end of the shard. */
  finish(nowMs: number): void {
    if (this.livingMax !== null) {
      // The next survey finds what is short now.
      this.resumeAtMs = this.#failed ? nowMs + retryMs : nowMs;
      this.#beginSurvey();
      return;
    }
    this.#short = this.#found;
    this.#stuck = this.#foundStuck;
    this.#thin = this.#foundThin;
    this.surveyedPurpose = this.purpose;
    if (this.#short.extents.size > 0) {
      this.livingMax = Math.min(...this.#short.extents.keys());
      this.#failed = false;
      this.after = null;
      return;
    }
    if (this.#stuck === 0 && this.#missed === 0) this.cleanPurpose = this.purpose;
    this.resumeAtMs = nowMs + (this.#missed > 0 ? retryMs : stuckRetryMs);
    this.#beginSurvey();
  }

  #beginSurvey(): void {
    this.after = null;
    this.livingMax = null;
  }
}

/** Adds to the count of a key; keys that fall to 0 go. */
function addTo<Key>(counts: Map<Key, number>, key: Key, by: number): void {
  const count = (counts.get(key) ?? 0) + by;
  if (count > 0) counts.set(key, count);
  else counts.delete(key);
}

export function copiedBytes({ targets, chunkBytes }: RepairTask): number {
  return targets.length * chunkBytes;
}
