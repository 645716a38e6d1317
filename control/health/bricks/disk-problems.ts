import {
  type BrickRecord,
  isReachable,
  replicasWanted,
} from "../../../brick/cluster/cluster-state.ts";
import { hasBadLinks } from "../../../brick/cluster/placement/bypass.ts";
import {
  domainCount,
  isLasting,
  numbersOf,
} from "../../../brick/cluster/placement/failure-domain.ts";
import { flashBricks } from "../../../brick/cluster/placement/flash.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import type { Brick } from "../../api/resources/cluster-resources.ts";
import { sickDiskText } from "../../state/bricks/event-rules-bricks.ts";
import { bricksText, isAre } from "../../state/counted-text.ts";
import {
  causesOf,
  diskOf,
  type Finding,
  type HealthInput,
  latencyOf,
  notedAt,
} from "../health-input.ts";
import { rebuildOutlook } from "./rebuild-outlook.ts";

/** An SSD counts as worn when it has used this much of its rated endurance. */
const wornPercent = 90;

/** Reports the disks under bricks that SMART calls failing or worn. */
export function diskProblems({ stats }: HealthInput): Finding[] {
  return [...stats].flatMap(([number, { disks = [] }]) =>
    disks.flatMap(({ device, model, health, why, wearPercent = 0 }): Finding[] => {
      const subject = `brick ${number}`;
      const disk = `disk ${device}${model && ` (${model})`} of ${subject}`;
      const drain = `\`endisk brick drain ${number}\``;
      const common = {
        concerns: { bricks: [number] },
        subject,
        sinceMs: 0,
        doing: "END still uses it, and checks all that it reads",
      };
      if (health === "failing") {
        const what = `${disk} is failing: ${why}`;
        const advice = `${drain} and replace the disk; \`smartctl -x ${device}\` shows more`;
        return [{ ...common, code: "disk_failing", what, advice, isCause: [diskOf(number)] }];
      }
      if (wearPercent < wornPercent) return [];
      const what = `${disk} has used ${wearPercent} % of its rated endurance`;
      const advice = `get a new disk, then ${drain} and replace it`;
      return [{ ...common, code: "disk_worn", what, advice }];
    }),
  );
}

/** A brick that is down keeps its last impairment, but a slow disk does not explain why. */
export function brickConditionOf(brick: BrickRecord): Brick["condition"] {
  const { status, impairment, isStopping } = brick;
  if (status === "failed" || status === "removed") return undefined;
  if (impairment === "hung") return "disk_hung";
  if (hasBadLinks(brick)) return "network_faulty";
  if (isStopping) return isReachable(brick) ? "stopping" : "stopped";
  return impairment === "slow" && isReachable(brick) ? "disk_slow" : undefined;
}

/** Reports the disks that hang or are slow. */
export function sickDiskProblems(facts: HealthInput): Finding[] {
  return Object.values(facts.state.bricks).flatMap((brick) => {
    const code = brickConditionOf(brick);
    if (code !== "disk_hung" && code !== "disk_slow") return [];
    const { number } = brick;
    const subject = `brick ${number}`;
    const { doing, remedy, labels = [] } = outlookOf(facts, brick);
    return {
      code,
      concerns: { bricks: [number] },
      subject,
      what: sickDiskText(brick),
      sinceMs: notedAt(facts, code, subject),
      doing,
      advice: `check the disk's load, \`dmesg\` and \`endisk disk-health\` on its machine; ${remedy}`,
      isCause: [...labels, latencyOf(number), ...causesOf([number])],
    };
  });
}

function outlookOf(facts: HealthInput, brick: BrickRecord) {
  if (!isReachable(brick)) {
    return {
      doing: `the brick counts as down until its disk answers; ${rebuildOutlook(facts, [brick])}`,
      remedy: `then restart the brick; if the disk is dead: \`endisk brick remove ${brick.number} --lost\``,
    };
  }
  if (brick.isBypassed) {
    return {
      doing:
        "writes bypass the brick, as long as others have space for all their copies; it returns once its disk has been well for a while",
      remedy: `if it persists, \`endisk brick drain ${brick.number}\` and replace the disk`,
      labels: ["bypassed brick"],
    };
  }
  return {
    doing: "writes still wait for the brick, because they need its copy",
    remedy: `start or add another brick, or stop this one if \`endisk brick can-stop ${brick.number}\` agrees`,
    labels: ["awaited disk"],
  };
}

/** Reports flash that cannot keep small writes off the spinning disks. */
export function classProblems({ state }: HealthInput): Finding[] {
  const used = Object.values(state.bricks).filter(isLasting);
  const spinning = numbersOf(used.filter(({ deviceClass }) => deviceClass === "hdd"));
  if (spinning.length === 0 || !used.some(({ deviceClass }) => deviceClass === "ssd")) return [];
  const wanted = replicasWanted(state);
  if (domainCount(state, [...flashBricks(state)]) >= wanted) return [];
  return [
    {
      code: "classes_mixed",
      concerns: { bricks: spinning },
      subject: "cluster",
      what: `${bricksText(spinning)} ${isAre(spinning.length)} on spinning disks, and flash cannot take all map replicas`,
      sinceMs: 0,
      doing: "a small write waits for its slowest replica, and so for a spinning disk",
      advice: hasFeature(state, "mapsOnFlash")
        ? `provide flash with enough space in ${wanted} failure domains; \`--device-class\` corrects a wrong class`
        : "run `endisk upgrade --finish`, after which maps move to flash",
    },
  ];
}
