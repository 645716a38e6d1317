import { assert } from "../../assert.ts";
import { chunkKeyBytes } from "../../chunk/key.ts";
import { noOwner, type OwnedKey, type Owner } from "../../chunk/owner.ts";
import { visitPairs } from "../../platform/kv-batch.ts";
import type { Kv } from "../../platform/platform.ts";
import { KiB } from "../../sizes.ts";
import { type ChunkIndex, keyName } from "../index/chunk-index.ts";
import { type ChunkEntry, decodeChunkEntry, readChunkKey } from "../index/store-keys.ts";
import { MarkFile, type MarkFileDeps, removeMarkFiles } from "./mark-file.ts";
import { type MarkTable, markKind, markName } from "./mark-table.ts";
import type { Protection } from "./protection.ts";

/** The most missing chunks that are remembered. With more, all marks are looked up. */
const lackingMax = 16_384;
/** A round notes a release for each 4 KiB stored, and so many more. Then its check may fail. */
const spareReleasesMax = 65_536;

export interface MarksDeps extends MarkFileDeps {
  readonly kv: Kv;
  readonly index: ChunkIndex;
  readonly protection: Protection;
  readonly counters: {
    sweptChunks: number;
    sweptBytes: number;
    releasedChunks: number;
    releasedBytes: number;
    markLookUps: number;
  };
  /** An entry has changed without a write to the log, so a checkpoint may be due. */
  noteChange(): void;
}

/** The pace of a pass over the index. */
export interface PassPace {
  readonly stepChunks: number;
  /** Pauses after a step. */
  rest(): Promise<void>;
  /** Asked just before each step acts. False ends the pass. */
  mayGoOn(): boolean;
}

/** The marks of one epoch. */
interface Round {
  readonly epoch: number;
  readonly file: MarkFile;
  stage: "open" | "checking" | "checked" | "over";
  /** The marks that are looked up, because the epoch before has found their chunks missing. */
  readonly toLookUp: ReadonlySet<string> | "all";
  readonly lacking: Set<string>;
  releaseCount: number;
}

/** Gets a chunk's key, whose memory is reused, and its entry as of the last checkpoint. */
type Visit = (key: Buffer, stored: ChunkEntry) => void;

/**
 * A look-up for each mark would take days on a large brick. So a brick answers a mark with "I have
 * it" unseen, and keeps it. When all shards are marked, it compares the marks with its index in the
 * order of the keys, twice:
 *
 * 1. The check finds the marks whose answer was wrong. If a brick finds one, or has lost marks, it
 *    gets them again (`recheck`), and answers truly. No brick sweeps before that.
 * 2. The sweep drops the chunks that have no mark, and were not protected lately.
 *
 * Both also correct the owners in the index, on which releases rely.
 *
 * A mark that cannot be kept is looked up, which protects its chunk without any file. So a full or
 * failing disk makes garbage collection slow, but does not stop it (docs/internals/garbage.md).
 */
export class Marks {
  /** False after a restart, until the next epoch: all marks are looked up (`mayKeepMarks`). */
  mayKeep = true;
  /** Called with the `keyName` of each damaged chunk that a release drops. */
  onDamagedReleased: (name: string) => void = () => {};
  readonly #deps: MarksDeps;
  #current: Round | null = null;
  /** The round before, whose sweep may run beside the current round's marking. */
  #previous: Round | null = null;
  /** A round has lost marks. The next needs no file, so that a bad disk cannot stop sweeps. */
  #hasLost = false;
  /** Resolves when all files that are not needed any more are removed. */
  #removed: Promise<void> | null = null;

  constructor(deps: MarksDeps) {
    this.#deps = deps;
  }

  get memoryBytes(): number {
    return (this.#current?.file.memoryBytes ?? 0) + (this.#previous?.file.memoryBytes ?? 0);
  }

  /** Takes marks, and tells for each whether its chunk is here, or presumably so. */
  async take(epoch: number, chunks: readonly OwnedKey[]): Promise<boolean[]> {
    const round = this.#roundOf(epoch);
    const isOpen = this.mayKeep && round?.stage === "open" && round.file.hasRoom;
    const keep = (at: number) => round!.file.add(chunks[at]!);
    const has = await this.#answer(round, chunks, isOpen ? round.toLookUp : "all", keep);
    await round?.file.flush();
    return has;
  }

  /** Tells for each of these marks, which `take` has got before, whether its chunk is here. */
  recheck(epoch: number, chunks: readonly OwnedKey[]): Promise<boolean[]> {
    const round = this.#roundOf(epoch);
    const isKnown = round?.stage === "checked" && round.lacking.size < lackingMax;
    return this.#answer(round, chunks, isKnown ? round.lacking : "all", () => {});
  }

  /** Looks up the marks in `toLookUp`, which protects their chunks. The others count as here. */
  async #answer(
    round: Round | null,
    chunks: readonly OwnedKey[],
    toLookUp: Round["toLookUp"],
    presume: (at: number) => void,
  ): Promise<boolean[]> {
    const { protection, counters } = this.#deps;
    const asked: number[] = [];
    for (let at = 0; at < chunks.length; at += 1) {
      if (toLookUp === "all" || (toLookUp.size > 0 && toLookUp.has(markName(chunks[at]!.key)))) {
        asked.push(at);
      } else presume(at);
    }
    counters.markLookUps += asked.length;
    const has = chunks.map(() => true);
    const found = await protection.protectMany(asked.map((at) => chunks[at]!));
    for (const [nth, at] of asked.entries()) {
      has[at] = found[nth]!;
      if (!has[at] && round !== null) noteLacking(round, markName(chunks[at]!.key));
    }
    return has;
  }

