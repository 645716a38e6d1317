import { html } from "./html.ts";

/** A gauge of a brick's used space, drawn as a brick wall of 24 tiles. */

export interface Wall {
  /** The used share of the capacity, from 0 to 1. */
  readonly used: number;
  /** True while the brick is draining. */
  readonly isMoving?: boolean;
  /** True while the brick is unreachable, so that its usage is unknown. */
  readonly isAway?: boolean;
}

const rowLength = 12;
/** The offset of each row in tiles. The lower row is shifted by half a tile, as in a real wall. */
const rows = [0, 0.5] as const;

export function wall({ used, isMoving = false, isAway = false }: Wall) {
  const cells = rows.flatMap((shift, row) => {
    const count = rowLength + (shift > 0 ? 1 : 0);
    return Array.from({ length: count }, (_, at) => {
      const from = Math.max(0, at - shift);
      const to = Math.min(rowLength, at + 1 - shift);
      const isFull = used > 0 && (from + to) / 2 / rowLength < used;
      const tone = isAway ? "away" : isFull ? (isMoving ? "moving" : "full") : "free";
      return html`<rect class=${tone} x=${share(from)} width=${share(to - from)} y=${row * 12}
        height="12" rx="3" />`;
    });
  });
  return html`<svg class="wall" aria-hidden="true">${cells}</svg>`;
}

const share = (cells: number) => `${((cells / rowLength) * 100).toFixed(3)}%`;
