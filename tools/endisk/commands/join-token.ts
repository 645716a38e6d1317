import type { Command } from "commander";
import { parseOption, tokenMinutesSchema } from "../command-line/options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "./admin.ts";

export function addJoinToken(endisk: Command): void {
  withClusterOptions(
    endisk.command("join-token").description("Print a token with which one new brick can join"),
  )
    .option("--minutes <N>", "minutes until the token expires", "60")
    .addHelpText(
      "after",
      "\nWrite it to a file on the new machine, and give that to `endisk brick` as --token-file.",
    )
    .action(async (options: AdminOptions & { minutes: string }) => {
      const minutes = parseOption("--minutes", options.minutes, tokenMinutesSchema);
      await askAndPrint(options, "POST /v1/join-tokens", { minutes }, ({ token }) => token);
    });
}
