import { grainBytes } from "../sizes.ts";
import { grainsPerShardRun } from "./cluster-state.ts";
import type { SnapshotSource, Stretch } from "./snapshot-source.ts";

/**
 * A thin volume of 20 TiB has 327,680 runs of grains, and nearly all are empty or unchanged. So
 * backups, digests and lists of changes share this walk, which passes such a stretch in one step.
 */

const looksAtOnce = 8;

/** A stretch, or one run at most with the `grainState` of each of its grains. */
export type WalkStep = { readonly firstGrain: number } & (
  | Stretch
  | { readonly states: Uint8Array; readonly endGrain: number }
);

/** Covers the snapshot from `fromGrain` on, in order. `isFull` is that of `SnapshotSource.look`. */
export async function* walkSnapshot(
  source: SnapshotSource,
  isFull: boolean,
  fromGrain = 0,
): AsyncIterable<WalkStep> {
  const grainCount = source.sizeBytes / grainBytes;
  const look = async (firstGrain: number, endGrain: number): Promise<WalkStep> => {
    const states = await source.look(firstGrain, endGrain - firstGrain, isFull);
    return { firstGrain, endGrain, states };
  };
  const runStart = (grain: number) => grain - (grain % grainsPerShardRun);
  for (let grain = fromGrain; grain < grainCount;) {
    const stretch = await source.stretchAt(runStart(grain), isFull);
    if (stretch !== null) {
      yield { firstGrain: grain, ...stretch };
      grain = stretch.endGrain;
      continue;
    }
    const looks: Promise<WalkStep>[] = [];
    while (looks.length < looksAtOnce && grain < grainCount) {
      const endGrain = Math.min(grainCount, runStart(grain) + grainsPerShardRun);
      looks.push(look(grain, endGrain));
      grain = endGrain;
    }
    yield* await Promise.all(looks);
  }
}
