import type { Command } from "commander";
import { bricksText } from "../../../../control/state/counted-text.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { withExamples } from "../../command-line/help.ts";
import { brickNumberSchema, parseOption } from "../../command-line/options.ts";
import { ask, print } from "../admin.ts";
import { type RollingOptions, restartInTurn, withRollingOptions } from "./rolling-restart.ts";
import { upgradeObstacle } from "./upgrade-plan.ts";

export function addRestart(brick: Command): void {
  const restart = brick
    .command("restart [NUMBER...]")
    .description("Restart bricks one after the other, while the volumes stay served");
  withExamples(
    withRollingOptions(restart),
    ["endisk brick restart", "all of them, as after a change of endisk.conf"],
    ["endisk brick restart 2 3", "only these"],
  ).action(restartBricks);
}

async function restartBricks(given: string[], options: RollingOptions): Promise<void> {
  const numbers = given.map((text) => parseOption("NUMBER", text, brickNumberSchema));
  const { items } = await ask(options, "GET /v1/bricks");
  const members = items.filter(({ status }) => status !== "failed" && status !== "removed");
  const unknown = numbers.find((number) => !members.some((brick) => brick.number === number));
  if (unknown !== undefined) {
    throw new CommandError(exitCode.notFound, `the cluster has no brick ${unknown}`);
  }
  // The leader comes last, to save elections.
  const due = members
    .filter(({ number }) => numbers.length === 0 || numbers.includes(number))
    .sort((a, b) => Number(a.leader) - Number(b.leader));
  const { status, restarted } = await restartInTurn(options, "restart", () => {
    const next = due.shift();
    if (next === undefined) return undefined;
    const { number, boot, machine } = next;
    const input = { number, boot, allowPause: options.allowPause === true };
    return {
      name: machine ?? `brick ${number}`,
      order: () => ask(options, "POST /v1/bricks/{number}/restart", input),
      obstacle: (later, known) =>
        later.bricks.some((brick) => brick.number === number && brick.boot === boot)
          ? `brick ${number} has not started again`
          : upgradeObstacle(later, known),
    };
  });
  print(options, { restarted, bricks: status.bricks }, () =>
    restarted.length === 0 ? "no brick had to restart" : `restarted ${bricksText(restarted)}`,
  );
}
