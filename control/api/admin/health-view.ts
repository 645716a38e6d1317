import { capital, isAre } from "../../state/counted-text.ts";
import type { Problem, Status } from "../resources/cluster-resources.ts";

type Parts = Pick<Status, "bricks" | "volumes" | "shards">;

/** Builds the health summary of the status: whether the data is safe, then what is wrong. */
export function healthOf(
  shown: Pick<Status["health"], "problems" | "dataIsSafe">,
  parts: Parts,
): Status["health"] {
  const { problems, dataIsSafe } = shown;
  const serious = problems.filter(({ severity }) => severity !== "info");
  const worst = serious[0];
  const online = onlineText(parts, problems);
  if (worst === undefined) {
    const spare = survivesAnyBrick(parts) ? " Any one brick can fail without stopping them." : "";
    return {
      state: "ok",
      headline: "Everything is in order",
      detail: `${online}${spare}`,
      ...shown,
    };
  }
  const state = serious.some(({ severity }) => severity === "critical") ? "critical" : "warning";
  const safe = dataIsSafe ? " Your data is safe." : "";
  return { state, headline: `${capital(worst.what)}.${safe}`, detail: online, ...shown };
}

function survivesAnyBrick({ bricks, volumes, shards }: Parts): boolean {
  return (
    volumes.length > 0 &&
    volumes.every(({ copies }) => copies > 1) &&
    shards.healthy === shards.total &&
    bricks.filter(({ voter, reachable }) => voter && reachable).length > 2
  );
}

function onlineText({ volumes, shards }: Parts, problems: readonly Problem[]): string {
  const count = volumes.length;
  if (count === 0) return "There is no volume yet.";
  if (problems.some(({ code }) => code === "no_leader")) {
    return "No volume is served until most bricks answer again.";
  }
  const codes = problems.flatMap(({ code, effects }) => [
    code,
    ...effects.map((effect) => effect.code),
  ]);
  const lacksData = codes.includes("data_lost") || codes.includes("data_unreachable");
  if (shards.unavailable > 0 || lacksData)
    return "Some volumes cannot be read or written completely.";
  return `${count === 1 ? "The volume" : `All ${count} volumes`} ${isAre(count)} online.`;
}
