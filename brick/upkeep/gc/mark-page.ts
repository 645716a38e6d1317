import type { MarkSource } from "../../chunk/mark-messages.ts";
import { brickOf, type ClusterState } from "../../cluster/cluster-state.ts";
import { isSteady } from "../../cluster/epochs.ts";
import {
  areTogether,
  domainCount,
  inOtherDomains,
  spreadOverDomains,
} from "../../cluster/failure-domain.ts";
import { mayHoldChunks, readPlacement } from "../../cluster/placement.ts";
import { holdersMax } from "../../map/table/grain.ts";
import type { BrickNumber } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";

interface Marked {
  readonly key: Buffer;
  readonly holders: Set<BrickNumber>;
  copies: number;
  /** Bricks that are to have it in any case. */
  readonly pins: Set<BrickNumber>;
  /** Bricks that have it, and keep it in this epoch. */
  readonly having: BrickNumber[];
  /** Holders in the map that do not have it. */
  readonly lacking: BrickNumber[];
  /** The record that named it first, and whether another one of the page names it too. */
  readonly namedBy: object | null;
  isShared: boolean;
}

/** A chunk that is not where the map says, or has more copies than its volume wants. */
export interface Correction {
  readonly key: Buffer;
  readonly holders: readonly BrickNumber[];
  /** Copies that the map will no longer name, so that a sweep removes them. */
  readonly surplus: number;
}

/**
 * Chunks that a shard refers to, and the bricks that keep them. First the holders in the map are
 * asked. These are only hints, so where fewer bricks have the chunk than the volume wants copies,
 * every other brick is asked as well. A brick that was away sweeps nothing in this epoch, so it
 * need not be asked.
 */
export class MarkPage {
  readonly source: MarkSource;
  readonly #marked = new Map<string, Marked>();

  constructor(source: MarkSource = "other") {
    this.source = source;
  }

  get size(): number {
    return this.#marked.size;
  }

  add(
    key: Buffer,
    holders: readonly BrickNumber[],
    copies: number,
    pins: readonly BrickNumber[] = [],
    namedBy: object | null = null,
  ): void {
    const name = keyName(key);
    let marked = this.#marked.get(name);
    if (marked === undefined) {
      const found = { having: [], lacking: [] };
      marked = {
        key,
        holders: new Set(),
        copies,
        pins: new Set(),
        ...found,
        namedBy,
        isShared: false,
      };
      this.#marked.set(name, marked);
    }
    marked.isShared ||= namedBy !== marked.namedBy;
    marked.copies = Math.max(marked.copies, copies);
    for (const brick of holders) marked.holders.add(brick);
    for (const brick of pins) marked.pins.add(brick);
  }

  /** The keys that each holder must keep. Bricks that will not sweep are left out. */
  byHolder(state: ClusterState, isMeant = (_: Marked) => true): Map<BrickNumber, Buffer[]> {
    const questions = new Map<BrickNumber, Buffer[]>();
    for (const marked of this.#marked.values()) {
      if (!isMeant(marked)) continue;
      const { key, holders } = marked;
      for (const brick of holders) if (isSteady(state, brick)) ask(questions, brick, key);
    }
    return questions;
  }

  /**
   * The keys of which too few copies were found, for each brick that sweeps and was not asked yet.
   */
  byOtherBrick(state: ClusterState): Map<BrickNumber, Buffer[]> {
    const questions = new Map<BrickNumber, Buffer[]>();
    const bricks = Object.values(state.bricks).map(({ number }) => number);
    const steady = bricks.filter((brick) => isSteady(state, brick));
    for (const { key, holders, copies, having } of this.#marked.values()) {
      if (having.length >= copies) continue;
      for (const brick of steady) if (!holders.has(brick)) ask(questions, brick, key);
    }
    return questions;
  }

  /** The keys that several records of the page name, by holder. */
  sharedByHolder(state: ClusterState): Map<BrickNumber, Buffer[]> {
    return this.byHolder(state, ({ isShared }) => isShared);
  }

