import {
  brickOf,
  type ClusterState,
  shardsOfFamily,
  type VolumeRecord,
} from "../../brick/cluster/cluster-state.ts";
import { progressOf } from "../../brick/metrics/progress.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { Volume } from "../api/resources/cluster-resources.ts";
import { progressView } from "../api/resources/fields.ts";
import type { BrickStats } from "../node/brick-stats.ts";
import type { HealthInput } from "./facts.ts";

/** The progress of a volume's pinned copy; undefined if it has none. */
export function pinnedCopyOf(
  { state, stats }: Pick<HealthInput, "state" | "stats">,
  { uuid, pin, family }: VolumeRecord,
): Volume["pin"] {
  if (pin === undefined) return undefined;
  const all = pinReportsIn(stats);
  const told = all.byVolume.get(uuid) ?? [];
  const isInAll = (pick: (one: (typeof told)[number]) => readonly number[]) => {
    const found = new Set(told.flatMap(pick));
    return shardsOfFamily(state, family).every((shard) => found.has(shard));
  };
  const complete = isInAll((one) => one.complete);
  const doneBytes = told.reduce((sum, one) => sum + one.doneBytes, 0);
  const leftBytes = told.reduce((sum, one) => sum + one.leftBytes, 0);
  const progress = isInAll((one) => one.counted)
    ? progressOf(doneBytes, leftBytes, speedOf(all, leftBytes))
    : progressOf(0, 0, 0);
  return { brick: pin, complete, ...progressView(progress, complete ? "" : waitsFor(state, pin)) };
}

/** What all bricks report about pinned bricks. */
interface PinReports {
  readonly byVolume: ReadonlyMap<string, BrickStats["pins"]>;
  readonly leftBytes: number;
  readonly bytesPerSecond: number;
}

/** A listing asks for every volume, and the reports that it has gathered never change. */
const pinReports = new WeakMap<HealthInput["stats"], PinReports>();

function pinReportsIn(stats: HealthInput["stats"]): PinReports {
  let known = pinReports.get(stats);
  if (known === undefined) {
    const all = [...stats.values()];
    const pins = all.flatMap((one) => one.pins);
    known = {
      byVolume: Map.groupBy(pins, ({ volume }) => volume),
      leftBytes: pins.reduce((sum, one) => sum + one.leftBytes, 0),
      bytesPerSecond: all.reduce((sum, one) => sum + one.pinBytesPerSecond, 0),
    };
    pinReports.set(stats, known);
  }
  return known;
}

/** Copies that are made at the same time end at the same time. */
function speedOf(all: PinReports, leftBytes: number): number {
  return all.leftBytes === 0 ? 0 : (all.bytesPerSecond * leftBytes) / all.leftBytes;
}

/** Why the pinned brick cannot get what it lacks now; "": it can. */
function waitsFor(state: ClusterState, pin: BrickNumber): string {
  const brick = brickOf(state, pin);
  const another = "or choose another brick with `endisk volume pin`";
  if (brick === undefined || brick.status === "failed") {
    return `brick ${pin} counts as lost: start it, ${another}`;
  }
  if (brick.status === "draining") return `brick ${pin} is being drained: cancel that, ${another}`;
  if (!brick.reachable) return `brick ${pin} must be up; its pinned copy then catches up`;
  return brick.full ? `brick ${pin} is full: free some space there, ${another}` : "";
}
