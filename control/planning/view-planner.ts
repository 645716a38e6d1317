import { assert } from "../../brick/assert.ts";
import {
  brickOf,
  type ClusterState,
  isReachable,
  replicasOf,
  type ShardRecord,
} from "../../brick/cluster/cluster-state.ts";
import {
  areTogether,
  domainsOf,
  spreadOverDomains,
} from "../../brick/cluster/placement/failure-domain.ts";
import { isBehindFlash } from "../../brick/cluster/placement/flash.ts";
import { pinsWithSpace } from "../../brick/cluster/placement/pins.ts";
import { isExpected, isLasting } from "../../brick/cluster/placement/placement.ts";
import { isOutOfSpace } from "../../brick/cluster/space/brick-space.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { CommandOf } from "../state/commands.ts";
import {
  awaitsInVain,
  chainBricks,
  isDamaged,
  liveMembers,
  replicasNow,
} from "../state/shards/shard-commands.ts";
import { shardOrders } from "./balanced-orders.ts";
import { LeadCounts } from "./lead-counts.ts";
import { mayAdd, mayGrow, mayJoin, replicasApart, spaciousBricks } from "./new-replicas.ts";
import { ReplicaBalancer } from "./replica-balancer.ts";
import { ShardGateways, sourcesOf } from "./shard-gateways.ts";
import {
  isBrieflyBypassed,
  isDraining,
  isFullyReplicated,
  isOnItsWayOut,
  isStopping,
  leavingBricks,
  primaryMayLead,
  waitsForOtherDomain,
} from "./view-roles.ts";

/**
 * As bricks fail, fill up, drain and join, every shard of the address map must keep a primary and
 * enough replicas. The Raft leader calls `planViews` repeatedly. It compares each shard's view with
 * the desired one and returns the next step, as a pure function of the state and the reports.
 */

/** The most non-empty shards that may gain a replica for balancing at the same time. */
const growthShardsMax = 4;
/** The most primary handovers, to a gateway or for balancing, in one planning round. */
export const handoversMax = 4;
/** Spinning disks count this little, so that unused shards are spread evenly over the flash. */
const behindFlashWeight = 2 ** -24;

/** What the Raft leader knows beyond the cluster state. It may be lost at any time. */
export interface PlanInput {
  /** The leader's estimate of the cluster's time. */
  readonly nowMs: number;
  readonly transferAfterMs: number;
  /** Bricks with a recent keepalive whose boot number matches the cluster state. */
  readonly heard: ReadonlySet<BrickNumber>;
  /** The replicas' reports on each shard's current view. */
  readonly reports: ReadonlyMap<number, ShardReport>;
  /** Uuids of volumes that this leader has seen served by the same brick for `stableAfterMs`. */
  readonly stableVolumes: ReadonlySet<string>;
  /** True if the cluster has been healthy and idle (quiescence.ts) for `stableAfterMs`. */
  readonly quiescent: boolean;
}

export interface ShardReport {
  readonly view: number;
  /** The candidates (replicas being added) that have caught up with the primary. */
  readonly complete: readonly BrickNumber[];
  /** True if the primary has stopped serving this view. */
  readonly released: boolean;
  /** True if the shard holds no records. */
  readonly empty: boolean;
}

export type PlannedChange =
  | CommandOf<"changeView">
  | CommandOf<"setTransfer">
  /** Asks the primary to stop serving this view, so that another member may lead. */
  | { readonly type: "release"; shard: number; view: number; primary: BrickNumber }
  /** Recovers a shard with no up-to-date replica reachable, by merging these bricks' logs. */
  | { readonly type: "recover"; shard: number; view: number; bricks: readonly BrickNumber[] };

interface Planning {
  readonly state: ClusterState;
  readonly input: PlanInput;
  /** How many replicas a shard should have. */
  wantedOf(number: number): number;
  /** The preferred bricks for a shard when every brick is up. */
  orderOf(number: number): readonly BrickNumber[];
  readonly gateways: ShardGateways;
  /** Returns the replica balancer. It is built on first use, because most plans do not need it. */
  spread(): ReplicaBalancer;
  readonly leadCounts: LeadCounts;
  /** Bricks that are out of space or bypassed. They are replaced as if they were down. */
  readonly leaving: ReadonlySet<BrickNumber>;
  growthLeft: number;
  handoversLeft: number;
}

