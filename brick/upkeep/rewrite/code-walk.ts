import type { ClusterState } from "../../cluster/cluster-state.ts";
import { haveTablesChanged, nextCountMs } from "../gc/grain-walk.ts";
import { CycleWalk } from "../walk/cycle-walk.ts";
import type { CodeCounts } from "./code-counts.ts";
import { type CodeGoal, codeGoal } from "./code-goal.ts";
import { OpAges } from "./op-ages.ts";

/** The pause after a failed rewrite doubles, as a lost chunk fails for good. */
const rules = { retryMs: 2000, retryMsMax: 32_000 };

/**
 * The state of coding in one shard. A scan counts what has which form, and if cold data have the
 * wrong one, the next pass rewrites them.
 */
export class CodeWalk extends CycleWalk {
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

  constructor(nowMs: number, op: number, coldAfterMs: number, state: () => ClusterState) {
    super(rules);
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

  protected override endScan(): boolean {
    this.counted = this.found.counts;
    return this.found.hasTasks;
  }

  override finish(nowMs: number): void {
    const hasActed = this.isActing;
    super.finish(nowMs);
    const { isBlocked, isWarm } = this.found;
    const goesOn = hasActed || this.isActing;
    this.#keepsColdOp = goesOn && !this.hasWorkLeft;
    // The count after a rewrite goes first. All else takes turns, so no rewrite starves.
    this.rank = hasActed ? 0 : nowMs;
    if (!this.isActing && !this.hasWorkLeft && !isBlocked)
      this.metRequests = codeGoal(this.#stateAtBegin).coldAtMs;
    this.#nextScanMs = nextCountMs(this.#begunMs, nowMs, this.#coldAfterMs);
    if (!goesOn && (isWarm || this.#isChanged)) this.repeatBy(this.#nextScanMs);
  }
}

/** `isBlocked`: too few bricks can take a grain that is due. `isWarm`: one is not cold yet. */
function nothingFound() {
  const counts = new Map<number, CodeCounts>();
  return { counts, hasTasks: false, isBlocked: false, isWarm: false };
}
