import type { Command } from "commander";
import { hasFeature } from "../../../../brick/rpc/feature-level.ts";
import { askRecoveryKey } from "../../client/cluster-recovery-key-io.ts";
import { withExamples } from "../../command-line/help.ts";
import { recoveryKeyNotice } from "../../keys/recovery-key-io.ts";
import { ask, print } from "../admin.ts";
import { type RollingOptions, restartInTurn, withRollingOptions } from "./rolling-restart.ts";
import { nextToUpgrade, outcomeText, upgradeObstacle } from "./upgrade-plan.ts";

/**
 * A rolling upgrade restarts the bricks of one machine after the other. What is left to do follows
 * from the status, so an interrupted upgrade is simply run again.
 */

type UpgradeOptions = RollingOptions & { finish?: boolean };

export function addUpgrade(endisk: Command): void {
  const upgrade = endisk
    .command("upgrade")
    .option("--finish", "raise the feature level; after that there is no way back");
  withExamples(
    withRollingOptions(upgrade),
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
  const { status, restarted } = await restartInTurn(options, "upgrade", (now) => {
    const next = nextToUpgrade(now);
    if (next === undefined) return undefined;
    const { number, machine, installedBuild } = next;
    const input = { number, allowPause: options.allowPause === true };
    return {
      name: machine ?? `brick ${number}`,
      into: ` into ${installedBuild}`,
      order: () => ask(options, "POST /v1/bricks/{number}/upgrade", input),
      obstacle: (later, known) => upgradeObstacle(later, known, number),
    };
  });
  print(options, { restarted, bricks: status.bricks }, () => outcomeText(status, restarted));
}