/** The replicas that a shard should have next. */
interface DesiredReplicas {
  primary: BrickNumber;
  members: BrickNumber[];
  candidates: BrickNumber[];
  /** True if the primary can still lead, but should hand over. */
  handsOver: boolean;
}

/** The changes to make now, at most one per shard. Applying them may lead to further changes. */
export function planViews(state: ClusterState, input: PlanInput): PlannedChange[] {
  const planning = beginPlanning(state, input);
  const changes: PlannedChange[] = [];
  for (const [number, shard] of state.shards.entries()) {
    const change = planShard(planning, number, shard);
    if (change !== null) changes.push(change);
  }
  if (!changes.some((change) => change.type === "recover")) {
    changes.push(...planHandovers(planning, changes));
  }
  // Backup replicas are rebalanced only when there is nothing else to do.
  return changes.length === 0 && input.quiescent ? planSpread(planning) : changes;
}

/**
 * The replicas to add to a recovered shard: first bricks that hold part of its data, then others up
 * to the wanted count. `transfer` is true if they get the existing records at once.
 */
export function replicasAfterRecovery(
  state: ClusterState,
  number: number,
  primary: BrickNumber,
): { candidates: BrickNumber[]; transfer: boolean } {
  const reachable = Object.values(state.bricks).filter((brick) => isReachable(brick));
  const heard = new Set(reachable.map((brick) => brick.number));
  const stableVolumes = new Set<string>();
  const input = {
    nowMs: 0,
    transferAfterMs: 0,
    heard,
    reports: new Map(),
    stableVolumes,
    quiescent: false,
  };
  const planning = beginPlanning(state, input);
  const shard = state.shards[number]!;
  const order = orderFor(planning, number, shard);
  const members = [primary];
  const candidates = chooseCandidates(planning, number, members, [], order);
  const desired = { primary, members, candidates, handsOver: false };
  return { candidates, transfer: isTransferDue(planning, number, shard, desired) };
}

function beginPlanning(state: ClusterState, input: PlanInput): Planning {
  const wantedOf = replicasNow(state);
  const holders = Object.values(state.bricks)
    .filter(isLasting)
    .map((brick) => {
      const { number, capacityBytes } = brick;
      const domain = domainsOf(state).of(number);
      const weight = capacityBytes * (isBehindFlash(state, number) ? behindFlashWeight : 1);
      // Avoid bricks that are out of space. The `full` flag is not used, because it may flap.
      return { number, weight: isOutOfSpace(brick) ? 1 : Math.max(1, weight), domain };
    });
  let growing = 0;
  for (const [number, shard] of state.shards.entries()) {
    const spare = shard.members.length >= wantedOf(number) && shard.candidates.length > 0;
    if (spare && !reportOf(input, number, shard).empty) growing += 1;
  }
  const growthLeft = Math.max(0, growthShardsMax - growing);
  const gateways = new ShardGateways(state, input.stableVolumes);
  let spread: ReplicaBalancer | null = null;
  return {
    state,
    input,
    wantedOf,
    orderOf: shardOrders(state, holders),
    gateways,
    spread: () => {
      spread ??= new ReplicaBalancer(state, gateways);
      return spread;
    },
    leadCounts: new LeadCounts(state.shards.map(({ primary }) => primary)),
    leaving: leavingBricks(state),
    growthLeft,
    handoversLeft: handoversMax,
  };
}

