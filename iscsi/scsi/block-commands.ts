import { firstDifference } from "../../brick/memory/parts.ts";
import { nextTurn } from "../../brick/platform/pause.ts";
import { stepBytesMax, transferBytesMax } from "../wire/limits.ts";
import { type BlockRange, blockBytes, blockRange } from "./cdb.ts";
import {
  dataResult,
  faultResult,
  good,
  refused,
  type ScsiCommand,
  type ScsiResult,
  withStatus,
} from "./command.ts";
import { isWriteProtected, type LogicalUnit, unitBlocks } from "./logical-unit.ts";
import { invalidFieldInCdb, miscompare, type Sense, scsiStatus, sense } from "./sense.ts";

/** READ, WRITE, VERIFY, WRITE AND VERIFY, PRE-FETCH, SYNCHRONIZE CACHE (SBC-4 §5). */

const transferBlocksMax = transferBytesMax / blockBytes;
/** RDPROTECT, WRPROTECT, VRPROTECT: bits 7-5 of byte 1, in all but the 6-byte commands. */
const protectMask = 0xe0;

/** Even an empty range must begin within the unit (SBC-4 §4.5). */
export function pastEnd(unit: LogicalUnit, range: BlockRange): boolean {
  return range.lba >= unitBlocks(unit) || range.lba + range.blocks > unitBlocks(unit);
}

const unlimited: LengthLimit = { blocksMax: Number.POSITIVE_INFINITY, lengthByte: 0 };

/** A command's maximum length in blocks, and the CDB offset to report if it is exceeded. */
interface LengthLimit {
  readonly blocksMax: number;
  readonly lengthByte: number;
}

/** Validates a command that transfers `range`. Returns the sense data, or null if valid. */
function rangeSense(
  unit: LogicalUnit,
  cdb: Buffer,
  range: BlockRange,
  limit: LengthLimit,
): Sense | null {
  // There is no protection information, so the protect field must be zero (SBC-4 §4.22).
  if (cdb[0]! >= 0x20 && (cdb[1]! & protectMask) !== 0) return invalidFieldInCdb(1, 7);
  if (pastEnd(unit, range)) return sense.lbaOutOfRange;
  // SBC-4 §6.6.4: VPD page B0 announces this limit.
  return range.blocks > limit.blocksMax ? invalidFieldInCdb(limit.lengthByte) : null;
}

export function writeRangeSense(
  unit: LogicalUnit,
  cdb: Buffer,
  range: BlockRange,
  limit: LengthLimit,
): Sense | null {
  return isWriteProtected(unit) ? sense.writeProtected : rangeSense(unit, cdb, range, limit);
}

/** The transfer limit for each opcode group (the opcode's upper three bits). */
const transferLimits: readonly LengthLimit[] = [4, 7, 7, 0, 10, 6, 0, 0].map((lengthByte) => {
  return { blocksMax: transferBlocksMax, lengthByte };
});

function transferLimit(cdb: Buffer): LengthLimit {
  return transferLimits[cdb[0]! >>> 5]!;
}

export function writeSense(unit: LogicalUnit, cdb: Buffer): Sense | null {
  return writeRangeSense(unit, cdb, blockRange(cdb), transferLimit(cdb));
}

export function read(command: ScsiCommand): ScsiResult | Promise<ScsiResult> {
  const { unit, cdb } = command;
  const range = blockRange(cdb);
  const wrong = rangeSense(unit, cdb, range, transferLimit(cdb));
  if (wrong !== null) return refused(wrong);
  const { lba, blocks } = range;
  if (blocks === 0) return good;
  const lengthBytes = blocks * blockBytes;
  // The portal has reserved memory only for what the initiator expects. The rest is the residual.
  const expectedBlocks = Math.max(1, Math.ceil(command.expectedBytes / blockBytes));
  const readBytes = Math.min(blocks, expectedBlocks) * blockBytes;
  return unit.volume.read(lba * blockBytes, readBytes, command.volumeTask).then((reply) => {
    if (!reply.ok) return faultResult(reply.fault);
    return dataResult(reply.buffers, lengthBytes, reply.release);
  });
}

export function writeDataBytes(unit: LogicalUnit, cdb: Buffer): number {
  const range = blockRange(cdb);
  const wrong = writeRangeSense(unit, cdb, range, transferLimit(cdb));
  return wrong === null ? range.blocks * blockBytes : 0;
}

export function write(command: ScsiCommand): ScsiResult | Promise<ScsiResult> {
  // The volume releases the receive buffers once the data are written.
  command.volumeTask.memory = command.dataOutMemory;
  return writeData(command);
}

