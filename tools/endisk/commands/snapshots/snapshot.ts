import type { Command } from "commander";
import { keepText, schedulePeriods } from "../../../../brick/cluster/records/keep-rule.ts";
import { exactDurationText } from "../../../../brick/metrics/duration-text.ts";
import { sizeText } from "../../../../brick/metrics/size-text.ts";
import { timeOf } from "../../../../control/api/resources/fields.ts";
import type {
  Journal,
  Schedule,
  Snapshot,
} from "../../../../control/api/resources/snapshot-resources.ts";
import { snapshotName, volumeName } from "../../../../control/state/values.ts";
import { exactTimeText, timeText } from "../../command-line/health-text.ts";
import { parseOption, parseOptional, UsageError } from "../../command-line/options.ts";
import { resourceTable } from "../../command-line/resource-table.ts";
import { table } from "../../command-line/table.ts";
import { futureTimeSchema, keepSchema } from "../../command-line/time-options.ts";
import { type AdminOptions, ask, askAndPrint, print, withClusterOptions } from "../admin.ts";
import { waitForResult } from "../job.ts";
import {
  type LabelOptions,
  labelFilterIn,
  labelsIn,
  labelsText,
  withLabelFilter,
  withLabelOption,
} from "../volumes/volume-label.ts";
import {
  type CalendarOptions,
  calendarIn,
  timingCells,
  withCalendarOptions,
} from "./calendar-options.ts";
import {
  noteSelections,
  type SelectorOptions,
  selectionIn,
  selectionText,
  withSelectorOptions,
} from "./selector-options.ts";
import { addSnapshotDelete } from "./snapshot-delete.ts";

type VolumesOptions = AdminOptions & { volume?: string[] };
type ScheduleOptions = VolumesOptions &
  SelectorOptions &
  CalendarOptions & { keep?: string; now?: true };
type ChoiceOptions = AdminOptions & { volume?: string };

export function addSnapshot(endisk: Command): void {
  const snapshot = endisk.command("snapshot");

  withClusterOptions(
    withLabelOption(snapshot.command("create <NAME>"))
      .description("Take a crash-consistent snapshot of one or more volumes")
      .option("--volume <VOLUME...>", "volumes to include (required)"),
  ).action(async (given: string, options: VolumesOptions & LabelOptions) => {
    const name = parseOption("NAME", given, snapshotName);
    const fields = { name, volumes: volumesOption(options), labels: labelsIn(options) };
    await askAndPrint(options, "POST /v1/snapshots", fields, snapshotText);
  });

  withClusterOptions(
    withLabelFilter(snapshot.command("list"))
      .description("List snapshots, schedules and journals")
      .option("--volume <VOLUME>", "only those of this volume")
      .option("--schedules", "only the schedules")
      .option("--journals", "only the journals"),
  ).action(list);

  withClusterOptions(
    snapshot
      .command("show <NAME>")
      .description("Show a snapshot")
      .option("--volume <VOLUME>", "needed if several volumes have a snapshot of that name")
      .option("--digest", "compute the digest that its backups have; this reads all its data"),
  ).action(async (given: string, options: ChoiceOptions & { digest?: boolean }) => {
    const choice = choiceOf(given, options);
    if (options.digest !== true) {
      return askAndPrint(options, "GET /v1/snapshots/{name}", choice, snapshotText);
    }
    const started = await ask(options, "POST /v1/snapshots/{name}/digests", choice);
    await waitForResult(options, started);
  });

  addSnapshotDelete(snapshot);

  withClusterOptions(
    snapshot
      .command("lock <NAME>")
      .description("Protect a snapshot from deletion, by anybody, until a given time")
      .option("--until <TIME>", 'as in "2027-02-01", or 30d for in thirty days (required)')
      .option("--volume <VOLUME>", "needed if several volumes have a snapshot of that name"),
  )
    .addHelpText("after", "\nA lock can be made longer, and never shorter.")
    .action(async (given: string, options: ChoiceOptions & { until?: string }) => {
      const choice = choiceOf(given, options);
      const until = timeOf(parseOption("--until", options.until, futureTimeSchema));
      await askAndPrint(
        options,
        "POST /v1/snapshots/{name}/lock",
        { ...choice, until },
        snapshotText,
      );
    });

  withClusterOptions(
    withCalendarOptions(withSelectorOptions(snapshot.command("schedule")))
      .description("Take snapshots of volumes on a schedule, and expire old ones")
      .option("--volume <VOLUME...>", "volumes, which are in one snapshot together")
      .option("--keep <RULE>", "retention, as in hourly=48,daily=14 (required unless --off)")
      .option("--off", "remove the schedule; its snapshots stay")
      .option("--now", "delete what RULE does not keep at once, and not after a day"),
  ).action(async (options: ScheduleOptions) => {
    const { volume: names = [] } = options;
    const selection = selectionIn(names, options);
    if ((options.off === true) === (options.keep !== undefined)) {
      throw new UsageError("give either --keep, as in --keep hourly=48,daily=14, or --off");
    }
    const keep = parseOptional("--keep", options.keep, keepSchema) ?? undefined;
    const fields = { ...selection, ...calendarIn(options), keep, now: options.now };
    const schedules = await ask(options, "POST /v1/schedules", fields);
    print(options, schedules, () => schedulesText(schedules.items));
    noteSelections(schedules.items, names, options);
  });
}