function planShard(planning: Planning, number: number, shard: ShardRecord): PlannedChange | null {
  const { state, input } = planning;
  const report = reportOf(input, number, shard);
  const live = liveMembers(state, shard);
  if (live.length === 0) {
    const bricks = chainBricks(shard).filter((brick) => mayJoin(planning, brick));
    return bricks.length === 0
      ? null
      : { type: "recover", shard: number, view: shard.view, bricks };
  }
  const mayLead = !report.released && primaryMayLead(state, shard);
  // A primary that seems dead may still answer reads, so its shards wait for its lease to expire.
  if (mayLead && brickOf(state, shard.primary)!.impairment === "disconnected") return null;
  if (mayLead && isInPlace(planning, number, shard, live)) {
    const { primary } = shard;
    return nextStep(planning, number, shard, {
      primary,
      members: live,
      candidates: [],
      handsOver: false,
    });
  }
  // A replica may have failed along with the last Raft leader, so require a recent keepalive.
  const leaders = live.filter((brick) => input.heard.has(brick));
  if (!mayLead && leaders.length === 0) return null;
  const desired = desiredReplicas(planning, number, shard, report);
  if (!mayLead) {
    desired.primary = choosePrimary(planning, number, leaders, desired.members);
    if (!desired.members.includes(desired.primary))
      desired.members = sorted([...desired.members, desired.primary]);
    planning.leadCounts.move(shard.primary, desired.primary);
  }
  return nextStep(planning, number, shard, desired);
}

/** Whether the replicas are where they belong. Most are, and then the bricks need not be ranked. */
function isInPlace(
  { state, gateways, leaving, wantedOf }: Planning,
  number: number,
  { members, candidates, chain }: ShardRecord,
  live: readonly BrickNumber[],
): boolean {
  if (candidates.length > 0 || chain.length > 0 || live.length < members.length) return false;
  if (live.length !== wantedOf(number) || live.some((brick) => leaving.has(brick))) return false;
  return pinsWithSpace(state, number).length === 0 && gateways.keeps(number, members);
}

/** The shard's next replicas, given the bricks that are up. The primary stays the same. */
function desiredReplicas(
  planning: Planning,
  number: number,
  shard: ShardRecord,
  report: ShardReport,
): DesiredReplicas {
  const { state } = planning;
  const wanted = planning.wantedOf(number);
  const live = liveMembers(state, shard);
  const completed = shard.candidates.filter(
    (brick) =>
      report.complete.includes(brick) &&
      isReachable(brickOf(state, brick)) &&
      !isDamaged(shard, brick),
  );
  const complete = [...live, ...completed];
  // A leaving brick is kept if it has the only complete replica.
  const left = complete.filter((brick) => !planning.leaving.has(brick));
  const leaves = (brick: BrickNumber) => left.length > 0 && planning.leaving.has(brick);
  const members = sorted(left.length > 0 ? left : complete);
  const staying = members.filter(
    (brick) => !isDraining(state, brick) && !planning.leaving.has(brick),
  );
  // Damaged replicas become candidates again, and fetch what they lack from the primary.
  const candidates = [...shard.candidates, ...shard.members].filter(
    (brick) =>
      !members.includes(brick) &&
      !leaves(brick) &&
      isReachable(brickOf(state, brick)) &&
      !isDraining(state, brick),
  );
  const order = orderFor(planning, number, shard);
  const desired = {
    primary: shard.primary,
    members,
    candidates: sorted(candidates),
    handsOver: false,
  };
  if (leaves(shard.primary) && !report.released && primaryMayLead(state, shard)) {
    // The primary must leave, but stays a replica until it has handed its role over.
    desired.members = sorted([...members, shard.primary]);
    desired.handsOver = true;
  }
  if (staying.length < wanted) {
    desired.candidates = chooseCandidates(planning, number, staying, candidates, order);
    return desired;
  }
  const ideal = idealReplicas(planning, order, staying, wanted);
  desired.candidates = sorted(candidates.filter((brick) => ideal.includes(brick)));
  const ranked = [...staying].sort((a, b) => order.indexOf(a) - order.indexOf(b));
  const kept = spreadOverDomains(state, [], ranked).slice(0, wanted);
  const mayLead = !report.released && primaryMayLead(state, shard);
  desired.members = sorted(kept);
  if (mayLead && !kept.includes(shard.primary)) {
    // The primary's replica is no longer needed, but stays until it has handed its role over.
    desired.members = sorted([...kept, shard.primary]);
    desired.handsOver = true;
  }
  if (isFullyReplicated(shard, wanted) && sameReplicas(shard, desired))
    addReplica(planning, desired, ideal, report);
  if (!sameReplicas(shard, desired)) {
    const apart = replicasApart(planning, number, replicasOf(desired), order);
    desired.candidates = sorted([...desired.candidates, ...apart]);
  }
  return desired;
}