function writeData(command: ScsiCommand): ScsiResult | Promise<ScsiResult> {
  const { unit, cdb } = command;
  const range = blockRange(cdb);
  const wrong = writeRangeSense(unit, cdb, range, transferLimit(cdb));
  if (wrong !== null) return refused(wrong);
  const { lba, blocks } = range;
  // RFC 7143 §11.4.5.1: if the initiator announced less data than the CDB asks for, that much is
  // written and the response has a residual. A part of a block cannot be written.
  if (command.dataOutBytes % blockBytes !== 0) return refused(sense.invalidInformationUnit);
  if (blocks === 0 || command.dataOutBytes === 0) return good;
  return unit.volume
    .write(lba * blockBytes, command.dataOut, command.volumeTask)
    .then((reply) => (reply.ok ? good : faultResult(reply.fault)));
}

/** Refuses a command that got less data than it needs. */
export function shortDataResult(command: ScsiCommand, wantedBytes: number): ScsiResult | null {
  return command.dataOutBytes < wantedBytes ? refused(sense.invalidInformationUnit) : null;
}

/** VERIFY's BYTCHK. 0: only read. 1: compare with Data-Out. 3: compare each block with one sent. */
function byteCheck(cdb: Buffer): number {
  return (cdb[1]! >>> 1) & 3;
}

function verifySense(unit: LogicalUnit, cdb: Buffer): Sense | null {
  if (byteCheck(cdb) === 2) return invalidFieldInCdb(1, 2);
  // The length is limited only if the initiator sends the data to compare (BYTCHK 1).
  const limit = byteCheck(cdb) === 1 ? transferLimit(cdb) : unlimited;
  return rangeSense(unit, cdb, blockRange(cdb), limit);
}

export function verifyDataBytes(unit: LogicalUnit, cdb: Buffer): number {
  const { blocks } = blockRange(cdb);
  if (verifySense(unit, cdb) !== null || blocks === 0) return 0;
  return [0, blocks * blockBytes, 0, blockBytes][byteCheck(cdb)]!;
}

export async function verify(command: ScsiCommand): Promise<ScsiResult> {
  const { unit, cdb } = command;
  const wrong = verifySense(unit, cdb);
  if (wrong !== null) return refused(wrong);
  const short = shortDataResult(command, verifyDataBytes(unit, cdb));
  if (short !== null) return short;
  const data = byteCheck(cdb) === 0 ? null : Buffer.concat(command.dataOut);
  return compareRange(command, blockRange(cdb), data);
}

export function writeAndVerifyDataBytes(unit: LogicalUnit, cdb: Buffer): number {
  return byteCheck(cdb) > 1 ? 0 : writeDataBytes(unit, cdb);
}

export async function writeAndVerify(command: ScsiCommand): Promise<ScsiResult> {
  const { cdb } = command;
  if (byteCheck(cdb) > 1) return refused(invalidFieldInCdb(1, 2));
  const written = await writeData(command);
  if (written.status !== scsiStatus.good) return written;
  const data = byteCheck(cdb) === 0 ? null : Buffer.concat(command.dataOut);
  const range = { lba: blockRange(cdb).lba, blocks: command.dataOutBytes / blockBytes };
  return compareRange(command, range, data);
}

/** Reads a range in steps and compares it with `data`, repeated to the length of the range. */
async function compareRange(
  { unit: { volume }, volumeTask: task, clock }: ScsiCommand,
  range: BlockRange,
  data: Buffer | null,
): Promise<ScsiResult> {
  const totalBytes = range.blocks * blockBytes;
  for (let done = 0; done < totalBytes;) {
    const lengthBytes = Math.min(stepBytesMax, totalBytes - done);
    const reply = await volume.read(range.lba * blockBytes + done, lengthBytes, task);
    if (!reply.ok) return faultResult(reply.fault);
    if (task.cancelled) return withStatus(scsiStatus.taskAborted);
    if (data !== null) {
      const difference = firstDifference(reply.buffers, data, done);
      if (difference !== null) return refused(miscompare(done + difference));
    }
    done += lengthBytes;
    // Cached and empty ranges need no I/O, and the range may be terabytes long.
    await nextTurn(clock);
  }
  return good;
}

/**
 * PRE-FETCH and SYNCHRONIZE CACHE only validate their range. PRE-FETCH is a hint, so nothing is
 * read. Writes are durable before they are answered, so there is nothing to synchronize.
 */
export function validateRange(command: ScsiCommand): ScsiResult {
  const wrong = pastEnd(command.unit, blockRange(command.cdb));
  return wrong ? refused(sense.lbaOutOfRange) : good;
}
