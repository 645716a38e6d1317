import { strict as check } from "node:assert";
import { handoffBranch } from "../../../brick/cluster/branch-numbers.ts";
import { liveGeneration } from "../../../brick/cluster/branches.ts";
import type { Point } from "../../../brick/cluster/cluster-state.ts";
import { grainState } from "../../../brick/cluster/snapshot-source.ts";
import { changesOf, type Entry } from "../../../brick/map/messages/entry.ts";
import type { MapChange } from "../../../brick/map/messages/group.ts";
import { readThrough } from "../../../brick/map/replica/read-points.ts";
import { isComplete } from "../../../brick/map/replica/replica.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../../brick/map/replica/upkeep-changes.ts";
import { type Extent, hasChunk, isZeros, mappedSectors } from "../../../brick/map/table/grain.ts";
import type { GrainKey } from "../../../brick/map/table/map-table-keys.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { sectorsPerGrain } from "../../../brick/sizes.ts";
import type { StoredChunk } from "../../../brick/upkeep/rewrite/rewrite-plan.ts";
import type { ChunkFates } from "./chunk-fates.ts";

/**
 * Each sector's content: a chunk key and a sector of that chunk, null if it was unmapped, or
 * undefined if this branch never wrote it.
 */
type Sectors = readonly (string | null | undefined)[];

interface Version {
  readonly op: number;
  readonly sectors: Sectors;
}

/** What the shard committed for one branch (one line of a volume's history). */
interface BranchHistory {
  epoch: number;
  generation: number;
  /** The newest fence that was answered. With a fallback, it commits later or is made again. */
  readonly answered: { epoch: number; generation: number };
  /** For each snapshot, in order: the generation that it started, and the log entry's op. */
  readonly cuts: { readonly generation: number; readonly op: number }[];
  readonly grains: Map<number, Version[]>;
}

interface Settled {
  readonly end: "landed" | "cancelled";
  readonly op: number;
  readonly grains: readonly number[];
}

/** An inclusive range of ops. */
interface Span {
  readonly from: number;
  readonly to: number;
}

function common(a: Span, b: Span): Span[] {
  const span = { from: Math.max(a.from, b.from), to: Math.min(a.to, b.to) };
  return span.from <= span.to ? [span] : [];
}

const unwritten: Sectors = new Array<undefined>(sectorsPerGrain).fill(undefined);

/**
 * The reference model: every entry that any replica of one shard has committed, by op. There must
 * be a single history, and every reply, table and snapshot must be consistent with it.
 */
export class ShardHistory {
  readonly ops: string[] = [""];
  readonly #branches = new Map<number, BranchHistory>();
  readonly #settled = new Map<string, Settled>();
  readonly #leaders = new Map<number, BrickNumber>();
  /** The newest op that a gateway has seen in any reply, keyed by branch and grain. */
  readonly #shown = new Map<string, number>();
  /** Maps each sector of a rewritten chunk to the original sector with the same content. */
  readonly #sameAs = new Map<string, string>();
  readonly shard: number;
  readonly fates: ChunkFates;

  constructor(shard: number, fates: ChunkFates) {
    this.shard = shard;
    this.fates = fates;
  }

  get lastOp(): number {
    return this.ops.length - 1;
  }

  /** Records a replica's commit of the entry. Returns true if it is the first replica to do so. */
  commit(replica: Replica, entry: Entry): boolean {
    const { role, view, self } = replica;
    if (role.is === "primary") {
      const leader = this.#leaders.get(view!.view) ?? self;
      check.equal(leader, self, `two primaries committed in view ${view!.view}`);
      this.#leaders.set(view!.view, self);
    }
    const said = fingerprint(entry);
    const known = this.ops[entry.op];
    if (known !== undefined) {
      check.equal(said, known, `brick ${self} committed another op ${entry.op}`);
      return false;
    }
    check.equal(entry.op, this.ops.length, `brick ${self} committed ops with a gap`);
    this.ops.push(said);
    this.#take(entry);
    return true;
  }

