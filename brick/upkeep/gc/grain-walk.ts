import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import type { Platform } from "../../platform/platform.ts";
import type { MapWalk, WalkJob } from "../walk/map-walk.ts";
import { ShardWalk } from "../walk/shard-walk.ts";

/** The shortest time between two counts of the same space. */
const countEveryMs = 60_000;
/** A long count is followed by a pause of this many times its length, to leave time for others. */
const pausePerCount = 4;

/** What the counts of space need from the brick. */
export interface CountDeps {
  readonly platform: Platform;
  readonly walk: MapWalk;
  replicas(): Iterable<Replica>;
  state(): ClusterState;
  /** When somebody last asked for current figures. */
  askedMs(): number;
}

/** Asks the walk to call `take` with the records of each grain of a branch. */
interface EachGrain {
  readonly branch: number;
  take(records: readonly TableEntry[]): void;
}

/** A count of space in one shard. It resumes when the branch that it has yielded has been read. */
export type Count<Result = void> = Generator<EachGrain, Result>;

/** When to repeat a count that has just ended. */
export function nextCountMs(begunMs: number, nowMs: number, everyMsMax = countEveryMs): number {
  return nowMs + Math.max(Math.min(countEveryMs, everyMsMax), pausePerCount * (nowMs - begunMs));
}

/** Whether any table of the cluster state differs. Its version and its clocks do not count. */
export function haveTablesChanged(before: ClusterState, after: ClusterState): boolean {
  return Object.entries(after).some(
    ([name, table]) => typeof table === "object" && table !== before[name as keyof ClusterState],
  );
}

/** When to repeat a count that begins now. An idle cluster repeats none. */
export class Recount {
  readonly #deps: CountDeps;
  readonly #commitOp: number;
  readonly #state: ClusterState;
  readonly #begunMs: number;
  /** The last time at which nothing had changed since the count began. */
  #knownMs: number;
  #dueMs = 0;
  /** The time from which a request for current figures makes the count due. */
  #restedMs = 0;

  constructor(deps: CountDeps, { metadata }: Replica) {
    this.#deps = deps;
    this.#commitOp = metadata.commitOp;
    this.#state = deps.state();
    this.#begunMs = this.#knownMs = deps.platform.clock.nowMs();
  }

  noteEnd(): void {
    const nowMs = this.#deps.platform.clock.nowMs();
    this.#dueMs = nextCountMs(this.#begunMs, nowMs);
    this.#restedMs = nowMs + (nowMs - this.#begunMs);
  }

  isDue(replica: Replica): boolean {
    const nowMs = this.#deps.platform.clock.nowMs();
    if (nowMs >= this.#restedMs && !this.reaches(replica, this.#deps.askedMs())) return true;
    if (nowMs < this.#dueMs) return false;
    if (!this.reaches(replica, nowMs)) return true;
    this.#dueMs = nowMs + countEveryMs;
    return false;
  }

  /** Whether the count includes all that has happened before this time. */
  reaches({ metadata }: Replica, atMs: number): boolean {
    if (this.#knownMs >= atMs) return true;
    const isSame = metadata.commitOp === this.#commitOp;
    if (!isSame || haveTablesChanged(this.#state, this.#deps.state())) return false;
    this.#knownMs = this.#deps.platform.clock.nowMs();
    return true;
  }
}

/** Runs a shard's counts, with one pass for each branch that they ask for. */
export class GrainWalk extends ShardWalk {
  #count: Count | null = null;
  #wanted: EachGrain | undefined;
  /** The records of the last grain, which may continue on the next page. */
  readonly #records: TableEntry[] = [];

  /** The job that runs `count` again and again. A count that is not due yields nothing. */
  static job(count: (replica: Replica) => Count): WalkJob<GrainWalk> {
    return {
      newWalk: () => new GrainWalk(),
      goalOf: () => "",
      mayRun: (replica, walk) => walk.#wanted !== undefined || walk.#resume(() => count(replica)),
      visit: ({ walk, entriesWithinBudget }) => {
        for (const entry of entriesWithinBudget()) {
          if (walk.#records[0]?.grain !== entry.grain) walk.#endGrain();
          walk.#records.push(entry);
        }
        return true;
      },
    };
  }

  #resume(newCount: () => Count): boolean {
    this.#count ??= newCount();
    this.#wanted = this.#count.next().value ?? undefined;
    if (this.#wanted === undefined) this.#count = null;
    else {
      this.restart();
      this.confineTo(this.#wanted.branch);
    }
    return this.#wanted !== undefined;
  }

  #endGrain(): void {
    if (this.#records.length > 0) this.#wanted!.take(this.#records.splice(0));
  }

  override finish(nowMs: number): void {
    super.finish(nowMs);
    this.#endGrain();
    this.#wanted = undefined;
  }
}
