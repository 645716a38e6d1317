import type { Command } from "commander";
import { timeOf } from "../../../../control/api/resources/fields.ts";
import {
  journalEveryMs,
  journalWindowMs,
} from "../../../../control/state/snapshots/snapshot-schema.ts";
import { snapshotName, volumeName } from "../../../../control/state/values.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { exactTimeText } from "../../command-line/health-text.ts";
import {
  parseOption,
  parseOptional,
  UsageError,
  volumeSizeOption,
} from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";
import { durationSchema, msAgo, pastTimeSchema } from "../../command-line/time-options.ts";
import { type AdminOptions, ask, askAndPrint, withClusterOptions } from "../admin.ts";
import { givenProject, type ProjectOptions } from "../project.ts";
import { volumesText } from "../status.ts";
import {
  type ProtectionOptions,
  protectionFields,
  withProtectionOptions,
} from "../volumes/volume-codes.ts";
import { type LabelOptions, labelsIn, withLabelOption } from "../volumes/volume-label.ts";
import { type LimitOptions, newLimits, withLimitOptions } from "../volumes/volume-limit.ts";
import { journalsText } from "./snapshot.ts";

type CloneOptions = ProjectOptions &
  ProtectionOptions &
  LimitOptions &
  LabelOptions & { size?: string; from?: string; at?: string; readOnly?: boolean };
type RollbackOptions = AdminOptions & { to?: string; at?: string; force?: boolean };
type JournalOptions = AdminOptions & { window?: string; every?: string; off?: boolean; now?: true };

export const atHelp =
  'the newest state from that time or before, as in "2026-12-23 21:17:05" or 15m';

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
  addClone(volume);

  withClusterOptions(
    volume
      .command("rollback <NAME>")
      .description("Roll a volume back to an earlier state; this can be undone")
      .option("--to <SNAPSHOT>", "as in this snapshot")
      .option("--at <TIME>", atHelp)
      .option("--force", "roll it back even while hosts use it; their sessions end for good"),
  ).action(async (given: string, options: RollbackOptions) => {
    const name = parseOption("NAME", given, volumeName);
    const choice = choiceOf("--to", options.to, options.at);
    const fields = { name, ...choice, ...(await agoByCluster(options)), force: options.force };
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
      .option(
        "--every <DURATION>",
        "least time between two recovery points, from 1s to 1h (default: 10s)",
      )
      .option("--off", "make no more recovery points; snapshots stay")
      .option(
        "--now",
        "delete the recovery points that this does not keep at once, and not after a day",
      ),
  )
    .addHelpText(
      "after",
      `
Recovery points thin out with age: one a minute after an hour, and one every ten minutes after a
day. \`endisk volume clone\` and \`rollback\` go to a recovery point with --at.`,
    )
    .action(async (given: string, options: JournalOptions) => {
      const name = parseOption("NAME", given, volumeName);
      if ((options.off === true) === (options.window !== undefined)) {
        throw new UsageError("give either --window, as in --window 2d, or --off");
      }
      const windowMs = parseOptional("--window", options.window, windowSchema);
      const everyMs = parseOptional("--every", options.every, everySchema);
      const fields = {
        name,
        now: options.now,
        ...(everyMs && { everySeconds: everyMs / 1000 }),
        ...(windowMs && { windowSeconds: windowMs / 1000 }),
      };
      await askAndPrint(options, "POST /v1/volumes/{name}/journal", fields, ({ items }) =>
        journalsText(items),
      );
    });
}

const cloneHelp = `
Without --from and --at, the clone begins as the volume is now. Size, copies, code, compression and
limits are those of the source, unless they are given. A destroyed volume whose snapshots were kept
is named by its UUID.`;

function addClone(volume: Command): void {
  const clone = volume
    .command("clone <NAME> <NEW>")
    .description("Make a new volume that begins as another one is or was; no data is copied")
    .option("--from <SNAPSHOT>", "as in this snapshot")
    .option("--at <TIME>", atHelp)
    .option("--size <SIZE>", "a larger size; the rest reads as zeros")
    .option("--project <PROJECT>", "its project (default: that of NAME)")
    .option("--no-project", "in no project, so that no quota counts it")
    .option("--read-only", "let nobody write to it")
    .addHelpText("after", cloneHelp);
  withClusterOptions(withLabelOption(withLimitOptions(withProtectionOptions(clone))));
  clone.action(async (given: string, asked: string, options: CloneOptions) => {
    const { from, at, size } = options;
    const name = parseOption("NAME", given, volumeName);
    const fields = {
      name,
      as: parseOption("NEW", asked, volumeName),
      ...((from ?? at) !== undefined && choiceOf("--from", from, at)),
      ...(size !== undefined && { sizeBytes: volumeSizeOption("--size", size, sayNote) }),
      ...protectionFields(options),
      limits: newLimits(options),
      labels: labelsIn(options),
      readOnly: options.readOnly,
      project: options.project === false ? null : givenProject(options),
      ...(await agoByCluster(options)),
    };
    await askAndPrint(options, "POST /v1/volumes/{name}/clone", fields, ({ volume, takenAt }) => {
      const from = `volume ${volume.name} is as ${name} was at ${exactTimeText(takenAt)}`;
      return `${volumesText([volume])}\n\n${from}`;
    });
  });
}

export type PastOptions = { snapshot?: string; at?: string };

/** The options of a command that reads a volume's present state, unless it is told another. */
export function withPastOptions(command: Command): Command {
  return command
    .option("--snapshot <SNAPSHOT>", "as in this snapshot")
    .option("--at <TIME>", atHelp);
}

/** `at` of the result is a time of RFC 3339. */
export function pastIn({ snapshot, at }: PastOptions) {
  return (snapshot ?? at) === undefined ? {} : choiceOf("--snapshot", snapshot, at);
}

/** Counts a time such as "15m" back from the cluster's date, since this machine's may be wrong. */
export async function agoByCluster(options: AdminOptions & { at?: string }) {
  const agoMs = msAgo(options.at ?? "");
  if (agoMs === null) return {};
  try {
    const { date } = await ask(options, "GET /v1/date");
    return { at: timeOf(Math.max(0, Date.parse(date) - agoMs)) };
  } catch (error) {
    // A brick of 1.0.0-rc.1 lacks the route.
    if (error instanceof CommandError && error.exit === exitCode.notFound) return {};
    throw error;
  }
}

function choiceOf(option: string, snapshot: string | undefined, at: string | undefined) {
  if ((snapshot === undefined) === (at === undefined)) {
    throw new UsageError(`give either ${option} with a snapshot, or --at with a time`);
  }
  if (at === undefined) return { snapshot: parseOption(option, snapshot, snapshotName) };
  return { at: timeOf(parseOption("--at", at, pastTimeSchema)) };
}
