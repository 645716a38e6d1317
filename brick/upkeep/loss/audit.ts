import { isDeepStrictEqual } from "node:util";
import { ownBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { FoundLoss } from "../../cluster/loss-records.ts";
import { auditOf } from "../../cluster/losses.ts";
import type { Host } from "../../host/host.ts";
import { pauseFor } from "../../host/pause.ts";
import { repeatSteps } from "../../host/repeat-steps.ts";
import type { MapService } from "../../map/map-service.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../map/replica/upkeep-changes.ts";
import { hasChunk } from "../../map/table/grain.ts";
import type { GrainKey } from "../../map/table/map-table-keys.ts";
import type { Calls } from "../../rpc/calls.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import { findMissing, type SoughtChunk } from "./chunk-search.ts";
import { LossTally, type LostGrain } from "./loss-tally.ts";

/**
 * When every copy of a chunk is damaged or gone, the operator must learn which volumes and
 * snapshots lack which bytes. A brick that finds such a chunk cannot tell: only the address map
 * knows whether anybody reads it, and the map cannot be searched by chunk.
 *
 * So that brick asks for a round of audits, through the cluster state. The loss of a brick asks for
 * one as well. In a round each primary walks its shard, and asks the bricks for every chunk. It
 * notes in the cluster state what nobody has, and who reads it. From then on it looks at those
 * grains alone, every few seconds. So the record shrinks as they are overwritten, as snapshots are
 * deleted, or as a copy turns up. A new primary of a shard with losses walks it again.
 */

const pageRecords = 256;
/** The pause after each page, and after as many look-ups: about a tenth of the time is work. */
const pauseMs = 10;
const idleMs = 500;
/** Known losses are looked at this often, and a page that waits for a brick is tried again. */
const lookAgainMs = 5000;
/** A shard with more losses than are kept is walked again after this. */
const walkAgainMs = 60_000;
/** Lost grains that are kept of a shard, and of one branch in it. */
const grainsMax = 4096;
const branchGrainsMax = 1024;
/** The scrub and garbage collection meet a lost chunk again and again: one audit is enough. */
const suspectedKeptMs = 3_600_000;
const suspectedKeysMax = 65_536;

export type AuditCommand =
  | { readonly type: "beginAudit" }
  | {
      readonly type: "noteAudit";
      readonly shard: number;
      readonly view: number;
      readonly round: number;
      readonly loss: FoundLoss | null;
    };

interface AuditDeps {
  readonly host: Host;
  readonly calls: Calls;
  readonly map: MapService;
  state(): ClusterState;
  submit(command: AuditCommand): Promise<{ readonly ok: boolean }>;
}

/** One walk through a shard, and what it has found. It lasts while this brick leads the shard. */
interface Walk {
  readonly round: number;
  /** The walk goes on behind this key. */
  after: GrainKey | null | "ended";
  resumeAtMs: number;
  endedMs: number;
  /** Chunks that no brick has, by name. */
  readonly lostKeys: Map<string, Buffer>;
  /** Those among them that nobody reads. */
  unreadKeys: ReadonlySet<string>;
  readonly grains: LostGrain[];
  isPartial: boolean;
}

export class Audit {
  readonly #deps: AuditDeps;
  readonly #branches = new Branches();
  readonly #walks = new Map<number, Walk>();
  readonly #suspected = new Set<string>();
  #suspectedSinceMs = 0;
  /** Counts suspicions, and those for which a round has begun. */
  #suspicions = 0;
  #suspicionsTold = 0;
  #closed = false;

  constructor(deps: AuditDeps) {
    this.#deps = deps;
    const work = { idleMs, isClosed: () => this.#closed };
    repeatSteps(deps.host.clock, { ...work, pauseMs, step: () => this.#step() });
    repeatSteps(deps.host.clock, { ...work, pauseMs: idleMs, step: () => this.#askForRound() });
  }

  /** No brick seems to have this chunk. It may be garbage. */
  suspect(key: Buffer): void {
    const nowMs = this.#deps.host.clock.nowMs();
    const isOld = nowMs - this.#suspectedSinceMs >= suspectedKeptMs;
    if (isOld || this.#suspected.size >= suspectedKeysMax) this.#suspected.clear();
    if (this.#suspected.size === 0) this.#suspectedSinceMs = nowMs;
    const name = keyName(key);
    if (!this.#suspected.has(name)) this.#suspicions += 1;
    this.#suspected.add(name);
  }

  /** Whether this brick has a suspicion that the cluster state does not know yet. */
  get isSuspicious(): boolean {
    return this.#suspicionsTold < this.#suspicions;
  }

  /** Whether the chunk is lost, and nobody reads it in the shard: repair need not wait for it. */
  isWrittenOff(shard: number, key: Buffer): boolean {
    const unread = this.#walks.get(shard)?.unreadKeys;
    return unread !== undefined && unread.size > 0 && unread.has(keyName(key));
  }

  close(): void {
    this.#closed = true;
  }

  async #askForRound(): Promise<boolean> {
    if (!this.isSuspicious) return false;
    const suspicions = this.#suspicions;
    if ((await this.#deps.submit({ type: "beginAudit" })).ok) this.#suspicionsTold = suspicions;
    return true;
  }

  /** One page of one shard, or one look at its losses; false when nothing is due. */
  async #step(): Promise<boolean> {
    const { host, map } = this.#deps;
    const led = map.led();
    for (const shard of this.#walks.keys()) {
      if (!led.some((replica) => replica.shard === shard)) this.#walks.delete(shard);
    }
    for (const replica of led) {
      const walk = this.#walkOf(replica.shard);
      if (walk === null || walk.resumeAtMs > host.clock.nowMs() || !this.#leads(replica)) continue;
      if (walk.after === "ended") await this.#report(replica, walk);
      else await this.#page(replica, walk, walk.after);
      return true;
    }
    return false;
  }

  /** null: there is nothing to do in the shard. A walk is finished before the next one begins. */
  #walkOf(shard: number): Walk | null {
    const { round, shards } = auditOf(this.#deps.state());
    const noted = shards[shard];
    const walk = this.#walks.get(shard);
    if (walk !== undefined && (walk.after !== "ended" || walk.resumeAtMs === 0)) return walk;
    const hasLosses = noted?.loss !== undefined || (walk?.lostKeys.size ?? 0) > 0;
    if (!hasLosses && (noted?.round ?? 0) >= round) return null;
    const isStale = walk?.isPartial && this.#deps.host.clock.nowMs() - walk.endedMs >= walkAgainMs;
    if (walk?.round === round && !isStale) return walk;
    const found = { lostKeys: new Map(), unreadKeys: new Set<string>(), grains: [] };
    const next = { round, after: null, resumeAtMs: 0, endedMs: 0, ...found, isPartial: false };
    this.#walks.set(shard, next);
    return next;
  }

  async #page({ table, shard, facts }: Replica, walk: Walk, after: GrainKey | null): Promise<void> {
    const { host, calls } = this.#deps;
    const state = this.#deps.state();
    const { entries, next } = table.scan("base", shard, facts.incarnation, after, pageRecords);
    const chunks: (SoughtChunk & { at: LostGrain })[] = [];
    for (const { branch, grain, value } of entries) {
      if (this.#branches.copiesOf(state, branch) === null) continue;
      const at = { branch: ownBranch(branch), grain, changedIn: value.generation };
      for (const { key, holders } of value.extents.filter(hasChunk)) {
        chunks.push({ key: Buffer.from(key), holders, at });
      }
    }
    const { missing, isCertain } = await findMissing(calls, state, chunks);
    if (!isCertain) {
      walk.resumeAtMs = host.clock.nowMs() + lookAgainMs;
      return;
    }
    for (const { key, at } of missing) noteLost(walk, key, at);
    walk.after = next ?? "ended";
    walk.resumeAtMs = 0;
    walk.endedMs = host.clock.nowMs();
  }

  /** Brings the cluster state's record in line with what is still lost, and still read. */
  async #report(replica: Replica, walk: Walk): Promise<void> {
    const { host, calls, submit } = this.#deps;
    const known = [...walk.lostKeys.values()].map((key) => ({ key, holders: [] }));
    const { missing } = await findMissing(calls, this.#deps.state(), known);
    walk.lostKeys.clear();
    for (const { key } of missing) walk.lostKeys.set(keyName(key), key);
    const tally = await this.#tally(replica, walk);
    if (tally === null) return;
    walk.unreadKeys = new Set(
      [...walk.lostKeys.keys()].filter((name) => !tally.readKeys.has(name)),
    );
    const loss = walk.lostKeys.size > 0 || walk.isPartial ? tally.result(walk.isPartial) : null;
    const { shard } = replica;
    const { round } = walk;
    const noted = auditOf(this.#deps.state()).shards[shard];
    const expected = loss === null ? { round } : { round, loss: { ...noted?.loss, ...loss } };
    if (!isDeepStrictEqual(noted, expected)) {
      await submit({ type: "noteAudit", shard, view: replica.view!.view, round, loss });
    }
    walk.resumeAtMs = host.clock.nowMs() + lookAgainMs;
  }

  /** null: this brick leads the shard no more. */
  async #tally(replica: Replica, { lostKeys, grains }: Walk): Promise<LossTally | null> {
    const tally = new LossTally(replica, lostKeys);
    let lookups = 0;
    for (const lost of lostKeys.size === 0 ? [] : grains) {
      for (const reader of this.#branches.readersOf(this.#deps.state(), lost.branch)) {
        lookups += 1;
        if (lookups % pageRecords === 0) await pauseFor(this.#deps.host.clock, pauseMs);
        if (!this.#leads(replica)) return null;
        tally.add(lost, reader);
      }
    }
    return this.#leads(replica) ? tally : null;
  }

  #leads(replica: Replica): boolean {
    return !this.#closed && isLeadConfirmed(replica);
  }
}

function noteLost(walk: Walk, key: Buffer, at: LostGrain): void {
  const { grains } = walk;
  if (grains.at(-1) !== at) {
    // The records of a branch follow each other in the table.
    const isBranchFull = grains.at(-branchGrainsMax)?.branch === at.branch;
    if (isBranchFull || grains.length >= grainsMax) {
      walk.isPartial = true;
      return;
    }
    grains.push(at);
  }
  walk.lostKeys.set(keyName(key), key);
}
