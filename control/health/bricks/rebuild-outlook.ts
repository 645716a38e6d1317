import type { BrickRecord } from "../../../brick/cluster/cluster-state.ts";
import { backgroundBytes } from "../../../brick/cluster/space/background.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { progressText } from "../../../brick/metrics/progress.ts";
import { rebuildDueMs } from "../../membership/absence.ts";
import { isIrreplaceable } from "../../state/shards/fallbacks.ts";
import type { HealthInput } from "../health-input.ts";
import { copyHindrance, copyProgress } from "../jobs.ts";
import { type CopyLimit, comingLimit } from "../volumes/copy-limit.ts";

/** When the rebuild of these down bricks begins and why, or how far it is. They share a reason. */
export function rebuildOutlook(facts: HealthInput, down: readonly BrickRecord[]): string {
  const [first] = down as [BrickRecord];
  if (first.rebuildSinceMs !== undefined) return copyingText(facts, first);
  const dueMs = Math.min(...down.map((brick) => rebuildDueMs(brick, facts)));
  const leftMs = dueMs - facts.state.clusterTimeMs;
  const [stay, their] = down.length === 1 ? ["it stays", "its"] : ["they stay", "their"];
  if (isIrreplaceable(facts.state, first.number)) {
    return `however long ${stay} down, ${their} copies of older data are not rebuilt, as no second failure domain runs`;
  }
  const rebuilt = `${their} copies are rebuilt on other bricks`;
  if (leftMs <= 0) return `${rebuilt} now`;
  const wait = first.isStopping
    ? `${durationText(facts.permanentAfterMs)} after a planned stop`
    : `${durationText(facts.silentAfterMs)} for a silent brick`;
  return `if ${stay} down for another ${durationText(leftMs)}, ${rebuilt} (END waits ${wait})`;
}

/** What stops rebuilds and drains now, or else the lack of space that will stop them. */
export function copyObstacle(facts: HealthInput): CopyLimit | null {
  const { state } = facts;
  // Not the sum: the progress of each brick includes all copies that are blocked.
  const leftBytes = Object.values(state.bricks)
    .filter(({ moving }) => moving)
    .map(({ number }) => copyProgress(facts, number))
    .reduce((most, { totalBytes, doneBytes }) => Math.max(most, totalBytes - doneBytes), 0);
  return copyHindrance(facts) ?? comingLimit(leftBytes - backgroundBytes(state, 1));
}

/** How far the data of a brick that is drained or rebuilt have been copied. */
export function copyingText(
  facts: HealthInput,
  { number, moving }: BrickRecord,
  limit = copyObstacle(facts),
): string {
  if (!moving) return "all its data has its copies on other bricks";
  const progress = progressText(copyProgress(facts, number));
  const waits = limit === null ? "" : `; it cannot be completed: ${limit.what}`;
  return `its data is copied to other bricks: ${progress}${waits}`;
}
