import { grainBytes } from "../../../brick/sizes.ts";

/** The parts of a disk that may have data, so that a copy and its check pass all holes. */

export type Range = [start: number, end: number];

/** Reading a hole of this size costs about as much as one more request. */
const holeBytesMin = 2 * grainBytes;

/** Adds a range, widened to whole grains, that begins no earlier than those in `ranges`. */
export function addRange(ranges: Range[], [start, end]: Range): void {
  const [from, to] = [start - (start % grainBytes), Math.ceil(end / grainBytes) * grainBytes];
  const last = ranges.at(-1);
  if (last !== undefined && from - last[1] < holeBytesMin) last[1] = Math.max(last[1], to);
  else ranges.push([from, to]);
}

export function unionOf(a: readonly Range[], b: readonly Range[]): Range[] {
  const union: Range[] = [];
  for (const range of [...a, ...b].sort(([first], [second]) => first - second)) {
    addRange(union, range);
  }
  return union;
}

/** The longest holes of at least `bytesMin`, in order. None begins at the disk's first grain. */
export function longHoles(
  ranges: readonly Range[],
  sizeBytes: number,
  bytesMin: number,
  countMax: number,
): Range[] {
  return [0, ...ranges.map(([, end]) => end)]
    .map((start, at): Range => [start || grainBytes, ranges[at]?.[0] ?? sizeBytes])
    .filter(([start, end]) => end - start >= bytesMin)
    .sort((a, b) => b[1] - b[0] - (a[1] - a[0]))
    .slice(0, countMax)
    .sort(([a], [b]) => a - b);
}

/** Cuts the ranges below `endBytes` into pieces. `share` is 1 with the last piece. */
export function* piecesOf(ranges: readonly Range[], endBytes: number, pieceBytes: number) {
  const within = ranges.map(([start, end]): Range => [start, Math.min(end, endBytes)]);
  const totalBytes = within.reduce((sum, [start, end]) => sum + Math.max(0, end - start), 0);
  let doneBytes = 0;
  for (const [start, end] of within) {
    for (let offsetBytes = start; offsetBytes < end; offsetBytes += pieceBytes) {
      const lengthBytes = Math.min(pieceBytes, end - offsetBytes);
      doneBytes += lengthBytes;
      yield { offsetBytes, lengthBytes, share: doneBytes / totalBytes };
    }
  }
}
