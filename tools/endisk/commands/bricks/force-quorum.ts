import type { Command } from "commander";
import { bricksText, isAre } from "../../../../control/state/counted-text.ts";
import { brickNumberSchema, parseOption } from "../../command-line/options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";

interface ForceOptions extends AdminOptions {
  readonly lost: readonly string[];
  readonly acceptLoss?: boolean;
}

const help = `
Use it only if most voters can never run again. Start every brick that still can, and name all
others. Without --accept-loss it changes nothing, and says what would be at risk.`;

export function addForceQuorum(endisk: Command): void {
  withClusterOptions(endisk.command("force-quorum").addHelpText("after", help))
    .requiredOption("--lost <NUMBER...>", "the bricks that will never come back")
    .option("--accept-loss", "even though what only they had is lost")
    .action(async (options: ForceOptions) => {
      const lost = options.lost.map((given) => parseOption("--lost", given, brickNumberSchema));
      const next = "`endisk status` says what is lost, and how many bricks to add";
      await askAndPrint(
        options,
        "POST /v1/force-quorum",
        { lost, acceptLoss: options.acceptLoss },
        () => `${bricksText(lost)} ${isAre(lost.length)} removed, and the cluster goes on; ${next}`,
      );
    });
}
