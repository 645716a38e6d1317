import { assert } from "../assert.ts";
import { hostsSpaceText } from "../cluster/space/background.ts";
import { takeFront } from "../memory/parts.ts";
import { ChangeWaits } from "../platform/change-waits.ts";
import type { Clock } from "../platform/platform.ts";
import type { Gateway } from "../volume/gateway/gateway.ts";
import type { VolumeDone } from "../volume/volume.ts";
import { faultText, MirrorFault } from "./mirror-session.ts";
import {
  dataBytesOf,
  decodeRecordHeader,
  type RecordHeader,
  recordHeaderBytes,
} from "./records.ts";

/** The most records between the durable prefix and the newest one that has started. */
const startedMax = 256;
/** What a waiting buffer costs besides its bytes, so that tiny ones cannot fill the memory. */
const bufferCostBytes = 256;
const spaceAdvice =
  "; it keeps the old data too until a resync ends; add a brick to the secondary, or free space there";
/** Records that wait for each other could take hours, and a failover waits for them. */
export const drainMsMax = 30_000;

export interface RecordApplierDeps {
  readonly clock: Clock;
  /** The gateways of the session's volumes. */
  readonly gateways: readonly Gateway[];
  /** Whether the resync may store more in this volume. The site's own hosts come first. */
  hasSpace(gateway: Gateway): boolean;
  /** Marks the secondary consistent, as of this time in the session. */
  endResync(sessionMs: number): Promise<void>;
  /** A record with a range is durable, and so are all before it. */
  changed(): void;
  /** This range has been marked as lost. It may reject with a `MirrorFault`. */
  marked(member: number, offsetBytes: number, lengthBytes: number): Promise<void>;
  /** A prefix of the stream is durable. `sessionMs` is null until the resync is over. */
  stored(lengthBytes: number, sessionMs: number | null): void;
  failed(why: string): void;
}

interface Started {
  readonly header: RecordHeader;
  readonly endBytes: number;
  isStored: boolean;
}

/**
 * Writes the stream of one session at the secondary. Records start in order, each once all that it
 * depends on is durable. So the secondary works as concurrently as the primary did, and wherever it
 * stops, its volumes are in a state in which the primary could have crashed.
 */
export class RecordApplier {
  readonly #deps: RecordApplierDeps;
  readonly #changes: ChangeWaits;
  /** Received bytes that no record has taken yet. */
  readonly #waiting: Buffer[] = [];
  #waitingBytes = 0;
  #nextHeader: RecordHeader | null = null;
  readonly #started: Started[] = [];
  #startedBytes = 0;
  #storedBytes = 0;
  #inFlightCount = 0;
  #sessionMs: number | null = null;
  #hasResyncEnded = false;
  #hasFailed = false;

  constructor(deps: RecordApplierDeps) {
    this.#deps = deps;
    this.#changes = new ChangeWaits(deps.clock);
  }

  get queuedBytes(): number {
    const startedBytes = this.#hasFailed ? 0 : this.#startedBytes - this.#storedBytes;
    return startedBytes + this.#waitingBytes + this.#waiting.length * bufferCostBytes;
  }

