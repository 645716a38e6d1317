import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { hasFeature } from "../../../../brick/rpc/feature-level.ts";
import { hostsReturnMs } from "../../../../control/node/volume-users.ts";
import { bricksText } from "../../../../control/state/counted-text.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { askRecoveryKey } from "../../client/cluster-recovery-key-io.ts";
import { withExamples } from "../../command-line/help.ts";
import { parseOption } from "../../command-line/options.ts";
import { sayLine } from "../../command-line/output-io.ts";
import { durationSchema } from "../../command-line/time-options.ts";
import { recoveryKeyNotice } from "../../keys/recovery-key-io.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "../admin.ts";
import {
  nextToUpgrade,
  outcomeText,
  pausingText,
  problemKey,
  upgradeObstacle,
} from "./upgrade-plan.ts";

/**
 * A rolling upgrade: restart one machine's bricks, wait until the cluster has recovered, and go on.
 * What is left to do follows from the status, so an interrupted upgrade is simply run again.
 */

const pollEveryMs = 1000;

type UpgradeOptions = AdminOptions & { finish?: boolean; allowPause?: boolean; timeout: string };

export function addUpgrade(endisk: Command): void {
  const upgrade = endisk
    .command("upgrade")
    .description("Restart one machine after the other into the build that is installed on it")
    .option("--allow-pause", "go on even if too few machines, or only full ones, are left to serve")
    .option("--timeout <DURATION>", "stop if a machine's turn takes longer than this", "10m")
    .option("--finish", "raise the feature level; after that there is no way back");
  withExamples(
    withClusterOptions(upgrade),
    ["apt install ./endisk_VERSION_amd64.deb", "on every machine; it restarts nothing"],
    ["endisk upgrade", "on any machine"],
    ["endisk upgrade --finish", "once you are content with the new build"],
  ).action(async (options: UpgradeOptions) => {
    if (!options.finish) return upgradeMachines(options);
    const finished = await ask(options, "POST /v1/upgrade/finish", {});
    const { level, levelBefore } = finished;
    const lines = [
      level > levelBefore
        ? `the feature level is ${level} now: builds that do not know it can no longer run`
        : `the feature level stays at ${level}: no brick that answers knows a newer one`,
    ];
    const doKeysMove =
      hasFeature({ level }, "keysApart") && !hasFeature({ level: levelBefore }, "keysApart");
    if (doKeysMove && !options.json) {
      const notice = await recoveryKeyNotice(() => askRecoveryKey(options));
      lines.push("The bricks move their keys off the data disks.", notice);
    }
    print(options, finished, () => lines.join("\n"));
  });
}

async function upgradeMachines(options: UpgradeOptions): Promise<void> {
  const timeoutMs = parseOption("--timeout", options.timeout, durationSchema);
  let status = await ask(options, "GET /v1/status");
  const known = new Set(status.health.problems.map(problemKey));
  const obstacle = upgradeObstacle(status, known);
  if (obstacle !== null) {
    throw new CommandError(exitCode.unhealthy, `${obstacle}; nothing was restarted`);
  }
  const restarted: number[] = [];
  for (let next = nextToUpgrade(status); next !== undefined; next = nextToUpgrade(status)) {
    const { number, machine, installedBuild } = next;
    const turn = { machine: machine ?? `brick ${number}`, untilMs: performance.now() + timeoutMs };
    const input = { number, allowPause: options.allowPause === true };
    const { bricks, pausing } = await retry(turn, () => {
      return ask(options, "POST /v1/bricks/{number}/upgrade", input);
    });
    if (bricks.length > 0) say(turn, `restarting ${bricksText(bricks)} into ${installedBuild}`);
    if (pausing.length > 0) say(turn, pausingText(pausing));
    status = await recovery(options, turn, number, known);
    say(turn, "done");
    restarted.push(...bricks);
  }
  print(options, { restarted, bricks: status.bricks }, () => outcomeText(status, restarted));
}

/** One machine's part of the upgrade. */
interface Turn {
  readonly machine: string;
  readonly untilMs: number;
}

function say({ machine }: Turn, line: string): void {
  sayLine(`${machine}: ${line}`, process.stderr);
}

/**
 * Waits until the brick runs the installed build, and the cluster has been well for long enough
 * that hosts have their paths to it again.
 */
function recovery(options: AdminOptions, turn: Turn, number: number, known: ReadonlySet<string>) {
  return retry(turn, async () => {
    const wellUntilMs = performance.now() + hostsReturnMs;
    for (;;) {
      const status = await ask(options, "GET /v1/status");
      const obstacle = upgradeObstacle(status, known, number);
      if (obstacle !== null) throw new CommandError(exitCode.unavailable, obstacle);
      if (performance.now() >= wellUntilMs) return status;
      await sleep(pollEveryMs);
    }
  });
}

/** Waits are part of every restart, so only a reason that lasts this long is shown. */
const quietMs = 15_000;

/** Repeats `step` while it fails as unavailable. At the end of the turn, the upgrade stops. */
async function retry<Value>(turn: Turn, step: () => Promise<Value>): Promise<Value> {
  let saidAtMs = performance.now();
  let said = "";
  for (;;) {
    try {
      return await step();
    } catch (error) {
      if (!(error instanceof CommandError) || error.exit !== exitCode.unavailable) throw error;
      const nowMs = performance.now();
      if (nowMs >= turn.untilMs) {
        const how = "see `endisk status`, and `journalctl -t endisk` there; then run this again";
        const message = `the upgrade stops at ${turn.machine}: ${error.message}; ${how}`;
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
