import { assert } from "../../assert.ts";
import { ownBranch, pastBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { type Flattening, flattenFromCount } from "../../cluster/flattening.ts";
import { preservedBytesMax, preservedBytesOf } from "../../map/messages/entry-tail.ts";
import { mergedRecords } from "../../map/replica/merged-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { mayProposeMerged, proposeMerged } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { extentBytes, recordHeaderBytes } from "../../map/table/grain.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Calls } from "../../rpc/calls.ts";
import { sectorsPerGrain } from "../../sizes.ts";
import { healIfListed } from "../../volume/chunks/missing-copies.ts";
import { commitsInView } from "../walk/commit-wait.ts";
import type { MapWalk, Page } from "../walk/map-walk.ts";
import { ShardWalk } from "../walk/shard-walk.ts";
import { MergedClaims } from "./merged-claims.ts";

/**
 * Builds the merged branches of flattenings (cluster/flattening.ts) in the shards that this brick
 * leads. It copies map records and no chunks. The map is the only persistent state: a new primary
 * walks again, and skips the grains that are merged already.
 */

/** A page becomes one entry. It is short, because each grain takes look-ups in a dozen branches. */
const pageRecords = 32;
const largestRecord = Buffer.alloc(recordHeaderBytes + sectorsPerGrain * extentBytes);
assert(pageRecords * preservedBytesOf({ record: largestRecord }) <= preservedBytesMax);
/** The interval at which a complete shard is reported, until the cluster state shows it. */
const reportEveryMs = 2000;
/** With this many origins a chain is outrunning the work, and its next clones may have to wait. */
const urgentFromCount = 2 * flattenFromCount;

interface FlattenerDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly walk: MapWalk;
  readonly share: TimeShare;
  state(): ClusterState;
  submit(command: { type: "noteFlattened"; branch: number; shard: number }): Promise<unknown>;
  /** Whether garbage collection is in the middle of a pass through the shard. */
  isMarking(replica: Replica): boolean;
}

interface WalkHooks {
  readonly replica: Replica;
  flattening(): Flattening;
  report(): void;
}

/** Reads the merged origins one by one. The goal is the number of the new branch. */
class FlattenWalk extends ShardWalk {
  /** The branches of the map that are still to be read. */
  #left: number[] = [];
  readonly #hooks: WalkHooks;

  constructor(hooks: WalkHooks) {
    super();
    this.#hooks = hooks;
  }

  override restart(): void {
    super.restart();
    this.rank = 0;
    // A write may turn an origin's present record into a past one, so those are read second.
    const merged = this.#hooks.flattening().origins.slice(0, -1);
    this.#left = merged.flatMap(({ branch }) => [branch, pastBranch(branch)]);
    this.confineTo(this.#left[0]!);
  }

  override finish(nowMs: number): void {
    super.finish(nowMs);
    do {
      this.#left.shift();
      // No branch has the number 0, so the passes that only repeat the report read nothing.
      this.confineTo(this.#left[0] ?? 0);
    } while (this.#left.length > 0 && this.#isEmpty());
    const isOver = this.#left.length === 0;
    this.repeatBy(isOver ? nowMs + reportEveryMs : nowMs);
    if (isOver) this.#hooks.report();
  }

  /** Most of the branches have no records, and on a busy brick each pass is followed by a rest. */
  #isEmpty(): boolean {
    const { table, shard, metadata } = this.#hooks.replica;
    const { entries } = table.scan("base", shard, metadata.incarnation, this.after, 1, this.last);
    return entries.length === 0;
  }
}

export function addFlattener(deps: FlattenerDeps): void {
  const branches = new Branches();
  const flatteningIn = ({ shard }: Replica) =>
    deps.state().flattenings?.find(({ shardsLeft }) => shardsLeft.includes(shard));

  const isUrgent = ({ origins }: Flattening) =>
    branches
      .readersOf(deps.state(), origins[0]!.branch)
      .some((it) => it.points.length > urgentFromCount);

  const visit = async ({ replica, walk, entries, mayGoOn }: Page): Promise<boolean> => {
    const [state, flattening] = [deps.state(), flatteningIn(replica)!];
    // Shards take turns, so that a large volume does not hold up the small ones.
    walk.rank += 1;
    // Every volume that could have used the new branch has been destroyed.
    if (branches.copiesOf(state, flattening.branch) === null) return true;
    // An ancestor that is still in use also has records that are newer than the origin.
    const isInOrigin = ({ branch, value }: TableEntry) =>
      flattening.origins.some(
        (origin) => origin.branch === ownBranch(branch) && value.generation < origin.generation,
      );
    const grains = new Set(entries.filter(isInOrigin).map(({ grain }) => grain));
    const read = () => mergedRecords(replica, branches, deps.state(), flattening, grains);
    const planned = read();
    if (planned === null || planned.records.length === 0) return planned !== null;
    const claims = new MergedClaims(deps.calls, state.gcEpoch);
    const missing = await claims.claim(state, planned.sources);
    // The sources may have been moved or dropped meanwhile.
    const merged = mayGoOn() ? read() : null;
    if (merged === null || !claims.cover(deps.state(), merged.sources)) return false;
    const { records, sources } = merged;
    healIfListed(deps.calls, missing, sources);
    if (records.length === 0) return true;
    const { promise, resolve } = Promise.withResolvers<void>();
    assert(walk.goal === String(flattening.branch), "records go to the branch they were read for");
    assert(!deps.isMarking(replica), "no record is copied behind a pass of marks");
    proposeMerged(replica, flattening.branch, records, resolve);
    return commitsInView(deps.platform.clock, replica, promise);
  };

  deps.walk.add("flatten", {
    pageRecords,
    newWalk: (replica) => {
      const flattening = () => flatteningIn(replica)!;
      const { shard } = replica;
      const report = () =>
        void deps.submit({ type: "noteFlattened", branch: flattening().branch, shard });
      return new FlattenWalk({ replica, flattening, report });
    },
    goalOf: (replica) => flatteningIn(replica)?.branch.toString() ?? null,
    // A pass of marks might miss a copy, and then find that nobody reads its source any more.
    mayRun: (replica, { goal }) =>
      mayProposeMerged(replica, Number(goal)) && !deps.isMarking(replica),
    visit,
    urgency: () => (deps.state().flattenings?.some(isUrgent) ? 1 : deps.share.usualUrgency),
  });
}
