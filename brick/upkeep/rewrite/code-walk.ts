import type { ClusterState } from "../../cluster/cluster-state.ts";
import { haveTablesChanged, nextCountMs } from "../gc/grain-walk.ts";
import { ShardWalk } from "../walk/shard-walk.ts";
import type { CodeCounts } from "./code-counts.ts";
import { type CodeGoal, codeGoal } from "./code-goal.ts";
import { OpAges } from "./op-ages.ts";

/** The delay after a pass in which a rewrite failed. It doubles, as a lost chunk fails for good. */
const retryMsMin = 2000;
const retryMsMax = 32_000;

/**
 * The state of coding in one shard. As in repair, two passes alternate: a scan counts what has
 * which form, and if cold data have the wrong one, a second pass rewrites them.
 */
export class CodeWalk extends ShardWalk {
  isRewriting = false;
  /** The counts by branch, kept up to date by rewrites. Null before the first scan for the goal. */
  counted: Map<number, CodeCounts> | null = null;
  /** What the running pass has found. */
  found = nothingFound();
  /** The operators' requests to treat all data as cold that have been carried out. */
  metRequests: CodeGoal["coldAtMs"] = new Map();
  /**
   * Records whose op is at most this are cold. It stays until a scan has found all of them coded:
   * while hosts write, each scan would otherwise find new cold data, and the job would never end.
   */
  coldOp = 0;
  #keepsColdOp = false;
  readonly #state: () => ClusterState;
  #stateAtBegin: ClusterState;
  readonly #coldAfterMs: number;
  readonly #ages: OpAges;
  #begunMs = 0;
  #isChanged = false;
  #nextScanMs = 0;
  #retryMs = 0;

  constructor(nowMs: number, op: number, coldAfterMs: number, state: () => ClusterState) {
    super();
    this.#state = state;
    this.#stateAtBegin = state();
    this.#coldAfterMs = coldAfterMs;
    this.#ages = new OpAges(nowMs, op, coldAfterMs);
  }

  noteCommit(nowMs: number, op: number): void {
    this.#ages.noteCommit(nowMs, op);
  }

  /** Asks for another scan, because the counts may be out of date. */
  noteChange(): void {
    this.#isChanged = true;
    if (!this.isRunning) this.repeatBy(this.#nextScanMs);
  }

  /** Only a change of the cluster can unblock a grain, so no scan looks for it before. */
  override isDue(nowMs: number): boolean {
    const mayRetry = this.found.isBlocked && nowMs >= this.#nextScanMs;
    return super.isDue(nowMs) || (mayRetry && haveTablesChanged(this.#stateAtBegin, this.#state()));
  }

  override restart(): void {
    super.restart();
    this.isRewriting = false;
    this.counted = null;
    this.rank = 0;
    this.#keepsColdOp = false;
  }

  override begin(nowMs: number): void {
    super.begin(nowMs);
    this.found = nothingFound();
    if (!this.#keepsColdOp) this.coldOp = this.#ages.coldOpAt(nowMs);
    this.#begunMs = nowMs;
    this.#stateAtBegin = this.#state();
    this.#isChanged = false;
  }

  override finish(nowMs: number): void {
    super.finish(nowMs);
    const { counts, hasTasks, hasFailed, isBlocked, isWarm } = this.found;
    const wasRewriting = this.isRewriting;
    this.isRewriting = !wasRewriting && hasTasks;
    this.#keepsColdOp = (wasRewriting || hasTasks) && !hasFailed;
    // The count after a rewrite goes first. All else takes turns, so no rewrite starves.
    this.rank = wasRewriting ? 0 : nowMs;
    if (!wasRewriting) this.counted = counts;
    if (!this.isRewriting && !hasFailed && !isBlocked)
      this.metRequests = codeGoal(this.#stateAtBegin).coldAtMs;
    this.#nextScanMs = nextCountMs(this.#begunMs, nowMs, this.#coldAfterMs);
    if (hasFailed) this.#retryMs = Math.min(retryMsMax, 2 * this.#retryMs || retryMsMin);
    else if (!this.isRewriting) this.#retryMs = 0;
    if (wasRewriting || hasTasks) this.repeatBy(hasFailed ? nowMs + this.#retryMs : nowMs);
    else if (isWarm || this.#isChanged) this.repeatBy(this.#nextScanMs);
  }
}

/** `isBlocked`: too few bricks can take a grain that is due. `isWarm`: one is not cold yet. */
function nothingFound() {
  const counts = new Map<number, CodeCounts>();
  return { counts, hasTasks: false, hasFailed: false, isBlocked: false, isWarm: false };
}
