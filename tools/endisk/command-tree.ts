import type { Command } from "commander";
import { commandRows } from "./command-table.ts";
import { rootCommand } from "./root-command.ts";

const adders = await Promise.all(commandRows.map(({ load }) => load()));

/** Every command of `endisk`. */
export function endiskCommands(): Command {
  return rootCommand(adders);
}
