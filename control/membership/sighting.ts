import { z } from "zod";
import { descendsFrom, type Lineage } from "../../brick/store/lineage.ts";
import { decodeJson } from "./keepalive.ts";

/** What bricks tell each other of their stores, and what follows from it (lineage-guard.ts). */

const counter = z.int().min(0);
const address = z.string().max(255);

/** A brick's process at one moment, while it held a lease. */
export const sighting = z.object({
  address,
  boot: counter,
  /** With `progress`, the mark of its store (lineage.ts). */
  start: z.string().max(16),
  progress: counter,
  /**
   * Counts its reports. It is in memory only, so it goes back when a snapshot of that is resumed.
   */
  beat: counter,
  /** Its Raft term. */
  term: counter,
});
export type Sighting = z.infer<typeof sighting>;

const report = z.object({
  /** The sender; null while it has no lease, or the receiver has not checked it yet. */
  own: sighting.nullable(),
  /** The receiver as the sender last saw it; null: never. */
  seen: sighting.nullable(),
  /** How long ago that was; null: before the sender's start. */
  seenAgoMs: z.number().nullable(),
  /** The sender is a second copy of its brick, at this address, and stops. */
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
 * What a report says about the process that gets it. `elsewhere`: the brick has just been seen at
 * another address. `older`: it has been further than this process knows.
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

/** Reports may overtake each other. */
export function isNewer(one: Sighting, known: Sighting | undefined): boolean {
  if (known === undefined || one.progress > known.progress) return true;
  return one.progress === known.progress && one.beat > known.beat;
}
