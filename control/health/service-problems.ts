import { isReachable, volumeByUuid } from "../../brick/cluster/cluster-state.ts";
import { stalledAfterMs } from "../../brick/volume/stats.ts";
import { bricksText, isAre, listText } from "../state/counted-text.ts";
import { ofVolumes } from "./concerns.ts";
import {
  causesOf,
  type Finding,
  type HealthInput,
  latencyOf,
  processorOf,
} from "./health-input.ts";

/**
 * Reports stalled I/O, whatever the cause. If all disks hang, none stands out as sick, so all
 * bricks may be up and all shards fully replicated while nothing is served.
 */

/** A missing lease is reported after this time, which is longer than a Raft leader change takes. */
const unleasedMsMax = 3000;
const volumesNamedMax = 8;

export function serviceProblems(facts: HealthInput): Finding[] {
  return [...unleased(facts), ...stalled(facts)];
}

/** Reports bricks that reach the leader, but have no lease because their cluster state lags. */
function unleased({ state, stats }: HealthInput): Finding[] {
  const bricks = [...stats]
    .filter(
      ([number, report]) => isReachable(state.bricks[number]) && report.unleasedMs > unleasedMsMax,
    )
    .map(([number]) => number);
  if (bricks.length === 0) return [];
  return [
    {
      code: "brick_behind",
      concerns: { bricks },
      subject: bricksText(bricks),
      what: `${bricksText(bricks)} ${isAre(bricks.length)} up, but behind the cluster state and without a lease`,
      sinceMs: 0,
      doing: "the volumes and map shards of such a brick wait until it has caught up",
      advice: "if it persists, check its disk and its log; if you stop it, others take over",
      isCause: ["brick behind"],
      because: [...bricks.map(latencyOf), ...bricks.map(processorOf)],
    },
  ];
}

function stalled({ state, stats }: HealthInput): Finding[] {
  const uuids = new Set([...stats.values()].flatMap(({ stalledVolumes }) => stalledVolumes));
  const waiting = [...uuids]
    .flatMap((uuid) => volumeByUuid(state, uuid) ?? [])
    // The problem of a stuck or damaged restore says itself that hosts wait.
    .filter(({ restore }) => !restore?.fault && (!restore?.damage || restore.isLossAccepted));
  const names = waiting.map(({ name }) => name).sort();
  if (names.length === 0) return [];
  const volumes = `volume${names.length === 1 ? "" : "s"} ${listText(names, volumesNamedMax)}`;
  const bricks = Object.values(state.bricks).map(({ number }) => number);
  return [
    {
      code: "commands_stalled",
      concerns: ofVolumes(waiting),
      subject: "cluster",
      what: `commands to ${volumes} take more than ${stalledAfterMs / 1000} s`,
      sinceMs: 0,
      doing: "hosts wait, and are told to try again if it takes much longer",
      advice:
        "see what they wait for, such as a disk or a mirror, in the bricks' logs or at command.slow in `endisk report`; if a disk hangs, stop its brick",
      because: ["awaited disk", "brick behind", "starvation", "space", ...causesOf(bricks)],
    },
  ];
}
