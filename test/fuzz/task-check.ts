import { demand } from "./violation.ts";
import { noTag, tagOf, type WirePdu } from "./wire.ts";

/** Checks the answers of one SCSI command (RFC 7143 §11.4, §11.7, §11.8). */

export interface CommandRecord {
  readonly bhs: Buffer;
  readonly reads: boolean;
  readonly writes: boolean;
  readonly expectedBytes: number;
}

/** The limits negotiated at login, as seen on the wire. */
export interface TransferLimits {
  dataSegmentBytesMax: number;
  burstBytesMax: number;
  outstandingR2tMax: number;
}

const statusGood = 0x00;
const statusCheckCondition = 0x02;
/** GOOD, CHECK CONDITION, BUSY, RESERVATION CONFLICT, TASK SET FULL (SAM-5 §5.3.1). */
const statuses = new Set([statusGood, statusCheckCondition, 0x08, 0x18, 0x28]);

/**
 * The outstanding commands with one task tag. There are several if an initiator reused the tag. A
 * response could then belong to any of them, so only the checks that hold for all are made.
 */
export class TaskCheck {
  readonly candidates: CommandRecord[] = [];
  answersLeft = 0;
  #dataInBytes = 0;
  #dataSn = 0;
  #burstBytes = 0;
  #r2tSn = 0;
  #r2tEnd = 0;
  readonly #r2ts = new Set<number>();

  add(record: CommandRecord): void {
    this.candidates.push(record);
    this.answersLeft += 1;
  }

  /** Called when a Reject has answered one of the commands. */
  reject(bhs: Buffer): void {
    const at = this.candidates.findLastIndex((task) => task.bhs.equals(bhs));
    demand(at >= 0, "Reject of a command that was not sent");
    if (this.candidates.length > 1) this.candidates.splice(at, 1);
    this.answersLeft -= 1;
  }

  /** Called when the initiator has sent the last Data-Out for an R2T. */
  sequenceSent(transferTag: number): void {
    this.#r2ts.delete(transferTag);
  }

