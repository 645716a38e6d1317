import { readUint64, writeUint64 } from "../../brick/memory/uint64.ts";
import type { AllocationRun, VolumeDone, VolumeTask } from "../../brick/volume/volume.ts";
import {
  allocationBytesMax,
  allocationRunsMax,
  loneRunBytesMax,
  stepBytesMax,
  unmapBlocksMax,
  unmapDescriptorsMax,
  writeSameBlocksMax,
} from "../wire/limits.ts";
import { pastEnd, shortDataResult } from "./block-commands.ts";
import { type BlockRange, blockBytes, blockRange } from "./cdb.ts";
import {
  faultResult,
  good,
  parameterData,
  refused,
  type ScsiCommand,
  type ScsiResult,
  withStatus,
} from "./command.ts";
import { isWriteProtected, type LogicalUnit, unitBlocks } from "./logical-unit.ts";
import { invalidFieldInCdb, type Sense, scsiStatus, sense } from "./sense.ts";

/** UNMAP, WRITE SAME, GET LBA STATUS (SBC-4 §5.35, §5.52, §5.6). */

const anchorMask = 0x10;
const noDataOutMask = 0x01;

export function unmapDataBytes(_unit: LogicalUnit, cdb: Buffer): number {
  return (cdb[1]! & 1) === 0 ? cdb.readUInt16BE(7) : 0;
}

export async function unmap(command: ScsiCommand): Promise<ScsiResult> {
  const { unit, cdb, volumeTask: task } = command;
  // Refuse the ANCHOR bit, because anchored blocks are not supported.
  if ((cdb[1]! & 1) !== 0) return refused(invalidFieldInCdb(1, 0));
  const listBytes = cdb.readUInt16BE(7);
  if (listBytes === 0) return good;
  if (listBytes < 8) return refused(sense.parameterListLength);
  const short = shortDataResult(command, listBytes);
  if (short !== null) return short;
  if (isWriteProtected(unit)) return refused(sense.writeProtected);
  const list = decodeUnmapList(Buffer.concat(command.dataOut), unit);
  if (!list.ok) return refused(list.sense);
  for (const { lba, blocks } of list.ranges) {
    const reply = await unit.volume.unmap(lba * blockBytes, blocks * blockBytes, task);
    if (!reply.ok) return faultResult(reply.fault);
    if (task.cancelled) return withStatus(scsiStatus.taskAborted);
  }
  return good;
}

type UnmapList = { ok: true; ranges: BlockRange[] } | { ok: false; sense: Sense };

/** Decodes UNMAP's parameter list: an 8-byte header, then 16 bytes for each range. */
function decodeUnmapList(list: Buffer, unit: LogicalUnit): UnmapList {
  const descriptorBytes = 16;
  // SBC-4 §5.35.2: an incomplete last descriptor (under 16 bytes) is ignored.
  const announced = Math.floor(list.readUInt16BE(2) / descriptorBytes);
  const present = Math.floor((list.length - 8) / descriptorBytes);
  const count = Math.min(announced, present);
  if (count > unmapDescriptorsMax) return { ok: false, sense: sense.invalidFieldInParameterList };
  const ranges: BlockRange[] = [];
  let totalBlocks = 0;
  for (let index = 0; index < count; index += 1) {
    const at = 8 + index * descriptorBytes;
    const range = { lba: readUint64(list, at), blocks: list.readUInt32BE(at + 8) };
    // SBC-4 §5.37.2: an empty range is valid, even past the end of the unit.
    if (range.blocks > 0 && pastEnd(unit, range)) return { ok: false, sense: sense.lbaOutOfRange };
    totalBlocks += range.blocks;
    addRange(ranges, range);
  }
  if (totalBlocks > unmapBlocksMax) return { ok: false, sense: sense.invalidFieldInParameterList };
  return { ok: true, ranges };
}

/** Adjacent ranges are merged, so that they become one change of the address map. */
function addRange(ranges: BlockRange[], range: BlockRange): void {
  const last = ranges.at(-1);
  if (range.blocks === 0) return;
  if (last === undefined || last.lba + last.blocks !== range.lba) ranges.push(range);
  else ranges[ranges.length - 1] = { lba: last.lba, blocks: last.blocks + range.blocks };
}

function writeSameSense(unit: LogicalUnit, cdb: Buffer): Sense | null {
  const is16 = cdb[0] === 0x93;
  const flags = cdb[1]!;
  if ((flags & 0xe0) !== 0) return invalidFieldInCdb(1, 7);
  if ((flags & anchorMask) !== 0) return invalidFieldInCdb(1, 4);
  // LBDATA and PBDATA are obsolete since SBC-3.
  if ((flags & 0x06) !== 0) return invalidFieldInCdb(1, 2);
  if (!is16 && (flags & noDataOutMask) !== 0) return invalidFieldInCdb(1, 0);
  const range = blockRange(cdb);
  // A length of 0 is invalid instead of meaning "up to the end", as VPD page B0 reports (WSNZ).
  if (range.blocks === 0) return invalidFieldInCdb(is16 ? 10 : 7);
  if (pastEnd(unit, range)) return sense.lbaOutOfRange;
  if (range.blocks > writeSameBlocksMax) return invalidFieldInCdb(is16 ? 10 : 7);
  return isWriteProtected(unit) ? sense.writeProtected : null;
}

