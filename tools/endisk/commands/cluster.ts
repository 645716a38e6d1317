import type { Command } from "commander";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { backgroundPercent, lostAfterSeconds } from "../../../control/state/settings-commands.ts";
import { withExamples } from "../command-line/help.ts";
import { parseOptional, shareSchema, UsageError } from "../command-line/options.ts";
import { durationSchema } from "../command-line/time-options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "./admin.ts";

const percentSchema = shareSchema
  .transform((share) => Math.round(100 * share))
  .pipe(backgroundPercent);
const secondsSchema = durationSchema
  .transform((ms) => Math.round(ms / 1000))
  .pipe(lostAfterSeconds);

function settingsText(settings: { backgroundPercent: number; lostAfterSeconds: number }): string {
  return [
    `background work: ${settings.backgroundPercent} % of a brick's time while hosts are busy`,
    `a brick counts as lost after: ${durationText(1000 * settings.lostAfterSeconds)} of downtime`,
  ].join("\n");
}

export function addCluster(endisk: Command): void {
  const cluster = endisk
    .command("cluster")
    .description("Show or change the settings of the whole cluster");
  withClusterOptions(cluster.command("show").description("Show the cluster's settings")).action(
    (options: AdminOptions) => askAndPrint(options, "GET /v1/settings", {}, settingsText),
  );
  const set = cluster
    .command("set")
    .description("Change the pace of background work, or when a brick counts as lost")
    .option(
      "--background <PERCENT>",
      "share of a brick's time for background work while hosts are busy (at first 10%)",
    )
    .option(
      "--lost-after <DURATION>",
      "rebuild the data of a brick that has been down for this long, 10m to 30d (at first 1d)",
    );
  withExamples(
    withClusterOptions(set),
    ["endisk cluster set --background 50%", "rebuilds faster, and slows hosts down more"],
    ["endisk cluster set --lost-after 2h", "waits only two hours for a brick that is down"],
  ).action(async (options: AdminOptions & { background?: string; lostAfter?: string }) => {
    const percent = parseOptional("--background", options.background, percentSchema);
    const seconds = parseOptional("--lost-after", options.lostAfter, secondsSchema);
    if (percent === null && seconds === null)
      throw new UsageError("give --background or --lost-after");
    const changes = {
      backgroundPercent: percent ?? undefined,
      lostAfterSeconds: seconds ?? undefined,
    };
    await askAndPrint(options, "POST /v1/settings", changes, settingsText);
  });
}
