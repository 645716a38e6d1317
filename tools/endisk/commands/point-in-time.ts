import type { Command } from "commander";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { journalEveryMs, journalWindowMs } from "../../../control/state/snapshot-schema.ts";
import { snapshotName, volumeName } from "../../../control/state/values.ts";
import { exactTimeText } from "../command-line/health-text.ts";
import { parseOption, parseOptional, UsageError } from "../command-line/options.ts";
import { durationSchema, pastTimeSchema } from "../command-line/time-options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "./admin.ts";
import { givenProject, type ProjectOptions } from "./project.ts";
import { journalsText } from "./snapshot.ts";
import { volumesText } from "./status.ts";

type CloneOptions = ProjectOptions & { from?: string; at?: string; readOnly?: boolean };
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

/** Adds the commands for point-in-time recovery of a volume. */
export function addPointInTime(volume: Command): void {
  withClusterOptions(
    volume
      .command("clone <NAME> <NEW>")
      .description("Make a new volume that begins as another one was; no data is copied")
      .option("--from <SNAPSHOT>", "as in this snapshot")
      .option("--at <TIME>", atHelp)
      .option("--project <PROJECT>", "its project (default: that of NAME)")
      .option("--read-only", "let nobody write to it"),
  ).action(async (given: string, asked: string, options: CloneOptions) => {
    const name = parseOption("NAME", given, volumeName);
    const as = parseOption("NEW", asked, volumeName);
    const point = choiceOf("--from", options.from, options.at);
    const fields = {
      name,
      as,
      ...point,
      readOnly: options.readOnly,
      project: givenProject(options),
    };
    await askAndPrint(options, "POST /v1/volumes/{name}/clone", fields, ({ volume, takenAt }) => {
      const from = `volume ${volume.name} is as ${name} was at ${exactTimeText(takenAt)}`;
      return `${volumesText([volume])}\n\n${from}`;
    });
  });

  withClusterOptions(
    volume
      .command("rollback <NAME>")
      .description("Roll a volume back to an earlier state; this can be undone")
      .option("--to <SNAPSHOT>", "as in this snapshot")
      .option("--at <TIME>", atHelp)
      .option("--force", "roll it back even while hosts use it; they may then lose data"),
  ).action(async (given: string, options: RollbackOptions) => {
    const name = parseOption("NAME", given, volumeName);
    const fields = { name, ...choiceOf("--to", options.to, options.at), force: options.force };
    await askAndPrint(options, "POST /v1/volumes/{name}/rollback", fields, ({ takenAt, undo }) => {
      const command = `endisk volume rollback ${name} --to ${undo}`;
      return `volume ${name} is as it was at ${exactTimeText(takenAt)}; \`${command}\` undoes this`;
    });
  });

  withClusterOptions(
    volume
      .command("journal <NAME>")
      .description("Keep recovery points of a volume, for point-in-time recovery")
      .option("--window <DURATION>", "retention time, from 1h to 30d (required unless --off)")
      .option("--every <DURATION>", "least time between two recovery points, from 1s to 1h", "10s")
      .option("--off", "keep none; snapshots stay"),
  )
    .addHelpText(
      "after",
      `
Recovery points thin out with age: one a minute after an hour, and one every ten minutes after a
day. The retention shrinks automatically before bricks fill up. \`endisk volume clone\` and
\`rollback\` go to a recovery point with --at.`,
    )
    .action(async (given: string, options: JournalOptions) => {
      const name = parseOption("NAME", given, volumeName);
      if ((options.off === true) === (options.window !== undefined)) {
        throw new UsageError("give either --window, as in --window 2d, or --off");
      }
      const windowMs = parseOptional("--window", options.window, windowSchema);
      const everySeconds = parseOption("--every", options.every, everySchema) / 1000;
      const fields = { name, everySeconds, ...(windowMs && { windowSeconds: windowMs / 1000 }) };
      await askAndPrint(options, "POST /v1/volumes/{name}/journal", fields, ({ items }) =>
        journalsText(items),
      );
    });
}

function choiceOf(option: string, snapshot: string | undefined, at: string | undefined) {
  if ((snapshot === undefined) === (at === undefined)) {
    throw new UsageError(`give either ${option} with a snapshot, or --at with a time`);
  }
  if (at === undefined) return { snapshot: parseOption(option, snapshot, snapshotName) };
  return { at: timeOf(parseOption("--at", at, pastTimeSchema)) };
}
