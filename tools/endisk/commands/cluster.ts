import type { Command } from "commander";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import type { Settings } from "../../../control/api/cluster/cluster-routes.ts";
import { backgroundPercent, lostAfterSeconds } from "../../../control/state/settings-commands.ts";
import { withExamples } from "../command-line/help.ts";
import { parseOptional, shareSchema, switchSchema, UsageError } from "../command-line/options.ts";
import { durationSchema } from "../command-line/time-options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "./admin.ts";

const percentSchema = shareSchema
  .transform((share) => Math.round(100 * share))
  .pipe(backgroundPercent);
const secondsSchema = durationSchema
  .transform((ms) => Math.round(ms / 1000))
  .pipe(lostAfterSeconds);

type SetOptions = AdminOptions & {
  background?: string;
  lostAfter?: string;
  balanceVolumes?: string;
};

function settingsText(settings: Settings): string {
  const lost = durationText(1000 * settings.lostAfterSeconds);
  // Bricks of feature level 1 have only one wait.
  const silent = durationText(1000 * (settings.silentAfterSeconds ?? settings.lostAfterSeconds));
  return [
    `background work: ${settings.backgroundPercent} % of a brick's time while hosts are busy`,
    `a rebuild begins after: ${silent} of silence, or ${lost} after a planned stop`,
    `a brick counts as lost after: ${lost} of downtime, once it is rebuilt`,
    `volumes follow their hosts, and spread: ${settings.balanceVolumes ? "on" : "off"}`,
  ].join("\n");
}

export function addCluster(endisk: Command): void {
  const cluster = endisk.command("cluster");
  withClusterOptions(cluster.command("show").description("Show the cluster's settings")).action(
    (options: AdminOptions) => askAndPrint(options, "GET /v1/settings", {}, settingsText),
  );
  const set = cluster
    .command("set")
    .description("Change the cluster's settings")
    .option(
      "--background <PERCENT>",
      "share of a brick's time for background work while hosts are busy (at first 10%)",
    )
    .option(
      "--lost-after <DURATION>",
      "rebuild the data of a brick that has been down for this long, 10m to 30d, or default: 30m, and 1d after a planned stop",
    )
    .option(
      "--balance-volumes <on|off>",
      "let volumes follow their hosts, and spread over the bricks (at first on)",
    );
  withExamples(
    withClusterOptions(set),
    ["endisk cluster set --background 50%", "rebuilds faster, and slows hosts down more"],
    ["endisk cluster set --lost-after 2h", "waits two hours for any brick that is down"],
  ).action(async (options: SetOptions) => {
    const percent = parseOptional("--background", options.background, percentSchema);
    const isDefault = options.lostAfter === "default";
    const seconds = isDefault
      ? null
      : parseOptional("--lost-after", options.lostAfter, secondsSchema);
    const balances = parseOptional("--balance-volumes", options.balanceVolumes, switchSchema);
    if (percent === null && options.lostAfter === undefined && balances === null)
      throw new UsageError("give --background, --lost-after or --balance-volumes");
    const changes = {
      backgroundPercent: percent ?? undefined,
      lostAfterSeconds: isDefault ? null : (seconds ?? undefined),
      balanceVolumes: balances ?? undefined,
    };
    await askAndPrint(options, "POST /v1/settings", changes, settingsText);
  });
}
