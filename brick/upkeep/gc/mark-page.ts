import { assert } from "../../assert.ts";
import { type OwnedKey, ownedName } from "../../chunk/owner.ts";
import type { DeviceClass } from "../../cluster/brick-reports.ts";
import { brickOf, type ClusterState } from "../../cluster/cluster-state.ts";
import { isSteady } from "../../cluster/epochs.ts";
import { isOfClass, sharedClass } from "../../cluster/placement/device-classes.ts";
import { inOtherDomains } from "../../cluster/placement/failure-domain.ts";
import { isExpected, mayHoldChunks, readPlacement } from "../../cluster/placement/placement.ts";
import { compare, needsDrainingCopy } from "../../cluster/placement/redundancy.ts";
import { holdersMax } from "../../map/table/grain.ts";
import type { StoredPart } from "../../map/table/stored-parts.ts";
import type { BrickNumber } from "../../sizes.ts";

interface Marked extends OwnedKey {
  readonly holders: Set<BrickNumber>;
  copies: number;
  deviceClass?: DeviceClass | undefined;
  readonly isFragment: boolean;
  /** Bricks that must hold the chunk because of a pinned copy. */
  readonly pins: Set<BrickNumber>;
  /** Bricks that confirmed that they have the chunk and will keep it in this epoch. */
  readonly having: BrickNumber[];
  /** Bricks that the map lists as holders, but that lack the chunk. */
  readonly lacking: BrickNumber[];
}

/** A chunk that is not where the map says, or has more copies than its volume wants. */
export interface Correction extends OwnedKey {
  readonly holders: readonly BrickNumber[];
  /** How many surplus copies are dropped from the map's list, for a later sweep to remove. */
  readonly surplus: number;
  /** Set for a fragment: only the records that name it on one of these bricks are corrected. */
  readonly lacking?: readonly BrickNumber[];
}

/**
 * One batch of a shard's chunks during marking, and the bricks found to hold them. The holders
 * listed in the map are asked first. Those lists are only hints, so if too few copies turn up,
 * every other brick is asked too. A brick that was down during this epoch does not sweep, and is
 * skipped.
 */
export class MarkPage {
  readonly #marked = new Map<string, Marked>();

  get size(): number {
    return this.#marked.size;
  }

  /** Each owner of a chunk is asked about by itself, because an answer is a claim of that owner. */
  add(
    part: StoredPart,
    copies: number,
    pins: readonly BrickNumber[] = [],
    deviceClass?: DeviceClass,
  ): void {
    const { key, owner, holders, isFragment = false } = part;
    const name = ownedName(part);
    let marked = this.#marked.get(name);
    if (marked === undefined) {
      const found = { having: [], lacking: [] };
      marked = {
        key,
        owner,
        holders: new Set(),
        copies,
        isFragment,
        pins: new Set(),
        ...found,
      };
      this.#marked.set(name, marked);
    }
    marked.copies = Math.max(marked.copies, copies);
    marked.deviceClass = sharedClass(marked.deviceClass, deviceClass);
    for (const brick of holders) marked.holders.add(brick);
    for (const brick of pins) marked.pins.add(brick);
  }