  #take(entry: Entry): void {
    const { kind, epoch, sequence, op } = entry;
    const branch = this.#branch(entry.branch);
    if (kind === "fence") {
      branch.epoch = Math.max(branch.epoch, epoch);
      if (entry.generation <= branch.generation) return;
      branch.generation = entry.generation;
      branch.cuts.push({ generation: entry.generation, op });
      return;
    }
    if (sequence > 0) {
      check.equal(epoch, branch.epoch, `op ${op} of epoch ${epoch} landed under ${branch.epoch}`);
      check.ok(epoch >= branch.answered.epoch, `op ${op} has passed a fence`);
      const isBehind = branch.generation < branch.answered.generation;
      check.ok(!isBehind || kind === "cancel", `op ${op} has passed the start of a generation`);
      const name = `${epoch}.${sequence}`;
      check.equal(this.#settled.get(name), undefined, `sequence ${name} came to two ends`);
      const grains = changesOf(entry).flatMap(({ grain, grainCount }) =>
        Array.from({ length: Math.max(1, grainCount) }, (_, at) => grain + at),
      );
      this.#settled.set(name, { end: kind === "cancel" ? "cancelled" : "landed", op, grains });
    }
    this.fates.noteNamed(entry);
    // Entries from GC and rewrites have epoch 0, and do not change what readers see.
    if (epoch === 0) return;
    for (const change of changesOf(entry)) {
      const { grain, grainCount, firstSector, sectorCount, isHandoff } = change;
      const to = this.#branch(isHandoff ? handoffBranch(entry.branch) : entry.branch);
      if (grainCount === 0) this.#put(to, op, grain, firstSector, sectorCount, change);
      for (let at = 0; at < grainCount; at += 1) {
        this.#put(to, op, grain + at, 0, sectorsPerGrain, change);
      }
    }
  }

  noteFenced(branch: number, epoch: number, generation: number): void {
    const { answered } = this.#branch(branch);
    answered.epoch = Math.max(answered.epoch, epoch);
    answered.generation = Math.max(answered.generation, generation);
  }

