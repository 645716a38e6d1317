import { chunkKey } from "../../chunk/key.ts";
import type { SegmentFiles } from "../../log/segment-files.ts";
import { SegmentReader } from "../../log/segment-reader.ts";
import type { SegmentTable } from "../../log/segment-table.ts";
import { runBytes, type Slot, slotBytes } from "../../log/slot-table.ts";
import { giveBack, isLent } from "../../memory/lent-memory.ts";
import { DiskError, type DiskFile } from "../../platform/platform.ts";
import type { ShortTurns } from "../../platform/short-turns.ts";
import type { ChunkIndex } from "../index/chunk-index.ts";
import type { ChunkEntry } from "../index/store-keys.ts";

/** A slot has no header. Its hash is the key of its chunk, so the index tells if it is intact. */

interface HashedSlot extends Slot {
  readonly key: Buffer;
  readonly bytes: Buffer;
}

export interface CheckedSlot extends HashedSlot {
  /** Null if the index has no chunk with this hash here, which means that the slot is damaged. */
  readonly entry: ChunkEntry | null;
  /** `ChunkIndex.storedVersion` when the entry was found. */
  readonly version: number;
}

export interface SlotReaderDeps {
  readonly segments: SegmentTable;
  readonly files: SegmentFiles;
  readonly index: ChunkIndex;
}

/** The slots from `first` on, as far as `bytesMax` and their run go. */
export function slotsFrom({ segment, offsetBytes }: Slot, bytesMax = runBytes): Slot[] {
  const length = Math.ceil(Math.min(bytesMax, runBytes - (offsetBytes % runBytes)) / slotBytes);
  return Array.from({ length }, (_, at) => ({
    segment,
    offsetBytes: offsetBytes + at * slotBytes,
  }));
}

/**
 * Reads ascending slots of one segment at once, and hashes them. What cannot be read gets a wrong
 * hash. The bytes are valid until `use` has ended.
 */
export async function hashSlots(
  files: SegmentFiles,
  slots: readonly Slot[],
  use: (hashed: HashedSlot[]) => unknown,
  turns?: ShortTurns,
): Promise<void> {
  if (slots.length === 0) return;
  const { segment, offsetBytes: fromBytes } = slots[0]!;
  const endBytes = slots.at(-1)!.offsetBytes + slotBytes;
  const read = (file: DiskFile) =>
    new SegmentReader(file, endBytes).readWhole(fromBytes, endBytes - fromBytes);
  const all = await files.with(segment, read, { passing: true }).catch((error: unknown) => {
    if (error instanceof DiskError && ["ENOENT", "EIO"].includes(error.code))
      return Buffer.alloc(0);
    throw error;
  });
  const hashed: HashedSlot[] = [];
  for (const { offsetBytes } of slots) {
    const bytes = all.subarray(offsetBytes - fromBytes, offsetBytes - fromBytes + slotBytes);
    hashed.push({ segment, offsetBytes, bytes, key: chunkKey(bytes) });
    if (turns?.spend(slotBytes)) await turns.next();
  }
  await use(hashed);
  if (isLent(all)) giveBack(all);
}

/** Like `hashSlots`, for those of the slots that the index names, and with their entries. */
export function checkSlots(
  { segments, files, index }: SlotReaderDeps,
  slots: readonly Slot[],
  use: (checked: CheckedSlot[]) => unknown,
  turns?: ShortTurns,
): Promise<void> {
  const isNamed = (slot: Slot) => segments.slots.isNamed(slot);
  const lookUp = async (hashed: HashedSlot[]) => {
    const checked: CheckedSlot[] = [];
    const keys = hashed.map(({ key }) => key);
    await index.findMany(keys, (at, entry) => {
      const slot = hashed[at]!;
      const isHere = entry?.segment === slot.segment && entry.offsetBytes === slot.offsetBytes;
      checked[at] = { ...slot, entry: isHere ? entry : null, version: index.storedVersion };
    });
    await use(checked.filter(isNamed));
  };
  return hashSlots(files, slots.filter(isNamed), lookUp, turns);
}
