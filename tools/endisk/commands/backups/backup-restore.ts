import type { Command } from "commander";
import { backupDigitsForm } from "../../../../brick/backup/backup-choice.ts";
import type { DamagedRange } from "../../../../brick/backup/restore.ts";
import { sizeText } from "../../../../brick/metrics/size-text.ts";
import { backupView } from "../../../../control/api/resources/backup-resources.ts";
import { repositoryAddress } from "../../../../control/state/backups/backup-schema.ts";
import { backupOrVolume, volumeName } from "../../../../control/state/values.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { accessBy } from "../../client/recovery-file-io.ts";
import { timeText } from "../../command-line/health-text.ts";
import { parseOption, parseOptional, UsageError } from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";
import { byteMeter, showProgress } from "../../command-line/screen-io.ts";
import { pastTimeSchema } from "../../command-line/time-options.ts";
import {
  type DestinationOptions,
  destinationOf,
  withDestinationOptions,
} from "../../transfer/destination-options.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "../admin.ts";
import { givenProject } from "../project.ts";
import { agoByCluster, atHelp, pastIn } from "../snapshots/point-in-time.ts";
import { volumesText } from "../status.ts";
import {
  type ProtectionOptions,
  protectionFields,
  withProtectionOptions,
} from "../volumes/volume-codes.ts";
import { waitForRestore } from "../wait-for-job.ts";
import { chosenRepository } from "./chosen-repository.ts";
import { openingStore } from "./store-failure.ts";

/** At most this many damaged ranges are printed. */
const rangesShown = 10;

interface RestoreOptions extends AdminOptions, DestinationOptions, ProtectionOptions {
  at?: string;
  force?: boolean;
  encrypt?: boolean;
  volume?: string;
  project?: string | false;
  labels?: boolean;
  from?: string;
  to?: string;
  recoveryFile?: string;
}

const help = `
Examples:
  endisk backup restore disk0 --at "yesterday 14:00" --volume disk0-old
  endisk backup restore 60c5cc2c --to disk0.img --recovery-file recovery.txt
  endisk backup restore 60c5cc2c --to - --recovery-file recovery.txt | zstd > disk0.img.zst

BACKUP is the name of a volume, which means its newest backup. It may also be an id or a digest
from \`endisk backup list\`, or the first digits of one.

The first makes a new volume, which can be used at once: what is not there yet is fetched when it is
read. The second needs no cluster. If it is interrupted, give it again with --overwrite: it fetches
only what the file lacks.`;

export function addBackupRestore(backup: Command): void {
  withClusterOptions(
    withProtectionOptions(withDestinationOptions(backup.command("restore <BACKUP>")))
      .description("Get a backup back, as a new volume or as a file")
      .option("--at <TIME>", `if BACKUP names a volume: ${atHelp}`)
      .option("--volume <NAME>", "make a new volume of this name")
      .option("--project <PROJECT>", "for --volume: its project (default: that of the backup)")
      .option("--no-project", "for --volume: put it in no project")
      .option("--no-labels", "for --volume: leave out the backup's labels")
      .option("--encrypt", "for --volume: encrypt it (default: as its original or repository)")
      .option("--no-encrypt", "for --volume: do not encrypt it")
      .option("--force", "for --volume: begin even if the data do not seem to fit")
      .option("--from <REPOSITORY>", "repository, if there are several; for --to, its address")
      .option("--to <FILE>", "write a file, a disk or - (standard output), without any cluster")
      .option("--recovery-file <FILE>", "for --to: the repository's recovery file"),
  )
    .addHelpText("after", help)
    .action(async (given: string, options: RestoreOptions) => {
      const backup = parseOption("BACKUP", given, backupOrVolume);
      if ((options.volume === undefined) === (options.to === undefined)) {
        throw new UsageError("say where the backup shall go: --volume NAME or --to FILE");
      }
      if (options.to === undefined) await restoreVolume(backup, options);
      else await restoreFile(backup, options.to, options);
    });

  withClusterOptions(
    backup
      .command("accept-loss <VOLUME>")
      .description("End a volume's restore without the damaged parts of its backup"),
  )
    .addHelpText(
      "after",
      "\nReads of those parts then fail until they are overwritten. This cannot be undone.",
    )
    .action(async (given: string, options: AdminOptions) => {
      const volume = parseOption("VOLUME", given, volumeName);
      const accepted = await ask(options, "POST /v1/backups/accept-loss", { volume });
      const value = await waitForRestore(options, accepted, true);
      print(options, value, () => `volume ${value.name} waits for no backup, and lacks no data`);
    });
}