/**
 * The bricks that should hold the replicas. If all members share one failure domain, unavailable
 * bricks are skipped rather than waited for.
 */
function idealReplicas(
  planning: Planning,
  order: readonly BrickNumber[],
  members: readonly BrickNumber[],
  wanted: number,
): BrickNumber[] {
  if (!areTogether(planning.state, members, wanted)) return order.slice(0, wanted);
  const able = order.filter((brick) => members.includes(brick) || mayGrow(planning, brick));
  return spreadOverDomains(planning.state, [], able).slice(0, wanted);
}

/** The preferred bricks for the shard, best first. */
function orderFor(planning: Planning, number: number, shard: ShardRecord): readonly BrickNumber[] {
  const order = planning.orderOf(number);
  const holders = holdersOf(planning, number, shard, order);
  const { empty } = reportOf(planning.input, number, shard);
  return rankBricks(planning, number, holders, empty, sourcesOf(shard, planning.wantedOf(number)));
}

/** Ranks the pinned bricks of the shard's volumes first, then the others by `ShardGateways`. */
function rankBricks(
  { state, gateways, orderOf }: Planning,
  number: number,
  holders: readonly BrickNumber[],
  isEmpty: boolean,
  sources: readonly BrickNumber[],
): readonly BrickNumber[] {
  const order = gateways.orderFor(number, holders, isEmpty, orderOf(number), sources);
  const pins = pinsWithSpace(state, number);
  if (pins.length === 0) return order;
  const others = order.filter((brick) => !pins.includes(brick));
  return [...pins, ...spreadOverDomains(state, pins, others)];
}

/** The bricks with replicas of the shard. Those that should keep theirs come first. */
function holdersOf(
  { gateways, spread, wantedOf }: Planning,
  number: number,
  shard: ShardRecord,
  order: readonly BrickNumber[],
): readonly BrickNumber[] {
  const [whole = shard] = shard.chain;
  const more = shard.members.length >= wantedOf(number) ? shard.candidates : [];
  const gateway = gateways.of(number, shard.members);
  if (more.length > 0 && gateway !== null && shard.members.includes(gateway.brick)) {
    // There is one backup replica too many, so the most loaded brick loses its replica.
    return spread().ranked(number, replicasOf(shard));
  }
  // Rank the last healthy view's replicas first, so that a brick that was briefly down displaces
  // its replacement. Keep a replica that is being added, so that its copy completes.
  const groups = [whole.members, shard.members, more];
  return groups.flatMap((group) => order.filter((brick) => group.includes(brick)));
}

/** Picks replicas to add: those already catching up, then former replicas, then new bricks. */
function chooseCandidates(
  planning: Planning,
  number: number,
  staying: readonly BrickNumber[],
  candidates: readonly BrickNumber[],
  order: readonly BrickNumber[],
): BrickNumber[] {
  const { state } = planning;
  const wanted = planning.wantedOf(number);
  const chosen = [...candidates];
  const fits = (brick: BrickNumber) => mayAdd(planning, [...staying, ...chosen], brick);
  for (const brick of chainBricks(state.shards[number]!)) {
    if (mayJoin(planning, brick) && fits(brick)) chosen.push(brick);
  }
  chosen.push(...replicasApart(planning, number, [...staying, ...chosen], order));
  // Prefer bricks with space, then full ones, then those without a recent keepalive. The last must
  // be included, because a view may be under-replicated only if bricks are marked down. Writes then
  // wait until such a brick responds or is marked down.
  const heard = order.filter((brick) => mayJoin(planning, brick));
  for (const brick of [...spaciousBricks(planning, order), ...heard, ...order]) {
    if (staying.length + chosen.length >= wanted) break;
    if (fits(brick)) chosen.push(brick);
  }
  return sorted(chosen);
}

