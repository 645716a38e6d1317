import { hostname, userInfo } from "node:os";
import { type Command, Option } from "commander";
import type { AdminReply } from "../../../control/api/api.ts";
import { ApiClient } from "../../../control/api/client/api-client-io.ts";
import { type ClusterOptions, dataFolderDefault, findCluster } from "../client/find-cluster-io.ts";
import { startingBricks } from "../client/starting-bricks-io.ts";
import { CommandError, exitCode, exitOfFault } from "../command-line/exit-codes.ts";
import { clusterOptionsHeading } from "../command-line/help.ts";

/** Shared by all commands that talk to a running cluster. */

/** How long a command waits for a brick of this machine that is starting. */
const startMsMax = 60_000;

export interface AdminOptions extends ClusterOptions {
  json?: boolean;
}

export function withClusterOptions(command: Command): Command {
  const options = [
    new Option(
      "--data <DIR>",
      `data directory of \`endisk up\` or of a brick (default: ${dataFolderDefault})`,
    ),
    new Option("--api <HOST:PORT,...>", "API address of one or more bricks (default: ENDISK_API)"),
    new Option("--json", "print the answer as JSON"),
  ];
  for (const option of options) command.addOption(option.helpGroup(clusterOptionsHeading));
  return command;
}

/** Calls the API; a fault ends the command with its exit code. */
export async function ask<T>(
  options: AdminOptions,
  call: (client: ApiClient) => Promise<AdminReply<T>>,
): Promise<T> {
  const cluster = findCluster(options);
  const isStarting = startingBricks(cluster.brickFolders, startMsMax, (line) => {
    process.stderr.write(`endisk: ${line}\n`);
  });
  const client = new ApiClient({ ...cluster, by: personHere(), isStarting });
  const reply = await call(client);
  if (!reply.ok) throw new CommandError(exitOfFault(reply.fault), reply.fault.message);
  return reply.value;
}

/** For commands that wait: null while the cluster cannot be reached. */
export async function askPatiently<T>(
  options: AdminOptions,
  call: (client: ApiClient) => Promise<AdminReply<T>>,
): Promise<T | null> {
  try {
    return await ask(options, call);
  } catch (error) {
    if (error instanceof CommandError && error.exit === exitCode.unavailable) return null;
    throw error;
  }
}

/** For the event log: "ada on server1". */
function personHere(): string {
  let person = process.env.SUDO_USER;
  try {
    person ??= userInfo().username;
  } catch {
    // In a container, users may have numbers alone.
    person = `user ${process.getuid?.()}`;
  }
  return `${person} on ${hostname()}`;
}

export function print(options: AdminOptions, value: unknown, text: () => string): void {
  const shown = options.json ? JSON.stringify(value, null, 2) : text();
  process.stdout.write(`${shown}\n`);
}
