/** The keys in [first, end). */
export interface KeyRange {
  readonly first: Buffer;
  readonly end: Buffer;
}

export function isIn(key: Buffer, { first, end }: KeyRange): boolean {
  return first.compare(key) <= 0 && key.compare(end) < 0;
}
