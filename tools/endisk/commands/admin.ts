import { hostname, userInfo } from "node:os";
import { type Command, Option } from "commander";
import { printableJson } from "../../../brick/printable.ts";
import {
  dryRunAt,
  type FieldsOf,
  hasExisted,
  type InputOf,
  type ReplyOf,
  type RouteName,
  warningsIn,
} from "../../../control/api/client/api-call.ts";
import { isCreating } from "../../../control/api/creating-routes.ts";
import { CommandError, exitCode, FaultError } from "../../exit-codes.ts";
import { connect } from "../client/connect-io.ts";
import { type ClusterOptions, dataFolderDefault } from "../client/find-cluster-io.ts";
import { failureOf } from "../command-line/failure.ts";
import { clusterOptionsHeading } from "../command-line/help.ts";
import { sayNote } from "../command-line/output-io.ts";
import { beforeChange } from "./dry-run.ts";

/** Shared by all commands that talk to a running cluster. */

export interface AdminOptions extends ClusterOptions {
  json?: boolean;
  existOk?: boolean;
}

export function withClusterOptions(command: Command): Command {
  const options = [
    new Option(
      "--data <DIR>",
      `data directory of \`endisk up\` or of a brick (default: ${dataFolderDefault})`,
    ),
    new Option("--api <HOST:PORT,...>", "API address of one or more bricks (default: ENDISK_API)"),
    new Option("--json", "print the answer, or the error, as JSON"),
  ];
  for (const option of options) command.addOption(option.helpGroup(clusterOptionsHeading));
  return command;
}

/** Calls an API route. An error reply ends the command with the matching exit code. */
export async function ask<Name extends RouteName>(
  options: AdminOptions,
  route: Name,
  ...fields: FieldsOf<Name>
): Promise<ReplyOf<Name>> {
  const api = await connect(options, { by: personHere() });
  const given = options.existOk && isCreating(route) ? { ...fields[0], existOk: true } : fields[0];
  if (route.startsWith("POST")) await beforeChange(route, () => dryRunAt(api, route, given));
  const reply = await api(route, ...([given] as FieldsOf<Name>));
  if (!reply.ok) throw new FaultError(reply.fault);
  if (hasExisted(reply.value)) sayNote("it exists already, and is as asked; nothing was changed");
  for (const text of warningsIn(reply)) process.stderr.write(`endisk: warning: ${text}\n`);
  return reply.value;
}

/** Calls an API route and prints the reply: as JSON with --json, else formatted by `text`. */
export async function askAndPrint<Name extends RouteName>(
  options: AdminOptions,
  route: Name,
  fields: InputOf<Name>,
  text: (reply: ReplyOf<Name>) => string,
): Promise<void> {
  const reply = await ask(options, route, ...([fields] as FieldsOf<Name>));
  print(options, reply, () => text(reply));
}

/** For commands that poll: returns null while the cluster cannot be reached. */
export async function askPatiently<Name extends RouteName>(
  options: AdminOptions,
  route: Name,
  ...fields: FieldsOf<Name>
): Promise<ReplyOf<Name> | null> {
  try {
    return await ask(options, route, ...fields);
  } catch (error) {
    if (error instanceof CommandError && error.exit === exitCode.unavailable) return null;
    throw error;
  }
}

/** Identifies the caller for the event log, as in "ada on server1". */
function personHere(): string {
  let person = process.env.SUDO_USER;
  try {
    person ??= userInfo().username;
  } catch {
    // In a container, the user may have a uid but no name.
    person = `user ${process.getuid?.()}`;
  }
  return `${person} on ${hostname()}`;
}

export function print(options: AdminOptions, value: unknown, text: () => string): void {
  const shown = options.json ? printableJson(value) : text();
  process.stdout.write(`${shown}\n`, (error?: NodeJS.ErrnoException | null) => {
    // A reader such as `head` may leave early. But an answer may hold a secret that is shown once.
    if (!error || error.code === "EPIPE") return;
    const why = failureOf(Object.assign(error, { path: "the output" })).text;
    process.stderr.write(`endisk: the command was carried out, but its answer is lost: ${why}\n`);
    process.exitCode = exitCode.failed;
  });
}
