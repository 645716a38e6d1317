import type { MemoryParts } from "../memory/memory-budget.ts";
import { MiB } from "../sizes.ts";

/** How much has accumulated since the last checkpoint. */
export interface SinceCheckpoint {
  /** Changed entries of the chunk index. */
  readonly indexEntries: number;
  /** Memory that other components, such as the address map, hold until the next checkpoint. */
  readonly participantBytes: number;
  readonly logBytes: number;
}

/** Bounds how much log the next start has to read. */
const logBytesMax = 256 * MiB;

/**
 * Infrequent checkpoints write less: a map record that changed ten times is written once. The
 * interval is limited by memory and by the replay time at the next start.
 */
export function isCheckpointDue(since: SinceCheckpoint, memory: MemoryParts): boolean {
  return (
    since.indexEntries > memory.changedChunksMax ||
    since.participantBytes > memory.changedRecordBytes ||
    since.logBytes > logBytesMax
  );
}
