import { type RecordHeader, recordType } from "../log/batch-format.ts";
import type { DamagedRange } from "../log/replay.ts";
import { runBytes, type Slot, slotBytes } from "../log/slot-table.ts";
import type { Platform } from "../platform/platform.ts";
import { keyName } from "./index/chunk-index.ts";
import { entryAt } from "./index/store-keys.ts";
import { checkSlots, hashSlots, type SlotReaderDeps, slotsFrom } from "./slots/slot-reader.ts";
import { decodeSlotRecord, type SlotChunk } from "./slots/slot-record.ts";
import { StoreOpenError } from "./store-open.ts";

/**
 * A record may be durable although its slots are not, and an old index may name slots that hold
 * other chunks by now. Puts would deduplicate against such entries, and lose their data. So a start
 * hashes each slot that no current checkpoint vouches for.
 */
export class SlotReplay {
  readonly #platform: Pick<Platform, "log">;
  readonly #deps: SlotReaderDeps;
  readonly #records: { boot: number; position: number; chunks: SlotChunk[] }[] = [];
  /** The log position of each boot's last batch. Only the slots of that batch can be torn. */
  readonly #lastPositions = new Map<number, number>();
  readonly #synced = new Set<number>();
  #isIndexOld = false;

  constructor(platform: Pick<Platform, "log">, deps: SlotReaderDeps) {
    this.#platform = platform;
    this.#deps = deps;
  }

  /** Call first, if slots were freed after the index's checkpoint. It reads all slots in use. */
  async correctOldIndex(): Promise<void> {
    const { segments, index } = this.#deps;
    this.#platform.log("store: the index is older than the slots, so all slots are read", "warn");
    this.#isIndexOld = true;
    const nameOf = ({ segment, offsetBytes }: Slot) => `${segment} ${offsetBytes}`;
    const wrong = new Set<string>();
    for (const { number: segment, state, flushedBytes } of segments.byNumber.values()) {
      if (state !== "slots") continue;
      await this.#sync(segment);
      for (let offsetBytes = 0; offsetBytes < flushedBytes; offsetBytes += runBytes) {
        await checkSlots(this.#deps, slotsFrom({ segment, offsetBytes }), (checked) => {
          for (const slot of checked) if (slot.entry?.damaged !== false) wrong.add(nameOf(slot));
        });
      }
    }
    for await (const { key, entry } of index.search((found) => wrong.has(nameOf(found)))) {
      index.remove(keyName(key), entry);
    }
    // The records need these slots. No start will believe the index that names them.
    segments.slots.collect();
    segments.slots.freeCollected();
  }

  /** Takes every intact record of the replay, in order. */
  note({ type, boot, position }: RecordHeader, body: Buffer): void {
    this.#lastPositions.set(boot, position);
    if (type !== recordType.slots) return;
    this.#records.push({ boot, position, chunks: decodeSlotRecord(body) });
  }

  /** Indexes the records' chunks, and returns the damaged slots. Throws StoreOpenError. */
  async finish(onDamaged: (key: Buffer) => void): Promise<DamagedRange[]> {
    const { segments, files, index } = this.#deps;
    const damaged: (SlotChunk & { position: number })[] = [];
    for (const { boot, position, chunks } of this.#records) {
      const slots = chunks.map(({ location }) => location);
      const segment = segments.byNumber.get(slots[0]!.segment);
      if (segment !== undefined && segment.epoch !== slots[0]!.epoch) continue;
      if (segment?.state !== "slots") {
        // The file is lost, and no checkpoint has known of it.
        for (const { key } of chunks) if (index.find(key) === null) onDamaged(key);
        continue;
      }
      await this.#sync(segment.number);
      const mustBeIntact = !this.#isIndexOld && position < this.#lastPositions.get(boot)!;
      await hashSlots(files, slots, (hashed) => {
        for (const [at, chunk] of chunks.entries()) {
          if (hashed[at]!.key.equals(chunk.key)) this.#indexIntact(chunk);
          else if (mustBeIntact) damaged.push({ ...chunk, position });
        }
      });
    }
    const ranges: DamagedRange[] = [];
    for (const { key, location, position } of damaged) {
      if (index.find(key) !== null || !segments.slots.isFree(location)) continue;
      index.set(keyName(key), { ...entryAt(location), damaged: true }, null);
      onDamaged(key);
      const { segment, offsetBytes: fromBytes } = location;
      const toBytes = fromBytes + slotBytes;
      ranges.push({ segment, fromBytes, toBytes, firstPosition: position, lastPosition: position });
    }
    if (ranges.length > 0)
      this.#platform.log(
        `log: damaged slots: ${ranges.length}, the first in segment ${ranges[0]!.segment}`,
        "error",
      );
    return ranges;
  }

  /** A slot that was just hashed wins over the known copy, which it may have been meant to heal. */
  #indexIntact({ key, location }: SlotChunk): void {
    const { segments, index } = this.#deps;
    const known = index.find(key);
    if (segments.slots.isFree(location)) index.set(keyName(key), entryAt(location), known);
    else if (known === null || known.damaged)
      throw new StoreOpenError({ code: "index_damaged", what: "a slot holds another chunk" });
  }

  /** The page cache may hold unsynced slots of a killed process. What is hashed must be durable. */
  async #sync(segment: number): Promise<void> {
    if (this.#synced.has(segment)) return;
    this.#synced.add(segment);
    await this.#deps.files.with(segment, (file) => file.sync(), { passing: true });
  }
}
