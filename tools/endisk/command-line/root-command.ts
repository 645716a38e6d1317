import { Command } from "commander";
import { buildVersion } from "../../../brick/build-version-io.ts";
import { helpStyle } from "./help.ts";
import { enforceOptionRules } from "./option-rules.ts";
import { commandsWithVariables, variablesHelp } from "./variables.ts";

/** The program `endisk`, with the commands that `addCommands` gives it. */
export function rootCommand(addCommands: (endisk: Command) => void): Command {
  const endisk = new Command("endisk")
    .description("END, the Expandable Network Disk: replicated thin disks over iSCSI")
    .version(buildVersion)
    .enablePositionalOptions()
    .configureHelp(helpStyle)
    .exitOverride();
  addCommands(endisk);
  for (const command of endisk.commands) {
    overrideExit(command);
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