  /** Notes which of these keys the brick has. */
  noteAnswer(brick: BrickNumber, keys: readonly Buffer[], has: readonly boolean[]): void {
    for (const [at, key] of keys.entries()) {
      const { holders, having, lacking } = this.#marked.get(keyName(key))!;
      if (has[at]) having.push(brick);
      else if (holders.has(brick)) lacking.push(brick);
    }
  }

  /**
   * Holders that the map should name instead; call this when all bricks have answered. Chunks with
   * too few copies found are left out: the others may be on bricks that were not asked. Of more
   * copies than are wanted, only those at pinned bricks and the best placed ones are named.
   */
  corrections(state: ClusterState): Correction[] {
    const found: Correction[] = [];
    for (const { key, holders, copies, pins, having, lacking } of this.#marked.values()) {
      if (having.length < copies) {
        // A full brick cannot fetch what it lacks. Once it is not named, repair finds another one.
        const full = lacking.filter((brick) => isFull(state, brick));
        if (full.length === 0 || having.length === 0 || isSomeBrickAway(state)) continue;
        const named = new Set([...having, ...holders].filter((brick) => !full.includes(brick)));
        found.push({ key, holders: [...named].slice(0, holdersMax), surplus: 0 });
        continue;
      }
      const staying = having.filter((brick) => brickOf(state, brick)?.status === "up");
      const away = [...holders].filter(
        (brick) => !having.includes(brick) && !lacking.includes(brick),
      );
      const onPin = staying.filter((brick) => pins.has(brick));
      // Pinned bricks that share a failure domain count as one copy.
      const apart = Math.min(copies, domainCount(state, staying)) - domainCount(state, onPin);
      const wanted = Math.max(copies, onPin.length + Math.max(0, apart));
      if (staying.length > wanted) {
        const others = readPlacement(state)
          .order(key)
          .filter((brick) => staying.includes(brick) && !onPin.includes(brick));
        const named = [...onPin, ...spreadOverDomains(state, onPin, others)].slice(0, wanted);
        // A pinned brick that is away has its copy still, and needs no other one when it returns.
        named.push(...away.filter((brick) => pins.has(brick)));
        // So has the only brick in another failure domain.
        if (areTogether(state, named, copies)) named.push(...inOtherDomains(state, named, away));
        found.push({ key, holders: named, surplus: staying.length - wanted });
        continue;
      }
      if (lacking.length === 0 && having.every((brick) => holders.has(brick))) continue;
      found.push({ key, holders: [...having, ...away].slice(0, holdersMax), surplus: 0 });
    }
    return found;
  }

  /**
   * Chunks with too few copies, by the named bricks that lack them; call this when all bricks have
   * answered. Empty while a brick that may have copies could not be asked: a reboot must not cause
   * copies.
   */
  shortfalls(state: ClusterState): Map<BrickNumber, Buffer[]> {
    const short = new Map<BrickNumber, Buffer[]>();
    if (isSomeBrickAway(state)) return short;
    for (const { key, copies, having, lacking } of this.#marked.values()) {
      if (having.length === 0) continue;
      const able = lacking.filter((brick) => !isFull(state, brick));
      for (const brick of able.slice(0, Math.max(0, copies - having.length))) {
        ask(short, brick, key);
      }
    }
    return short;
  }

  /** Chunks that no brick has, if all could be asked; call this when they have answered. */
  unfound(state: ClusterState): Buffer[] {
    if (isSomeBrickAway(state)) return [];
    return [...this.#marked.values()].flatMap(({ key, having }) =>
      having.length > 0 ? [] : [key],
    );
  }
}

/** Whether a brick that may hold chunks is down, or has been in this epoch. */
export function isSomeBrickAway(state: ClusterState): boolean {
  return Object.values(state.bricks).some(
    (brick) => mayHoldChunks(brick) && !isSteady(state, brick.number),
  );
}

function ask(questions: Map<BrickNumber, Buffer[]>, brick: BrickNumber, key: Buffer): void {
  const keys = questions.get(brick);
  if (keys === undefined) questions.set(brick, [key]);
  else keys.push(key);
}

function isFull(state: ClusterState, brick: BrickNumber): boolean {
  return brickOf(state, brick)?.full === true;
}
