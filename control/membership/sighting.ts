import { z } from "zod";
import { descendsFrom, type Lineage } from "../../brick/store/lineage.ts";
import { decodeJson } from "./keepalive.ts";

/** The reports that bricks exchange about their stores, and their evaluation (lineage-guard.ts). */

const counter = z.int().min(0);
const address = z.string().max(255);

/** The state of a brick's process at one point in time, while it held a lease. */
export const sighting = z.object({
  address,
  boot: counter,
  /** `start` and `progress` together identify the state of its store (lineage.ts). */
  start: z.string().max(16),
  progress: counter,
  /** Counts reports, in memory only. It goes backwards if a memory snapshot is resumed. */
  beat: counter,
  /** Its Raft term. */
  term: counter,
});
export type Sighting = z.infer<typeof sighting>;

const report = z.object({
  /** The sender's own state; null while it has no lease or has not yet checked the receiver. */
  own: sighting.nullable(),
  /** The sender's last sighting of the receiver; null if it has none. */
  seen: sighting.nullable(),
  /** The age of `seen`; null if it dates from before the sender's start. */
  seenAgoMs: z.number().nullable(),
  /** Set if the sender is a clone of its brick, running at this address, and is stopping. */
  refusedAt: address.optional(),
});
export type LineageReport = z.infer<typeof report>;

export function encodeReport(value: LineageReport): Buffer {
  return Buffer.from(JSON.stringify(value));
}

export function decodeReport(bytes: Buffer): LineageReport | null {
  return decodeJson(bytes, report);
}

/** A brick that was seen this recently may still run and hold its lease. */
export const aliveMs = 3000;

/**
 * Judges the receiving process by a report. `elsewhere`: its brick was just seen at another
 * address. `older`: its brick was seen in a later state than this process has.
 */
export function judge(
  own: { readonly lineage: Lineage; readonly address: string; readonly beat: number },
  { seen, seenAgoMs }: LineageReport,
): "sound" | "elsewhere" | "older" {
  if (seen === null) return "sound";
  const isThisStart = seen.start === own.lineage.starts.at(-1)?.id;
  if (isThisStart && seen.beat > own.beat) return "older";
  if (seen.address !== own.address && (seenAgoMs ?? aliveMs) < aliveMs) return "elsewhere";
  return descendsFrom(own.lineage, seen) ? "sound" : "older";
}

/** Whether a sighting is newer than the known one. Reports may arrive out of order. */
export function isNewer(seen: Sighting, known: Sighting | undefined): boolean {
  if (known === undefined || seen.progress > known.progress) return true;
  return seen.progress === known.progress && seen.beat > known.beat;
}
