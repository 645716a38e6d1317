import { KiB, sectorBytes } from "../../sizes.ts";
import { type ChunkIndex, keyName } from "../index/chunk-index.ts";
import { type ChunkEntry, gcEpochMask } from "../index/store-keys.ts";

/** Sharing is not tracked for chunks up to this length, which are hardly ever split. */
const untrackedBytesMax = 4 * KiB;

export function mayBeShared(chunkSectors: number): boolean {
  return chunkSectors * sectorBytes > untrackedBytesMax;
}

interface ProtectionDeps {
  readonly index: ChunkIndex;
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
 */
export class Protection {
  readonly #deps: ProtectionDeps;
  /** The newest epoch that this brick has heard of, from the cluster state or from a peer. */
  #clock = 0;
  /** The last epoch in which a chunk was protected but its entry could not say so. */
  #unrecordedIn = -1;

  constructor(deps: ProtectionDeps) {
    this.#deps = deps;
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
  protect(key: Buffer, entry: ChunkEntry | null, isShared = false): boolean {
    if (entry === null) return false;
    const shared = entry.shared || (isShared && entry.lengthBytes > untrackedBytesMax);
    const gcEpoch = this.entryEpoch;
    if (entry.gcEpoch === gcEpoch && entry.shared === shared) return !entry.damaged;
    if (!this.#change(keyName(key), { ...entry, gcEpoch, shared }))
      this.#unrecordedIn = this.#clock;
    return !entry.damaged;
  }

  /** Looks the chunks up, protects them, and tells for each whether it is here. */
  async protectMany(keys: readonly Buffer[], areShared = false): Promise<boolean[]> {
    const has: boolean[] = [];
    await this.#deps.index.findMany(keys, (at, entry) => {
      has[at] = this.protect(keys[at]!, entry, areShared);
    });
    return has;
  }

  /** An entry has only the low bits of its epoch, so very old garbage may seem protected once. */
  isProtectedSince(epoch: number, entry: ChunkEntry): boolean {
    const age = (this.#clock - entry.gcEpoch) & gcEpochMask;
    return this.#clock - age >= epoch || this.#unrecordedIn >= epoch;
  }

  /**
   * Notes whether the marks of `epoch` came from several grains. Splitting such a chunk would cost
   * space. A copy that was made lately may have no mark yet, so it stays shared.
   */
  noteSharing(name: string, entry: ChunkEntry, shared: boolean, epoch: number): void {
    if (entry.shared === shared || entry.lengthBytes <= untrackedBytesMax) return;
    if (shared || !this.isProtectedSince(epoch - 1, entry))
      this.#change(name, { ...entry, shared });
  }

  #change(name: string, entry: ChunkEntry): boolean {
    if (!this.#deps.mayChange()) return false;
    this.#deps.index.update(name, entry);
    this.#deps.noteChange();
    return true;
  }
}
