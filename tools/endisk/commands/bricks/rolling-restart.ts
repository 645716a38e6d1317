import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import type { ReplyOf } from "../../../../control/api/client/api-call.ts";
import type { Status } from "../../../../control/api/resources/cluster-resources.ts";
import { hostsReturnMs } from "../../../../control/node/volume-users.ts";
import { bricksText } from "../../../../control/state/counted-text.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { parseOption } from "../../command-line/options.ts";
import { sayLine } from "../../command-line/output-io.ts";
import { durationSchema } from "../../command-line/time-options.ts";
import { type AdminOptions, ask, withClusterOptions } from "../admin.ts";
import { pausingText, problemKey, upgradeObstacle } from "./upgrade-plan.ts";

/** Restarts some bricks, waits until the cluster has recovered, and goes on with the next. */

const pollEveryMs = 1000;

export type RollingOptions = AdminOptions & { allowPause?: boolean; timeout: string };

export function withRollingOptions(command: Command): Command {
  return withClusterOptions(command)
    .option("--allow-pause", "go on even if too few machines, or only full ones, are left to serve")
    .option("--timeout <DURATION>", "stop if one turn takes longer than this", "10m");
}

/** The bricks that restart together. */
interface Step {
  /** Their machine, or the one brick. */
  readonly name: string;
  readonly into?: string;
  /** Asks for the restart. It may be repeated. */
  order(): Promise<ReplyOf<"POST /v1/bricks/{number}/restart">>;
  /** Why the turn is not over, or null. `known` are the problems from before the first turn. */
  obstacle(status: Status, known: ReadonlySet<string>): string | null;
}

interface Turn {
  readonly work: "upgrade" | "restart";
  readonly step: Step;
  readonly untilMs: number;
}

export async function restartInTurn(
  options: RollingOptions,
  work: Turn["work"],
  nextStep: (status: Status) => Step | undefined,
): Promise<{ status: Status; restarted: number[] }> {
  const timeoutMs = parseOption("--timeout", options.timeout, durationSchema);
  let status = await ask(options, "GET /v1/status");
  const known = new Set(status.health.problems.map(problemKey));
  const obstacle = upgradeObstacle(status, known);
  if (obstacle !== null) {
    throw new CommandError(exitCode.unhealthy, `${obstacle}; nothing was restarted`);
  }
  const restarted: number[] = [];
  for (let step = nextStep(status); step !== undefined; step = nextStep(status)) {
    const turn = { work, step, untilMs: performance.now() + timeoutMs };
    const { bricks, pausing } = await retry(turn, step.order);
    if (bricks.length > 0) say(turn, `restarting ${bricksText(bricks)}${step.into ?? ""}`);
    if (pausing.length > 0) say(turn, pausingText(pausing));
    status = await recovery(options, turn, known);
    say(turn, "done");
    restarted.push(...bricks);
  }
  return { status, restarted };
}

function say({ step }: Turn, line: string): void {
  sayLine(`${step.name}: ${line}`, process.stderr);
}

/**
 * Waits until the bricks are back, and the cluster has been well for long enough that hosts have
 * their paths to them again.
 */
function recovery(options: AdminOptions, turn: Turn, known: ReadonlySet<string>) {
  return retry(turn, async () => {
    const wellUntilMs = performance.now() + hostsReturnMs;
    for (;;) {
      const status = await ask(options, "GET /v1/status");
      const obstacle = turn.step.obstacle(status, known);
      if (obstacle !== null) throw new CommandError(exitCode.unavailable, obstacle);
      if (performance.now() >= wellUntilMs) return status;
      await sleep(pollEveryMs);
    }
  });
}

/** Waits are part of every restart, so only a reason that lasts this long is shown. */
const quietMs = 15_000;

/** Repeats `attempt` while it fails as unavailable. At the end of the turn, all stops. */
async function retry<Value>(turn: Turn, attempt: () => Promise<Value>): Promise<Value> {
  let saidAtMs = performance.now();
  let said = "";
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof CommandError) || error.exit !== exitCode.unavailable) throw error;
      const nowMs = performance.now();
      if (nowMs >= turn.untilMs) {
        const how = "see `endisk status`, and `journalctl -t endisk` there; then run this again";
        const message = `the ${turn.work} stops at ${turn.step.name}: ${error.message}; ${how}`;
        throw new CommandError(exitCode.failed, message);
      }
      if (error.message !== said && nowMs - saidAtMs >= quietMs) {
        [said, saidAtMs] = [error.message, nowMs];
        say(turn, `waiting, because ${said}`);
      }
    }
    await sleep(pollEveryMs);
  }
}
