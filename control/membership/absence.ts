import type { BrickRecord, ClusterState } from "../../brick/cluster/cluster-state.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import type { Command } from "../state/commands.ts";
import { isIrreplaceable } from "../state/shards/fallbacks.ts";
import { looksDrained } from "./drained.ts";

/**
 * A reboot must copy nothing, but a dead disk must not leave data with one copy for long. So the
 * wait for a brick that is down depends on why it went. No timer gives data up: a brick counts as
 * lost only after its rebuild is complete, when nothing depends on it any more.
 */

export interface AbsenceTiming {
  /** The wait for a brick that has gone silent, as after a crash or a power cut. */
  readonly silentAfterMs: number;
  /** The wait after a planned stop, and the least time before any brick counts as lost. */
  readonly permanentAfterMs: number;
}

/** The waits that hold in this cluster. A time that an operator has set replaces both. */
export function absenceTimingOf(state: ClusterState, defaults: AbsenceTiming): AbsenceTiming {
  const setMs = state.settings?.lostAfterMs;
  const permanentAfterMs = setMs ?? defaults.permanentAfterMs;
  const silentMs = hasFeature(state, "earlyRebuild") ? defaults.silentAfterMs : permanentAfterMs;
  return { permanentAfterMs, silentAfterMs: setMs ?? silentMs };
}

/** The cluster time at which the rebuild of a brick that is down begins. */
export function rebuildDueMs(brick: BrickRecord, timing: AbsenceTiming): number {
  if (brick.hasFailedDisk) return brick.downSinceMs;
  return brick.downSinceMs + (brick.isStopping ? timing.permanentAfterMs : timing.silentAfterMs);
}

/** The next step for a brick that sends no keepalives, or null if none is due. */
export function absenceCommand(
  state: ClusterState,
  brick: BrickRecord,
  defaults: AbsenceTiming,
  clusterNowMs: number,
): Command | null {
  const { number, status, moving, downSinceMs, rebuildSinceMs } = brick;
  if (status !== "down" && status !== "draining") return null;
  const timing = absenceTimingOf(state, defaults);
  if (rebuildSinceMs === undefined) {
    if (clusterNowMs < rebuildDueMs(brick, timing)) return null;
    if (isIrreplaceable(state, number)) return null;
    return { type: hasFeature(state, "earlyRebuild") ? "beginRebuild" : "brickFailed", number };
  }
  if (moving || clusterNowMs - downSinceMs < timing.permanentAfterMs) return null;
  return looksDrained(state, number) ? { type: "brickFailed", number } : null;
}
