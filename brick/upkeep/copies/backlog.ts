import type { BrickNumber } from "../../sizes.ts";
import type { Relocation } from "../repair/chunk-mover.ts";

/** How a chunk stands with respect to the goal of a row. */
export type Standing =
  | "done" // It is where it belongs.
  | "due" // Its move can be made now.
  | "missed" // It has just been written without a copy that it needs. A scan must find it.
  | "stuck" // It needs a copy that cannot be made until more bricks are up or have space.
  | "blocked" // No brick has space for it. That does not keep the goal from being reached.
  | "waiting" // Other work comes first. That does not keep the goal from being reached either.
  | "elsewhere" // It lies outside its device class, and stays there. It is only counted.
  | "thin" // It has too few copies or failure domains. The subject lists its bricks, as "1,3".
  | "single"; // It wants only one copy. The subject is its brick.

/** What status tells apart within a row: a brick, a branch or a volume. */
export type Subject = number | string;

export interface Finding {
  readonly is: Standing;
  readonly subject: Subject;
  readonly bytes?: number;
  /** Present if it is due. The findings of several subjects may share one move. */
  readonly move?: PlannedMove;
}

export interface PlannedMove extends Relocation {
  /** The number of readable copies. Chunks with the fewest go first. */
  readonly living?: number;
  /** The draining or lost brick whose copy is replaced, or 0 if the copy was never made. */
  readonly from?: BrickNumber;
  /** True if a copy was lost or never made. */
  readonly lost?: boolean;
}

/** The most thin sets of bricks. Past that, the empty set says that any brick may be in one. */
const thinSetsMax = 256;

/** The findings of a row, summed by standing and subject. */
export class Backlog {
  readonly #sums = new Map<Standing, Map<Subject, { count: number; bytes: number }>>();

  /** With a `count` of 0, it only lists the subject. */
  add({ is, subject, bytes = 0 }: Finding, count = 1): void {
    const sums = this.#sums.getOrInsertComputed(is, () => new Map());
    const key = is === "thin" && sums.size >= thinSetsMax ? "" : subject;
    const sum = sums.getOrInsertComputed(key, () => ({ count: 0, bytes: 0 }));
    sum.count += count;
    sum.bytes += bytes;
  }

  /** The scan may not have counted this finding, if the map has changed since. */
  remove({ is, subject, bytes = 0 }: Finding): void {
    const sum = this.#sums.get(is)?.get(subject);
    if (sum === undefined) return;
    sum.count -= 1;
    sum.bytes = Math.max(0, sum.bytes - bytes);
    if (sum.count <= 0) this.#sums.get(is)!.delete(subject);
  }

  has(...standings: Standing[]): boolean {
    return standings.some((is) => this.#sums.get(is)?.size);
  }

  subjects(...standings: Standing[]): Subject[] {
    return standings.flatMap((is) => [...(this.#sums.get(is)?.keys() ?? [])]);
  }

  /** The sum for one subject, or for all. */
  sum(unit: "count" | "bytes", standings: readonly Standing[], subject?: Subject): number {
    let total = 0;
    for (const is of standings) {
      const sums = this.#sums.get(is);
      if (subject !== undefined) total += sums?.get(subject)?.[unit] ?? 0;
      else for (const sum of sums?.values() ?? []) total += sum[unit];
    }
    return total;
  }
}
