import { exactSizeText, sizeText } from "../../../brick/metrics/size-text.ts";
import type { StoreFault } from "../../../brick/rescue/stopped-store.ts";
import type { Loss } from "../../../brick/rescue/stopped-volume.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { bricksText, capital, counted, isAre } from "../../../control/state/counted-text.ts";
import { timeText } from "../command-line/health-text.ts";
import { table } from "../command-line/table.ts";
import type { MissingRange } from "./rescue-walk.ts";
import type { Freshness } from "./stopped-bricks.ts";

/** The reports that `endisk rescue` prints. */

/** Bounds on a wall-clock time, in ms since 1970. 0 means unknown. */
export interface TimeRange {
  /** The lower bound, from the brick's own records. */
  readonly fromMs: number;
  /** The upper bound, from file modification times. Copying the files may have made it later. */
  readonly toMs: number;
}

export interface FolderSummary {
  /** The brick's number, or 0 if unknown. */
  readonly brick: number;
  readonly folder: string;
  /** When the brick last wrote. */
  readonly written: TimeRange;
  readonly faults: readonly StoreFault[];
  /** Whether the brick's copy of the cluster state is intact. */
  readonly isStateWhole: boolean;
  /** Why the store cannot be read at all, or "" if it can. */
  readonly refusal: string;
}

export interface VolumeFindings {
  readonly name: string;
  readonly uuid: string;
  readonly sizeBytes: number;
  /** A deleted volume that could still have been restored. */
  readonly isDeleted: boolean;
  readonly isEncrypted: boolean;
  /** True if the cluster state lacks the volume, and it was found only in the address map. */
  readonly isLost: boolean;
  /** The volume's snapshots, newest first. */
  readonly snapshots: readonly { readonly name: string; readonly id: string; takenMs: number }[];
  readonly dataBytes: number;
  readonly missing: readonly MissingRange[];
  readonly freshness: Freshness;
}

const rangesShownMax = 20;
const snapshotsShownMax = 20;

export function foldersText(folders: readonly FolderSummary[]): string {
  const rows = folders.map(({ brick, folder, written, faults, isStateWhole, refusal }) => {
    const known = faults.map(faultText);
    if (!isStateWhole) known.push("its cluster state is damaged");
    const condition = refusal || known.join("; ") || "sound";
    return [brick === 0 ? "?" : String(brick), folder, rangeText(written), condition];
  });
  return table(["brick", "folder", "last written", "condition"], rows);
}

function faultText(fault: StoreFault): string {
  switch (fault.code) {
    case "superblocks_damaged":
      return "its superblocks are damaged";
    case "index_lost":
      return "its index is lost";
    case "index_damaged":
      return "its index is damaged in part";
    case "index_outdated":
      return "its index is too old";
    case "log_damaged":
      return `its log is damaged in ${counted(fault.ranges, "place")}`;
    case "segments_missing":
      return `${counted(fault.count, "file")} of its log ${isAre(fault.count)} missing`;
    case "log_cut":
      return "its last write was cut off";
  }
}

/** The warning that the cluster state may be older than the data. `fault` is the reason. */
export function stateFaultText(fault: string): string {
  const what = `The cluster state is incomplete: ${fault}.`;
  const therefore = "There may be more volumes than it knows, and these may have changed since.";
  return `${what} ${therefore}`;
}

export const unreadText = "The data have not been read yet: only --to finds damage in them.";

export const lostVolumesText =
  "The names and sizes of volumes called branch-N are lost. These end with their last data, and " +
  "a clone among them has only what was written to it.";

export function volumesText(volumes: readonly VolumeFindings[]): string {
  if (volumes.length === 0) return "No volume was found.";
  const rows = volumes.map((volume) => {
    const { name, uuid, sizeBytes, isDeleted, isEncrypted, dataBytes, missing } = volume;
    const missingBytes = bytesOf(missing);
    const isWhole = isAllThere(volume);
    return [
      isDeleted ? `${name} (deleted)` : name,
      exactSizeText(sizeBytes),
      sizeText(dataBytes),
      missingBytes > 0 ? sizeText(missingBytes) : isWhole ? "nothing" : "see below",
      isEncrypted ? "yes" : "no",
      uuid,
    ];
  });
  const known = volumes.filter(({ snapshots }) => snapshots.length > 0);
  return [
    table(["volume", "size", "data here", "missing", "encrypted", "uuid"], rows),
    ...known.map(snapshotsText),
  ].join("\n\n");
}

function snapshotsText({ name, snapshots }: VolumeFindings): string {
  const shown = snapshots.slice(0, snapshotsShownMax);
  const rows = shown.map((snapshot) => [snapshot.name, timeText(snapshot.takenMs)]);
  const more = snapshots.length - shown.length;
  const rest = more > 0 ? [`... and ${more} older ones; --json lists them all.`] : [];
  return [table([`snapshot of ${name}`, "taken"], rows), ...rest].join("\n");
}

