import { CommanderError } from "commander";
import { exitCode } from "../exit-codes.ts";
import { failureOf, failureOutput } from "./command-line/failure.ts";
import { logText, outliveReaders } from "./command-line/output-io.ts";
import { applyVariables, withVariableNames } from "./command-line/variables.ts";
import { commandRows } from "./command-table.ts";
import { rootCommand } from "./root-command.ts";
import { settleForLittleMemory } from "./runtime/memory-settings.ts";

/** The one executable: reads the command line and runs one command. */

let variables = new Map<string, string>();

/** Prints the reason why a command failed, and returns its exit code. */
function report(error: unknown): number {
  const isCommanders = error instanceof CommanderError;
  if (isCommanders && error.exitCode === 0) return exitCode.done;
  const { text: why, exit } = failureOf(error);
  const text = withVariableNames(why, variables);
  // Commander has already printed the reason, or the help.
  if (!isCommanders) process.stderr.write(`${logText(`endisk: ${text}`, "error")}\n`);
  process.stdout.write(failureOutput(process.argv.slice(2), error, { text, exit }));
  return exit;
}

/** Loads only the command that is called. A wrong name, `help` and `complete` need all of them. */
async function loadCommands() {
  const [group, verb] = process.argv.slice(2);
  const row = commandRows.find(({ name }) => name === group);
  if (row === undefined) return (await import("./command-tree.ts")).endiskCommands();
  // The CSI driver and the Proxmox agent run on every node.
  const isAgent = group === "proxmox" && verb === "agent";
  if (group === "csi" || isAgent) settleForLittleMemory();
  if (!isAgent) return rootCommand([await row.load()]);
  return rootCommand([(await import("./commands/proxmox/proxmox-agent.ts")).addProxmoxAgent]);
}

outliveReaders();
// Also report errors thrown outside the command's promise, such as by a running brick.
process.on("uncaughtException", (error) => process.exit(report(error)));
try {
  const endisk = (await loadCommands()).hook("preAction", (_program, command) => {
    variables = applyVariables(command, process.env);
  });
  await endisk.parseAsync(process.argv);
} catch (error) {
  // Exit explicitly, since open sockets or timers could keep the process alive.
  process.exit(report(error));
}