  /** Leaves out those of the chunks that a holder lacks, and that are no longer needed. */
  forgetReleased<Chunk extends OwnedKey>(
    chunks: readonly Chunk[],
    isReleased: (chunk: Chunk) => boolean,
  ): void {
    for (const chunk of chunks) {
      const name = ownedName(chunk);
      const isMissed = (this.#marked.get(name)?.lacking.length ?? 0) > 0;
      if (isMissed && isReleased(chunk)) this.#marked.delete(name);
    }
  }

  /** The chunk keys to mark on each brick that the map lists. Skips bricks that will not sweep. */
  byHolder(state: ClusterState): Map<BrickNumber, OwnedKey[]> {
    const keysByBrick = new Map<BrickNumber, OwnedKey[]>();
    for (const { key, owner, holders } of this.#marked.values()) {
      for (const brick of holders)
        if (isSteady(state, brick)) addKey(keysByBrick, brick, { key, owner });
    }
    return keysByBrick;
  }

  /** For chunks with too few confirmed copies: the keys to send to each brick not yet asked. */
  byOtherBrick(state: ClusterState): Map<BrickNumber, OwnedKey[]> {
    const keysByBrick = new Map<BrickNumber, OwnedKey[]>();
    const bricks = Object.values(state.bricks).map(({ number }) => number);
    const steady = bricks.filter((brick) => isSteady(state, brick));
    for (const { key, owner, holders, copies, having } of this.#marked.values()) {
      if (having.length >= copies) continue;
      for (const brick of steady)
        if (!holders.has(brick)) addKey(keysByBrick, brick, { key, owner });
    }
    return keysByBrick;
  }

  /** Notes which of these keys the brick has. */
  noteAnswer(brick: BrickNumber, keys: readonly OwnedKey[], has: readonly boolean[]): void {
    for (const [at, key] of keys.entries()) {
      const { holders, having, lacking } = this.#marked.get(ownedName(key))!;
      if (having.includes(brick) || lacking.includes(brick)) continue;
      if (has[at]) having.push(brick);
      else if (holders.has(brick)) lacking.push(brick);
    }
  }

  /**
   * The chunks whose list of bricks in the map must be corrected. Call once all bricks have
   * answered. Under-replicated chunks are normally skipped, because bricks that were not asked may
   * have copies. An over-replicated chunk keeps only its pinned and best-placed copies.
   */
  corrections(state: ClusterState): Correction[] {
    const found: Correction[] = [];
    for (const marked of this.#marked.values()) {
      const { key, owner, holders, copies, pins, having, lacking, isFragment } = marked;
      if (isFragment) {
        // A holder heals a fragment unless it is full. None is surplus: records that share a chunk
        // may need the same fragment on different bricks, and would be corrected in every epoch.
        const unable = lacking.filter((brick) => isFull(state, brick));
        if (unable.length === 0 || isAnyBrickDown(state)) continue;
        found.push({ key, owner, holders: having.slice(0, 1), surplus: 0, lacking: unable });
        continue;
      }
      if (having.length < copies) {
        // A full brick cannot refetch the chunk. Unlist it, so that repair picks another brick.
        const full = lacking.filter((brick) => isFull(state, brick));
        if (full.length === 0 || having.length === 0 || isAnyBrickDown(state)) continue;
        const named = new Set([...having, ...holders].filter((brick) => !full.includes(brick)));
        found.push({ key, owner, holders: [...named].slice(0, holdersMax), surplus: 0 });
        continue;
      }
      const staying = having.filter((brick) => brickOf(state, brick)?.status === "up");
      const away = [...holders].filter(
        (brick) => !having.includes(brick) && !lacking.includes(brick),
      );
      const order = staying.length > copies ? readPlacement(state).order(key) : staying;
      const isOther = (brick: BrickNumber) => !isOfClass(brickOf(state, brick), marked.deviceClass);
      const ranked = order.filter((brick) => staying.includes(brick));
      ranked.sort((a, b) => Number(isOther(a)) - Number(isOther(b)));
      const { kept: named, surplus } = compare(state, { copies, pins: [...pins] }, ranked);
      if (surplus.length > 0) {
        assert(named.length >= copies, "copies are surplus only beside enough confirmed ones");
        assert(!surplus.some((brick) => pins.has(brick)), "a pinned copy is never surplus");
        // A pinned brick that is down still has its copy, so keep it listed for its return.
        named.push(...away.filter((brick) => pins.has(brick)));
        // Also keep a down brick listed if it has the only copy in another failure domain.
        named.push(...inOtherDomains(state, named, copies, away));
        const draining = having.filter(
          (brick) => holders.has(brick) && brickOf(state, brick)?.status === "draining",
        );
        if (needsDrainingCopy(state, [...named, ...draining], copies)) named.push(...draining);
        // Records that share a chunk may together need more bricks than one of them can name.
        if (named.length <= holdersMax)
          found.push({ key, owner, holders: named, surplus: surplus.length });
        continue;
      }
      if (lacking.length === 0 && having.every((brick) => holders.has(brick))) continue;
      // Repair passes over a chunk that has its copies, so it would never unlist a draining brick.
      const isWhole = staying.length >= copies && !needsDrainingCopy(state, having, copies);
      const listed = [...(isWhole ? staying : having), ...away];
      found.push({ key, owner, holders: listed.slice(0, holdersMax), surplus: 0 });
    }
    return found;
  }

  /**
   * For each brick, the under-replicated chunks that it should hold but lacks. Call once all bricks
   * have answered. Chunks wait until all bricks can be asked, because a reboot must not trigger
   * copying. A fragment does not wait, and is rebuilt if no brick has it.
   */
  shortfalls(state: ClusterState): Map<BrickNumber, Buffer[]> {
    const short = new Map<BrickNumber, Buffer[]>();
    const isAnyDown = isAnyBrickDown(state);
    for (const { key, copies, having, lacking, isFragment } of this.#marked.values()) {
      if (!isFragment && (isAnyDown || having.length === 0)) continue;
      const able = lacking.filter((brick) => !isFull(state, brick));
      for (const brick of isFragment ? able : able.slice(0, Math.max(0, copies - having.length))) {
        addKey(short, brick, key);
      }
    }
    return short;
  }

  /**
   * Chunks that no brick has, and such fragments as their holders cannot heal. Call once all bricks
   * have answered. Empty if any could not be asked.
   */
  unfound(state: ClusterState): Buffer[] {
    if (isAnyBrickDown(state, mayHoldChunks)) return [];
    return [...this.#marked.values()].flatMap(({ key, having, lacking, isFragment }) =>
      having.length > 0 || (isFragment && !lacking.some((brick) => isFull(state, brick)))
        ? []
        : [key],
    );
  }
}

/** Whether a brick is down, or has been in this epoch. Usually one under rebuild does not count. */
export function isAnyBrickDown(state: ClusterState, counts = isExpected): boolean {
  return Object.values(state.bricks).some(
    (brick) => counts(brick) && !isSteady(state, brick.number),
  );
}

function addKey<Key>(keysByBrick: Map<BrickNumber, Key[]>, brick: BrickNumber, key: Key): void {
  const keys = keysByBrick.get(brick);
  if (keys === undefined) keysByBrick.set(brick, [key]);
  else keys.push(key);
}

function isFull(state: ClusterState, brick: BrickNumber): boolean {
  return brickOf(state, brick)?.full === true;
}
