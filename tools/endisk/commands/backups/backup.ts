import type { Command } from "commander";
import { matchesSelector } from "../../../../brick/cluster/records/selectors.ts";
import { backupView } from "../../../../control/api/resources/backup-resources.ts";
import { timeOf } from "../../../../control/api/resources/fields.ts";
import {
  backupEveryMs,
  repositoryAddress,
} from "../../../../control/state/backups/backup-schema.ts";
import { counted } from "../../../../control/state/counted-text.ts";
import { backupDigits, volumeName } from "../../../../control/state/values.ts";
import { accessBy } from "../../client/recovery-file-io.ts";
import { timeText } from "../../command-line/health-text.ts";
import { parseOption, parseOptional, UsageError } from "../../command-line/options.ts";
import { table } from "../../command-line/table.ts";
import { durationSchema, futureTimeSchema, keepSchema } from "../../command-line/time-options.ts";
import { type AdminOptions, ask, askAndPrint, print, withClusterOptions } from "../admin.ts";
import { givenProject } from "../project.ts";
import {
  type CalendarOptions,
  calendarIn,
  withCalendarOptions,
} from "../snapshots/calendar-options.ts";
import {
  noteSelections,
  type SelectorOptions,
  selectionIn,
  withSelectorOptions,
} from "../snapshots/selector-options.ts";
import { labelFilterIn, withLabelFilter } from "../volumes/volume-label.ts";
import { addBackupRestore } from "./backup-restore.ts";
import {
  backupSchedulesText,
  backupStatusText,
  backupsText,
  cancelledText,
  missingBackupsText,
} from "./backup-text.ts";
import { chosenRepository } from "./chosen-repository.ts";
import { openingStore } from "./store-failure.ts";
import { waitForBackups } from "./wait-for-backup.ts";

type ToOptions = AdminOptions & { to?: string };
type ChoiceOptions = AdminOptions & { repository?: string };

const toHelp = "repository; needed if there are several";

export function addBackup(endisk: Command): void {
  const backup = endisk.command("backup");

  withClusterOptions(
    backup
      .command("create <VOLUMES...>")
      .description("Make a crash-consistent backup of volumes as they are now")
      .option("--to <REPOSITORY>", toHelp),
  ).action(async (given: string[], options: ToOptions) => {
    const volumes = volumesOf(given);
    const repository = await chosenRepository("--to", options.to, options);
    const made = await waitForBackups(options, volumes, repository);
    print(options, { items: made }, () =>
      table(
        ["volume", "backed up in", "id", "digest"],
        made.map(({ volume, id = "-", digest = "-" }) => [
          volume,
          repository,
          id.slice(0, 8),
          digest,
        ]),
      ),
    );
  });

  withClusterOptions(
    backup
      .command("status")
      .description("Show how old the newest backup of each volume is, and which are running")
      .option("--schedules", "only the schedules")
      .option("--missing", "only the volumes that have no backup, or an old one and no schedule"),
  ).action(async (options: AdminOptions & { schedules?: true; missing?: true }) => {
    const missing = await ask(options, "GET /v1/backup-status/missing");
    if (options.missing) return print(options, missing, () => missingBackupsText(missing.items));
    const schedules = await ask(options, "GET /v1/backup-schedules");
    const text = backupSchedulesText(schedules.items);
    if (options.schedules) return print(options, schedules, () => text);
    await askAndPrint(options, "GET /v1/backup-status", {}, ({ items }) => {
      const parts = [backupStatusText(items, Date.now())];
      if (schedules.items.length > 0) parts.push(text);
      if (items.length > 0 && missing.items.length > 0) {
        parts.push(
          `${counted(missing.items.length, "volume")} without a recent backup: see --missing`,
        );
      }
      return parts.join("\n\n");
    });
  });

  withClusterOptions(
    backup
      .command("cancel [VOLUMES...]")
      .description("Cancel the running backups of these volumes, or of all; schedules stay")
      .option("--to <REPOSITORY>", toHelp),
  ).action(async (given: string[], options: ToOptions) => {
    const volumes = given.length === 0 ? undefined : volumesOf(given);
    const repository = await chosenRepository("--to", options.to, options);
    await askAndPrint(options, "POST /v1/backups/cancel", { volumes, repository }, ({ items }) =>
      cancelledText(repository, items, Date.now()),
    );
  });

  addSchedule(backup);
  addBackupRestore(backup);
  addStored(backup);
}