  receive(bytes: Buffer): void {
    if (this.#hasFailed) return;
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    this.#startRecords();
  }

  /** Stores every whole record that has arrived, and waits until no write can land any more. */
  async drain(): Promise<void> {
    const timer = this.#deps.clock.after(drainMsMax, () => this.#fail("it stores too slowly"));
    while (this.#inFlightCount > 0) await this.#changes.next(1000);
    timer.cancel();
    // A write that has timed out may still land. After its gateway's end, the next one fences it.
    for (const gateway of this.#deps.gateways) await gateway.writesSettled();
  }

  #startRecords(): void {
    while (!this.#hasFailed && this.#started.length < startedMax) {
      const header = this.#nextHeader ?? this.#takeHeader();
      this.#nextHeader = header;
      if (header === null || header.after > this.#storedBytes) return;
      if (this.#waitingBytes < dataBytesOf(header)) return;
      this.#nextHeader = null;
      const data = this.#takeBytes(dataBytesOf(header));
      this.#startedBytes += recordHeaderBytes + data.length;
      const record = { header, endBytes: this.#startedBytes, isStored: false };
      this.#started.push(record);
      void this.#store(record, data);
    }
  }

  #takeHeader(): RecordHeader | null {
    if (this.#waitingBytes < recordHeaderBytes) return null;
    const header = decodeRecordHeader(this.#takeBytes(recordHeaderBytes));
    const isValid =
      header !== null &&
      header.member < this.#deps.gateways.length &&
      header.after <= this.#startedBytes &&
      (header.kind !== "endOfResync" ||
        (header.after === this.#startedBytes && !this.#hasResyncEnded));
    if (!isValid) this.#fail(`the record at byte ${this.#startedBytes} of the stream is malformed`);
    return isValid ? header : null;
  }

  /** Copies the bytes, because a gateway's caches may keep them. */
  #takeBytes(count: number): Buffer {
    assert(count <= this.#waitingBytes, "no record is padded with zeros");
    this.#waitingBytes -= count;
    return Buffer.concat(takeFront(this.#waiting, count), count);
  }

  async #store(record: Started, data: Buffer): Promise<void> {
    assert(record.header.after <= this.#storedBytes, "all that a record depends on is durable");
    this.#inFlightCount += 1;
    try {
      await this.#apply(record.header, data);
      record.isStored = true;
      this.#advance();
    } catch (error) {
      this.#fail(faultText(error));
    }
    this.#inFlightCount -= 1;
    if (this.#inFlightCount === 0) this.#changes.changed();
  }

  async #apply({ kind, member, offset, lengthBytes }: RecordHeader, data: Buffer): Promise<void> {
    const gateway = this.#deps.gateways[member]!;
    if (data.length > 0 && !this.#hasResyncEnded && !this.#deps.hasSpace(gateway)) {
      const { name } = gateway.attached.record;
      const why = `no space; ${hostsSpaceText}${spaceAdvice}`;
      throw new MirrorFault(`the secondary cannot write volume ${name}: ${why}`);
    }
    if (kind === "write") checkStored(gateway, await gateway.write(offset, [data]));
    if (kind === "atomicWrite") checkStored(gateway, await gateway.writeAtomic(offset, [data]));
    if (kind === "unmap") checkStored(gateway, await gateway.unmap(offset, lengthBytes));
    if (kind === "lost") {
      if (this.#hasResyncEnded) throw new MirrorFault("a lost range has come after the resync");
      checkStored(gateway, await gateway.markLost(offset, lengthBytes));
      await this.#deps.marked(member, offset, lengthBytes);
    }
    if (kind !== "endOfResync") return;
    assert(this.#started.length === 1, "a resync ends when all of it is durable");
    this.#hasResyncEnded = true;
    await this.#deps.endResync(offset);
  }

  #advance(): void {
    if (this.#started[0]?.isStored !== true) return;
    while (this.#started[0]?.isStored === true) {
      const { header, endBytes } = this.#started.shift()!;
      assert(endBytes > this.#storedBytes, "the durable prefix only grows");
      this.#storedBytes = endBytes;
      if (header.lengthBytes > 0) this.#deps.changed();
      const tellsTime = header.kind === "time" && this.#sessionMs !== null;
      if (tellsTime || header.kind === "endOfResync") this.#sessionMs = header.offset;
    }
    this.#deps.stored(this.#storedBytes, this.#sessionMs);
    this.#startRecords();
  }

  #fail(why: string): void {
    this.#hasFailed = true;
    this.#waiting.length = this.#waitingBytes = 0;
    this.#deps.failed(why);
  }
}

/** Throws a `MirrorFault` unless the secondary's gateway has stored the change. */
export function checkStored({ attached }: Gateway, done: VolumeDone): void {
  if (done.ok) return;
  const { fault } = done;
  const why = fault.code === "unavailable" ? fault.reason : fault.code.replaceAll("_", " ");
  const advice = fault.code === "no_space" ? spaceAdvice : "";
  const { name } = attached.record;
  throw new MirrorFault(`the secondary cannot write volume ${name}: ${why}${advice}`);
}
