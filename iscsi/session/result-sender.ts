import { assert } from "../../brick/assert.ts";
import type { ScsiResult } from "../scsi/command.ts";
import { senseFormat } from "../scsi/logical-unit.ts";
import { encodeSense, type Sense, scsiStatus } from "../scsi/sense.ts";
import { dataInTurnBytesMax, dataInTurnPdusMax } from "../wire/limits.ts";
import { dataIn, noTag, scsiResponse } from "../wire/pdu.ts";
import { takeStatSn } from "./outgoing-pdus.ts";
import type { ScsiTask } from "./session-state.ts";

interface Residual {
  readonly overflow: boolean;
  readonly underflow: boolean;
  readonly residualCount: number;
}

const noResidual: Residual = { overflow: false, underflow: false, residualCount: 0 };
const nothing: readonly Buffer[] = [];

/**
 * Sends the result of a command: Data-In PDUs of at most MaxRecvDataSegmentLength, with F at the
 * end of each MaxBurstLength, and the status in the last of them or after it (RFC 7143 §11.4,
 * §11.7).
 */
export class ResultSender {
  readonly #task: ScsiTask;
  readonly #result: ScsiResult;
  /** Frees the task's command window slot. Call it first, so the status has the new MaxCmdSN. */
  readonly #releaseTask: (task: ScsiTask) => void;
  readonly #residual: Residual;
  /** How much Data-In is sent. */
  readonly #dataBytes: number;
  /** §11.7.3: the last Data-In PDU carries the status if there is no sense data. */
  readonly #isCollapsed: boolean;
  #offset = 0;
  #dataSn = 0;
  #burstEnd: number;
  // The position of the next byte in the result's buffers.
  #bufferIndex = 0;
  #bufferOffset = 0;

  constructor(task: ScsiTask, result: ScsiResult, releaseTask: (task: ScsiTask) => void) {
    this.#task = task;
    this.#result = result;
    this.#releaseTask = releaseTask;
    this.#residual = residualOf(task, result);
    this.#dataBytes = task.reads ? Math.min(result.dataBytes, task.expectedBytes) : 0;
    const carriesSense = result.status !== scsiStatus.good || result.sense !== null;
    this.#isCollapsed = this.#dataBytes > 0 && !carriesSense;
    this.#burstEnd = Math.min(task.session.parameters.maxBurstBytes, this.#dataBytes);
  }

  /**
   * Sends one event-loop turn's worth of PDUs, and returns true when all have been sent. A large
   * read needs tens of thousands of PDUs if the initiator accepts only 512 bytes in each.
   */
  sendTurn(): boolean {
    if (this.#dataBytes > 0 && !this.#sendData()) return false;
    if (!this.#isCollapsed) this.#sendResponse();
    return true;
  }

  #sendData(): boolean {
    const offsetBefore = this.#offset;
    const dataSnBefore = this.#dataSn;
    while (this.#offset < this.#dataBytes) {
      if (this.#dataSn - dataSnBefore >= dataInTurnPdusMax) return false;
      if (this.#offset - offsetBefore >= dataInTurnBytesMax) return false;
      this.#sendDataIn();
    }
    const { release } = this.#result;
    if (release !== undefined) this.#task.session.connection.outbox.onSent(release);
    return true;
  }

  #sendDataIn(): void {
    const { session, tag } = this.#task;
    const { initiatorDataBytesMax, maxBurstBytes } = session.parameters;
    const bufferOffset = this.#offset;
    const length = Math.min(initiatorDataBytesMax, this.#burstEnd - bufferOffset);
    this.#offset += length;
    const final = this.#offset === this.#burstEnd;
    const hasStatus = this.#isCollapsed && this.#offset === this.#dataBytes;
    if (hasStatus) this.#releaseTask(this.#task);
    const { overflow, underflow, residualCount } = hasStatus ? this.#residual : noResidual;
    const values = {
      final,
      initiatorTaskTag: tag,
      targetTransferTag: noTag,
      statSn: hasStatus ? takeStatSn(session) : 0,
      expCmdSn: session.expCmdSn,
      maxCmdSn: session.maxCmdSn,
      dataSn: this.#dataSn,
      bufferOffset,
      hasStatus,
      overflow,
      underflow,
      residualCount,
    };
    session.connection.outbox.queuePdu(dataIn, values, this.#nextBytes(length), length);
    this.#dataSn += 1;
    if (final) this.#burstEnd = Math.min(this.#burstEnd + maxBurstBytes, this.#dataBytes);
  }

  #sendResponse(): void {
    const task = this.#task;
    const { session } = task;
    const { status, sense } = this.#result;
    const data = sense === null ? nothing : senseData(task, sense);
    this.#releaseTask(task);
    const { overflow, underflow, residualCount } = this.#residual;
    const values = {
      initiatorTaskTag: task.tag,
      statSn: takeStatSn(session),
      expCmdSn: session.expCmdSn,
      maxCmdSn: session.maxCmdSn,
      status,
      overflow,
      underflow,
      residualCount,
    };
    let dataLength = 0;
    for (const part of data) dataLength += part.length;
    session.connection.outbox.queuePdu(scsiResponse, values, data, dataLength);
  }

  /** The next bytes of the result, without copying. */
  #nextBytes(lengthBytes: number): readonly Buffer[] {
    const { data } = this.#result;
    const [whole] = data;
    if (data.length === 1 && whole!.length === lengthBytes) return data;
    const taken: Buffer[] = [];
    for (let missing = lengthBytes; missing > 0;) {
      const buffer = data[this.#bufferIndex];
      assert(buffer !== undefined, "a result holds fewer bytes than it says");
      const end = Math.min(this.#bufferOffset + missing, buffer.length);
      const isWhole = this.#bufferOffset === 0 && end === buffer.length;
      if (end > this.#bufferOffset)
        taken.push(isWhole ? buffer : buffer.subarray(this.#bufferOffset, end));
      missing -= end - this.#bufferOffset;
      this.#bufferOffset = end;
      if (end === buffer.length) {
        this.#bufferIndex += 1;
        this.#bufferOffset = 0;
      }
    }
    return taken;
  }
}

/** RFC 7143 §11.4.5: the difference between the expected and the actual transfer length. */
function residualOf(task: ScsiTask, result: ScsiResult): Residual {
  const moved = task.writes ? task.wantedBytes : result.dataBytes;
  const expected = task.reads || task.writes ? task.expectedBytes : 0;
  if (moved === expected) return noResidual;
  const overflow = moved > expected;
  return { overflow, underflow: !overflow, residualCount: Math.abs(moved - expected) };
}

/** §11.4.7.1: length[2], then the sense data. */
function senseData({ unit }: ScsiTask, sense: Sense): Buffer[] {
  const encoded = encodeSense(sense, unit === null ? "fixed" : senseFormat(unit));
  const head = Buffer.alloc(2);
  head.writeUInt16BE(encoded.length, 0);
  return [head, encoded];
}
