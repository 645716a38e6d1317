import { assert } from "../../assert.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import type { GrainKey } from "../../map/table/map-table-keys.ts";
import type { Clock } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Worker, Workers } from "../../platform/workers.ts";
import { readPage } from "./read-page.ts";
import type { ShardWalk } from "./shard-walk.ts";

/**
 * The address map is the only persistent state of upkeep: marks, repair, rebalancing, pinned
 * copies, rewrites, loss checks and the counts of space all find their work by reading it. This is
 * the one loop that does the reading, for the shards that this brick leads.
 *
 * Each job handles one page at a time, and no job waits for another: a repair that waits for a disk
 * must not hold up the marks that free space. Jobs that are at the same place get the same page,
 * and stay together for as long as they keep up.
 *
 * A walk lasts while this brick leads the shard without a break, also through new views. Every
 * change of the table is then a commit, of which jobs learn from `MapService.onCommit`.
 */

export const pageRecordsDefault = 256;
/** A plan takes about ten times the memory of the encoded records that it is made of. */
const furtherBytesMax = 1024 * 1024;
/** The shortest pause between two pages of a job. */
const pauseMs = 2;
/** The poll interval of jobs that have nothing to do. */
const idleMs = 500;
/** The delay of `wake`. With none, the slowest write to a nearly full cluster rose to 6 s. */
const wakeMs = 100;

export interface WalkJob<Walk extends ShardWalk> {
  readonly pageRecords?: number;
  newWalk(replica: Replica): Walk;
  /** A change of the goal restarts the walk. Null discards it: the job has no use for the shard. */
  goalOf(replica: Replica): string | null;
  /** False while the job must wait. Its pass then continues where it was. */
  mayRun?(replica: Replica, walk: Walk): boolean;
  /** Handles a page. False means that the job needs the same records again. */
  visit(page: Page<Walk>): Promise<boolean> | boolean;
  /** See `TimeShare.book`. The default is `TimeShare.usualUrgency`. */
  urgency?(): number;
}

export interface Page<Walk extends ShardWalk = ShardWalk> {
  readonly replica: Replica;
  readonly walk: Walk;
  readonly entries: readonly TableEntry[];
  /**
   * The entries, for a job that reads all versions of their grains as it goes. A journal keeps
   * thousands, so this ends early once the job has read much. The rest begins the next page.
   */
  entriesWithinBudget(): Iterable<TableEntry>;
  /**
   * For `visit` to return: the next page may begin while this one's work goes on. If the work ends
   * in false, the walk comes back to this page. A pass ends only when all its work has.
   */
  overlap(isDone: Promise<boolean>): Promise<boolean>;
  /** False once the walk is obsolete, or the job must wait. */
  mayGoOn(): boolean;
  /** Shows the job as failing, until a pass of this shard has no error or needs no repeat. */
  noteError(text: string): void;
  /** Notes that a part of the page is done. Ignored after an error in the page. */
  noteProgress(): void;
}

/** A job's walk of a shard, unless it has none for the present goal and primary. */
export type WalkOf<Walk> = (replica: Replica) => Walk | undefined;

interface Lane {
  /** Only reports. The walk runs the steps, because jobs share pages. */
  readonly worker: Worker;
  readonly job: WalkJob<ShardWalk>;
  readonly walks: Map<Replica, { readonly sinceView: number; readonly walk: ShardWalk }>;
}

interface Step {
  readonly lane: Lane;
  readonly replica: Replica;
  readonly walk: ShardWalk;
}

interface WalkDeps {
  readonly clock: Clock;
  readonly workers: Workers;
  readonly share: TimeShare;
  /** The replicas on this brick that are their shards' primaries. */
  led(): Replica[];
}

export class MapWalk {
  /** The map records that have been read for all jobs. */
  recordCount = 0;
  readonly #deps: WalkDeps;
  readonly #idle: Lane[] = [];
  readonly #reads = new Set<Promise<unknown>>();
  readonly #polling: Worker;

  constructor(deps: WalkDeps) {
    this.#deps = deps;
    this.#polling = deps.workers.add("map walk", () => this.#poll(), pauseMs);
  }

  add<Walk extends ShardWalk>(name: string, job: WalkJob<Walk>): WalkOf<Walk> {
    const lane: Lane = {
      worker: this.#deps.workers.add(name, () => null, null),
      job,
      walks: new Map(),
    };
    this.#idle.push(lane);
    return (replica) => walkIn(lane, replica) as Walk | undefined;
  }

  /** Lets idle jobs look for work soon. */
  wake(delayMs = wakeMs): void {
    this.#polling.wake(delayMs);
  }

  /** Resolves once the walk no longer reads the store. */
  async close(): Promise<void> {
    this.#polling.stop();
    await Promise.all(this.#reads);
  }

  #poll(): number {
    // Poll for hosts' commands, so that old ones are not mistaken for new.
    this.#deps.share.quietMs();
    this.#run(this.#idle.splice(0));
    return idleMs;
  }

