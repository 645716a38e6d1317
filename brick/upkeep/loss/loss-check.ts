import { isDeepStrictEqual } from "node:util";
import { ownBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { lossChecksOf, shardLosses } from "../../cluster/losses.ts";
import type { FoundLoss } from "../../cluster/records/loss-records.ts";
import type { MapService } from "../../map/map-service.ts";
import { isReleased } from "../../map/replica/grain-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../map/replica/upkeep-changes.ts";
import { hasChunk, isMarkedLost } from "../../map/table/grain.ts";
import type { GrainKey } from "../../map/table/map-table-keys.ts";
import { formKeyOf, type HeldChunk } from "../../map/table/stored-parts.ts";
import { pauseFor } from "../../platform/pause.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Worker, Workers } from "../../platform/workers.ts";
import type { Calls } from "../../rpc/calls.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import { healIfListed } from "../../volume/chunks/missing-copies.ts";
import { recordOfHint } from "../walk/fitting-hints.ts";
import type { MapWalk, Page, WalkOf } from "../walk/map-walk.ts";
import { ShardWalk } from "../walk/shard-walk.ts";
import { findMissing } from "./chunk-search.ts";
import { LossTally, type LostGrain } from "./loss-tally.ts";

/**
 * When every copy of a chunk is damaged or gone, the operator must learn which bytes of which
 * volumes and snapshots are lost. The brick that notices cannot tell: only the address map knows a
 * chunk's readers, and the map has no index by chunk.
 *
 * So that brick requests a round through the cluster state, as does the loss of a brick. In
 * a round, each primary walks its shard and checks that some brick has every chunk. It records the
 * lost chunks and their readers in the cluster state, then rechecks only those grains every few
 * seconds. The record shrinks as grains are overwritten, snapshots are deleted, or a copy turns up.
 * A new primary walks a shard with losses again.
 */

/** A tally of losses pauses after this many look-ups, for a duty cycle of about 10%. */
const lookUpsPerStep = 256;
const pauseMs = 10;
const idleMs = 500;
/** The interval for rechecking known losses, and for retrying a page that waits for a brick. */
const recheckMs = 5000;
/** A shard with more lost grains than can be tracked is walked again after this time. */
const walkAgainMs = 60_000;
/** The most lost grains tracked per shard, and per branch in a shard. */
const grainsMax = 4096;
const branchGrainsMax = 1024;
/** The scrub and GC report a lost chunk repeatedly. Repeats within this time are ignored. */
const suspectedKeptMs = 3_600_000;
const suspectedKeysMax = 65_536;

export type LossCheckCommand =
  | { readonly type: "beginLossCheck" }
  | {
      readonly type: "noteLossCheck";
      readonly shard: number;
      readonly view: number;
      readonly round: number;
      readonly loss: FoundLoss | null;
    };

interface LossCheckDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly map: MapService;
  readonly walk: MapWalk;
  state(): ClusterState;
  submit(command: LossCheckCommand): Promise<{ readonly ok: boolean }>;
}

/** What one pass through a shard has found. */
interface Findings {
  readonly round: number;
  stage: "scanning" | "scanned" | "reported";
  resumeAtMs: number;
  endedMs: number;
  /** Chunks that no brick has, or fewer than k fragments of, by the `keyName` of `formKeyOf`. */
  readonly lostKeys: Map<string, HeldChunk>;
  /** The lost chunks that no volume or snapshot reads. */
  unreadKeys: ReadonlySet<string>;
  readonly grains: LostGrain[];
  isPartial: boolean;
}

class LossCheckWalk extends ShardWalk {
  found: Findings | null = null;

  override finish(nowMs: number): void {
    super.finish(nowMs);
    this.found!.stage = "scanned";
    this.found!.endedMs = nowMs;
  }
}

export class LossCheck {
  readonly #deps: LossCheckDeps;
  readonly #branches = new Branches();
  readonly #walkOf: WalkOf<LossCheckWalk>;
  readonly #suspected = new Set<string>();
  #suspectedSinceMs = 0;
  /** Counts the chunks reported as missing, and how many of them a round has covered. */
  #suspicions = 0;
  #suspicionsTold = 0;
  readonly #reporting: Worker;

