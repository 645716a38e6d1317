/** When data count as cold. */
export interface RewriteOptions {
  /** A grain that has not changed for this long is compacted in idle time. */
  readonly compactAfterMs: number;
  /** A map record that has not changed for this long is cold, and its chunks may be coded. */
  readonly coldAfterMs: number;
}

export const rewriteOptionsDefault: RewriteOptions = {
  compactAfterMs: 600_000,
  coldAfterMs: 3_600_000,
};
