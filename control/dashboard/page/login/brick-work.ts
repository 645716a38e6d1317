import { html } from "../parts/html.ts";

/** The picture beside the sign-in form: an unfinished brick wall. */

const brickWidth = 114;
const brickHeight = 38;
const gap = 6;
const columns = 10;
const rows = 14;

/** For each top row of the drawn wall: the columns with a solid brick, and with an outlined one. */
const laid: readonly (readonly number[])[] = [[], [], [1], [1, 2, 3], [0, 1, 2, 5]];
const planned: readonly (readonly number[])[] = [[], [1, 2, 3], [0, 2], [0, 4, 5, 6], [3, 4]];

export function brickWork() {
  const places = Array.from({ length: rows * columns }, (_, place) => {
    const row = Math.floor(place / columns);
    const column = place % columns;
    const isLaid = laid[row]?.includes(column) ?? true;
    if (!isLaid && !planned[row]!.includes(column)) return null;
    const x = (column - (row % 2) / 2) * (brickWidth + gap);
    const y = row * (brickHeight + gap);
    // The shades look irregular but are not random, so that the picture is always the same.
    const tone = `tone-${(row * 7 + column * 5 + ((row * column) % 3)) % 4}`;
    return html`<rect class=${isLaid ? tone : "planned"} x=${x} y=${y} width=${brickWidth}
      height=${brickHeight} rx="4" />`;
  });
  return html`<div class="brick-work" aria-hidden="true">
    <svg viewBox=${`0 0 720 ${rows * (brickHeight + gap)}`} preserveAspectRatio="xMinYMax meet">${places}</svg></div>`;
}
