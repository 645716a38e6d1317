import type { BrickNumber } from "../../sizes.ts";

/**
 * With two machines, a shard goes on in one of them while the other is down. If that one fails too,
 * and the first returns, no replica can tell what it has missed. So the cluster state does
 * (docs/internals/replication.md, "Falling back").
 */
export interface Fallback {
  /** The last view that had members in several failure domains, and its undamaged members. */
  readonly view: number;
  readonly bricks: readonly BrickNumber[];
  /** When that view ended, by the leader's wall clock. */
  readonly sinceMs: number;
  /** Absent as long as no later primary has committed or answered anything. */
  readonly logEnd?: FallbackLogEnd;
  /** The shard may have committed entries beyond `logEnd`. */
  readonly isOutdated?: true;
}

/** The log that later views have inherited: its last op, and the newest starts that it followed. */
export interface FallbackLogEnd {
  readonly op: number;
  readonly starts: readonly { readonly view: number; readonly lastOp: number }[];
}

export const fallbackStartsMax = 16;

/** The fields of a shard's record. They need feature level 2. */
export interface FallbackFields {
  /** Present from a shard's first view in a single failure domain until it is whole again. */
  readonly fallback?: Fallback;
  /** The shard has fallen back once, so its log may lack fences that the cluster relies on. */
  readonly hasFallenBack?: true;
}

/** A primary's note to the cluster state. Null says that the fallback is outdated. */
export interface FallbackNote {
  readonly type: "noteFallback";
  readonly shard: number;
  readonly view: number;
  readonly logEnd: FallbackLogEnd | null;
}

/** The shard's fallback, unless it is outdated. */
export function currentFallback({ fallback }: FallbackFields): Fallback | undefined {
  return fallback?.isOutdated ? undefined : fallback;
}
