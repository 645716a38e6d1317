import { chunkKeyBytes } from "../../chunk/key.ts";
import type { RecordLocation } from "../../log/log.ts";
import { slotBytes } from "../../log/slot-table.ts";

/**
 * The body of the log record that names the chunks of neighbouring slots, big-endian:
 *
 *   segment[4], segment epoch[4], offset of the first slot[4], then one key[32] for each slot
 */
const headBytes = 12;

export interface SlotChunk {
  readonly key: Buffer;
  readonly location: RecordLocation;
}

export function encodeSlotRecord(first: RecordLocation, keys: readonly Buffer[]): Buffer {
  const head = Buffer.allocUnsafe(headBytes);
  head.writeUInt32BE(first.segment, 0);
  head.writeUInt32BE(first.epoch, 4);
  head.writeUInt32BE(first.offsetBytes, 8);
  return Buffer.concat([head, ...keys]);
}

/** The keys are copied, so that they do not keep the memory of `body`. */
export function decodeSlotRecord(body: Buffer): SlotChunk[] {
  const chunks: SlotChunk[] = [];
  for (let at = headBytes; at + chunkKeyBytes <= body.length; at += chunkKeyBytes) {
    const location = {
      segment: body.readUInt32BE(0),
      epoch: body.readUInt32BE(4),
      offsetBytes: body.readUInt32BE(8) + chunks.length * slotBytes,
      lengthBytes: slotBytes,
    };
    chunks.push({ key: Buffer.from(body.subarray(at, at + chunkKeyBytes)), location });
  }
  return chunks;
}