function addSchedule(backup: Command): void {
  withClusterOptions(
    withCalendarOptions(withSelectorOptions(backup.command("schedule [VOLUMES...]")))
      .description("Back up volumes on a schedule, and expire old backups")
      .option("--to <REPOSITORY>", toHelp)
      .option("--every <DURATION>", "time between two backups, from 5m to 31d (default: 1d)")
      .option("--keep <RULE>", "retention, as in daily=7,weekly=5 (required unless --off)")
      .option("--off", "remove the schedule; its backups stay"),
  )
    .addHelpText(
      "after",
      "\nA volume's newest backup and locked ones are never deleted by a schedule.",
    )
    .action(
      async (
        given: string[],
        options: ToOptions & SelectorOptions & CalendarOptions & { every?: string; keep?: string },
      ) => {
        const selection = selectionIn(given, options);
        if ((options.off === true) === (options.keep !== undefined)) {
          throw new UsageError("give either --keep, as in --keep daily=7,weekly=5, or --off");
        }
        const timing = calendarIn(options);
        const everyMs = parseOptional("--every", options.every, everySchema);
        const everySeconds = everyMs === null ? undefined : everyMs / 1000;
        const keep = parseOptional("--keep", options.keep, keepSchema) ?? undefined;
        const repository = await chosenRepository("--to", options.to, options);
        const fields = { ...selection, repository, everySeconds, ...timing, keep };
        const schedules = await ask(options, "POST /v1/backup-schedules", fields);
        print(options, schedules, () => backupSchedulesText(schedules.items));
        noteSelections(schedules.items, given, options);
      },
    );
}

const everySchema = durationSchema.pipe(backupEveryMs);

/** Adds the subcommands that act on existing backups. */
function addStored(backup: Command): void {
  withClusterOptions(
    withLabelFilter(backup.command("list"))
      .description("List the backups in a repository, newest first")
      .option("--repository <REPOSITORY>", toHelp)
      .option("--volume <VOLUME>", "only those of this volume")
      .option("--project <PROJECT>", "only those of volumes that were in this project")
      .option("--destroyed", "only those of destroyed volumes, which never expire")
      .option("--recovery-file <FILE>", "the repository of this recovery file, without any cluster")
      .option("--from <ADDRESS>", "where that repository is now, if it was moved"),
  ).action(list);

  withClusterOptions(
    backup
      .command("lock <BACKUP>")
      .description("Protect a backup from deletion, by anybody, until a given time")
      .option("--until <TIME>", 'as in "2027-02-01", or 30d for in thirty days (required)')
      .option("--repository <REPOSITORY>", toHelp),
  )
    .addHelpText("after", "\nA lock can be made longer, and never shorter.")
    .action(async (given: string, options: ChoiceOptions & { until?: string }) => {
      const chosen = parseOption("BACKUP", given, backupDigits);
      const until = timeOf(parseOption("--until", options.until, futureTimeSchema));
      const repository = await chosenRepository("--repository", options.repository, options);
      await askAndPrint(
        options,
        "POST /v1/backups/{backup}/lock",
        { repository, backup: chosen, until },
        (locked) => backupsText([locked]),
      );
    });

  withClusterOptions(
    backup
      .command("delete <BACKUP>")
      .description("Delete a backup; the others stay whole")
      .option("--repository <REPOSITORY>", toHelp),
  ).action(async (given: string, options: ChoiceOptions) => {
    const chosen = parseOption("BACKUP", given, backupDigits);
    const repository = await chosenRepository("--repository", options.repository, options);
    await askAndPrint(
      options,
      "POST /v1/backups/{backup}/delete",
      { repository, backup: chosen },
      ({ volume, takenAt }) => `the backup of ${volume} from ${timeText(takenAt)} is deleted`,
    );
  });
}

type ListOptions = ChoiceOptions & {
  volume?: string;
  project?: string;
  label?: string;
  destroyed?: boolean;
  recoveryFile?: string;
  from?: string;
};

async function list(options: ListOptions): Promise<void> {
  const volume = parseOptional("--volume", options.volume, volumeName) ?? undefined;
  const selector = { project: givenProject(options), label: labelFilterIn(options) };
  const address = parseOptional("--from", options.from, repositoryAddress);
  const access = accessBy(address, options.recoveryFile);
  if (access !== null) {
    // Imported on demand, so that other commands do not load this code.
    const { backupsIn } = await import("../../client/restore-file-io.ts");
    const found = (await openingStore(() => backupsIn(access)))
      .filter((backup) => volume === undefined || backup.volume === volume)
      .filter((backup) => matchesSelector(backup, selector))
      .map((backup) => backupView(access.address, backup));
    print(options, { items: found }, () => backupsText(found));
    return;
  }
  const repository = await chosenRepository("--repository", options.repository, options);
  const fields = { repository, volume, ...selector, destroyed: options.destroyed };
  await askAndPrint(options, "GET /v1/backups", fields, ({ items }) => backupsText(items));
}

function volumesOf(given: readonly string[]): string[] {
  return given.map((name) => parseOption("VOLUMES", name, volumeName));
}
