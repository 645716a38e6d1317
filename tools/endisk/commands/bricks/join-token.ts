import type { Command } from "commander";
import { parseOption, tokenMinutesSchema, tokenUsesSchema } from "../../command-line/options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";

export function addJoinToken(endisk: Command): void {
  withClusterOptions(endisk.command("join-token"))
    .option("--minutes <N>", "minutes until the token expires", "60")
    .option("--uses <N>", "how many machines (`endisk setup`) or single bricks it admits", "1")
    .addHelpText(
      "after",
      "\n`endisk setup --join` asks for the token. Scripts give it in a file, as --token-file.",
    )
    .action(async (options: AdminOptions & { minutes: string; uses: string }) => {
      const minutes = parseOption("--minutes", options.minutes, tokenMinutesSchema);
      const uses = parseOption("--uses", options.uses, tokenUsesSchema);
      await askAndPrint(options, "POST /v1/join-tokens", { minutes, uses }, ({ token }) => token);
    });
}
