import { MiB } from "../sizes.ts";

/** Shorter writes take too little time to show the disk's speed. */
const timedBytesMin = 1 * MiB;
/** The moving average spans about this many commits. */
const averagedCommits = 8;
/** No sound disk is slower. The limit keeps a sick or busy one from stretching the waits. */
const msPerMibMax = 10;
/** The measured time includes the wait. So the wait must be shorter, or it could never shrink. */
const waitShare = 3 / 4;
/** Timers cannot keep a shorter time. */
const waitMsMin = 4;

/**
 * A disk's cache takes slots at once, and the next flush then waits until they are on the medium.
 * Chunks that arrive meanwhile would need a commit of their own, which costs a spinning disk up to
 * four seeks. So the log measures how long its slots take, and keeps a commit open for most of that
 * time. The disk is busy anyway, and the late chunks lengthen its run.
 */
export class SlotTransfer {
  msPerMib = 0;
  #begunMs = 0;

  /** Call when the first slots of a commit are written. */
  noteBegun(nowMs: number): void {
    this.#begunMs = nowMs;
  }

  /** How much longer the disk is surely busy with the commit's slots. It may be 0 or less. */
  waitMs(nowMs: number, bytes: number): number {
    const busyMs = (waitShare * this.msPerMib * bytes) / MiB;
    return busyMs < waitMsMin ? 0 : Math.floor(this.#begunMs + busyMs - nowMs);
  }

  /** Call with the time at which the commit's slots had reached the medium. */
  noteDone(doneMs: number, bytes: number): void {
    if (bytes < timedBytesMin) return;
    const msPerMib = Math.min(msPerMibMax, (Math.max(0, doneMs - this.#begunMs) * MiB) / bytes);
    this.msPerMib += (msPerMib - this.msPerMib) / averagedCommits;
  }
}
