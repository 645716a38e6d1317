import { assert } from "../../brick/assert.ts";
import { giveBack, LentMemory } from "../../brick/memory/lent-memory.ts";
import { type Sense, sense } from "../scsi/sense.ts";
import { chunkShareMax, gatherBytes } from "../wire/limits.ts";
import { dataOut, noTag, readyToTransfer } from "../wire/pdu.ts";
import type { Pdu } from "../wire/pdu-stream.ts";
import { nextTransferTag } from "./outgoing-pdus.ts";
import type { ScsiTask } from "./session-state.ts";

/** Collects a command's write data: R2Ts request it, Data-Out delivers it (RFC 7143 §4.2.5). */

/** How much Data-Out the command will get. */
function collectedBytes(task: ScsiTask): number {
  return Math.min(task.wantedBytes, task.expectedBytes);
}

/** Takes data that came in the command PDU itself. Returns why the task must fail, or null. */
export function acceptImmediateData(task: ScsiTask, pdu: Pdu): Sense | null {
  if (pdu.dataLength === 0) return null;
  const { parameters } = task.session;
  if (!parameters.immediateData || !task.writes) return sense.unexpectedUnsolicitedData;
  return acceptData(task, pdu, Math.min(parameters.firstBurstBytes, task.expectedBytes));
}

/** Takes a Data-Out PDU. Returns why the task must fail, or null. */
export function acceptDataOut(task: ScsiTask, pdu: Pdu): Sense | null {
  const fields = dataOut.fields;
  const { parameters } = task.session;
  const tag = fields.targetTransferTag.get(pdu.bhs);
  const final = fields.final.get(pdu.bhs);
  // Data must arrive in order, as negotiated (§13.18, §13.19). DataSN restarts in each sequence.
  if (fields.bufferOffset.get(pdu.bhs) !== task.receivedBytes) return sense.incorrectAmountOfData;
  if (fields.dataSn.get(pdu.bhs) !== task.dataSn) return sense.incorrectAmountOfData;
  task.dataSn = final ? 0 : task.dataSn + 1;
  if (tag === noTag) {
    if (!task.unsolicited) return sense.unexpectedUnsolicitedData;
    if (final) task.unsolicited = false;
    return acceptData(task, pdu, Math.min(parameters.firstBurstBytes, task.expectedBytes));
  }
  const r2t = task.r2ts[0];
  if (r2t === undefined || r2t.tag !== tag || task.unsolicited) return sense.incorrectAmountOfData;
  const wrong = acceptData(task, pdu, r2t.endOffset);
  if (wrong !== null) return wrong;
  // §11.7.1: the Final bit must be set exactly when all data that the R2T requested have arrived.
  if (final !== (task.receivedBytes === r2t.endOffset)) return sense.incorrectAmountOfData;
  if (final) task.r2ts.shift();
  return null;
}

function acceptData(task: ScsiTask, pdu: Pdu, endOffsetMax: number): Sense | null {
  if (task.receivedBytes + pdu.dataLength > endOffsetMax) return sense.incorrectAmountOfData;
  task.receivedBytes += pdu.dataLength;
  if (pdu.lent) {
    task.dataOutMemory ??= new LentMemory();
    const data = pdu.data[0]!;
    task.dataOutMemory.add(() => giveBack(data));
  }
  for (const slice of pdu.data) {
    const missingBytes = missingBytesOf(task);
    if (missingBytes <= 0) break;
    keepData(
      task,
      slice.length <= missingBytes ? slice : slice.subarray(0, missingBytes),
      missingBytes,
    );
  }
  return null;
}

/**
 * Keeps received bytes in place, unless they would pin a much larger receive buffer: then they are
 * copied. `missingBytes` is the length still to be collected, including this slice.
 */
function keepData(task: ScsiTask, slice: Buffer, missingBytes: number): void {
  assert(slice.length <= missingBytes, "a command gets no more data than it has asked for");
  task.dataOutBytes += slice.length;
  if (slice.length * chunkShareMax >= slice.buffer.byteLength) {
    task.dataOut.push(slice);
    task.gatherBuffer = null;
    return;
  }
  for (let at = 0; at < slice.length;) {
    if (
      task.gatherBuffer === null ||
      task.gatherBuffer.length === task.gatherBuffer.buffer.length
    ) {
      const buffer = Buffer.allocUnsafeSlow(Math.min(gatherBytes, missingBytes - at));
      task.gatherBuffer = { buffer, length: 0 };
      task.dataOut.push(buffer);
    }
    const { gatherBuffer: gathered } = task;
    const copied = slice.copy(gathered.buffer, gathered.length, at);
    gathered.length += copied;
    at += copied;
    task.dataOut[task.dataOut.length - 1] = gathered.buffer.subarray(0, gathered.length);
  }
}

export function missingBytesOf(task: ScsiTask): number {
  return collectedBytes(task) - task.dataOutBytes;
}

export function hasAllData(task: ScsiTask): boolean {
  return !task.unsolicited && task.dataOutBytes === collectedBytes(task);
}

/** Asks for the missing data, as far as MaxOutstandingR2T and MaxBurstLength allow. */
export function sendR2ts(task: ScsiTask): void {
  if (task.unsolicited) return;
  const { session } = task;
  const { outstandingR2tMax, maxBurstBytes } = session.parameters;
  const endOffset = collectedBytes(task);
  if (task.r2tOffset < task.receivedBytes) task.r2tOffset = task.receivedBytes;
  while (task.r2ts.length < outstandingR2tMax && task.r2tOffset < endOffset) {
    const desiredLength = Math.min(maxBurstBytes, endOffset - task.r2tOffset);
    const tag = nextTransferTag(session);
    session.connection.outbox.queuePdu(readyToTransfer, {
      initiatorTaskTag: task.tag,
      lunHigh: task.lunHigh,
      lunLow: task.lunLow,
      targetTransferTag: tag,
      // §11.8.1: an R2T carries the next StatSN and does not use it up.
      statSn: session.connection.statSn,
      expCmdSn: session.expCmdSn,
      maxCmdSn: session.maxCmdSn,
      r2tSn: task.r2tSn,
      bufferOffset: task.r2tOffset,
      desiredLength,
    });
    task.r2tSn += 1;
    task.r2tOffset += desiredLength;
    task.r2ts.push({ tag, endOffset: task.r2tOffset });
  }
}
