import type { Command } from "commander";
import type { FromPast, PastChoice } from "../../../control/api/snapshot-api.ts";
import { journalEveryMs, journalWindowMs } from "../../../control/state/snapshot-schema.ts";
import { snapshotName, volumeName } from "../../../control/state/values.ts";
import { parseOption, parseOptional, UsageError } from "../command-line/options.ts";
import { durationSchema, pastTimeSchema } from "../command-line/time-options.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";
import { exactTimeText } from "../command-line/health-text.ts";
import { journalsText } from "./snapshot.ts";
import { volumesText } from "./status.ts";

type CloneOptions = AdminOptions & { from?: string; at?: string; readOnly?: boolean };
type RollbackOptions = AdminOptions & { to?: string; at?: string; force?: boolean };
type JournalOptions = AdminOptions & { window?: string; every: string; off?: boolean };

const atHelp = 'the newest state from that time or before, as in "2026-12-23 21:17:05" or 15m';

const isWithin = (ms: number, { min, max }: { min: number; max: number }) => ms >= min && ms <= max;
const windowSchema = durationSchema.refine(
  (ms) => isWithin(ms, journalWindowMs),
  "must be from 1h to 30d",
);
const everySchema = durationSchema.refine(
  (ms) => isWithin(ms, journalEveryMs),
  "must be from 1s to 1h",
);

/** Commands that take a volume back to an earlier state of it. */
export function addVolumePast(volume: Command): void {
  withClusterOptions(
    volume
      .command("clone <NAME> <NEW>")
      .description("Make a new volume that begins as another one was; no data is copied")
      .option("--from <SNAPSHOT>", "as in this snapshot")
      .option("--at <TIME>", atHelp)
      .option("--read-only", "let nobody write to it"),
  ).action(async (given: string, asked: string, options: CloneOptions) => {
    const source = parseOption("NAME", given, volumeName);
    const name = parseOption("NEW", asked, volumeName);
    const from = choiceOf("--from", options.from, options.at);
    const readOnly = options.readOnly === true;
    const value = await ask(options, (client) => client.volumeClone(source, name, from, readOnly));
    print(options, value, () => `${volumesText([value.volume])}\n\n${fromText(source, value)}`);
  });

  withClusterOptions(
    volume
      .command("rollback <NAME>")
      .description("Take a volume back to an earlier state; this can be undone")
      .option("--to <SNAPSHOT>", "as in this snapshot")
      .option("--at <TIME>", atHelp)
      .option("--force", "roll it back even while initiators use it; they may then lose data"),
  ).action(async (given: string, options: RollbackOptions) => {
    const name = parseOption("NAME", given, volumeName);
    const to = choiceOf("--to", options.to, options.at);
    const force = options.force === true;
    const value = await ask(options, (client) => client.volumeRollback(name, to, force));
    print(options, value, () => {
      const undo = `endisk volume rollback ${name} --to ${value.undo}`;
      return `${fromText(name, value)}; \`${undo}\` undoes this`;
    });
  });

  withClusterOptions(
    volume
      .command("journal <NAME>")
      .description("Keep recovery points of a volume, so that it can go back to any of them")
      .option("--window <DURATION>", "how far back, from 1h to 30d (required unless --off)")
      .option("--every <DURATION>", "least time between two recovery points, from 1s to 1h", "10s")
      .option("--off", "keep none; snapshots stay"),
  )
    .addHelpText(
      "after",
      `
Recovery points thin out with age: one a minute after an hour, and one every ten minutes after a day. The
window becomes shorter by itself before bricks fill up. \`endisk volume clone\` and \`rollback\` go to
a recovery point with --at.`,
    )
    .action(async (given: string, options: JournalOptions) => {
      const name = parseOption("NAME", given, volumeName);
      if ((options.off === true) === (options.window !== undefined)) {
        throw new UsageError("give either --window, as in --window 2d, or --off");
      }
      const windowMs = parseOptional("--window", options.window, windowSchema);
      const everyMs = parseOption("--every", options.every, everySchema);
      const rule = windowMs === null ? null : { windowMs, everyMs };
      const value = await ask(options, (client) => client.volumeJournal(name, rule));
      print(options, value, () => journalsText(value));
    });
}

function choiceOf(
  option: string,
  snapshot: string | undefined,
  at: string | undefined,
): PastChoice {
  if ((snapshot === undefined) === (at === undefined)) {
    throw new UsageError(`give either ${option} with a snapshot, or --at with a time`);
  }
  return {
    snapshot: parseOptional(option, snapshot, snapshotName) ?? "",
    atMs: parseOptional("--at", at, pastTimeSchema) ?? 0,
  };
}

function fromText(source: string, { volume, takenMs }: FromPast): string {
  return `volume ${volume.name} is as ${source === volume.name ? "it" : source} was at ${exactTimeText(takenMs)}`;
}