/** Adds a replica on a preferred brick to a fully replicated shard, a few shards at a time. */
function addReplica(
  planning: Planning,
  desired: DesiredReplicas,
  ideal: readonly BrickNumber[],
  report: ShardReport,
): void {
  const missing = ideal.find(
    (brick) => !desired.members.includes(brick) && mayGrow(planning, brick),
  );
  if (missing === undefined) return;
  if (!report.empty) {
    if (planning.growthLeft === 0) return;
    planning.growthLeft -= 1;
  }
  desired.candidates = [missing];
}

function nextStep(
  planning: Planning,
  number: number,
  shard: ShardRecord,
  desired: DesiredReplicas,
): PlannedChange | null {
  const { state, input } = planning;
  const report = reportOf(input, number, shard);
  const mayLead = !report.released && primaryMayLead(state, shard);
  const transfer = desired.candidates.length > 0 && isTransferDue(planning, number, shard, desired);
  const settled =
    isFullyReplicated(shard, planning.wantedOf(number)) &&
    (shard.chain.length > 0 || awaitsInVain(state, number));
  // A damaged or interrupted replica must restart its catch-up, which requires a new view.
  const anew = shard.damaged.length > 0 || shard.interrupted;
  if (!mayLead || !sameReplicas(shard, desired) || settled || anew) {
    assert(desired.members.includes(desired.primary));
    return {
      type: "changeView",
      shard: number,
      expect: shard.view,
      primary: desired.primary,
      members: desired.members,
      candidates: desired.candidates,
      transfer,
      completed: desired.members.filter((brick) => !shard.members.includes(brick)),
      released: report.released,
      recovery: false,
    };
  }
  if (transfer && !shard.transfer) {
    return { type: "setTransfer", shard: number, view: shard.view, transfer };
  }
  if (desired.handsOver && (planning.handoversLeft > 0 || planning.leaving.has(shard.primary))) {
    planning.handoversLeft -= 1;
    return { type: "release", shard: number, view: shard.view, primary: shard.primary };
  }
  return null;
}

/**
 * Whether to copy the shard's existing records to new replicas now. If they only replace a brick
 * that is expected back with those records, copying waits for `transferAfterMs`.
 */
function isTransferDue(
  planning: Planning,
  number: number,
  shard: ShardRecord,
  desired: DesiredReplicas,
): boolean {
  const { state, input } = planning;
  const staying = desired.members.filter((brick) => !isDraining(state, brick));
  if (staying.length >= planning.wantedOf(number)) return true;
  const returning = desired.candidates.some(
    (brick) =>
      shard.members.includes(brick) || shard.chain.some((view) => view.members.includes(brick)),
  );
  if (returning) return true;
  if (waitsForOtherDomain(state, shard, desired.members)) return false;
  if (reportOf(input, number, shard).empty) return true;
  const absent = chainBricks(shard).some((brick) => {
    const record = brickOf(state, brick);
    // The brick is back, and will join as soon as its keepalive arrives.
    if (isReachable(record)) return !input.heard.has(brick) || isBrieflyBypassed(state, brick);
    // A draining brick is not waited for: it gives up its replica even if it returns.
    return record?.status === "down" && isExpected(record);
  });
  if (!absent) return true;
  return shard.shortSinceMs > 0 && input.nowMs - shard.shortSinceMs >= input.transferAfterMs;
}

/**
 * The member that is the gateway of the shard's volumes, or null. Making it the primary saves small
 * writes a round trip.
 */
function gatewayAmong(
  { gateways }: Planning,
  number: number,
  members: readonly BrickNumber[],
): BrickNumber | null {
  const gateway = gateways.of(number, members);
  return gateway !== null && members.includes(gateway.brick) ? gateway.brick : null;
}

