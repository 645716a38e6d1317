import { noOwner, type OwnedKey, type Owner, ownerAfterClaim } from "../../chunk/owner.ts";
import { readUint64, writeUint64 } from "../../memory/uint64.ts";
import type { KvChange } from "../../platform/platform.ts";
import { type ChunkIndex, keyName } from "../index/chunk-index.ts";
import { type ChunkEntry, gcEpochMask, sparedKvKey } from "../index/store-keys.ts";

interface ProtectionDeps {
  readonly index: ChunkIndex;
  /** What the last checkpoint has stored of `collect`. */
  readonly stored?: Buffer | undefined;
  /** False while checkpoints are postponed and changed entries have used up their memory. */
  mayChange(): boolean;
  /** An entry has changed without a write to the log, so a checkpoint may be due. */
  noteChange(): void;
}

/**
 * A chunk that is about to be named by the map has no mark yet. So its index entry says in which
 * epoch of garbage collection it was last protected: written, found by a write of the same bytes,
 * or asked for by key. That need not be durable, because a brick that has restarted does not sweep
 * for two epochs (docs/internals/garbage.md).
 *
 * Each protection is also a *claim* by an owner, and a second owner makes the chunk shared. That
 * need not be durable either: the brick ignores releases until its first sweep, whose marks have
 * corrected the owners (docs/internals/garbage.md).
 */
export class Protection {
  /**
   * The `SkippedShards.since` for which every chunk that those shards may name is shared here,
   * or 0. It becomes durable in the same checkpoint as the last of these chunks.
   */
  sparedSince: number;
  /** The `SkippedShards.since` of shards that may list this brick without a claim, or 0. */
  unclaimedSince = 0;
  readonly #deps: ProtectionDeps;
  /** The newest epoch that this brick has heard of, from the cluster state or from a peer. */
  #clock = 0;
  /** The last epoch in which a chunk was protected but its entry could not say so. */
  #unrecordedIn = -1;
  /** Marks have stood in for all claims before this epoch. */
  #markedBefore: number;

  constructor(deps: ProtectionDeps) {
    this.#deps = deps;
    // An empty store has no claim to forget.
    this.#markedBefore = deps.index.count === 0 ? 0 : -1;
    this.sparedSince = deps.stored?.length === 8 ? readUint64(deps.stored, 0) : 0;
  }

  /** What a checkpoint stores. */
  collect(): KvChange[] {
    if (this.sparedSince === 0) return [];
    const value = Buffer.alloc(8);
    writeUint64(value, this.sparedSince, 0);
    return [{ key: sparedKvKey, value }];
  }

  /** Whether the index knows of every claim, and can take further changes. */
  get obeysReleases(): boolean {
    const knowsClaims =
      this.#unrecordedIn < this.#markedBefore && this.unclaimedSince <= this.sparedSince;
    return knowsClaims && this.#deps.mayChange();
  }

  /** Call after a whole sweep of the chunks that were last protected before this epoch. */
  noteSwept(before: number): void {
    this.#markedBefore = before;
  }

  /** What the entry of a chunk that is written now gets. */
  get entryEpoch(): number {
    return this.#clock & gcEpochMask;
  }

  advanceTo(epoch: number): void {
    this.#clock = Math.max(this.#clock, epoch);
  }

  /**
   * Protects a chunk, whose `entry` is from `find`, and tells whether it is here and intact. A
   * damaged one is kept too: it may be the only copy, and the read error may pass.
   */
  protect(key: Buffer, claimed: Owner, entry: ChunkEntry | null): boolean {
    if (entry === null) return false;
    const owner = ownerAfterClaim(entry.owner, claimed);
    const gcEpoch = this.entryEpoch;
    if (entry.gcEpoch === gcEpoch && entry.owner === owner) return !entry.damaged;
    this.#record(keyName(key), { ...entry, gcEpoch, owner });
    return !entry.damaged;
  }

  /** Looks the chunks up, protects them, and tells for each whether it is here. */
  async protectMany(chunks: readonly OwnedKey[]): Promise<boolean[]> {
    const has: boolean[] = [];
    const keys = chunks.map(({ key }) => key);
    await this.#deps.index.findMany(keys, (at, entry) => {
      has[at] = this.protect(keys[at]!, chunks[at]!.owner, entry);
    });
    return has;
  }

  /** An entry has only the low bits of its epoch, so very old garbage may seem protected once. */
  isProtectedSince(epoch: number, entry: ChunkEntry): boolean {
    const age = (this.#clock - entry.gcEpoch) & gcEpochMask;
    return this.#clock - age >= epoch || this.#unrecordedIn >= epoch;
  }

  /** Applies the claims that a chunk's marks stand for. `marked` is their common owner, if any. */
  noteMarks(name: string, entry: ChunkEntry, marked: Owner): void {
    const owner = ownerAfterClaim(entry.owner, marked);
    if (owner !== entry.owner) this.#record(name, { ...entry, owner });
  }

  /**
   * Gives a shared chunk the common owner of its marks. A chunk that was claimed since `before`
   * stays shared, because that reference may have no mark yet.
   */
  restoreOwner(name: string, entry: ChunkEntry, owner: Owner, before: number): void {
    if (entry.owner !== noOwner || this.isProtectedSince(before, entry)) return;
    this.#record(name, { ...entry, owner });
  }

  #record(name: string, entry: ChunkEntry): void {
    if (!this.#deps.mayChange()) {
      this.#unrecordedIn = this.#clock;
      return;
    }
    this.#deps.index.update(name, entry);
    this.#deps.noteChange();
  }
}
