import type { Command } from "commander";
import { scoreStart } from "../../../control/api/backup-calls.ts";
import { archiveEveryMs, repositoryAddress } from "../../../control/state/backup-schema.ts";
import { volumeName } from "../../../control/state/values.ts";
import { accessBy } from "../client/recovery-file-io.ts";
import { parseOption, parseOptional, UsageError } from "../command-line/options.ts";
import { table } from "../command-line/table.ts";
import { durationSchema, futureTimeSchema, keepSchema } from "../command-line/time-options.ts";
import { timeText } from "./health-text.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";
import { addArchiveRestore } from "./backup-restore.ts";
import { archiveSchedulesText, archivesText, backupsText, recordsText } from "./backup-text.ts";
import { chosenRepository } from "./chosen-repository.ts";
import { openingStore } from "./store-failure.ts";
import { waitForArchives } from "./wait-for-backup.ts";

type ToOptions = AdminOptions & { to?: string };
type ChoiceOptions = AdminOptions & { repository?: string };

const toHelp = "repository; needed if there are several";

export function addArchive(endisk: Command): void {
  const archive = endisk
    .command("archive")
    .description("Keep volumes outside the cluster, and get them back");

  withClusterOptions(
    archive
      .command("create <VOLUMES...>")
      .description("Archive volumes as they are now, all at the same moment")
      .option("--to <REPOSITORY>", toHelp),
  ).action(async (given: string[], options: ToOptions) => {
    const volumes = volumesOf(given);
    const repository = await chosenRepository("--to", options.to, options);
    const made = await waitForArchives(options, volumes, repository);
    print(options, { backups: made }, () =>
      table(
        ["volume", "archived in", "score"],
        made.map(({ volume, score }) => [volume, repository, score]),
      ),
    );
  });

  withClusterOptions(
    archive
      .command("status")
      .description("Show how old the newest archive of each volume is, and what goes on now"),
  ).action(async (options: AdminOptions) => {
    const value = await ask(options, (client) => client.backups());
    const { backups, schedules } = value;
    print(options, value, () => {
      const parts = [backupsText(backups, Date.now())];
      if (schedules.length > 0) parts.push(archiveSchedulesText(schedules));
      return parts.join("\n\n");
    });
  });

  addSchedule(archive);
  addArchiveRestore(archive);
  addStored(archive);
}

function addSchedule(archive: Command): void {
  withClusterOptions(
    archive
      .command("schedule <VOLUMES...>")
      .description("Archive volumes by themselves, and delete old archives")
      .option("--to <REPOSITORY>", toHelp)
      .option("--every <DURATION>", "time between two archives, from 5m to 31d", "1d")
      .option("--keep <RULE>", "how many to keep, as in daily=7,weekly=5 (required unless --off)")
      .option("--off", "end the schedule; its archives stay"),
  )
    .addHelpText(
      "after",
      "\nA volume's newest archive and locked ones are never deleted by a schedule.",
    )
    .action(
      async (
        given: string[],
        options: ToOptions & { every: string; keep?: string; off?: boolean },
      ) => {
        const volumes = volumesOf(given);
        if ((options.off === true) === (options.keep !== undefined)) {
          throw new UsageError("give either --keep, as in --keep daily=7,weekly=5, or --off");
        }
        const everyMs = parseOption("--every", options.every, everySchema);
        const keep = parseOptional("--keep", options.keep, keepSchema);
        const repository = await chosenRepository("--to", options.to, options);
        const rule = keep === null ? null : { everyMs, keep };
        const { schedules } = await ask(options, (client) =>
          client.archiveSchedule(volumes, repository, rule),
        );
        print(options, schedules, () => archiveSchedulesText(schedules));
      },
    );
}

const everySchema = durationSchema.pipe(archiveEveryMs);

/** Commands for archives that exist already. */
function addStored(archive: Command): void {
  withClusterOptions(
    archive
      .command("list")
      .description("List the archives in a repository, newest first")
      .option("--repository <REPOSITORY>", toHelp)
      .option("--volume <VOLUME>", "only those of this volume")
      .option("--key-file <CARD>", "the repository of this recovery card, without any cluster")
      .option("--from <ADDRESS>", "where that repository is now, if it was moved"),
  ).action(list);

  withClusterOptions(
    archive
      .command("lock <SCORE>")
      .description("Keep an archive from being deleted, by anybody, until a certain time")
      .option("--until <TIME>", 'as in "2027-02-01", or 30d for in thirty days (required)')
      .option("--repository <REPOSITORY>", toHelp),
  )
    .addHelpText("after", "\nA lock can be made longer, and never shorter.")
    .action(async (given: string, options: ChoiceOptions & { until?: string }) => {
      const score = parseOption("SCORE", given, scoreStart);
      const untilMs = parseOption("--until", options.until, futureTimeSchema);
      const repository = await chosenRepository("--repository", options.repository, options);
      const value = await ask(options, (client) => client.archiveLock(repository, score, untilMs));
      print(options, value, () => archivesText([value]));
    });

  withClusterOptions(
    archive
      .command("delete <SCORE>")
      .description("Delete an archive; the others stay whole")
      .option("--repository <REPOSITORY>", toHelp),
  ).action(async (given: string, options: ChoiceOptions) => {
    const score = parseOption("SCORE", given, scoreStart);
    const repository = await chosenRepository("--repository", options.repository, options);
    const value = await ask(options, (client) => client.archiveDelete(repository, score));
    const { volume, takenMs } = value;
    print(options, value, () => `the archive of ${volume} from ${timeText(takenMs)} is deleted`);
  });
}

type ListOptions = ChoiceOptions & { volume?: string; keyFile?: string; from?: string };

async function list(options: ListOptions): Promise<void> {
  const volume = parseOptional("--volume", options.volume, volumeName) ?? "";
  const address = parseOptional("--from", options.from, repositoryAddress);
  const access = accessBy(address, options.keyFile);
  if (access !== null) {
    // Loaded only here, since other commands need none of it.
    const { archivesIn } = await import("../client/restore-file-io.ts");
    const found = (await openingStore(() => archivesIn(access)))
      .map(({ record }) => record)
      .filter((record) => volume === "" || record.volume.name === volume);
    print(options, found, () => recordsText(found));
    return;
  }
  const repository = await chosenRepository("--repository", options.repository, options);
  const { archives } = await ask(options, (client) => client.archiveList(repository, volume));
  print(options, archives, () => archivesText(archives));
}

function volumesOf(given: readonly string[]): string[] {
  return given.map((name) => parseOption("VOLUMES", name, volumeName));
}
