import { z } from "zod";
import { inquiryType, json, message } from "../../brick/rpc/message.ts";
import { descendsFrom, type Lineage } from "../../brick/store/lineage.ts";

/** The reports by which bricks detect a stale or duplicate copy of a brick (lineage-guard.ts). */

const counter = z.int().min(0);
const address = z.string().max(255);

/** A sighting: the state that a brick reported to a peer at one time, while it held a lease. */
export const sighting = z.object({
  address,
  boot: counter,
  /** The id of the brick's latest start. With `progress`, it identifies its on-disk state. */
  start: z.string().max(16),
  progress: counter,
  /** The number of reports sent, kept in memory. It goes backwards if a VM snapshot is resumed. */
  beat: counter,
  /** The brick's Raft term. */
  term: counter,
});
export type Sighting = z.infer<typeof sighting>;

const report = z.object({
  /** The sender's own state; null until it has a lease and the receiver's record of it matches. */
  own: sighting.nullable(),
  /** The last state that the receiver reported to the sender; null if there is none. */
  seen: sighting.nullable(),
  /** The age of `seen`; null if it dates from before the sender's start. */
  seenAgoMs: z.number().nullable(),
  /** From a sender with a lease in a large cluster: the address at which the receiver is up. */
  upAt: address.optional(),
  /** Set if the sender found that it is a duplicate of a running brick, and exits: its address. */
  refusedAt: address.optional(),
});
export type LineageReport = z.infer<typeof report>;

/** Exchanges progress counters, to detect a brick that was rolled back or cloned. */
export const lineageMessage = message({
  type: inquiryType,
  level: 1,
  request: json(report),
});

export function encodeReport(value: LineageReport): Buffer {
  return Buffer.concat(lineageMessage.request.encode(value));
}

export function decodeReport(bytes: Buffer): LineageReport | null {
  return lineageMessage.request.decode(bytes);
}

/** A brick that was seen this recently may still run and hold its lease. */
export const aliveMs = 3000;

/**
 * Compares this process with a peer's record of its brick. `elsewhere` means that the brick was
 * just seen at another address, and `older` that this process runs from an outdated copy. `unsure`
 * means that the peer has no recent sighting, but the brick still counts as up at another address.
 */
export function judge(
  own: { readonly lineage: Lineage; readonly address: string; readonly beat: number },
  { seen, seenAgoMs, upAt = own.address }: LineageReport,
): "sound" | "unsure" | "elsewhere" | "older" {
  const otherwise = upAt === own.address ? "sound" : "unsure";
  if (seen === null) return otherwise;
  const isThisStart = seen.start === own.lineage.starts.at(-1)?.id;
  if (isThisStart && seen.beat > own.beat) return "older";
  if (seen.address !== own.address && (seenAgoMs ?? aliveMs) < aliveMs) return "elsewhere";
  return descendsFrom(own.lineage, seen) ? otherwise : "older";
}

/** Whether a peer's reported state is newer than the known one. Reports may be reordered. */
export function isNewer(seen: Sighting, known: Sighting | undefined): boolean {
  if (known === undefined || seen.progress > known.progress) return true;
  return seen.progress === known.progress && seen.beat > known.beat;
}