  #branch(branch: number): BranchHistory {
    let history = this.#branches.get(branch);
    if (history === undefined) {
      const answered = { epoch: 0, generation: 0 };
      history = { epoch: 0, generation: 1, answered, cuts: [], grains: new Map() };
      this.#branches.set(branch, history);
    }
    return history;
  }

  #put(
    { grains }: BranchHistory,
    op: number,
    grain: number,
    first: number,
    count: number,
    change: MapChange,
  ): void {
    const key = change.key?.toString("hex") ?? null;
    let versions = grains.get(grain);
    if (versions === undefined) grains.set(grain, (versions = []));
    const sectors = [...(versions.at(-1)?.sectors ?? unwritten)];
    for (let at = 0; at < count; at += 1) {
      sectors[first + at] = key === null ? null : this.#content(key, change.chunkSector + at);
    }
    versions.push({ op, sectors });
  }

  /** A canonical name for the content of a chunk's sector. */
  #content(key: string, sector: number): string {
    const name = `${key}+${sector}`;
    return this.#sameAs.get(name) ?? name;
  }

  /** Records that a rewrite stored a new chunk, whose sectors equal those of older chunks. */
  noteRewrite({ key, parts }: StoredChunk): void {
    this.fates.noteStored(key);
    for (const { source, ...part } of parts) {
      for (let at = 0; at < part.sectorCount; at += 1) {
        const old = this.#content(source.key.toString("hex"), part.fromSector + at);
        this.#sameAs.set(`${key.toString("hex")}+${part.toSector + at}`, old);
      }
    }
  }

  generationOf(branch: number): number {
    return this.#branches.get(branch)?.generation ?? 1;
  }

  /** The op at which this snapshot (or a later one) was taken, or undefined if not yet. */
  cutOf({ branch, generation }: Point): number | undefined {
    if (generation === liveGeneration) return Number.POSITIVE_INFINITY;
    return this.#branches.get(branch)?.cuts.find((cut) => cut.generation >= generation)?.op;
  }

  /** A grain's expected content through these layers. The top layer is read as of op `asOf`. */
  at(points: readonly Point[], grain: number, asOf = Number.POSITIVE_INFINITY): Sectors {
    let found = unwritten;
    for (const point of points) {
      const before = Math.min(this.cutOf(point)!, point === points[0] ? asOf + 1 : Infinity);
      const versions = this.#branches.get(point.branch)?.grains.get(grain);
      const own = versions?.findLast(({ op }) => op < before)?.sectors ?? unwritten;
      const above = found;
      found = own.map((sector, at) => (above[at] === undefined ? sector : above[at]));
    }
    return found;
  }

  settled(epoch: number, sequence: number): "landed" | "cancelled" | undefined {
    return this.#settled.get(`${epoch}.${sequence}`)?.end;
  }

  /** Checks that a single op changed all these grains, and requires later look-ups to see it. */
  acknowledge(branch: number, epoch: number, sequence: number, grains: readonly number[]): void {
    const settled = this.#settled.get(`${epoch}.${sequence}`)!;
    check.deepEqual(settled.grains, grains, `op ${settled.op} is not the whole of its command`);
    for (const grain of grains) this.#show(branch, grain, settled.op);
  }

  #show(branch: number, grain: number, op: number): void {
    this.#shown.set(`${branch}/${grain}`, Math.max(this.shown(branch, grain), op));
  }

  shown(branch: number, grain: number): number {
    return this.#shown.get(`${branch}/${grain}`) ?? 0;
  }

  /**
   * Checks that a look-up is fresh and atomic: all its grains must match the state after one single
   * op. That op must be no older than `since`, which gateways had seen before the look-up began.
   */
  seen(
    points: readonly Point[],
    since: number,
    grains: readonly number[],
    extents: ReadonlyMap<number, readonly Extent[]>,
  ): void {
    const { branch } = points[0]!;
    const versionsOf = (grain: number) => this.#branches.get(branch)?.grains.get(grain) ?? [];
    let spans: Span[] = [{ from: since, to: this.lastOp }];
    for (const grain of grains) {
      const held = this.#sectorsOf(extents.get(grain) ?? []);
      const ops = [0, ...versionsOf(grain).map(({ op }) => op)];
      const like = ops.flatMap((from, at) => {
        const to = (ops[at + 1] ?? this.lastOp + 1) - 1;
        return same(held, this.at(points, grain, from)) ? [{ from, to }] : [];
      });
      spans = spans.flatMap((span) => like.flatMap((likeSpan) => common(span, likeSpan)));
      check.ok(spans.length > 0, `grains up to ${grain} were seen as at no op after ${since}`);
    }
    const op = Math.min(...spans.map(({ from }) => from));
    for (const grain of grains) {
      this.#show(branch, grain, versionsOf(grain).findLast((older) => older.op <= op)?.op ?? 0);
    }
  }

  /** Checks a primary's reply to a snapshot read against the model. */
  checkPast(
    points: readonly Point[],
    grains: readonly number[],
    extents: ReadonlyMap<number, readonly Extent[]>,
  ): void {
    for (const grain of grains) {
      const isRight = same(this.#sectorsOf(extents.get(grain) ?? []), this.at(points, grain));
      check.ok(
        isRight,
        `${JSON.stringify(points)}: grain ${grain} was said to hold something else`,
      );
    }
  }

  /** Checks a primary's list of grains that changed between generation `since` and a snapshot. */
  checkChanges(
    points: readonly Point[],
    since: number,
    grains: readonly number[],
    states: Uint8Array,
  ): void {
    const [{ branch }, ...origins] = points as [Point, ...Point[]];
    const older = [{ branch, generation: since }, ...origins];
    const [from, to] =
      since === 0 ? [0, Infinity] : [this.cutOf(older[0]!)!, this.cutOf(points[0]!)!];
    for (const [at, grain] of grains.entries()) {
      const who = `${JSON.stringify(points)} since ${since}, grain ${grain}`;
      const held = this.at(points, grain);
      const isEmpty = same(held, unwritten);
      const versions = this.#branches.get(branch)?.grains.get(grain) ?? [];
      const mayDiffer = since === 0 || versions.some(({ op }) => op > from && op < to);
      switch (states[at]) {
        case grainState.empty:
          check.ok(isEmpty, `${who} has data`);
          break;
        case grainState.same:
          check.ok(since > 0 && same(held, this.at(older, grain)), `${who} is not the same`);
          break;
        default:
          check.ok(mayDiffer && !isEmpty, `${who} has not changed`);
      }
    }
  }

  /** The volumes and snapshots that this replica can serve. None while it is catching up. */
  readersKnownTo(replica: Replica, readers: readonly (readonly Point[])[]): (readonly Point[])[] {
    if (!isComplete(replica) || (replica.isSavingMerge && replica.view === null)) return [];
    const isKnown = (point: Point) =>
      point.generation === liveGeneration || this.cutOf(point)! <= replica.metadata.commitOp;
    return readers.filter((points) => points.every(isKnown));
  }

  /** Checks what these volumes and snapshots read from a replica that has caught up. */
  examineReaders(
    replica: Replica,
    readers: readonly (readonly Point[])[],
    firstGrain: number,
    count: number,
  ): void {
    const { self } = replica;
    for (const points of readers) {
      const found = readThrough(replica, points, firstGrain, count);
      const who = `brick ${self}, shard ${this.shard}, ${JSON.stringify(points)}`;
      for (let grain = firstGrain; grain < firstGrain + count; grain += 1) {
        const extents = found.get(grain) ?? [];
        const isRight = same(this.#sectorsOf(extents), this.at(points, grain));
        check.ok(isRight, `${who}: grain ${grain} holds something else`);
        // Check only the primary: other replicas may lag behind a rewrite, but serve no reads.
        if (isLeadConfirmed(replica)) {
          check.ok(!this.fates.isSwept(extents), `${who}: a chunk of grain ${grain} was swept`);
        }
      }
    }
  }

  /** Checks that a caught-up replica's records of writable volumes match the model exactly. */
  examine(replica: Replica, written: readonly number[]): void {
    const { metadata, self, mapped, table } = replica;
    check.equal(metadata.commitOp, this.lastOp, `brick ${self} lacks what was committed`);
    const found = new Map<number, Map<number, Sectors>>();
    let sectors = 0;
    let after: GrainKey | null = null;
    do {
      const page = table.scan("base", this.shard, metadata.incarnation, after, 100);
      for (const { branch, grain, value } of page.entries) {
        check.ok(!value.extents.some(isZeros), "explicit zeros in a complete table");
        if (!found.has(branch)) found.set(branch, new Map());
        found.get(branch)!.set(grain, this.#sectorsOf(value.extents));
        sectors += mappedSectors(value);
      }
      after = page.next;
    } while (after !== null);
    for (const branch of written.flatMap((own) => [own, handoffBranch(own)])) {
      const held = found.get(branch) ?? new Map<number, Sectors>();
      const grains = this.#branches.get(branch)?.grains ?? new Map<number, Version[]>();
      for (const grain of new Set([...held.keys(), ...grains.keys()])) {
        const expected = grains.get(grain)?.at(-1)?.sectors ?? unwritten;
        const isRight = same(held.get(grain) ?? unwritten, expected);
        check.ok(isRight, `brick ${self} holds another grain ${grain} of branch ${branch}`);
      }
    }
    const counted = [...mapped.values()].reduce((a, b) => a + b, 0);
    check.equal(counted, sectors, `brick ${self} counts its mapped sectors wrongly`);
  }

  #sectorsOf(extents: readonly Extent[]): Sectors {
    const sectors = [...unwritten];
    for (const extent of extents.filter(hasChunk)) {
      const key = extent.key.toString("hex");
      for (let at = 0; at < extent.sectorCount; at += 1) {
        sectors[extent.firstSector + at] = this.#content(key, extent.chunkSector + at);
      }
    }
    return sectors;
  }
}

function fingerprint(entry: Entry): string {
  const { kind, op, epoch, sequence, generation, preserved, dropped } = entry;
  const changes = changesOf(entry).map((change) => {
    const { grain, grainCount, firstSector, sectorCount, key, isHandoff } = change;
    const place = [grain, grainCount, firstSector, sectorCount, change.hidden?.toString("hex")];
    return [...place, key?.toString("hex"), isHandoff ?? false].join(" ");
  });
  const aside = preserved.map(({ grain, record }) => `${grain} was ${record.toString("hex")}`);
  const gone = dropped.map((key) => `${key.grain} before ${key.generation}`);
  const moved = entry.rewritten.map((now) => `${now.generation} is ${now.record.toString("hex")}`);
  return [kind, op, epoch, sequence, generation, ...changes, ...aside, ...gone, ...moved].join(" ");
}

/** Unmapped and unwritten sectors read the same. */
function same(a: Sectors, b: Sectors): boolean {
  return a.every((sector, at) => (sector ?? null) === (b[at] ?? null));
}
