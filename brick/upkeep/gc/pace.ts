/** With this share of its log unwritten, the segment cleaner is at ease. */
const unwrittenShareAtEase = 3 / 4;
/** The share of its time that a brick spends on garbage: at ease, and when hosts wait for it. */
const timeShareAtEase = 0.1;
const timeShareShort = 0.8;
/**
 * Segments are cleaned that have at most this share of live bytes. It rises from the first figure
 * to the second as the log fills. Fuller segments are left as long as possible: more of them dies
 * meanwhile, and less is copied.
 */
const liveShareAtEase = 0.25;
const liveShareFilled = 0.5;
/** Shortly before writers have to wait for the cleaner, and while they do. */
const liveShareAhead = 0.9;
const liveShareAwaited = 0.995;
/** The longest rest: a step may seem to have taken a minute when the process was frozen. */
export const restMsMax = 1000;

/** The state of a log, as the segment cleaner sees it; in bytes. */
export interface LogFill {
  readonly capacityBytes: number;
  readonly unwrittenBytes: number;
  /** With less unwritten than this, writers wait for the cleaner. */
  readonly bandBytes: number;
}

/** The cleaner goes to full speed this many bands before the end. */
const aheadBands = 1.5;

/** How badly the log needs cleaning: 0 at ease, 1 when writers wait for it or soon will. */
export function cleaningUrgencyAt({ capacityBytes, unwrittenBytes, bandBytes }: LogFill): number {
  const aheadBytes = aheadBands * bandBytes;
  if (unwrittenBytes < aheadBytes) return 1;
  const atEaseBytes = unwrittenShareAtEase * capacityBytes;
  if (unwrittenBytes >= atEaseBytes) return 0;
  return (atEaseBytes - unwrittenBytes) / (atEaseBytes - aheadBytes + 1);
}

/** The share of its time that a brick spends on garbage. */
export function timeShareAt(urgency: number): number {
  return timeShareAtEase + (timeShareShort - timeShareAtEase) * urgency ** 2;
}

/** The largest live share of a segment to clean. */
export function liveShareMaxAt(urgency: number, isAwaited = false): number {
  if (urgency === 1) return isAwaited ? liveShareAwaited : liveShareAhead;
  return liveShareAtEase + (liveShareFilled - liveShareAtEase) * urgency ** 2;
}

/** Cleaning frees this many bytes for each byte written, until the brick is at ease. */
const freedPerWritten = 2;

/**
 * How fast segments are cleaned. It is fast when the brick is short of space, or much is written.
 * Otherwise reads would be slowed for space that nobody needs yet.
 */
export function cleaningBytesPerSecond(
  { atEase, short }: { atEase: number; short: number },
  urgency: number,
  writtenBytesPerSecond: number,
): number {
  const most = atEase * (short / atEase) ** urgency;
  if (urgency === 1) return most;
  // Only the dead part of what is read becomes free.
  const needed = (freedPerWritten * writtenBytesPerSecond) / (1 - liveShareMaxAt(urgency));
  return Math.min(most, Math.max(atEase, needed));
}

/**
 * How long to rest after a step of `workMs`, so that all steps together take `share` of the time.
 * When the processor is busy, steps take longer, and so do the rests.
 */
export function restMs(workMs: number, share: number, pauseMs: number): number {
  return Math.min(restMsMax, Math.max(pauseMs, workMs * (1 / share - 1)));
}
