import type { Command } from "commander";
import { rebalanceModes } from "../../../../brick/cluster/records/settings.ts";
import { UsageError } from "../../command-line/options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";

const modesHelp = `
Modes:
  off   data stays where it is
  idle  data moves while hosts are quiet
  on    data always moves, in the share of time that \`endisk cluster set\` gives it`;

export function addRebalance(endisk: Command): void {
  withClusterOptions(endisk.command("rebalance <MODE>").addHelpText("after", modesHelp)).action(
    async (given: string, options: AdminOptions) => {
      const mode = rebalanceModes.find((known) => known === given);
      if (mode === undefined)
        throw new UsageError(`MODE "${given}" must be one of ${rebalanceModes.join(", ")}`);
      await askAndPrint(options, "POST /v1/rebalance", { mode }, () => `rebalancing is ${mode}`);
    },
  );
}
