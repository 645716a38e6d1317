import {
  brickOf,
  type ClusterState,
  shardsOfFamily,
  type VolumeRecord,
} from "../../brick/cluster/cluster-state.ts";
import { progressOf } from "../../brick/metrics/progress.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { HomeSummary } from "../api/api.ts";
import type { BrickStats } from "../node/brick-stats.ts";
import type { HealthFacts } from "./facts.ts";

/** How complete the copy is that the volume's home keeps; null: the volume has no home. */
export function homeCopyOf(
  { state, stats }: Pick<HealthFacts, "state" | "stats">,
  { uuid, home, family }: VolumeRecord,
): HomeSummary | null {
  if (home === undefined) return null;
  const all = homeReportsIn(stats);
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
  return { brick: home, complete, progress, waitsFor: complete ? "" : waitsFor(state, home) };
}

/** What all bricks report about homes. */
interface HomeReports {
  readonly byVolume: ReadonlyMap<string, BrickStats["homes"]>;
  readonly leftBytes: number;
  readonly bytesPerSecond: number;
}

/** A listing asks for every volume, and the reports that it has gathered never change. */
const homeReports = new WeakMap<HealthFacts["stats"], HomeReports>();

function homeReportsIn(stats: HealthFacts["stats"]): HomeReports {
  let known = homeReports.get(stats);
  if (known === undefined) {
    const all = [...stats.values()];
    const homes = all.flatMap((one) => one.homes);
    known = {
      byVolume: Map.groupBy(homes, ({ volume }) => volume),
      leftBytes: homes.reduce((sum, one) => sum + one.leftBytes, 0),
      bytesPerSecond: all.reduce((sum, one) => sum + one.homeBytesPerSecond, 0),
    };
    homeReports.set(stats, known);
  }
  return known;
}

/** Copies that are made at the same time end at the same time. */
function speedOf(all: HomeReports, leftBytes: number): number {
  return all.leftBytes === 0 ? 0 : (all.bytesPerSecond * leftBytes) / all.leftBytes;
}

/** Why the home cannot get what it lacks now; "": it can. */
function waitsFor(state: ClusterState, home: BrickNumber): string {
  const brick = brickOf(state, home);
  const another = "or choose another one with `endisk volume home`";
  if (brick === undefined || brick.status === "failed") {
    return `brick ${home} counts as lost: start it, ${another}`;
  }
  if (brick.status === "draining") return `brick ${home} is being drained: cancel that, ${another}`;
  if (!brick.reachable) return `brick ${home} must be up; it then gets what it lacks`;
  return brick.full ? `brick ${home} is full: make room there, ${another}` : "";
}