async function restoreVolume(given: string, options: RestoreOptions): Promise<void> {
  const name = parseOption("--volume", options.volume, volumeName);
  const protection = protectionFields(options);
  const repository = await chosenRepository("--from", options.from, options);
  const backup = await chosenBackup(repository, given, options);
  const made = await ask(options, "POST /v1/backups/{backup}/restore", {
    repository,
    backup,
    as: name,
    ...protection,
    encrypt: options.encrypt,
    force: options.force,
    project: options.project === false ? null : givenProject(options),
    labels: options.labels === false ? {} : undefined,
  });
  if (made.project !== undefined) sayNote(`volume ${name} is in project ${made.project}`);
  sayNote(`volume ${name} can be used already; its data follow, also if you stop this command`);
  const value = await waitForRestore(options, made);
  sayNote(`the restore of volume ${name} has ended`);
  print(options, value, () => volumesText([value]));
}

/** Returns the backup's id, and says which one it is. */
async function chosenBackup(repository: string, name: string, options: RestoreOptions) {
  const fields = { repository, name, ...pastIn(options), ...(await agoByCluster(options)) };
  try {
    const { id, volume, takenAt } = await ask(options, "GET /v1/backups/find", fields);
    sayNote(`backup ${id.slice(0, 8)} is volume ${volume} as it was at ${timeText(takenAt)}`);
    return id;
  } catch (error) {
    // During an upgrade a brick may lack the route. It still restores by an id.
    const isAbsent = error instanceof CommandError && error.exit === exitCode.notFound;
    if (isAbsent && options.at === undefined && backupDigitsForm.test(name)) return name;
    throw error;
  }
}

async function restoreFile(backup: string, file: string, options: RestoreOptions): Promise<void> {
  const access = accessBy(
    parseOptional("--from", options.from, repositoryAddress),
    options.recoveryFile,
  );
  if (access === null) {
    throw new UsageError("--recovery-file is missing: give the repository's recovery file");
  }
  // Imported on demand, so that other commands do not load this code.
  const { checkTarget, restoreToFile } = await import("../../client/restore-file-io.ts");
  const atMs = parseOptional("--at", options.at, pastTimeSchema) ?? undefined;
  const to = destinationOf(file, options);
  await checkTarget(to, options.recoveryFile!, access.address);
  // An exit removes an unfinished image, which death by a signal would leave.
  for (const signal of ["SIGINT", "SIGTERM"])
    process.on(signal, () => process.exit(exitCode.failed));
  const { backup: found, damaged } = await openingStore(() =>
    restoreToFile(access, backup, to, byteMeter("restore"), atMs),
  );
  showProgress(null);
  const proof = `as volume ${found.volume} was at ${timeText(found.takenMs)}, proven by its digest ${found.digest}`;
  if (to.file === "-") return sayNote(`the output is ${proof}`);
  if (damaged.length > 0) process.exitCode = exitCode.unhealthy;
  print(options, { file, ...backupView(access.address, found), damaged }, () =>
    damaged.length > 0 ? damagedText(file, damaged) : `${file} is ${proof}`,
  );
}

function damagedText(file: string, damaged: readonly DamagedRange[]): string {
  const sum = damaged.reduce((bytes, { lengthBytes }) => bytes + lengthBytes, 0);
  const places = damaged.slice(0, rangesShown).map(({ offsetBytes, lengthBytes }) => {
    return `  ${sizeText(lengthBytes)} at byte ${offsetBytes}`;
  });
  const more = damaged.length > rangesShown ? [`  and ${damaged.length - rangesShown} more`] : [];
  const what = `${sizeText(sum)} of the backup are damaged or gone. ${file} has all the rest. These places keep what they had:`;
  return [what, ...places, ...more].join("\n");
}