  get #only(): CommandRecord | null {
    return this.candidates.length === 1 ? this.candidates[0]! : null;
  }

  get #expectedMax(): number {
    return Math.max(...this.candidates.map((task) => task.expectedBytes));
  }

  readyToTransfer(pdu: WirePdu, limits: TransferLimits): void {
    const { bhs } = pdu;
    const transferTag = bhs.readUInt32BE(20);
    const offset = bhs.readUInt32BE(40);
    const length = bhs.readUInt32BE(44);
    demand(
      this.candidates.some((task) => task.writes),
      "R2T for a command that writes nothing",
    );
    demand(transferTag !== noTag, "R2T without a transfer tag");
    demand(length > 0 && length <= limits.burstBytesMax, `R2T asks for ${length} B`);
    demand(offset + length <= this.#expectedMax, `R2T up to ${offset + length} B`);
    if (this.#only !== null) {
      demand(bhs.readUInt32BE(36) === this.#r2tSn, `R2TSN ${bhs.readUInt32BE(36)}`);
      demand(this.#r2tSn === 0 || offset === this.#r2tEnd, `R2T at ${offset}, not in order`);
      demand(this.#r2ts.size < limits.outstandingR2tMax, "more R2Ts than MaxOutstandingR2T");
    }
    this.#r2ts.add(transferTag);
    this.#r2tSn += 1;
    this.#r2tEnd = offset + length;
  }

  /** Checks a Data-In PDU, and returns whether it carried the command's status. */
  dataIn(pdu: WirePdu, limits: TransferLimits): boolean {
    const { bhs, data } = pdu;
    const final = (bhs[1]! & 0x80) !== 0;
    const hasStatus = (bhs[1]! & 0x01) !== 0;
    demand(
      this.candidates.some((task) => task.reads),
      "Data-In for a command that reads nothing",
    );
    demand(data.length > 0, "Data-In without data");
    demand(data.length <= limits.dataSegmentBytesMax, `Data-In of ${data.length} B`);
    demand(bhs.readUInt32BE(36) === this.#dataSn, `DataSN ${bhs.readUInt32BE(36)}`);
    demand(bhs.readUInt32BE(40) === this.#dataInBytes, `Data-In at ${bhs.readUInt32BE(40)}`);
    demand(bhs.readUInt32BE(20) === noTag, "Data-In asks for an acknowledgement at ERL 0");
    this.#dataSn += 1;
    this.#dataInBytes += data.length;
    this.#burstBytes += data.length;
    demand(this.#dataInBytes <= this.#expectedMax, `Data-In up to ${this.#dataInBytes} B`);
    demand(this.#burstBytes <= limits.burstBytesMax, `a burst of ${this.#burstBytes} B`);
    if (final) this.#burstBytes = 0;
    if (!hasStatus) {
      demand((bhs[1]! & 0x06) === 0 && bhs[3] === 0, "status fields in a Data-In without S");
      demand(bhs.readUInt32BE(24) === 0, "StatSN in a Data-In without S");
      return false;
    }
    demand(final, "Data-In with a status, but without F");
    this.#status(bhs);
    return true;
  }

  scsiResponse(pdu: WirePdu): void {
    const { bhs, data } = pdu;
    demand(bhs[2] === 0, `response code ${bhs[2]}`);
    demand(this.#dataInBytes === 0 || this.#burstBytes === 0, "the last Data-In had no F bit");
    this.#status(bhs);
    if (bhs[3] === statusCheckCondition) checkSense(data);
    else demand(data.length === 0, "sense data without CHECK CONDITION");
  }

  #status(bhs: Buffer): void {
    const overflow = (bhs[1]! & 0x04) !== 0;
    const underflow = (bhs[1]! & 0x02) !== 0;
    const residual = bhs.readUInt32BE(44);
    demand(statuses.has(bhs[3]!), `status ${bhs[3]}`);
    demand((bhs[1]! & 0x18) === 0, "bidirectional residual of a command that is none");
    demand(!(overflow && underflow), "overflow and underflow at once");
    demand(overflow || underflow === residual > 0, `residual ${residual} without a flag`);
    if (overflow) demand(residual > 0, "overflow of nothing");
    const only = this.#only;
    if (only === null) demand(!underflow || residual <= this.#expectedMax, "underflow too large");
    else this.#residual(only, { overflow, underflow, residual });
    this.answersLeft -= 1;
    this.#restart();
  }

  /** §11.4.5: the bytes transferred plus the residual must equal the expected length. */
  #residual(
    command: CommandRecord,
    said: { overflow: boolean; underflow: boolean; residual: number },
  ): void {
    const { expectedBytes, reads, writes } = command;
    if (said.underflow) demand(said.residual <= expectedBytes, `underflow of ${said.residual} B`);
    if (!reads || writes) return;
    const missing = said.underflow ? said.residual : 0;
    demand(
      this.#dataInBytes + missing === expectedBytes,
      `${this.#dataInBytes} B read and ${missing} B missing, of ${expectedBytes} B`,
    );
  }

  #restart(): void {
    this.#dataInBytes = 0;
    this.#dataSn = 0;
    this.#burstBytes = 0;
    this.#r2tSn = 0;
    this.#r2ts.clear();
  }
}

/** Checks that sense data agree with their 2-byte length prefix (RFC 7143 §11.4.7, SPC-5 §4.4). */
function checkSense(data: Buffer): void {
  demand(data.length >= 10, `sense data of ${data.length} B`);
  demand(data.readUInt16BE(0) === data.length - 2, "SenseLength is not the length");
  const sense = data.subarray(2);
  const code = sense[0]! & 0x7f;
  demand(code === 0x70 || code === 0x72, `sense response code ${code.toString(16)}`);
  demand(sense[7] === sense.length - 8, "additional sense length is not what follows");
  const key = code === 0x70 ? sense[2]! & 0x0f : sense[1]! & 0x0f;
  demand(key !== 0 || sense[code === 0x70 ? 12 : 2] !== 0, "sense with neither a key nor a code");
}

/** Returns the check for a response's task, which must be outstanding. */
export function taskOf(tasks: ReadonlyMap<number, TaskCheck>, pdu: WirePdu): TaskCheck {
  const task = tasks.get(tagOf(pdu.bhs));
  demand(task !== undefined, "an answer to a task that was not asked for, or answered twice");
  return task!;
}