  /** Whether every answer to the epoch's marks was true. Call once, when all shards are marked. */
  async check(epoch: number, pace: PassPace): Promise<boolean> {
    const round = this.#roundOf(epoch);
    if (round?.stage !== "open") return false;
    round.stage = "checking";
    // An older sweep must not drop a chunk that this check has vouched for.
    this.#end(this.#previous);
    const { index, protection } = this.#deps;
    const { file } = round;
    const unwritten = Map.groupBy(index.dirtyKeys(), (key) => file.rangeOf(key));
    let isTrue = true;
    for (let range = 0; range < file.rangeCount && file.count > 0; range += 1) {
      const table = await this.#load(round, range);
      if (table === null) return this.#end(round);
      const match = (slot: number, name: string, entry: ChunkEntry | null) => {
        if (entry === null) return;
        protection.noteMarks(name, entry, table.ownerOf(slot));
        if (!entry.damaged) table.noteMatched(slot);
      };
      const isWhole = await this.#scan(round, range, pace, (key, stored) => {
        const slot = table.find(key);
        if (slot < 0) return;
        const name = keyName(key);
        match(slot, name, index.findStored(name, stored));
      });
      if (!isWhole) return this.#end(round);
      const keys = (unwritten.get(range) ?? []).filter((key) => table.find(key) >= 0);
      await index.findMany(keys, (at, entry) => {
        match(table.find(keys[at]!), keyName(keys[at]!), entry);
      });
      if (round.releaseCount > 0) await file.matchReleased(range, table);
      for (const name of table.unmatched()) {
        isTrue = false;
        noteLacking(round, name);
      }
    }
    if (round.stage !== "checking") return false;
    round.stage = "checked";
    return isTrue;
  }

  /** Whether this brick has checked the epoch's marks, and still has them. */
  maySweep(epoch: number): boolean {
    return this.#checkedRound(epoch) !== undefined;
  }

  /**
   * Drops the chunks that have no mark in `epoch`, and were last protected before `before`. Call it
   * only when that epoch has ended. It sees the index as of the last checkpoint.
   *
   * With `skippedSince`, some shards have sent no marks. The first such sweep drops nothing, and
   * makes every chunk shared that they may name. Later ones leave shared chunks alone.
   */
  async sweep(
    { epoch, before, skippedSince = 0 }: { epoch: number; before: number; skippedSince?: number },
    pace: PassPace,
    isPinned: (name: string) => boolean,
  ): Promise<boolean> {
    const { index, protection, counters, noteChange } = this.#deps;
    const round = this.#checkedRound(epoch);
    if (round === undefined) return false;
    const isSparing = skippedSince > protection.sparedSince;
    for (let range = 0; range < round.file.rangeCount; range += 1) {
      const table = await this.#load(round, range);
      if (table === null) return this.#end(round);
      const isWhole = await this.#scan(round, range, pace, (key, stored) => {
        const slot = table.find(key);
        if (isSparing) return this.#spare(key, stored, slot < 0 ? noOwner : table.ownerOf(slot));
        if (slot >= 0 && (stored.owner !== noOwner || table.ownerOf(slot) === noOwner)) return;
        const name = keyName(key);
        const entry = index.findStored(name, stored);
        if (entry === null || (skippedSince > 0 && entry.owner === noOwner)) return;
        if (slot >= 0) return protection.restoreOwner(name, entry, table.ownerOf(slot), before);
        if (protection.isProtectedSince(before, entry) || isPinned(name)) return;
        assert(round.stage === "checked", "only complete, checked marks decide what is garbage");
        index.remove(name, entry);
        counters.sweptChunks += 1;
        counters.sweptBytes += entry.lengthBytes;
        noteChange();
      });
      if (!isWhole) return false;
    }
    protection.noteSwept(before);
    if (isSparing) protection.sparedSince = skippedSince;
    this.#end(round);
    return true;
  }

  /** A chunk keeps its owner only if that has marked it, and no other claim can be missing here. */
  #spare(key: Buffer, stored: ChunkEntry, marked: Owner): void {
    const { index, protection } = this.#deps;
    const name = keyName(key);
    const entry = index.findStored(name, stored);
    if (entry !== null)
      protection.noteMarks(name, entry, protection.obeysReleases ? marked : noOwner);
  }

  /**
   * Drops the chunks that only these owners have claimed, and returns the bytes of those that
   * stay. `epoch` is the one that is being marked, or 0. Call `ChunkIndex.load` first.
   */
  release(epoch: number, chunks: readonly OwnedKey[], pinned: ReadonlySet<string>): number {
    const { index, protection, counters, noteChange } = this.#deps;
    const round = epoch === 0 ? null : this.#roundOf(epoch);
    const keptBytes = new Map<string, number>();
    for (const chunk of chunks) {
      const name = keyName(chunk.key);
      const entry = index.find(chunk.key, name);
      if (entry === null) continue;
      const isSoleOwner = entry.owner === chunk.owner && entry.owner !== noOwner;
      if (!isSoleOwner || !protection.obeysReleases || pinned.has(name)) {
        keptBytes.set(name, entry.lengthBytes);
        continue;
      }
      index.remove(name, entry);
      if (entry.damaged) this.onDamagedReleased(name);
      counters.releasedChunks += 1;
      counters.releasedBytes += entry.lengthBytes;
      if (round !== null) this.#noteRelease(round, chunk);
    }
    noteChange();
    void round?.file.flush();
    return [...keptBytes.values()].reduce((sum, bytes) => sum + bytes, 0);
  }

  /** The chunk may have a mark, or get one, and the check must not miss it. */
  #noteRelease(round: Round, chunk: OwnedKey): void {
    const isFull = round.releaseCount >= this.#deps.index.bytes / (4 * KiB) + spareReleasesMax;
    if (round.stage === "checked" || !round.file.hasRoom || isFull) return;
    round.file.add(chunk, markKind.released);
    round.releaseCount += 1;
  }

  async close(): Promise<void> {
    this.#end(this.#previous);
    this.#end(this.#current);
    await this.#removed;
  }

  /** The round of this epoch, which may begin now. Null if a later one has begun. */
  #roundOf(epoch: number): Round | null {
    this.#deps.protection.advanceTo(epoch);
    const last = this.#current;
    if (last !== null && epoch <= last.epoch) return epoch === last.epoch ? last : null;
    this.#removed ??= removeMarkFiles(this.#deps.disk);
    this.#end(this.#previous);
    if (last?.stage !== "checked") this.#end(last);
    const lacking = last?.lacking ?? new Set<string>();
    const isUnsure = lacking.size >= lackingMax || this.#hasLost;
    this.#hasLost = false;
    const file = new MarkFile(this.#deps, epoch, this.#deps.index.count, this.#removed);
    const toLookUp = isUnsure ? "all" : lacking;
    this.#previous = last;
    this.#current = { epoch, file, stage: "open", toLookUp, lacking: new Set(), releaseCount: 0 };
    return this.#current;
  }

  #checkedRound(epoch: number): Round | undefined {
    const rounds = [this.#current, this.#previous];
    return rounds.find((round) => round?.epoch === epoch && round.stage === "checked") ?? undefined;
  }

  /** Discards a round's marks. Returns false, as the result of a pass that cannot go on. */
  #end(round: Round | null): false {
    if (round === null || round.stage === "over") return false;
    round.stage = "over";
    this.#removed = Promise.all([this.#removed, round.file.discard()]).then(() => {});
    return false;
  }

  async #load(round: Round, range: number): Promise<MarkTable | null> {
    const table = await round.file.load(range);
    if (table === null && round.stage !== "over") this.#hasLost = true;
    return table;
  }

  /** Visits a range of the index, in steps. False if the pass was ended before that was done. */
  async #scan(round: Round, range: number, pace: PassPace, visit: Visit): Promise<boolean> {
    const { index, kv } = this.#deps;
    const limit = pace.stepChunks;
    const key = Buffer.alloc(chunkKeyBytes);
    const end = round.file.startOf(range + 1);
    for (let start: Buffer | null = round.file.startOf(range); start !== null; await pace.rest()) {
      if (!pace.mayGoOn()) return false;
      const { storedVersion } = index;
      const pairs = await kv.scan({ start, end, limit, isAscii: true });
      if (round.stage === "over" || !pace.mayGoOn()) return false;
      // A checkpoint was written meanwhile, so the entries may be stale: read them again.
      if (index.storedVersion !== storedVersion) continue;
      start = visitPairs(pairs, limit, (bytes, _keyAt, valueAt, endAt) => {
        const stored = decodeChunkEntry(bytes, valueAt, endAt);
        if (stored !== null) visit(readChunkKey(bytes, valueAt, key), stored);
      });
    }
    return true;
  }
}

function noteLacking({ lacking }: Round, name: string): void {
  if (lacking.size < lackingMax) lacking.add(name);
}
