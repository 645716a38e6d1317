import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import { bricksText } from "../../state/counted-text.ts";
import { type Finding, type HealthInput, notedAt, processorOf } from "../health-input.ts";

export const starvationAdvice =
  "look at the machine's load, CPU limits and swapping, and move other workloads elsewhere";

export function starvationText(bricks: readonly number[]): string {
  return `${bricksText(bricks)} ${bricks.length === 1 ? "gets" : "get"} too little processor time`;
}

/** Reports bricks that get too little CPU time, which looks like a bad network to the others. */
export function starvationProblems(facts: HealthInput): Finding[] {
  const starved = Object.values(facts.state.bricks)
    .filter((brick) => isReachable(brick) && brick.health.isStarved)
    .map(({ number }) => number);
  if (starved.length === 0) return [];
  return [
    {
      code: "brick_starved",
      concerns: { bricks: starved },
      subject: bricksText(starved),
      what: starvationText(starved),
      sinceMs: notedAt(facts, "brick_starved", `brick ${starved[0]}`),
      doing:
        "commands, snapshots and backups take longer, and a brick that misses its lease briefly counts as down",
      advice: starvationAdvice,
      isCause: ["starvation", ...starved.map(processorOf)],
    },
  ];
}
