import { randomBytes } from "node:crypto";
import type { Command } from "commander";
import { exactDurationText } from "../../../brick/metrics/duration-text.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import type {
  PastSummary,
  SnapshotDigest,
  SnapshotSummary,
} from "../../../control/api/snapshot-api.ts";
import { snapshotName, volumeName } from "../../../control/state/values.ts";
import { CommandError, exitCode } from "../command-line/exit-codes.ts";
import { parseOption, parseOptional, UsageError } from "../command-line/options.ts";
import { table } from "../command-line/table.ts";
import { futureTimeSchema, keepSchema } from "../command-line/time-options.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";
import { exactTimeText, timeText } from "../command-line/health-text.ts";

type VolumesOptions = AdminOptions & { volume?: string[] };
type ChoiceOptions = AdminOptions & { volume?: string };

export function addSnapshot(endisk: Command): void {
  const snapshot = endisk
    .command("snapshot")
    .description("Keep volumes as they are at one moment, and take them back later");

  withClusterOptions(
    snapshot
      .command("create <NAME>")
      .description("Take a snapshot of one or more volumes, all at the same point in time")
      .option("--volume <VOLUME...>", "volumes to include (required)"),
  ).action(async (given: string, options: VolumesOptions) => {
    const name = parseOption("NAME", given, snapshotName);
    const volumes = volumesOption(options);
    // A repeated call with the same id can't take a second snapshot.
    const id = randomBytes(16).toString("hex");
    const value = await ask(options, (client) => client.snapshotCreate(id, name, volumes));
    print(options, value, () => snapshotsText([value]));
  });

  withClusterOptions(
    snapshot
      .command("list")
      .description("List snapshots, schedules and journals")
      .option("--volume <VOLUME>", "only those of this volume"),
  ).action(async (options: ChoiceOptions) => {
    const volume = parseOptional("--volume", options.volume, volumeName) ?? "";
    const value = await ask(options, (client) => client.snapshotList(volume));
    print(options, value, () => pastText(value));
  });

  withClusterOptions(
    snapshot
      .command("show <NAME>")
      .description("Show a snapshot")
      .option("--volume <VOLUME>", "needed if several volumes have a snapshot of that name")
      .option("--digest", "compute the digest that its backups have; this reads all its data"),
  ).action(async (given: string, options: ChoiceOptions & { digest?: boolean }) => {
    const choice = choiceOf(given, options);
    if (options.digest === true) {
      const { digests } = await ask(options, (client) => client.snapshotDigests(choice));
      print(options, digests, () => table(["volume", "digest"], digests.map(digestRow)));
      return;
    }
    const { snapshots } = await ask(options, (client) => client.snapshotList(choice.volume));
    const found = snapshots.filter(({ name, id }) => name === choice.name || id === choice.name);
    if (found.length === 0)
      throw new CommandError(exitCode.notFound, `there is no snapshot ${choice.name}`);
    print(options, found, () => snapshotsText(found));
  });

  withClusterOptions(
    snapshot
      .command("delete <NAME>")
      .description("Delete a snapshot; clones of it stay as they are")
      .option("--volume <VOLUME>", "needed if several volumes have a snapshot of that name"),
  ).action(async (given: string, options: ChoiceOptions) => {
    const choice = choiceOf(given, options);
    const value = await ask(options, (client) => client.snapshotDelete(choice));
    print(options, value, () => `snapshot ${value.name} of ${value.volumes.join(", ")} is deleted`);
  });

  withClusterOptions(
    snapshot
      .command("lock <NAME>")
      .description("Keep a snapshot from being deleted, by anybody, until a certain time")
      .option("--until <TIME>", 'as in "2027-02-01", or 30d for in thirty days (required)')
      .option("--volume <VOLUME>", "needed if several volumes have a snapshot of that name"),
  )
    .addHelpText("after", "\nA lock can be made longer, and never shorter.")
    .action(async (given: string, options: ChoiceOptions & { until?: string }) => {
      const choice = choiceOf(given, options);
      const untilMs = parseOption("--until", options.until, futureTimeSchema);
      const value = await ask(options, (client) => client.snapshotLock(choice, untilMs));
      print(options, value, () => snapshotsText([value]));
    });

  withClusterOptions(
    snapshot
      .command("schedule")
      .description("Take snapshots of volumes by themselves, and delete old ones")
      .option("--volume <VOLUME...>", "volumes, which are in one snapshot together (required)")
      .option("--keep <RULE>", "how many to keep, as in hourly=48,daily=14 (required unless --off)")
      .option("--off", "end the schedule; its snapshots stay"),
  ).action(async (options: VolumesOptions & { keep?: string; off?: boolean }) => {
    const volumes = volumesOption(options);
    if ((options.off === true) === (options.keep !== undefined)) {
      throw new UsageError("give either --keep, as in --keep hourly=48,daily=14, or --off");
    }
    const keep = parseOptional("--keep", options.keep, keepSchema);
    const value = await ask(options, (client) => client.snapshotSchedule(volumes, keep));
    print(options, value, () => schedulesText(value));
  });
}

function digestRow({ volume, digest }: SnapshotDigest): string[] {
  return [volume, digest];
}

function volumesOption({ volume = [] }: VolumesOptions): string[] {
  if (volume.length === 0) throw new UsageError("--volume is missing: name at least one volume");
  return volume.map((name) => parseOption("--volume", name, volumeName));
}

function choiceOf(given: string, options: ChoiceOptions) {
  const name = parseOption("NAME", given, snapshotName);
  return { name, volume: parseOptional("--volume", options.volume, volumeName) ?? "" };
}

function pastText(past: PastSummary): string {
  const parts = [snapshotsText(past.snapshots)];
  if (past.schedules.length > 0) parts.push(schedulesText(past));
  if (past.journals.length > 0) parts.push(journalsText(past));
  return parts.join("\n\n");
}

function snapshotsText(snapshots: readonly SnapshotSummary[]): string {
  if (snapshots.length === 0) return "no snapshots";
  const rows = snapshots.map((one) => [
    one.name,
    one.volumes.join(", "),
    exactTimeText(one.takenMs),
    one.onlyBytes < 0 ? "-" : sizeText(one.onlyBytes),
    one.lockedUntilMs === 0 ? "" : timeText(one.lockedUntilMs),
  ]);
  return table(["snapshot", "volumes", "taken", "deleting frees", "locked until"], rows);
}

function schedulesText({ schedules }: PastSummary): string {
  if (schedules.length === 0) return "no schedules";
  const rows = schedules.map(({ volumes, keep, takenMs }) => [
    volumes.join(", "),
    keep,
    takenMs === 0 ? "none yet" : timeText(takenMs),
  ]);
  return table(["scheduled volumes", "keeps", "newest snapshot"], rows);
}

export function journalsText({ journals }: PastSummary): string {
  if (journals.length === 0) return "no journals";
  const rows = journals.map((one) => [
    one.volume,
    exactDurationText(one.windowMs),
    exactDurationText(one.everyMs),
    exactTimeText(one.oldestMs),
    exactTimeText(one.newestMs),
    one.onlyBytes < 0 ? "-" : sizeText(one.onlyBytes),
  ]);
  return table(
    ["journal of volume", "window", "a moment every", "oldest", "newest", "takes"],
    rows,
  );
}
