import { printable } from "../printable.ts";
import type { TraceFields, TraceName } from "./traces.ts";

export const tracesPerNameMax = 100;
const valueCharactersMax = 300;
/** A trace that comes again within this time is counted, and takes no further space. */
const repeatMsMax = 5000;

export interface KeptTrace {
  readonly name: TraceName;
  /** The fields, as `fieldsText` gives them. */
  readonly facts: string;
  /** In ms since 1970. */
  readonly firstMs: number;
  lastMs: number;
  count: number;
}

/** The traces of one name by their subject, oldest first. */
type Ring = Map<string, (KeptTrace & { readonly sequence: number })[]>;

/**
 * A brick's recent traces. The one that explains a stall is rare, and is often followed by
 * thousands of retries. So each name has its own ring. A full ring drops the oldest trace of its
 * busiest subject, which is the first field: one volume or host cannot evict those of the others.
 */
export class TraceRing {
  readonly #rings = new Map<TraceName, Ring>();
  #sequence = 0;

  add(wallMs: number, name: TraceName, fields: TraceFields = {}): void {
    const ring: Ring = this.#rings.get(name) ?? new Map();
    const subject = valueText(Object.values(fields)[0]);
    const traces = ring.get(subject) ?? [];
    const facts = fieldsText(fields);
    const same = traces.findLast((trace) => trace.facts === facts);
    if (same !== undefined && Math.abs(wallMs - same.lastMs) <= repeatMsMax) {
      same.lastMs = wallMs;
      same.count += 1;
      return;
    }
    const sequence = (this.#sequence += 1);
    traces.push({ name, facts, firstMs: wallMs, lastMs: wallMs, count: 1, sequence });
    this.#rings.set(name, ring.set(subject, traces));
    evictIfFull(ring);
  }

  /** Oldest first. */
  list(): KeptTrace[] {
    const all = [...this.#rings.values()].flatMap((ring) => [...ring.values()].flat());
    return all.sort((a, b) => a.sequence - b.sequence);
  }
}

function evictIfFull(ring: Ring): void {
  let [count, most, busiest] = [0, 0, ""];
  for (const [subject, { length }] of ring) {
    count += length;
    if (length > most) [most, busiest] = [length, subject];
  }
  if (count <= tracesPerNameMax) return;
  if (most === 1) ring.delete(busiest);
  else ring.get(busiest)!.shift();
}

/** One line, as `shard=3 bricks=[1,2] why="no answer"`. No text can pass for another field. */
export function fieldsText(fields: TraceFields = {}): string {
  return Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([key, value]) => `${key}=${valueText(value)}`)
    .join(" ");
}

function valueText(value: TraceFields[string]): string {
  if (typeof value === "number") return String(Math.round(value));
  if (typeof value !== "string") return JSON.stringify(value ?? null);
  return JSON.stringify(printable(value.slice(0, valueCharactersMax)));
}