function hasDataOut(cdb: Buffer): boolean {
  return cdb[0] === 0x41 || (cdb[1]! & noDataOutMask) === 0;
}

export function writeSameDataBytes(unit: LogicalUnit, cdb: Buffer): number {
  return writeSameSense(unit, cdb) === null && hasDataOut(cdb) ? blockBytes : 0;
}

/**
 * Blocks of zeros are unmapped even if UNMAP is not set: they read the same and need no storage.
 * Other blocks are written even if UNMAP is set: otherwise they could not be read back.
 */
export async function writeSame(command: ScsiCommand): Promise<ScsiResult> {
  const { unit, cdb, volumeTask: task } = command;
  const wrong = writeSameSense(unit, cdb);
  if (wrong !== null) return refused(wrong);
  const wantedBytes = writeSameDataBytes(unit, cdb);
  if (command.expectedBytes !== wantedBytes) return refused(sense.invalidInformationUnit);
  const range = blockRange(cdb);
  const block = hasDataOut(cdb) ? Buffer.concat(command.dataOut) : null;
  if (block === null || block.every((byte) => byte === 0)) {
    return inSteps(range, unmapBlocksMax * blockBytes, task, (offsetBytes, lengthBytes) => {
      return unit.volume.unmap(offsetBytes, lengthBytes, task);
    });
  }
  const pattern = Buffer.alloc(Math.min(stepBytesMax, range.blocks * blockBytes), block);
  return inSteps(range, pattern.length, task, (offsetBytes, lengthBytes) => {
    return unit.volume.write(offsetBytes, [pattern.subarray(0, lengthBytes)], task);
  });
}

/** Processes the range in smaller steps, stopping if one fails or the command is cancelled. */
async function inSteps(
  { lba, blocks }: BlockRange,
  stepBytes: number,
  task: VolumeTask,
  step: (offsetBytes: number, lengthBytes: number) => Promise<VolumeDone>,
): Promise<ScsiResult> {
  const totalBytes = blocks * blockBytes;
  for (let done = 0; done < totalBytes; done += stepBytes) {
    const reply = await step(lba * blockBytes + done, Math.min(stepBytes, totalBytes - done));
    if (!reply.ok) return faultResult(reply.fault);
    if (task.cancelled) return withStatus(scsiStatus.taskAborted);
  }
  return good;
}

/**
 * Reports which blocks are mapped (status 0) or deallocated (1), perhaps for only part of the
 * range. Sizes in bytes: length[4] zero[4], then lba[8] blocks[4] status[1] zero[3] per extent.
 */
export async function getLbaStatus(command: ScsiCommand): Promise<ScsiResult> {
  const { unit, cdb, volumeTask: task } = command;
  const startLba = readUint64(cdb, 2);
  const allocationLength = cdb.readUInt32BE(10);
  const endBlock = unitBlocks(unit);
  if (startLba >= endBlock) return refused(sense.lbaOutOfRange);
  const asked = Math.floor((allocationLength - lbaStatusBytes.head) / lbaStatusBytes.descriptor);
  const runsMax = Math.max(1, Math.min(allocationRunsMax, asked));
  const lengthBytes = Math.min((endBlock - startLba) * blockBytes, allocationBytesMax);
  const reply = await unit.volume.allocation(startLba * blockBytes, lengthBytes, runsMax, task);
  if (!reply.ok) return faultResult(reply.fault);
  if (task.cancelled) return withStatus(scsiStatus.taskAborted);
  // The volume has cached the whole empty range, so the next answers cost no look-up.
  const bytesMax = runsMax === 1 ? loneRunBytesMax : lengthBytes;
  const runs = reply.runs.map((run) => ({
    ...run,
    lengthBytes: Math.min(run.lengthBytes, bytesMax),
  }));
  return parameterData(encodeLbaStatus(startLba, runs), allocationLength);
}

const lbaStatusBytes = { head: 8, descriptor: 16 } as const;
function encodeLbaStatus(startLba: number, runs: readonly AllocationRun[]): Buffer {
  const { head, descriptor } = lbaStatusBytes;
  const out = Buffer.alloc(head + runs.length * descriptor);
  out.writeUInt32BE(out.length - 4, 0);
  let lba = startLba;
  runs.forEach(({ lengthBytes, mapped }, index) => {
    const at = head + index * descriptor;
    writeUint64(out, lba, at);
    out.writeUInt32BE(lengthBytes / blockBytes, at + 8);
    out[at + 12] = mapped ? 0 : 1;
    lba += lengthBytes / blockBytes;
  });
  return out;
}