async function list(
  options: ChoiceOptions & { schedules?: true; journals?: true; label?: string },
) {
  const filter = { volume: parseOptional("--volume", options.volume, volumeName) ?? undefined };
  if (options.schedules) {
    return askAndPrint(options, "GET /v1/schedules", filter, ({ items }) => schedulesText(items));
  }
  if (options.journals) {
    return askAndPrint(options, "GET /v1/journals", filter, ({ items }) => journalsText(items));
  }
  const [snapshots, schedules, journals] = await Promise.all([
    ask(options, "GET /v1/snapshots", { ...filter, label: labelFilterIn(options) }),
    ask(options, "GET /v1/schedules", filter),
    ask(options, "GET /v1/journals", filter),
  ]);
  print(options, snapshots, () => {
    const parts = [snapshotsText(snapshots.items)];
    if (schedules.items.length > 0) parts.push(schedulesText(schedules.items));
    if (journals.items.length > 0) parts.push(journalsText(journals.items));
    return parts.join("\n\n");
  });
}

function volumesOption({ volume = [] }: VolumesOptions): string[] {
  if (volume.length === 0) throw new UsageError("--volume is missing: name at least one volume");
  return volume.map((name) => parseOption("--volume", name, volumeName));
}

function choiceOf(given: string, options: ChoiceOptions) {
  const name = parseOption("NAME", given, snapshotName);
  return { name, volume: parseOptional("--volume", options.volume, volumeName) ?? undefined };
}

function snapshotText(snapshot: Snapshot): string {
  return [snapshotsText([snapshot]), labelsText(snapshot)].filter(Boolean).join("\n\n");
}

function snapshotsText(snapshots: readonly Snapshot[]): string {
  if (snapshots.length === 0) return "no snapshots";
  const rows = snapshots.map(({ name, volumes, takenAt, onlyBytes, lockedUntil }) => [
    name,
    volumes.join(", "),
    exactTimeText(takenAt),
    onlyBytes === undefined ? "-" : sizeText(onlyBytes),
    lockedUntil === undefined ? "" : timeText(lockedUntil),
  ]);
  const heads = ["snapshot", "volumes", "taken", "deleting frees", "locked until"];
  const listed = resourceTable(heads, rows, snapshots);
  const gone = snapshots.flatMap(({ members }) => members.filter(({ destroyed }) => destroyed));
  const uuids = [...new Map(gone.map(({ name, uuid }) => [uuid, [name, uuid]])).values()];
  return gone.length === 0 ? listed : `${listed}\n\n${table(["destroyed volume", "uuid"], uuids)}`;
}

export function schedulesText(schedules: readonly Schedule[], titleOf = selectionText): string {
  if (schedules.length === 0) return "no schedules";
  const rows = schedules.map(({ keep, newestAt, ...selection }) => [
    titleOf(selection),
    ...timingCells(selection, schedulePeriods.find((period) => keep[period])!),
    keepText(keep),
    newestAt === undefined ? "none yet" : timeText(newestAt),
  ]);
  return resourceTable(
    ["scheduled volumes", "runs", "next run", "keeps", "newest snapshot"],
    rows,
    schedules,
  );
}

export function journalsText(journals: readonly Journal[]): string {
  if (journals.length === 0) return "no journals";
  const rows = journals.map((journal) => [
    journal.volume,
    journal.windowSeconds === 0 ? "off" : exactDurationText(1000 * journal.windowSeconds),
    exactDurationText(1000 * journal.everySeconds),
    exactTimeText(journal.oldestAt),
    exactTimeText(journal.newestAt),
    journal.onlyBytes === undefined ? "-" : sizeText(journal.onlyBytes),
  ]);
  const heads = [
    "journal of volume",
    "window",
    "recovery point every",
    "oldest",
    "newest",
    "takes",
  ];
  const graces = journals
    .filter(({ graceEndsAt }) => graceEndsAt !== undefined)
    .map(
      ({ volume, graceEndsAt }) =>
        `volume ${volume} keeps its former window until ${timeText(graceEndsAt!)}; --now ends that`,
    );
  return [resourceTable(heads, rows, journals), ...graces].join("\n");
}
