/** While at least this fraction of the log is unwritten, cleaning is not urgent. */
const unwrittenShareAtEase = 3 / 4;
/**
 * A segment is cleaned if at most this fraction of it is live. The threshold rises from the first
 * value to the second as the log fills. Cleaning fuller segments is put off as long as possible,
 * because more of their data dies meanwhile and less must be copied.
 */
const liveShareAtEase = 0.25;
const liveShareFilled = 0.5;
/** The highest live fractions to clean shortly before writes block, and while they are blocked. */
const liveShareAhead = 0.9;
const liveShareAwaited = 0.995;

/** The state of a log, as the segment cleaner sees it; in bytes. */
export interface LogFill {
  readonly capacityBytes: number;
  readonly unwrittenBytes: number;
  /** When less than this is unwritten, writes wait for the cleaner. */
  readonly bandBytes: number;
}

/** The cleaner runs at full speed once less than this multiple of `bandBytes` is unwritten. */
const aheadBands = 1.5;

/** The urgency of cleaning, from 0 (none) to 1 (writes are waiting for it, or soon will be). */
export function cleaningUrgencyAt({ capacityBytes, unwrittenBytes, bandBytes }: LogFill): number {
  const aheadBytes = aheadBands * bandBytes;
  if (unwrittenBytes < aheadBytes) return 1;
  const atEaseBytes = unwrittenShareAtEase * capacityBytes;
  if (unwrittenBytes >= atEaseBytes) return 0;
  return (atEaseBytes - unwrittenBytes) / (atEaseBytes - aheadBytes + 1);
}

/** The highest fraction of live bytes at which a segment is still cleaned. */
export function liveShareMaxAt(urgency: number, isAwaited = false): number {
  if (urgency === 1) return isAwaited ? liveShareAwaited : liveShareAhead;
  return liveShareAtEase + (liveShareFilled - liveShareAtEase) * urgency ** 2;
}

/** The cleaner aims to free this many bytes for each byte written. */
const freedPerWritten = 2;

/**
 * The cleaner's rate limit. It is high only when space is short or the write load is heavy, because
 * cleaning slows down reads.
 */
export function cleaningBytesPerSecond(
  { atEase, short }: { atEase: number; short: number },
  urgency: number,
  writtenBytesPerSecond: number,
): number {
  const most = atEase * (short / atEase) ** urgency;
  if (urgency === 1) return most;
  // Cleaning a segment reads all of it, but frees only its dead part.
  const needed = (freedPerWritten * writtenBytesPerSecond) / (1 - liveShareMaxAt(urgency));
  return Math.min(most, Math.max(atEase, needed));
}
