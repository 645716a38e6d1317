import { assert } from "../assert.ts";
import type { JournalLine, JournalRecord } from "./cluster-state.ts";

/**
 * A journal may keep thousands of recovery points, and a cluster hundreds of journals. So the
 * cluster state has a few characters for each recovery point instead of a record.
 */

/** A volume's state at one point in time. Its branch is stored in the enclosing `JournalLine`. */
export interface RecoveryPoint {
  /** The value of the volume's snapshot counter that identifies this state (see `Point`). */
  readonly generation: number;
  /** Cluster time, in whole seconds. */
  readonly clusterS: number;
  /** The leader's wall clock, in whole seconds since 1970, rounded up. */
  readonly wallS: number;
}

const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/** Maps the character code of each digit to its value. */
const digitValues = new Uint8Array(128);
for (const [value, digit] of [...digits].entries()) digitValues[digit.charCodeAt(0)] = value;
/** A varint in text: each digit holds five bits, and a sixth bit says that more digits follow. */
const base = 32;

/**
 * Delta-encodes three numbers per recovery point: the generation, the cluster time, and the wall
 * clock's drift against cluster time. The first point is relative to zero. The drift may be
 * negative, so it is zigzag-encoded: n becomes 2n, and -n becomes 2n - 1.
 */
export function encodeRecoveryPoints(recoveryPoints: readonly RecoveryPoint[]): string {
  let text = "";
  let last: RecoveryPoint = { generation: 0, clusterS: 0, wallS: 0 };
  for (const recoveryPoint of recoveryPoints) {
    text += encodedAfter(last, recoveryPoint);
    last = recoveryPoint;
  }
  return text;
}

function encodedAfter(last: RecoveryPoint, { generation, clusterS, wallS }: RecoveryPoint): string {
  const passedS = clusterS - last.clusterS;
  const driftS = wallS - last.wallS - passedS;
  const drift = driftS < 0 ? -2 * driftS - 1 : 2 * driftS;
  return encoded(generation - last.generation) + encoded(passedS) + encoded(drift);
}

export function decodeRecoveryPoints(text: string): RecoveryPoint[] {
  const recoveryPoints: RecoveryPoint[] = [];
  let at = 0;
  const next = () => {
    let value = 0;
    for (let scale = 1; ; scale *= base) {
      const digit = digitValues[text.charCodeAt(at)]!;
      at += 1;
      value += (digit % base) * scale;
      if (digit < base) return value;
    }
  };
  let [generation, clusterS, wallS] = [0, 0, 0];
  while (at < text.length) {
    generation += next();
    const passedS = next();
    const drift = next();
    clusterS += passedS;
    wallS += passedS + (drift % 2 === 0 ? drift / 2 : -(drift + 1) / 2);
    recoveryPoints.push({ generation, clusterS, wallS });
  }
  return recoveryPoints;
}

function encoded(value: number): string {
  assert(Number.isSafeInteger(value) && value >= 0);
  let text = "";
  let rest = value;
  for (; rest >= base; rest = Math.floor(rest / base)) text += digits[base + (rest % base)];
  return text + digits[rest];
}

/** Cached values of a series of recovery points (`JournalLine`), to avoid decoding it often. */
interface LineSummary {
  /** The generation (snapshot counter) of each recovery point, ascending. */
  readonly generations: Uint32Array;
  readonly oldest: RecoveryPoint;
  readonly newest: RecoveryPoint;
}

/** Journal lines are immutable, so a cached summary never goes stale. */
const summaries = new WeakMap<JournalLine, LineSummary>();

export function lineSummary(line: JournalLine): LineSummary {
  let summary = summaries.get(line);
  if (summary === undefined) {
    const recoveryPoints = decodeRecoveryPoints(line.recoveryPoints);
    const generations = Uint32Array.from(recoveryPoints, ({ generation }) => generation);
    summary = { generations, oldest: recoveryPoints[0]!, newest: recoveryPoints.at(-1)! };
    summaries.set(line, summary);
  }
  return summary;
}

/** Returns a copy of `line` with the recovery point appended. It must be the newest. */
export function withRecoveryPoint(line: JournalLine, recoveryPoint: RecoveryPoint): JournalLine {
  const { generations, oldest, newest } = lineSummary(line);
  const longer = {
    ...line,
    recoveryPoints: line.recoveryPoints + encodedAfter(newest, recoveryPoint),
  };
  const more = new Uint32Array(generations.length + 1);
  more.set(generations);
  more[generations.length] = recoveryPoint.generation;
  summaries.set(longer, { generations: more, oldest, newest: recoveryPoint });
  return longer;
}

export function recoveryPointCount({ lines }: JournalRecord): number {
  return lines.reduce((count, line) => count + lineSummary(line).generations.length, 0);
}

/** Returns null if the journal has no recovery point yet. */
export function newestRecoveryPoint({ lines }: JournalRecord): RecoveryPoint | null {
  const line = lines.at(-1);
  return line === undefined ? null : lineSummary(line).newest;
}

export function oldestRecoveryPoint({ lines }: JournalRecord): RecoveryPoint | null {
  const [line] = lines;
  return line === undefined ? null : lineSummary(line).oldest;
}