  /** Starts the next page of each of these jobs. */
  #run(lanes: readonly Lane[]): void {
    if (this.#polling.isStopped || lanes.length === 0) return;
    const led = this.#deps.led();
    const steps = lanes.flatMap((lane) => this.#nextStep(lane, led) ?? []);
    const placeOf = ({ lane, replica, walk }: Step) =>
      JSON.stringify([replica.shard, walk.after, walk.last, pageRecordsOf(lane)]);
    for (const together of Map.groupBy(steps, placeOf).values()) void this.#take(together);
  }

  #nextStep(lane: Lane, led: readonly Replica[]): Step | null {
    assert(!this.#idle.includes(lane), "a job handles one page at a time");
    const nowMs = this.#deps.clock.nowMs();
    let next: Step | null = null;
    for (const replica of led) {
      const walk = walkIn(lane, replica);
      if (walk === undefined || (next !== null && next.walk.rank <= walk.rank)) continue;
      if (lane.job.mayRun?.(replica, walk) === false || !walk.isDue(nowMs)) continue;
      next = { lane, replica, walk };
    }
    if (next?.walk.isRunning === false) next.walk.begin(nowMs);
    if (next !== null) return next;
    for (const replica of lane.walks.keys()) {
      if (replica.role.is !== "primary") dropWalk(lane, replica);
    }
    this.#idle.push(lane);
    return null;
  }

  /** Reads one page for all these steps. The time that jobs wait for other bricks is not work. */
  async #take(steps: readonly Step[]): Promise<void> {
    const { clock, share } = this.#deps;
    const { lane, replica, walk } = steps[0]!;
    const { table, shard, metadata } = replica;
    const begunMs = clock.nowMs();
    const limit = pageRecordsOf(lane);
    const read = readPage(table, { ...walk, shard, incarnation: metadata.incarnation, limit });
    this.#reads.add(read);
    const page = await this.#polling.during(read);
    this.#reads.delete(read);
    if (this.#polling.isStopped) return;
    this.#polling.noteProgress();
    this.recordCount += page.entries.length;
    let ready: Lane[] | null = [];
    for (const step of steps) {
      void step.lane.worker.during(this.#visit(step, page)).then(() => {
        if (ready === null) this.#run([step.lane]);
        else ready.push(step.lane);
      });
    }
    const urgency = Math.max(
      ...steps.map((step) => step.lane.job.urgency?.() ?? share.usualUrgency),
    );
    await share.rest(clock.nowMs() - begunMs, urgency, pauseMs);
    this.#run(ready);
    ready = null;
  }

  async #visit(
    { lane, replica, walk }: Step,
    { entries, next }: { entries: readonly TableEntry[]; next: GrainKey | null },
  ): Promise<void> {
    const { passCount } = walk;
    const isCurrent = () =>
      !this.#polling.isStopped &&
      walkIn(lane, replica) === walk &&
      walk.isRunning &&
      walk.passCount === passCount;
    const mayGoOn = () => isCurrent() && lane.job.mayRun?.(replica, walk) !== false;
    let hasFailed = false;
    const noteError = (text: string) => {
      hasFailed = true;
      if (!isCurrent()) return;
      walk.hasError = true;
      lane.worker.noteError(text, null, String(replica.shard));
    };
    const noteProgress = () => {
      if (!hasFailed) lane.worker.noteProgress();
    };
    function* entriesWithinBudget(): Iterable<TableEntry> {
      const endBytes = replica.table.scannedBytes + furtherBytesMax;
      for (const [at, entry] of entries.entries()) {
        yield entry;
        const { branch, grain, generation } = entry;
        // Never within a grain, or the job would read its versions again for each of them.
        const following = entries[at + 1] ?? entry;
        if (following.grain === grain && following.branch === branch) continue;
        if (replica.table.scannedBytes <= endBytes) continue;
        next = { branch, grain, generation };
        return;
      }
    }
    const overlap = async (isDone: Promise<boolean>) => {
      const { tail, after } = walk;
      walk.tail = null;
      if (tail !== null && !(await tail.isDone)) {
        await isDone;
        if (isCurrent()) walk.after = tail.after;
        return false;
      }
      if (next === null) return isDone;
      walk.tail = { after, isDone };
      return true;
    };
    const notes = { noteError, noteProgress };
    const page = { replica, walk, entries, entriesWithinBudget, overlap, mayGoOn, ...notes };
    if (!mayGoOn() || !(await lane.job.visit(page))) return;
    noteProgress();
    if (!isCurrent()) return;
    if (next === null) walk.finish(this.#deps.clock.nowMs());
    else walk.after = next;
    const isResolved = next === null && !(walk.hasError && walk.isDue(Number.MAX_VALUE));
    if (isResolved) lane.worker.resolveErrors(String(replica.shard));
  }
}

function pageRecordsOf({ job }: Lane): number {
  return job.pageRecords ?? pageRecordsDefault;
}

/** The job's walk of the shard, brought up to date with the primary and the goal. */
function walkIn(lane: Lane, replica: Replica): ShardWalk | undefined {
  const { job, walks } = lane;
  const { role } = replica;
  const goal = role.is === "primary" ? job.goalOf(replica) : null;
  if (role.is !== "primary" || goal === null) return void dropWalk(lane, replica);
  const { sinceView } = role;
  if (walks.get(replica)?.sinceView !== sinceView) {
    walks.set(replica, { sinceView, walk: job.newWalk(replica) });
  }
  const { walk } = walks.get(replica)!;
  walk.setGoal(goal);
  return walk;
}

function dropWalk({ walks, worker }: Lane, replica: Replica): void {
  if (walks.delete(replica)) worker.resolveErrors(String(replica.shard));
}

/** Runs a page's tasks, some at a time. False if the page has ended before all of them. */
export async function runTasks<Task>(
  page: Page,
  tasks: readonly Task[],
  inFlightMax: number,
  run: (task: Task) => Promise<unknown>,
): Promise<boolean> {
  let startedCount = 0;
  const runSome = async () => {
    while (startedCount < tasks.length && page.mayGoOn()) {
      await run(tasks[startedCount++]!);
      // A page can take minutes on a busy brick, and the job would look as if it hung.
      page.noteProgress();
    }
  };
  await Promise.all(Array.from({ length: inFlightMax }, runSome));
  return startedCount === tasks.length;
}
