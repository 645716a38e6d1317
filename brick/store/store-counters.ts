/** What a store has done since it was opened. */
export class StoreCounters {
  puts = 0;
  dedupHits = 0;
  dedupBytes = 0;
  chunkBytesWritten = 0;
  checkpoints = 0;
  mapRecords = 0;
  corruptChunks = 0;
  damagedRanges = 0;
  recycledSegments = 0;
  /** GC marks that were answered by a look-up in the index. */
  markLookUps = 0;
  sweptChunks = 0;
  sweptBytes = 0;
  releasedChunks = 0;
  releasedBytes = 0;
  /** What may have become garbage, and was left to mark and sweep. */
  unreleasedBytes = 0;
  /** Copied by the segment cleaner. */
  cleanerCopiedBytes = 0;
  flushes = 0;
  /** Written to the log and to slots. */
  logBytesWritten = 0;
  slotBytesWritten = 0;
  /** Records refused for lack of space. */
  noSpace = 0;
}
