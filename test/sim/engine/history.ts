/**
 * Checks that the history of one sector, as clients saw it, is linearizable as a register (P.
 * Gibbons and E. Korach, "Testing shared memories", 1997: with unique writes the test takes O(n log
 * n)).
 *
 * Times are positions in the simulator's event order, so no two are equal. A write that was never
 * answered may have happened at any time after its start, or never: its end is infinite.
 */
export interface WriteEvent {
  /** Identifies the value written. Unique, except that 0 means zeros (unwritten or unmapped). */
  readonly tag: number;
  readonly start: number;
  /** When the write was acknowledged. Infinity while its outcome is unknown. */
  end: number;
}

export interface ReadEvent {
  readonly tag: number;
  readonly start: number;
  readonly end: number;
}

export interface SectorHistory {
  readonly writes: WriteEvent[];
  readonly reads: ReadEvent[];
}

export type Anomaly =
  /** A read returned a value that was never written, or whose write had not yet begun. */
  | { kind: "invented"; tag: number; read: ReadEvent }
  /** A read returned zeros after a write had certainly replaced them. */
  | { kind: "lost"; tag: number; read: ReadEvent }
  /** The history requires each of two values to precede the other: a stale or reverted read. */
  | { kind: "order"; tag: number; other: number };

/** The time span covered by one value's write and by the reads that returned that value. */
interface Zone {
  tag: number;
  /** When the first of these operations ended, and when the last of them started. */
  firstEnd: number;
  lastStart: number;
}

export function checkSector(history: SectorHistory): Anomaly | null {
  const zones = new Map<number, Zone>();
  const written = new Map<number, WriteEvent>();
  const zeroings: WriteEvent[] = [{ tag: 0, start: -1, end: -1 }];
  for (const write of history.writes) {
    if (write.tag === 0) zeroings.push(write);
    else written.set(write.tag, write);
  }
  const read = new Set<number>();
  for (const event of history.reads) {
    if (event.tag === 0) continue;
    const write = written.get(event.tag);
    if (write === undefined || write.start > event.end) {
      return { kind: "invented", tag: event.tag, read: event };
    }
    read.add(event.tag);
    extend(zones, event.tag, event);
  }
  for (const write of written.values()) {
    // Skip an unanswered write that no read returned: it may never have been applied.
    if (write.end === Number.POSITIVE_INFINITY && !read.has(write.tag)) continue;
    extend(zones, write.tag, write);
  }
  return (
    checkZones([...zones.values()]) ?? checkZeros(history.reads, zeroings, [...zones.values()])
  );
}

function extend(
  zones: Map<number, Zone>,
  tag: number,
  event: { start: number; end: number },
): void {
  const zone = zones.get(tag);
  if (zone === undefined) {
    zones.set(tag, { tag, firstEnd: event.end, lastStart: event.start });
    return;
  }
  zone.firstEnd = Math.min(zone.firstEnd, event.end);
  zone.lastStart = Math.max(zone.lastStart, event.start);
}

/**
 * A zone (the span of one value's write and reads) is "forward" if one of its operations ended
 * before another started: the sector must have held the value in between. Two forward zones must
 * not overlap, and no other zone may lie wholly inside a forward one.
 */
function checkZones(zones: Zone[]): Anomaly | null {
  const forward = zones.filter((zone) => zone.firstEnd < zone.lastStart);
  forward.sort((a, b) => a.firstEnd - b.firstEnd);
  for (let at = 1; at < forward.length; at += 1) {
    const before = forward[at - 1]!;
    const after = forward[at]!;
    if (after.firstEnd < before.lastStart)
      return { kind: "order", tag: before.tag, other: after.tag };
  }
  for (const zone of zones) {
    if (zone.firstEnd < zone.lastStart) continue;
    const holder = forwardZoneAt(forward, zone.lastStart);
    if (holder !== null && holder.firstEnd < zone.lastStart && zone.firstEnd < holder.lastStart) {
      return { kind: "order", tag: holder.tag, other: zone.tag };
    }
  }
  return null;
}

/** The last forward zone that begins before `time`. The zones must be sorted and disjoint. */
function forwardZoneAt(forward: readonly Zone[], time: number): Zone | null {
  let low = 0;
  let high = forward.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (forward[middle]!.firstEnd < time) low = middle + 1;
    else high = middle;
  }
  return low === 0 ? null : forward[low - 1]!;
}

/**
 * Unlike tagged data, zeros do not identify their write. So each read of zeros is checked alone: an
 * unmap, or the initial state, must be possible as the last write before it. This is weaker than
 * the check of tagged data, but has no false positives.
 */
function checkZeros(
  reads: readonly ReadEvent[],
  zeroings: WriteEvent[],
  zones: Zone[],
): Anomaly | null {
  for (const event of reads) {
    if (event.tag !== 0) continue;
    const possible = zeroings.some(
      (zeroing) =>
        zeroing.start < event.end && !zones.some((zone) => certainlyBetween(zone, zeroing, event)),
    );
    if (!possible) return { kind: "lost", tag: 0, read: event };
  }
  return null;
}

/**
 * True if the value was written or read after the zeroing had ended and before the read began: then
 * the read did not see this zeroing.
 */
function certainlyBetween(zone: Zone, zeroing: WriteEvent, read: ReadEvent): boolean {
  return zone.lastStart > zeroing.end && zone.firstEnd < read.start;
}
