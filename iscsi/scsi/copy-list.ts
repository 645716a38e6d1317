import { readUint64 } from "../../brick/memory/uint64.ts";
import { copyListBytesMax, copySegmentsMax, copyTargetsMax } from "../wire/limits.ts";
import { blockBytes } from "./cdb.ts";
import { copyDescriptor } from "./copy-capabilities.ts";
import { invalidFieldInParameters, type Sense, sense } from "./sense.ts";

/** The parameter list of EXTENDED COPY (LID1), decoded (SPC-4 §6.4.3-§6.4.6). */

export interface CopyList {
  readonly listId: number;
  /** What RECEIVE COPY RESULTS can query after the copy ends. Null if the copy is never tracked. */
  readonly keeps: "status" | "nothing" | null;
  readonly targets: readonly CopyTarget[];
  readonly segments: readonly CopySegment[];
}

export interface CopyTarget {
  /** NAA designator, or null if the NUL bit says that there is no device. */
  readonly naa: Buffer | null;
}

export interface CopySegment {
  readonly source: number;
  readonly destination: number;
  readonly blocks: number;
  readonly sourceLba: number;
  readonly destinationLba: number;
}

export type DecodedCopyList = { ok: true; list: CopyList } | { ok: false; sense: Sense };

const headBytes = 16;
const targetBytes = 32;
const segmentBytes = 28;
const listIdUsage = { keepStatus: 0, discard: 2, none: 3 } as const;

/**
 * Decodes the parameter list. The header's field sizes in bytes: listId[1] flags[1]
 * targets-bytes[2] zero[4] segments-bytes[4] inline-bytes[4]. The flags are STR (bit 5), LIST ID
 * USAGE (bits 4-3) and PRIORITY (bits 2-0).
 */
export function decodeCopyList(bytes: Buffer): DecodedCopyList {
  if (bytes.length < headBytes) return wrong(sense.parameterListLength);
  const targetsBytes = bytes.readUInt16BE(2);
  const segmentsBytes = bytes.readUInt32BE(8);
  const segmentsStart = headBytes + targetsBytes;
  if (targetsBytes + segmentsBytes > copyListBytesMax) return wrong(sense.parameterListLength);
  if (segmentsStart + segmentsBytes > bytes.length) return wrong(sense.parameterListLength);
  if (bytes.readUInt32BE(12) !== 0) return wrong(sense.inlineDataLengthExceeded);
  const usage = (bytes[1]! >>> 3) & 3;
  if (usage === 1) return wrong(invalidFieldInParameters(1, 4));
  // §6.4.3.2: LIST IDENTIFIER must be zero if LIST ID USAGE says that there is none.
  if (usage === listIdUsage.none && bytes[0] !== 0) return wrong(invalidFieldInParameters(0));
  const targets = decodeTargets(bytes, headBytes, segmentsStart);
  if (!Array.isArray(targets)) return wrong(targets);
  const segments = decodeSegments(bytes, segmentsStart, segmentsStart + segmentsBytes);
  if (!Array.isArray(segments)) return wrong(segments);
  const overwriting = segments.findIndex((segment, index) =>
    segments.slice(0, index + 1).some((earlier) => overwritesSource(targets, segment, earlier)),
  );
  if (overwriting >= 0) {
    return wrong(invalidFieldInParameters(segmentsStart + overwriting * segmentBytes + 20));
  }
  const keeps =
    usage === listIdUsage.none ? null : usage === listIdUsage.discard ? "nothing" : "status";
  return { ok: true, list: { listId: bytes[0]!, keeps, targets, segments } };
}

/**
 * A copy may stop halfway and be retried, so it must leave the blocks that it has read as they
 * were. Initiators read and write the data themselves if a copy is refused.
 */
function overwritesSource(
  targets: readonly CopyTarget[],
  writing: CopySegment,
  reading: CopySegment,
): boolean {
  const [to, from] = [targets[writing.destination]?.naa, targets[reading.source]?.naa];
  if (!to || !from?.equals(to)) return false;
  const { destinationLba } = writing;
  const { sourceLba } = reading;
  // A segment that copies blocks onto themselves changes nothing.
  if (writing === reading && destinationLba === sourceLba) return false;
  const endLba = Math.min(destinationLba + writing.blocks, sourceLba + reading.blocks);
  return Math.max(destinationLba, sourceLba) < endLba;
}

function wrong(condition: Sense): DecodedCopyList {
  return { ok: false, sense: condition };
}

function decodeTargets(bytes: Buffer, start: number, end: number): CopyTarget[] | Sense {
  if ((end - start) % targetBytes !== 0) return invalidFieldInParameters(2);
  if ((end - start) / targetBytes > copyTargetsMax) return sense.tooManyTargetDescriptors;
  const targets: CopyTarget[] = [];
  for (let at = start; at < end; at += targetBytes) {
    const target = decodeTarget(bytes, at);
    if ("key" in target) return target;
    targets.push(target);
  }
  return targets;
}

/**
 * Decodes a target descriptor. Field sizes in bytes: type[1]=E4 flags[1] zero[2] code-set[1]
 * designator-type[1] zero[1] length[1] designator[20] zero[1] block-length[3]. The flags are LU ID
 * TYPE (bits 7-6), NUL (bit 5) and the device type (bits 4-0).
 */
function decodeTarget(bytes: Buffer, at: number): CopyTarget | Sense {
  if (bytes[at] !== copyDescriptor.identification) return sense.unsupportedTargetDescriptor;
  const flags = bytes[at + 1]!;
  // SPC-4 §6.4.5.1: LU ID TYPE is ignored in this type of descriptor.
  if ((flags & 0x1f) !== 0) return invalidFieldInParameters(at + 1, 4);
  if ((flags & 0x20) !== 0) return { naa: null };
  // Accept only the unit's 16-byte binary NAA designator, the first one in VPD page 83.
  const isNaa = (bytes[at + 4]! & 0x0f) === 1 && (bytes[at + 5]! & 0x3f) === 3;
  if (!isNaa) return invalidFieldInParameters(at + 5, 5);
  if (bytes[at + 7] !== 16) return invalidFieldInParameters(at + 7);
  const blockLength = bytes.readUIntBE(at + 29, 3);
  if (blockLength !== blockBytes) return invalidFieldInParameters(at + 29);
  return { naa: Buffer.from(bytes.subarray(at + 8, at + 24)) };
}

function decodeSegments(bytes: Buffer, start: number, end: number): CopySegment[] | Sense {
  const segments: CopySegment[] = [];
  for (let at = start; at < end; at += segmentBytes) {
    if (segments.length === copySegmentsMax) return sense.tooManySegmentDescriptors;
    if (bytes[at] !== copyDescriptor.blockToBlock) return sense.unsupportedSegmentDescriptor;
    if (at + segmentBytes > end) return sense.parameterListLength;
    if (bytes.readUInt16BE(at + 2) !== segmentBytes - 4) return invalidFieldInParameters(at + 2);
    segments.push({
      source: bytes.readUInt16BE(at + 4),
      destination: bytes.readUInt16BE(at + 6),
      blocks: bytes.readUInt16BE(at + 10),
      sourceLba: readUint64(bytes, at + 12),
      destinationLba: readUint64(bytes, at + 20),
    });
  }
  return segments;
}
