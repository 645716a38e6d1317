import {
  brickOf,
  type ClusterState,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { hostsSpaceText } from "../../../brick/cluster/space/background.ts";
import { mayTake } from "../../../brick/cluster/space/brick-space.ts";
import { progressOf } from "../../../brick/metrics/progress.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { Volume } from "../../api/resources/cluster-resources.ts";
import { progressView } from "../../api/resources/fields.ts";
import type { BrickStats } from "../../node/brick-stats.ts";
import type { HealthInput } from "../health-input.ts";

/** The progress of a volume's pinned copy; undefined if it has none. */
export function pinnedCopyOf(
  { state, stats }: Pick<HealthInput, "state" | "stats">,
  { uuid, pin, shards }: VolumeRecord,
): Volume["pin"] {
  if (pin === undefined) return undefined;
  const all = pinReportsIn(stats);
  const reports = all.byVolume.get(uuid) ?? [];
  const isInAll = (pick: (report: (typeof reports)[number]) => readonly number[]) => {
    const found = new Set(reports.flatMap(pick));
    return shards.every((shard) => found.has(shard));
  };
  const complete = isInAll((report) => report.complete);
  const doneBytes = reports.reduce((sum, report) => sum + report.doneBytes, 0);
  const leftBytes = reports.reduce((sum, report) => sum + report.leftBytes, 0);
  const progress = isInAll((report) => report.counted)
    ? progressOf(doneBytes, leftBytes, speedOf(all, leftBytes))
    : progressOf(0, 0, 0);
  return { brick: pin, complete, ...progressView(progress, complete ? "" : waitsFor(state, pin)) };
}

/** The reports of all bricks about pinned copies. */
interface PinReports {
  readonly byVolume: ReadonlyMap<string, BrickStats["pins"]>;
  readonly leftBytes: number;
  readonly bytesPerSecond: number;
}

/** A cache, because a volume list calls `pinnedCopyOf` for every volume with the same reports. */
const pinReports = new WeakMap<HealthInput["stats"], PinReports>();

function pinReportsIn(stats: HealthInput["stats"]): PinReports {
  let known = pinReports.get(stats);
  if (known === undefined) {
    const all = [...stats.values()];
    const pins = all.flatMap((report) => report.pins);
    known = {
      byVolume: Map.groupBy(pins, ({ volume }) => volume),
      leftBytes: pins.reduce((sum, pin) => sum + pin.leftBytes, 0),
      bytesPerSecond: all.reduce((sum, report) => sum + report.pinBytesPerSecond, 0),
    };
    pinReports.set(stats, known);
  }
  return known;
}

/** Divides the total rate among pinned copies by their remaining bytes. */
function speedOf(all: PinReports, leftBytes: number): number {
  return all.leftBytes === 0 ? 0 : (all.bytesPerSecond * leftBytes) / all.leftBytes;
}

/** Why the pinned copy cannot catch up now; empty if it can. */
function waitsFor(state: ClusterState, pin: BrickNumber): string {
  const brick = brickOf(state, pin);
  const another = "or choose another brick with `endisk volume pin`";
  if (brick === undefined || brick.status === "failed") {
    return `brick ${pin} counts as lost: start it, ${another}`;
  }
  if (!brick.reachable) return `brick ${pin} must be up; its pinned copy then catches up`;
  if (brick.isBypassed) return `brick ${pin} is bypassed: check its disk, ${another}`;
  if (brick.full) return `brick ${pin} is full: free some space there, ${another}`;
  return mayTake(brick, "background")
    ? ""
    : `${hostsSpaceText}: free some space on brick ${pin}, ${another}`;
}
