import { CommanderError } from "commander";
import { exitCode } from "../exit-codes.ts";
import { failureOf } from "./command-line/failure.ts";
import { logText, outliveReaders } from "./command-line/output-io.ts";
import { rootCommand } from "./command-line/root-command.ts";
import { applyVariables, withVariableNames } from "./command-line/variables.ts";
import { settleForLittleMemory } from "./runtime/memory-settings.ts";

/** The one executable: reads the command line and runs one command. */

let variables = new Map<string, string>();

/** Prints the reason why a command failed, and returns its exit code. */
function report(error: unknown): number {
  // Commander has already printed the reason, or the requested help.
  if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : exitCode.usage;
  const { text, exit } = failureOf(error);
  process.stderr.write(`${logText(`endisk: ${withVariableNames(text, variables)}`, "error")}\n`);
  return exit;
}

/** The CSI driver runs on every node, so it does not spend memory on the other commands. */
async function loadCommands() {
  if (process.argv[2] !== "csi") return (await import("./command-tree.ts")).endiskCommands();
  settleForLittleMemory();
  return rootCommand((await import("./commands/csi.ts")).addCsi);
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
