import { isDeepStrictEqual } from "node:util";
import type { TraceFields, TraceName } from "../../../brick/platform/traces.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";

export interface SimTrace {
  /** The brick that took the decision. */
  readonly brick: BrickNumber;
  readonly name: TraceName;
  readonly fields: TraceFields;
  readonly atMs: number;
}

/** The values that some fields must have, or a predicate. */
export type TraceMatch = TraceFields | ((trace: SimTrace) => boolean);

const keptPerNameMax = 4096;

/** The traces of all bricks of one world, over all their boots. */
export class SimTraces {
  readonly #byName = new Map<TraceName, SimTrace[]>();
  readonly #listeners = new Set<(trace: SimTrace) => void>();

  add(trace: SimTrace): void {
    const kept = this.#byName.get(trace.name) ?? [];
    this.#byName.set(trace.name, kept);
    if (kept.push(trace) > keptPerNameMax) kept.shift();
    for (const listener of this.#listeners) listener(trace);
  }

  /** The names that any brick has traced. */
  get reached(): TraceName[] {
    return [...this.#byName.keys()];
  }

  /** The matching traces so far, oldest first. */
  of(name: TraceName, match: TraceMatch = {}): SimTrace[] {
    return (this.#byName.get(name) ?? []).filter((trace) => matches(trace, match));
  }

  /** Calls `listener` in the middle of each matching decision. Returns a function that stops it. */
  on(name: TraceName, match: TraceMatch, listener: (trace: SimTrace) => void): () => void {
    const filtered = (trace: SimTrace) => {
      if (trace.name === name && matches(trace, match)) listener(trace);
    };
    this.#listeners.add(filtered);
    return () => this.#listeners.delete(filtered);
  }
}

function matches(trace: SimTrace, match: TraceMatch): boolean {
  if (typeof match === "function") return match(trace);
  return Object.entries(match).every(([key, value]) => isDeepStrictEqual(trace.fields[key], value));
}