/** True unless some data is known to be missing or stale. */
export function isAllThere({ missing, freshness }: VolumeFindings): boolean {
  return missing.length === 0 && freshness.code !== "incomplete";
}

/** What is missing of a volume, and how recent the rest is. */
export function findingsText(volume: VolumeFindings, written: TimeRange): string {
  const { missing } = volume;
  if (isUnknown(volume)) return unknownText([volume]);
  const fresh = freshnessText(volume, written);
  if (missing.length === 0 && !isAllThere(volume)) return fresh;
  return `${missingText(missing)}\n${fresh}`;
}

/** Whether the folders hold nothing of the volume, not even its address map. */
function isUnknown({ sizeBytes, dataBytes, missing }: VolumeFindings): boolean {
  return dataBytes === 0 && bytesOf(missing) >= sizeBytes;
}

function unknownText(volumes: readonly VolumeFindings[]): string {
  const names = volumes.map(({ name }) => name).join(", ");
  return `These folders know nothing about ${names}.${placesText(volumes[0]!.freshness)}`;
}

function missingText(missing: readonly MissingRange[]): string {
  if (missing.length === 0) return "Nothing is missing.";
  const rows = missing
    .slice(0, rangesShownMax)
    .map(({ offsetBytes, lengthBytes, loss }) => [offsetBytes, lengthBytes, reasonText(loss)]);
  const more = missing.length - rows.length;
  return [
    `Missing: ${sizeText(bytesOf(missing))} in ${counted(missing.length, "place")}.`,
    table(["first byte", "bytes", "why"], rows),
    ...(more > 0 ? [`... and ${more} more; --json lists them all.`] : []),
  ].join("\n");
}

function reasonText(loss: Loss): string {
  return loss === "chunk"
    ? "the data are in none of these folders"
    : "nobody knows whether anything was written there";
}

/** How recent the data are, and which bricks could have newer ones. */
function freshnessText({ freshness, missing }: VolumeFindings, written: TimeRange): string {
  const until = written.toMs === 0 ? "" : ` These bricks wrote last: ${rangeText(written)}.`;
  switch (freshness.code) {
    case "newest":
      if (missing.length > 0)
        return "Only the parts that are not missing are up to date. The folder of another brick may have the rest.";
      return "Every write that was acknowledged before these bricks stopped is included.";
    case "may_be_older": {
      const { absent } = freshness;
      const others = `${bricksText(absent)} ${isAre(absent.length)} not here`;
      const newer = absent.length === 1 ? "it ran longer, it has" : "they ran longer, they have";
      return `${capital(others)}. If ${newer} newer data.${until}`;
    }
    case "incomplete":
      // A brick may have run long after its replica fell behind, so its last write dates nothing.
      return `${lossText(freshness)}${placesText(freshness)}${freshness.isOutdated ? "" : until}`;
  }
}

function rangeText({ fromMs, toMs }: TimeRange): string {
  const [from, to] = [timeText(fromMs), timeText(toMs)];
  if (fromMs === 0 && toMs > 0) return `before ${to}`;
  return from === to ? to : `${from} or later, before ${to}`;
}

/** Describes how much of the data may be stale. */
function lossText({ changes, isOutdated }: Freshness & { code: "incomplete" }): string {
  if (isOutdated) return "There may be newer data than these, so any part may be old.";
  if (changes === 0) {
    return "The last writes may be missing, so some parts may be older than others.";
  }
  const count = `${counted(changes, "change")} ${isAre(changes)} missing`;
  return `${count}, which may have written ${sizeText(changes * grainBytes)}: parts are old.`;
}

function placesText(freshness: Freshness): string {
  const absent = freshness.code === "newest" ? [] : freshness.absent;
  return absent.length === 0 ? "" : ` Try to add ${bricksText(absent)}.`;
}

/** Describes how recent the volumes are, with one sentence for all that have the same result. */
export function freshnessTexts(volumes: readonly VolumeFindings[], written: TimeRange): string[] {
  const unknown = volumes.filter(isUnknown);
  const texts = unknown.length === 0 ? [] : [unknownText(unknown)];
  const names = new Map<string, string[]>();
  for (const volume of volumes.filter((volume) => !isUnknown(volume))) {
    const text = freshnessText(volume, written);
    names.set(text, [...(names.get(text) ?? []), volume.name]);
  }
  if (names.size === 1 && unknown.length === 0) return [...names.keys()];
  return [...texts, ...[...names].map(([text, known]) => `${known.join(", ")}: ${text}`)];
}

function bytesOf(missing: readonly MissingRange[]): number {
  return missing.reduce((sum, { lengthBytes }) => sum + lengthBytes, 0);
}
