import type { Command } from "commander";
import { enforceOptionRules } from "./command-line/option-rules.ts";
import { commandsWithVariables, variablesHelp } from "./command-line/variables.ts";
import { type AddCommand, programWith } from "./command-table.ts";
import { addDryRuns } from "./commands/dry-run.ts";
import { addExistOk } from "./commands/exist-ok.ts";
import { explainLocalCommands } from "./commands/local-commands.ts";

/** The program `endisk` with the commands that `adders` give it, and with what they all share. */
export function rootCommand(adders: readonly AddCommand[]): Command {
  const endisk = programWith(adders);
  addDryRuns(endisk);
  addExistOk(endisk);
  explainLocalCommands(endisk);
  overrideExit(endisk);
  for (const command of endisk.commands) {
    const name = command.name();
    if (commandsWithVariables.includes(name)) command.addHelpText("after", variablesHelp(name));
  }
  enforceOptionRules(endisk);
  return endisk;
}

function overrideExit(command: Command): void {
  command.exitOverride();
  for (const child of command.commands) overrideExit(child);
}
