import { isatty } from "node:tty";
import { type Command, CommanderError, Option } from "commander";
import { printableJson } from "../../../brick/printable.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { RouteName } from "../../../control/api/client/api-call.ts";
import type { DryRun } from "../../../control/api/dry-run/dry-run.ts";
import { CommandError, exitCode, FaultError } from "../../exit-codes.ts";
import { askLine } from "../client/standard-input-io.ts";
import { clusterOptionsHeading, commandsUnder, fullName } from "../command-line/help.ts";

/**
 * A command that can delete or replace something first asks the cluster what that would be. With
 * `--dry-run` it prints the answer and ends. At a terminal it asks before anything is lost. Without
 * one it just makes its call, as scripts expect. All of this happens at the command's first change,
 * so such a command must do nothing that lasts before that.
 */

/** command-tree.test.ts compares these with the table of routes. */
const verbsByGroup: Readonly<Record<string, string>> = {
  "": "force-quorum upgrade",
  "api-token": "add remove",
  backup: "accept-loss cancel delete schedule",
  brick: "drain remove restart",
  certificate: "make set",
  credential: "revoke",
  "discovery chap": "clear set",
  host: "add move remove",
  mirror: "delete demote failover set",
  notify: "remove",
  project: "delete set",
  repository: "create forget prune",
  secret: "rotate",
  site: "offer remove set",
  snapshot: "delete schedule",
  user: "remove set",
  volume:
    "allow delete deny destroy forget-host journal label move pin prune rename resize rollback set",
};

/** What the running command does before its first change. Null once that is settled. */
let pending: { readonly isDryRun: boolean; readonly isJson: boolean } | null = null;

export function addDryRuns(endisk: Command): void {
  const names = Object.entries(verbsByGroup).flatMap(([group, verbs]) =>
    verbs.split(" ").map((verb) => ["endisk", group, verb].filter(Boolean).join(" ")),
  );
  for (const command of commandsUnder(endisk).filter((it) => names.includes(fullName(it)))) {
    const options = [
      new Option("--dry-run", "only show what it would delete or replace"),
      new Option("--yes", "at a terminal, do not ask first").conflicts("dryRun"),
    ];
    for (const option of options) command.addOption(option.helpGroup(clusterOptionsHeading));
  }
  endisk.hook("preAction", (_program, command) => {
    const { dryRun: isDryRun = false, yes, json: isJson = false } = command.opts();
    const mayAsk = names.includes(fullName(command)) && !yes && [0, 1, 2].every(isatty);
    pending = isDryRun || mayAsk ? { isDryRun, isJson } : null;
  });
}

/** Call this before each change. It throws if the change must not be made. */
export async function beforeChange(route: RouteName, dryRun: () => Promise<AdminReply<DryRun>>) {
  // A restart into another build loses nothing, and its bricks may be too old for a dry run.
  if (pending === null || (route.endsWith("/upgrade") && !pending.isDryRun)) return;
  const reply = await dryRun();
  if (reply.ok) return showLosses(reply.value);
  if (!reply.fault.message.startsWith('unknown field "dryRun"')) {
    throw new FaultError(reply.fault);
  }
  const tooOld = "the brick runs a version without dry runs, and cannot tell what would be lost";
  if (pending.isDryRun) throw new CommandError(exitCode.conflict, `${tooOld}; nothing was changed`);
  showLosses({ dryRun: true, losses: [tooOld], events: [] });
}

/** Prints the result of a dry run, or asks about it. `volume prune` gives its own list. */
export function showLosses(found: DryRun): void {
  if (pending === null) return;
  const { isDryRun, isJson } = pending;
  const { losses, events } = found;
  const lossesText = listed("If this is carried out:", losses);
  if (isDryRun) {
    const parts = [
      lossesText || "This would delete and replace nothing.\n",
      listed("It would be logged as:", events),
      "This was a dry run: nothing was changed.\n",
    ];
    process.stdout.write(isJson ? `${printableJson(found)}\n` : parts.join(""));
    throw new CommanderError(exitCode.done, "endisk.dryRun", "a dry run ends here");
  }
  if (losses.length > 0 && !/^y(?:es)?$/i.test(askLine(`${lossesText}Go on? [y/N] `))) {
    throw new CommandError(exitCode.failed, "nothing was changed");
  }
  pending = null;
}

function listed(heading: string, lines: readonly string[]): string {
  return lines.length === 0 ? "" : `${heading}\n${lines.map((line) => `  - ${line}\n`).join("")}`;
}
