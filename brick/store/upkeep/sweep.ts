import { chunkKeyBytes } from "../../chunk/key.ts";
import type { Kv } from "../../host/host.ts";
import { visitPairs } from "../../host/kv-batch.ts";
import type { ChunkIndex } from "../index/chunk-index.ts";
import { type ChunkEntry, decodeChunkEntry, indexEnd, indexStart } from "../index/store-keys.ts";

export interface SweepStep {
  /** Where the next step begins; null at the end of the index. */
  next: Buffer | null;
  droppedChunks: number;
  droppedBytes: number;
}

export interface SweepRules {
  /** Whether the chunk at this location was protected recently enough. */
  isProtected(entry: ChunkEntry): boolean;
  /** Whether an unprotected chunk must stay anyway. */
  isPinned(name: string): boolean;
}

/** Returns the current rules after each slow index scan, or null if the sweep must stop. */
export type RulesNow = () => SweepRules | null;

/**
 * Examines up to `limit` chunks of the index, in key order, and drops those that no rule protects.
 * It reads the index as of the last checkpoint: newer chunks are too young to be garbage. Most
 * chunks stay, and for those only the location is decoded.
 */
export async function sweepStep(
  { index, kv }: { index: ChunkIndex; kv: Kv },
  from: Buffer | null,
  limit: number,
  rulesNow: RulesNow,
): Promise<SweepStep | null> {
  const { storedVersion } = index;
  const start = from ?? indexStart;
  const pairs = await kv.scan({ start, end: indexEnd, limit });
  const rules = rulesNow();
  if (rules === null) return null;
  const { isProtected, isPinned } = rules;
  const step: SweepStep = { next: null, droppedChunks: 0, droppedBytes: 0 };
  // A checkpoint was written meanwhile, so chunks may have moved: read again.
  if (index.storedVersion !== storedVersion) return { ...step, next: start };
  step.next = visitPairs(pairs, limit, (bytes, _keyAt, valueAt, endAt) => {
    const stored = decodeChunkEntry(bytes, valueAt, endAt);
    if (stored === null || isProtected(stored)) return;
    const name = bytes.toString("latin1", valueAt - chunkKeyBytes, valueAt);
    const entry = index.findStored(name, stored);
    if (entry === null || isProtected(entry) || isPinned(name)) return;
    index.remove(name, entry);
    step.droppedChunks += 1;
    step.droppedBytes += entry.lengthBytes;
  });
  return step;
}
