import type { Debt } from "../../map/table/grain-splice.ts";
import { compareKeys, type GrainKey } from "../../map/table/map-table-keys.ts";
import { backoffMs } from "../../platform/pause.ts";
import { ShardWalk } from "../walk/shard-walk.ts";
import { ageShare, OpAges } from "./op-ages.ts";

/** After a pass that has compacted nothing, the next waits this long, and four times its length. */
const restMsMin = 500;
const restPerWork = 4;
/** The pause after passes in which rewrites have failed. A lost chunk fails for good. */
const retryMsMin = 2000;
const retryMsMax = 3_600_000;
/** After this many halvings of the mean debt, every grain qualifies that frees anything. */
const halvingsMax = 5;

/** What decides whether a shard's walk advances. */
export interface CompactionNeed {
  /** The debt exceeds its budget. */
  readonly isPressed: boolean;
  /** Space is so low that an outdated count could get writes refused. */
  readonly isTight: boolean;
  /** A fingerprint of what can make debt appear or payable without a host's write. */
  readonly news: string;
  /** The grains that this brick has compacted, in any shard. */
  readonly compactedCount: number;
}

/**
 * One shard's debt, and its cursor. Hosts' changes are added as they commit, by a glance at their
 * record. Each pass replaces that estimate by what it has found.
 *
 * The cursor advances under pressure, and in a *review*, which counts exactly and compacts cold
 * grains. A new primary begins with a review. Others follow once changes have become cold.
 */
export class CompactionWalk extends ShardWalk {
  readonly ages: OpAges;
  /** The estimate for the whole shard. It can be negative before the first pass has ended. */
  total: Debt = { bytes: 0, hiddenBytes: 0 };
  /** The hidden bytes of `total` that a snapshot or an origin keeps, as no pass has seen yet. */
  keptBytes = 0;
  isCounted = false;
  /** What the running pass has met. `isPutOff`: a grain waits to be cold, or for idle time. */
  pass = newPass();
  /** When a host last changed the shard. */
  changedMs: number;
  /** The passes in a row that have compacted nothing under pressure. */
  fruitlessCount = 0;
  /** How many of them found no work while space was short, and no other shard here had any. */
  #starvedCount = 0;
  readonly #need: () => CompactionNeed;
  readonly #reviewEveryMs: number;
  #reviewMs = Number.NEGATIVE_INFINITY;
  #begun = { atMs: 0, news: "", compactedCount: 0 };
  #isChanged = false;
  #restEndMs = Number.NEGATIVE_INFINITY;
  #failedCount = 0;

  constructor(nowMs: number, op: number, coldAfterMs: number, need: () => CompactionNeed) {
    super();
    this.ages = new OpAges(nowMs, op, coldAfterMs);
    this.changedMs = nowMs;
    this.#need = need;
    this.#reviewEveryMs = (1 + ageShare) * coldAfterMs;
  }

  /** Adds what a host's change has done to a record's debt. */
  noteChange(nowMs: number, key: GrainKey, more: Debt, keptBytes = 0): void {
    this.changedMs = nowMs;
    add(this.total, more);
    const { countedTo, found } = this.pass;
    this.keptBytes += keptBytes;
    if (countedTo !== null && compareKeys(key, countedTo) <= 0) {
      add(found, more);
      this.pass.keptBytes += keptBytes;
    }
    if (more.bytes === 0 && more.hiddenBytes === 0) return;
    this.#isChanged = true;
    this.#reviewBy(nowMs + this.#reviewEveryMs);
  }

  noteFound(debt: Debt): void {
    add(this.pass.found, debt);
  }

  notePaid({ bytes, hiddenBytes }: Debt): void {
    for (const sum of [this.total, this.pass.found])
      add(sum, { bytes: -bytes, hiddenBytes: -hiddenBytes });
    this.pass.hasCompacted = true;
  }

  /**
   * The share of the mean debt that a grain needs while space is short. Each pass without work
   * halves it: the mean includes debt that cannot be paid now, such as on bricks that are down.
   */
  get demandedShare(): number {
    return 1 / 2 ** this.#starvedCount;
  }