  constructor(deps: LossCheckDeps) {
    this.#deps = deps;
    this.#walkOf = deps.walk.add("loss check", {
      newWalk: () => new LossCheckWalk(),
      goalOf: () => "",
      mayRun: (replica) => this.#dueIn(replica)?.stage === "scanning",
      visit: (page) => this.#visit(page),
    });
    this.#reporting = deps.workers.add("loss reports", () => this.#reportNext(), idleMs);
    deps.workers.add("loss requests", (worker) => this.#askForRound(worker), idleMs);
  }

  /**
   * Notes that no brick seems to have this chunk. A loss check decides if it is lost or garbage.
   */
  suspect(key: Buffer): void {
    // The resync that has made a mark has begun a round, and each further one causes a resync.
    if (isMarkedLost({ key }) && shardLosses(this.#deps.state()).some(({ chunks }) => chunks > 0))
      return;
    const nowMs = this.#deps.platform.clock.nowMs();
    const isOld = nowMs - this.#suspectedSinceMs >= suspectedKeptMs;
    if (isOld || this.#suspected.size >= suspectedKeysMax) this.#suspected.clear();
    if (this.#suspected.size === 0) this.#suspectedSinceMs = nowMs;
    const name = keyName(key);
    if (!this.#suspected.has(name)) this.#suspicions += 1;
    this.#suspected.add(name);
  }

  /** Whether a chunk was reported missing and no loss check has been started for it yet. */
  get isSuspicious(): boolean {
    return this.#suspicionsTold < this.#suspicions;
  }

  /** Whether the last check has found that no brick has the chunk. */
  isLost(replica: Replica, key: Buffer): boolean {
    const lost = this.#walkOf(replica)?.found?.lostKeys;
    return lost !== undefined && lost.size > 0 && lost.has(keyName(key));
  }

  /** Whether the chunk is lost and nothing in the shard uses it, so that repair can skip it. */
  isWrittenOff(replica: Replica, key: Buffer): boolean {
    const unread = this.#walkOf(replica)?.found?.unreadKeys;
    return unread !== undefined && unread.size > 0 && unread.has(keyName(key));
  }

  async #askForRound(worker: Worker): Promise<number> {
    if (!this.isSuspicious) return idleMs;
    const suspicions = this.#suspicions;
    if (!(await this.#deps.submit({ type: "beginLossCheck" })).ok) {
      return worker.backOff("the cluster does not begin a loss check", idleMs, recheckMs);
    }
    this.#suspicionsTold = suspicions;
    worker.noteProgress();
    return idleMs;
  }

  /** Reports one shard's losses, or rechecks them. */
  async #reportNext(): Promise<number> {
    for (const replica of this.#deps.map.led()) {
      const found = this.#dueIn(replica);
      if (found === null || found.stage === "scanning") continue;
      await this.#report(replica, found);
      this.#reporting.noteProgress();
      return pauseMs;
    }
    return idleMs;
  }

  #dueIn(replica: Replica): Findings | null {
    const found = this.#findingsOf(replica);
    const isDue = found !== null && found.resumeAtMs <= this.#deps.platform.clock.nowMs();
    return isDue && this.#leads(replica) ? found : null;
  }

  /**
   * The shard's loss check, or null if it needs none. A pass is reported before the next begins.
   */
  #findingsOf(replica: Replica): Findings | null {
    const { round, shards } = lossChecksOf(this.#deps.state());
    const noted = shards[replica.shard];
    const walk = this.#walkOf(replica)!;
    const { found } = walk;
    if (found !== null && found.stage !== "reported") return found;
    const hasLosses = noted?.loss !== undefined || (found?.lostKeys.size ?? 0) > 0;
    if (!hasLosses && (noted?.round ?? 0) >= round) return null;
    const nowMs = this.#deps.platform.clock.nowMs();
    const isStale = found?.isPartial && nowMs - found.endedMs >= walkAgainMs;
    if (found?.round === round && !isStale) return found;
    const none = { lostKeys: new Map(), unreadKeys: new Set<string>(), grains: [] };
    walk.restart();
    walk.found = { round, stage: "scanning", resumeAtMs: 0, endedMs: 0, ...none, isPartial: false };
    return walk.found;
  }

  async #visit({ replica, entries, walk, mayGoOn }: Page<LossCheckWalk>): Promise<boolean> {
    const { platform, calls } = this.#deps;
    const state = this.#deps.state();
    const found = walk.found!;
    const chunks: (HeldChunk & { at: LostGrain; record: GrainKey })[] = [];
    for (const record of entries) {
      const { branch, grain, value } = record;
      if (this.#branches.copiesOf(state, branch) === null) continue;
      const at = { branch: ownBranch(branch), grain, changedIn: value.generation };
      for (const { key, owner, holders, dataFragments } of value.extents.filter(hasChunk)) {
        chunks.push({ key: Buffer.from(key), owner, holders, dataFragments, at, record });
      }
    }
    const { missing, isCertain, thin } = await findMissing(calls, state, chunks);
    if (!mayGoOn()) return false;
    for (const [{ record }, copies] of thin)
      healIfListed(calls, copies, recordOfHint(replica, record.branch, record)?.extents ?? []);
    const lost = missing.filter(({ record, owner }) => !isReleased(replica, record, owner));
    if (lost.length === 0) return true;
    if (isCertain) for (const { at, record: _, ...chunk } of lost) noteLost(found, chunk, at);
    else found.resumeAtMs = platform.clock.nowMs() + recheckMs;
    return isCertain;
  }

  /** Records in the cluster state which lost chunks a volume or snapshot still references. */
  async #report(replica: Replica, found: Findings): Promise<void> {
    const { platform, calls, submit } = this.#deps;
    const known = [...found.lostKeys.values()].map((chunk) => ({ ...chunk, holders: [] }));
    const { missing } = await findMissing(calls, this.#deps.state(), known);
    found.lostKeys.clear();
    for (const chunk of missing) found.lostKeys.set(keyName(formKeyOf(chunk)), chunk);
    const tally = await this.#tally(replica, found);
    if (tally === null) return;
    found.unreadKeys = new Set(
      [...found.lostKeys.keys()].filter((name) => !tally.readKeys.has(name)),
    );
    const loss = found.lostKeys.size > 0 || found.isPartial ? tally.result(found.isPartial) : null;
    const { shard } = replica;
    const { round } = found;
    const noted = lossChecksOf(this.#deps.state()).shards[shard];
    const expected = loss === null ? { round } : { round, loss: { ...noted?.loss, ...loss } };
    if (!isDeepStrictEqual(noted, expected)) {
      await submit({ type: "noteLossCheck", shard, view: replica.view!.view, round, loss });
    }
    found.stage = "reported";
    found.resumeAtMs = platform.clock.nowMs() + recheckMs;
  }

  /** Totals the losses per volume and snapshot. Null if this brick is no longer the primary. */
  async #tally(replica: Replica, { lostKeys, grains }: Findings): Promise<LossTally | null> {
    const tally = new LossTally(replica, lostKeys);
    let lookups = 0;
    for (const lost of lostKeys.size === 0 ? [] : grains) {
      for (const reader of this.#branches.readersOf(this.#deps.state(), lost.branch)) {
        lookups += 1;
        if (lookups % lookUpsPerStep === 0) await pauseFor(this.#deps.platform.clock, pauseMs);
        if (!this.#leads(replica)) return null;
        tally.add(lost, reader);
      }
    }
    return this.#leads(replica) ? tally : null;
  }

  #leads(replica: Replica): boolean {
    return !this.#reporting.isStopped && isLeadConfirmed(replica);
  }
}

function noteLost(found: Findings, chunk: HeldChunk, at: LostGrain): void {
  const { grains } = found;
  if (grains.at(-1) !== at) {
    // Records are sorted by branch, so one look back shows whether this branch is at its limit.
    const isBranchFull = grains.at(-branchGrainsMax)?.branch === at.branch;
    if (isBranchFull || grains.length >= grainsMax) {
      found.isPartial = true;
      return;
    }
    grains.push(at);
  }
  found.lostKeys.set(keyName(formKeyOf(chunk)), chunk);
}