/**
 * Finds fully replicated shards that another member should lead: a gateway, or else a brick that
 * leads at least two shards fewer. A brick that stops gives up all that it leads, at once.
 */
function planHandovers(planning: Planning, changes: readonly PlannedChange[]): PlannedChange[] {
  const { state, input, leadCounts, wantedOf } = planning;
  const busy = new Set(changes.map((change) => change.shard));
  const handovers: PlannedChange[] = [];
  for (const [number, shard] of state.shards.entries()) {
    const stops = isStopping(state, shard.primary);
    if (planning.handoversLeft <= 0 && !stops) continue;
    if (busy.has(number) || !isFullyReplicated(shard, wantedOf(number))) continue;
    if (!primaryMayLead(state, shard)) continue;
    const others = liveMembers(state, shard).filter(
      (brick) => brick !== shard.primary && input.heard.has(brick) && !isOnItsWayOut(state, brick),
    );
    const gateway = gatewayAmong(planning, number, [shard.primary, ...others]);
    if (gateway === shard.primary) continue;
    const next = gateway ?? leadCounts.fewest(others);
    if (next === null) continue;
    const isEven = leadCounts.of(shard.primary) - leadCounts.of(next) < 2;
    if (gateway === null && isEven && !stops) continue;
    leadCounts.move(shard.primary, next);
    planning.handoversLeft -= 1;
    handovers.push({ type: "release", shard: number, view: shard.view, primary: shard.primary });
  }
  return handovers;
}

/** Starts moving backup replicas to less loaded bricks, for one volume at a time. */
function planSpread(planning: Planning): PlannedChange[] {
  const { state, wantedOf, growthLeft } = planning;
  const spread = planning.spread();
  const move = spread.nextMove((number, from, to) => {
    if (!mayGrow(planning, to) || brickOf(state, to)!.full) return false;
    const { members } = state.shards[number]!;
    const holders = spread.ranked(number, [...members, to]);
    const ideal = rankBricks(planning, number, holders, false, members).slice(0, wantedOf(number));
    return ideal.includes(to) && members.every((brick) => brick === from || ideal.includes(brick));
  });
  if (move === null) return [];
  return move.shards.slice(0, growthLeft).flatMap((number) => {
    const shard = state.shards[number]!;
    const { primary, members } = shard;
    const desired = { primary, members: [...members], candidates: [move.to], handsOver: false };
    return nextStep(planning, number, shard, desired) ?? [];
  });
}

/**
 * Chooses the primary for a shard that has lost its own: preferably a brick that stays a member,
 * then a gateway, then the one that leads the fewest shards.
 */
function choosePrimary(
  planning: Planning,
  number: number,
  leaders: readonly BrickNumber[],
  members: readonly BrickNumber[],
): BrickNumber {
  const others = leaders.filter((brick) => brick !== planning.state.shards[number]!.primary);
  const staying = others.filter(
    (brick) => members.includes(brick) && !isOnItsWayOut(planning.state, brick),
  );
  const again = leaders.filter((brick) => !isDraining(planning.state, brick));
  const { leadCounts } = planning;
  const next =
    gatewayAmong(planning, number, staying) ??
    leadCounts.fewest(staying) ??
    leadCounts.fewest(again) ??
    leadCounts.fewest(others) ??
    leaders[0];
  assert(next !== undefined);
  return next;
}

function reportOf(input: PlanInput, number: number, shard: ShardRecord): ShardReport {
  const report = input.reports.get(number);
  if (report !== undefined && report.view === shard.view) return report;
  return { view: shard.view, complete: [], released: false, empty: false };
}

function sameReplicas(shard: ShardRecord, desired: DesiredReplicas): boolean {
  const equal = (a: readonly BrickNumber[], b: readonly BrickNumber[]) => a.join() === b.join();
  return equal(shard.members, desired.members) && equal(shard.candidates, desired.candidates);
}

function sorted(numbers: readonly BrickNumber[]): BrickNumber[] {
  return [...new Set(numbers)].sort((a, b) => a - b);
}