  /** Passes under pressure keep the count fresh, so a review can wait. */
  notePressed(nowMs: number, isAwaited: boolean): void {
    this.pass.wasPressed = true;
    this.pass.wasAwaited ||= isAwaited;
    if (this.isCounted && this.fruitlessCount === 0) this.#reviewMs = nowMs + this.#reviewEveryMs;
  }

  override isDue(nowMs: number): boolean {
    if (nowMs >= this.#reviewMs) return true;
    const { isPressed, isTight, news } = this.#need();
    if (this.isRunning) return isPressed || (isTight && news !== this.#begun.news);
    if (nowMs < this.#restEndMs) return false;
    if (news !== this.#begun.news && this.pass.mayHaveDebt) {
      this.#reviewBy(isPressed || isTight ? nowMs : nowMs + this.#reviewEveryMs);
    }
    const { wasAwaited, hasFailed } = this.pass;
    const mayDemandLess = wasAwaited && !hasFailed && this.#starvedCount <= halvingsMax;
    const mayFind =
      this.total.bytes > 0 && (this.fruitlessCount < 2 || mayDemandLess || this.#isChanged);
    return nowMs >= this.#reviewMs || (isPressed && mayFind);
  }

  override begin(nowMs: number): void {
    super.begin(nowMs);
    this.pass = newPass();
    const { news, compactedCount } = this.#need();
    this.#begun = { atMs: nowMs, news, compactedCount };
    this.#isChanged = false;
  }

  override finish(nowMs: number): void {
    super.finish(nowMs);
    const { found, hasCompacted, hasFailed, wasPressed, wasAwaited, isPutOff } = this.pass;
    this.total = { ...found };
    this.keptBytes = this.pass.keptBytes;
    this.isCounted = true;
    this.rank = nowMs;
    this.fruitlessCount = hasCompacted || !wasPressed ? 0 : this.fruitlessCount + 1;
    const isAnyCompacted = this.#need().compactedCount > this.#begun.compactedCount;
    if (isAnyCompacted || !wasAwaited) this.#starvedCount = 0;
    else if (!hasFailed && !isPutOff) this.#starvedCount += 1;
    this.#failedCount = hasFailed && !hasCompacted ? this.#failedCount + 1 : 0;
    const restMs = Math.max(restMsMin, restPerWork * (nowMs - this.#begun.atMs));
    this.#restEndMs = hasCompacted ? nowMs : nowMs + Math.min(restMs, this.#reviewEveryMs);
    this.#reviewMs = Number.POSITIVE_INFINITY;
    if (this.#isChanged || isPutOff || hasCompacted) {
      // Come back when the last write is cold, but not before that is worth a pass.
      const lastMs = Math.max(this.changedMs, nowMs - (7 / 8) * this.#reviewEveryMs);
      const isWarm = this.changedMs + this.#reviewEveryMs > nowMs;
      this.#reviewBy((isWarm ? lastMs : nowMs) + this.#reviewEveryMs);
    }
    if (hasFailed)
      this.#reviewBy(nowMs + backoffMs(this.#failedCount || 1, retryMsMin, retryMsMax));
  }

  #reviewBy(atMs: number): void {
    this.#reviewMs = Math.min(this.#reviewMs, atMs);
  }
}

function newPass() {
  return {
    found: { bytes: 0, hiddenBytes: 0 },
    keptBytes: 0,
    /** The last record that `found` covers. */
    countedTo: null as GrainKey | null,
    /** Some grain has debt, or could get some when a snapshot or a copy goes. */
    mayHaveDebt: false,
    wasPressed: false,
    /** A brick was short of space meanwhile. */
    wasAwaited: false,
    hasCompacted: false,
    hasFailed: false,
    isPutOff: false,
  };
}

function add(sum: Debt, { bytes, hiddenBytes }: Debt): void {
  sum.bytes += bytes;
  sum.hiddenBytes += hiddenBytes;
}
