import { holdersMax } from "../../map/table/grain.ts";
import { nextCountMs } from "../gc/grain-walk.ts";
import { CycleWalk } from "../walk/cycle-walk.ts";
import { Backlog, type Finding } from "./backlog.ts";
import type { CopyRow } from "./copy-row.ts";

/** The pause before the next scan if a move has failed, or a write has missed a copy. */
export const retryMs = 2000;
/** The pause before the next scan if none of the needed moves could be attempted. */
export const stuckScanMs = 30_000;
/** That pause doubles up to this while nothing changes, as where copies outnumber the bricks. */
const stuckScanMsMax = 3_600_000;

/** What is only counted is counted again after this many times the length of a scan. */
const pausePerRecount = 100;

/** Scans precede all moves, because they find what is most urgent. */
const scanRank = -1;
/** The rank of a shard that needed no move: after every pass that acts. */
const cleanRank = holdersMax + 1;

/**
 * Where one row stands in one shard. A pass that acts moves only the chunks with the fewest copies
 * that the scan has found, so the data closest to loss are safe first.
 */
export class CopyWalk extends CycleWalk {
  /** Whether a scan has ended for the present goal, and whether the goal is reached. */
  isScanned = false;
  isClean = false;
  /** What the last scan has found, with the moves and commits since. */
  backlog = new Backlog();
  /** What the running scan has found. */
  #found = new Backlog();
  #livingMin = 0;
  readonly #skipsScans: boolean;
  readonly #stuckScanMs: number;
  #begunMs = 0;
  #recountMs = stuckScanMs;
  #hasMovedAll = false;
  #view: number | undefined;
  #changeCount = 0;
  #changeCountAtBegin = 0;
  #backoffMs = 0;
  /** When the last scan is to be repeated if anything has changed. */
  #rescanMs = Number.POSITIVE_INFINITY;

  constructor(row: Pick<CopyRow, "skipsScans" | "retryMs" | "stuckScanMs"> = {}) {
    const { skipsScans = false, retryMs: pauseMs = retryMs } = row;
    super({ skipsScans, retryMs: pauseMs, retryMsMax: pauseMs });
    this.#skipsScans = skipsScans;
    this.#stuckScanMs = row.stuckScanMs ?? stuckScanMs;
  }

  /** Whether all that was due at some time has been moved. Hosts may have added more since. */
  get isPassed(): boolean {
    return this.isClean || this.#hasMovedAll;
  }

  override restart(): void {
    super.restart();
    // A goal can come back, as when a drain is cancelled and begun again.
    this.isClean = this.isScanned = this.#hasMovedAll = false;
    this.#rankByPass();
  }

  override begin(nowMs: number): void {
    super.begin(nowMs);
    if (this.isActing) return;
    this.#rescanMs = this.#livingMin = Number.POSITIVE_INFINITY;
    this.#found = new Backlog();
    this.#begunMs = nowMs;
    this.#changeCountAtBegin = this.#changeCount;
  }

  /** Takes a finding of the running pass. True if its move is to be made now. */
  note(finding: Finding): boolean {
    const { is, move } = finding;
    const living = move?.living ?? 0;
    if (this.isActing) {
      if (this.#skipsScans && is === "waiting") this.hasWorkLeft = true;
      return is === "due" && living <= this.#livingMin;
    }
    this.#found.add(finding);
    if (is === "due") this.#livingMin = Math.min(this.#livingMin, living);
    // `brick can-stop` must not wait for the end of the scan to learn of these.
    if (is === "thin" || is === "single") this.backlog.add(finding);
    return false;
  }

  noteMoved(finding: Finding, isDone: boolean): void {
    if (!isDone) this.hasWorkLeft = true;
    else {
      this.backlog.remove(finding);
      this.backlog.add({ ...finding, is: "done" });
    }
  }

  /** Takes a finding about a new chunk. It stands until a scan that began later has ended. */
  noteCommitted(finding: Finding, nowMs: number): void {
    const { is } = finding;
    if (is === "missed" || (is === "waiting" && !this.backlog.has("blocked", "waiting"))) {
      this.repeatBy(nowMs + retryMs);
    }
    if (is === "elsewhere") this.repeatBy(nowMs + this.#recountMs);
    if (is === "stuck") this.repeatBy(nowMs + this.#stuckScanMs);
    if (is === "missed" || is === "stuck") this.isClean = false;
    if (is === "missed" && !this.backlog.has("stuck")) this.#rankByPass();
    for (const sums of [this.backlog, this.#found]) sums.add(finding, Number(is === "missed"));
  }

  /** A new view often means that a brick is back, so moves that had to wait are tried at once. */
  noteView(view: number | undefined): void {
    if (view === this.#view) return;
    this.#view = view;
    if (this.backlog.has("stuck", "blocked", "waiting")) this.repeatBy(Number.NEGATIVE_INFINITY);
    if (this.backlog.has("stuck")) this.#rankByPass();
  }

  /** Ends the backoff if `count`, of the changes to the cluster and to the shard, has grown. */
  noteChanges(count: number): void {
    if (count === this.#changeCount) return;
    this.#changeCount = count;
    this.#backoffMs = 0;
    this.repeatBy(this.#rescanMs);
  }

  /** Asks for another scan, while the last one stays valid. A stuck shard gets one anyway. */
  refresh(): void {
    if (!this.backlog.has("stuck")) this.repeatBy(Number.NEGATIVE_INFINITY);
  }

  override finish(nowMs: number): void {
    const hasActed = this.isActing;
    this.#hasMovedAll ||= hasActed && !this.hasWorkLeft;
    super.finish(nowMs);
    if (hasActed || this.isActing) this.#rankByPass();
  }

  protected override endScan(nowMs: number): boolean {
    const found = this.#found;
    const isDeferred = found.has("blocked", "waiting");
    if (isDeferred) {
      const countIn = (backlog: Backlog) => backlog.sum("count", ["blocked", "waiting"]);
      const isStalled = found.has("blocked") && countIn(found) === countIn(this.backlog);
      this.#rescanMs = nextCountMs(this.#begunMs, nowMs, isStalled ? stuckScanMs : retryMs);
    }
    this.#recountMs = Math.max(stuckScanMs, pausePerRecount * (nowMs - this.#begunMs));
    if (found.has("elsewhere")) this.#rescanMs = nowMs + this.#recountMs;
    [this.backlog, this.#found] = [found, new Backlog()];
    this.isScanned = true;
    this.isClean = !found.has("due", "missed", "stuck");
    if (found.has("due")) return true;
    if (this.isClean) this.rank = cleanRank;
    else this.#rescanMs = Math.min(this.#rescanMs, nowMs + this.#stuckScanMs);
    // Waiting shards come last, and take turns. Their scans could keep all moves from running.
    if (found.has("stuck") || (this.isClean && isDeferred)) this.rank = cleanRank + nowMs;
    // Only a change can alter what is merely counted (`noteChanges`).
    if (this.isClean && !isDeferred && this.#changeCount === this.#changeCountAtBegin) return false;
    this.repeatBy(Math.max(this.#rescanMs, nowMs + this.#backoffMs));
    this.#backoffMs = Math.min(stuckScanMsMax, 2 * (this.#backoffMs || stuckScanMs));
    return false;
  }

  #rankByPass(): void {
    this.rank = this.isActing ? this.#livingMin : scanRank;
  }
}
