import { changesOf, chunksOf, type Entry, newChunksOf } from "../../../brick/map/messages/entry.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../../brick/map/replica/upkeep-changes.ts";
import { type Extent, hasChunk } from "../../../brick/map/table/grain.ts";
import type { GrainKey } from "../../../brick/map/table/map-table-keys.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import type { UnreadRecords } from "../../../brick/upkeep/gc/unread-records.ts";
import type { SimPlatform } from "../../sim/platform/sim-platform.ts";

/** How many map records the GC mark scan reads between pauses. */
const pageRecords = 8;

/**
 * A model of one shard's garbage collection, with chunk keys but no data. It sweeps as early as
 * docs/internals/garbage.md allows: after each walk, it drops every chunk that the walk did not
 * mark and that no gateway has protected since the walk began.
 */
export class ChunkFates {
  /** For each chunk, the newest committed op that stored it or protected it from GC. */
  readonly #namedBy = new Map<string, number>();
  readonly #swept = new Set<string>();
  readonly #stored = new Set<string>();
  walks = 0;

  /** Records that a rewrite has stored the chunk, and is about to reference it. */
  noteStored(key: Buffer): void {
    this.#stored.add(key.toString("hex"));
  }

  noteNamed(entry: Entry): void {
    // Only newly stored chunks gain GC protection, not those that a record merely carries over.
    const rewritten = newChunksOf(entry).filter(({ key }) => this.#stored.has(key.toString("hex")));
    for (const { key } of rewritten) this.#stored.delete(key.toString("hex"));
    for (const { key } of [...changesOf(entry), ...rewritten]) {
      if (key === null) continue;
      this.#namedBy.set(key.toString("hex"), entry.op);
      this.#swept.delete(key.toString("hex"));
    }
  }

  isSwept(extents: readonly Extent[]): boolean {
    return extents.some(
      (extent) => hasChunk(extent) && this.#swept.has(extent.key.toString("hex")),
    );
  }

  /**
   * Runs one GC cycle: marks, drops unread records, and sweeps. Stops early if the replica is no
   * longer the primary. `proposed` is called with the grain of each record being dropped.
   */
  async walk(
    replica: Replica,
    unread: UnreadRecords,
    platform: SimPlatform,
    prng: Prng,
    proposed: (grain: number) => void,
  ): Promise<void> {
    const { table, shard, metadata } = replica;
    const view = replica.view?.view;
    const leads = () => replica.view?.view === view && isLeadConfirmed(replica);
    if (!leads()) return;
    const since = metadata.lastOp;
    const marked = new Set<string>();
    const mark = (chunks: readonly { readonly key: Buffer }[]) => {
      for (const { key } of chunks) marked.add(key.toString("hex"));
    };
    for (const entry of replica.pending.values()) mark(chunksOf(entry));
    let after: GrainKey | null = null;
    do {
      const page = table.scan("base", shard, metadata.incarnation, after, pageRecords);
      const garbage = [];
      for (const entry of page.entries) {
        if (await unread.isRead(replica, entry)) mark(entry.value.extents.filter(hasChunk));
        else garbage.push(entry);
      }
      if (!leads()) return;
      unread.drop(replica, garbage);
      for (const { grain } of garbage) proposed(grain);
      after = page.next;
      await pauseFor(platform.clock, prng.unit() * 4);
      if (!leads()) return;
    } while (after !== null);
    for (const [key, op] of this.#namedBy) {
      if (op > since || marked.has(key)) continue;
      this.#namedBy.delete(key);
      this.#swept.add(key);
    }
    this.walks += 1;
  }
}
