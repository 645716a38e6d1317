import { brickOf, isReachable } from "../../../../brick/cluster/cluster-state.ts";
import type { LinkCounts } from "../../../../brick/mirror/link/link-meter.ts";
import type { Mirror } from "../../../../control/api/resources/mirror-resources.ts";
import { mirrorRules } from "../../../../control/health/mirrors/mirror-problems.ts";
import { mirrorViews } from "../../../../control/health/mirrors/mirror-status.ts";
import type { BrickNode } from "../../../../control/node/brick-node.ts";
import { holderOf } from "../../../../control/state/mirrors/mirror-commands.ts";

export type MirrorFigures = Mirror & { readonly counts?: LinkCounts | undefined };

type Row = readonly [help: string, (mirror: MirrorFigures) => number | boolean | undefined];

/** The metrics of each mirror, which has no sample where its value is undefined. */
export const mirrorMetricTable: Readonly<Record<string, Row>> = {
  primary: ["1 while this site is the primary", ({ role }) => role === "primary"],
  protected: ["1 while a synchronous mirror is protected", (mirror) => mirror.protected],
  lag_seconds: ["Age of the oldest write that a failover would lose", (of) => of.lagSeconds],
  resync_left_bytes: [
    "Bytes that the running resync has yet to compare",
    ({ resync }) => (resync?.totalBytes ?? 0) - (resync?.doneBytes ?? 0),
  ],
  bytes_total: ["Bytes that the secondary acknowledged", ({ counts }) => counts?.streamBytes],
  packets_total: ["UDP packets sent", ({ counts }) => counts?.packets],
  lost_packets_total: ["UDP packets lost", ({ counts }) => counts?.packetsLost],
  unrepaired_blocks_total: ["FEC blocks sent again by TCP", (of) => of.counts?.blocksUnrepaired],
};

/**
 * Only the serving brick knows a mirror's lag, so it alone exports the mirror. The Raft leader
 * exports those that no running brick serves.
 */
export function mirrorFigures({ number, control, mirrors, platform }: BrickNode): MirrorFigures[] {
  const state = control.state();
  const own = Object.values(state.mirrors).filter((mirror) => {
    const brick = holderOf(state, mirror)?.brick ?? 0;
    return (isReachable(brickOf(state, brick)) ? brick : control.leader()) === number;
  });
  const reports = mirrors.reports();
  const counts = new Map(reports.map(({ id, link }) => [id, link]));
  const wallMs = platform.clock.wallMs();
  const stats = new Map([[number, { mirrors: reports, wallMs }]]);
  const views = mirrorViews({ state, stats, wallMs }, own);
  return views.map((view) => ({ ...view, counts: counts.get(view.id) }));
}

/** Counts the mirrors that have each problem. These need no token, as they name no mirror. */
export function mirrorGauges(mirrors: readonly Mirror[]) {
  const count = (code: keyof typeof mirrorRules) =>
    mirrors.filter(mirrorRules[code].applies).length;
  return {
    endisk_mirrors_split_brain: count("mirror_split_brain"),
    endisk_mirrors_stopped: count("mirror_stopped") + count("mirror_pending"),
    endisk_mirrors_failing: count("mirror_failing"),
    endisk_mirrors_unprotected: count("mirror_unprotected"),
    endisk_mirrors_behind: count("mirror_behind"),
  };
}
