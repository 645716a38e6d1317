import { assert } from "../../assert.ts";
import type { Platform, TimerHandle } from "../../platform/platform.ts";
import type { Gateway } from "../gateway/gateway.ts";
import type { Origin } from "../gateway/operation.ts";
import { sliceOf } from "../gateway/split.ts";
import { heldReadsBytesMax, heldReadsMax, readBytesMax } from "../limits.ts";
import type { VolumeRead } from "../volume.ts";
import {
  type Asker,
  encodeAttempt,
  encodeForwardFault,
  encodeForwardReply,
  type ForwardRequest,
  forwardBytesMax,
  noPart,
} from "./forward-messages.ts";

/** A buffered read expires when no part of it has been requested for this long. */
const heldMs = 10_000;
const sweepEveryMs = 1000;
assert(readBytesMax <= heldReadsBytesMax);

type Reply = (parts: readonly Buffer[]) => void;
type FindGateway = (uuid: string, epoch: number) => Gateway | undefined;

/**
 * A read that is too long for one message: read once, under one lock of its range, and held until
 * its reader has every part.
 *
 *     waiting ──there is space──▶ reading ──done───▶ held ──fetched, or reader gone──▶ forgotten
 */
interface LongRead {
  readonly name: string;
  readonly request: ForwardRequest;
  readonly origin: Origin;
  state: "waiting" | "reading" | "held";
  result: VolumeRead | null;
  /** Distinguishes this execution of the read from an earlier one that was dropped. */
  attempt: number;
  askedAtMs: number;
  /** Requests for data that arrived before the read completed, and wait for it. */
  readonly asked: { part: number; reply: Reply }[];
}

/** Serves forwarded reads that are too long for one message, by buffering them at the gateway. */
export class ForwardedReads {
  readonly #platform: Platform;
  readonly #gateway: FindGateway;
  /** The waiting, running and buffered reads, in order of arrival. */
  readonly #reads = new Map<string, LongRead>();
  /** The reads that wait for a limit. They use up nothing that other volumes need. */
  readonly #throttled = new Map<string, LongRead>();
  #bytes = 0;
  #attemptNext = 1;
  #sweep: TimerHandle | null = null;

  constructor(platform: Platform, gateway: FindGateway) {
    this.#platform = platform;
    this.#gateway = gateway;
  }

  /** The total size of the reads that are running or buffered. */
  get bytes(): number {
    return this.#bytes;
  }

  ask(asker: Asker, request: ForwardRequest, origin: Origin, part: number, reply: Reply) {
    const name = readName(asker, request);
    const known = this.#reads.get(name) ?? this.#throttled.get(name);
    if (part === noPart) {
      if (known?.state === "held") this.#forget(known);
      return;
    }
    if (request.lengthBytes > readBytesMax || part * forwardBytesMax >= request.lengthBytes) return;
    const read = known ?? this.#enter(name, request, origin);
    if (read === null || !isSame(read.request, request)) return;
    read.askedAtMs = this.#platform.clock.nowMs();
    if (read.result === null) read.asked.push({ part, reply });
    else answer(read, read.result, part, reply);
  }

  /** Registers a new read. Returns null if there are too many; the portal will retry. */
  #enter(name: string, request: ForwardRequest, origin: Origin): LongRead | null {
    if (this.#reads.size >= heldReadsMax) return null;
    const read: LongRead = {
      name,
      request,
      origin,
      state: "waiting",
      result: null,
      attempt: 0,
      askedAtMs: this.#platform.clock.nowMs(),
      asked: [],
    };
    const throttle = this.#gateway(request.uuid, request.epoch)?.attached.throttle;
    if (!throttle?.appliesTo(origin.task)) this.#queue(read);
    else {
      this.#throttled.set(name, read);
      throttle.wait(origin.task, request.lengthBytes, (fault) => {
        this.#throttled.delete(name);
        if (fault === null) this.#queue(read);
        else answerAll(read, { ok: false, fault });
      });
    }
    return read;
  }

  #queue(read: LongRead): void {
    this.#reads.set(read.name, read);
    this.#startSweep();
    this.#begin();
  }

  /** Starts the waiting reads that fit into the buffer limit, in order of arrival. */
  #begin(): void {
    for (const read of this.#reads.values()) {
      if (read.state !== "waiting") continue;
      if (this.#bytes + read.request.lengthBytes > heldReadsBytesMax) return;
      this.#read(read);
    }
  }

  #read(read: LongRead): void {
    const { uuid, epoch, offsetBytes, lengthBytes } = read.request;
    read.state = "reading";
    this.#bytes += lengthBytes;
    read.attempt = this.#attemptNext;
    this.#attemptNext += 1;
    const gateway = this.#gateway(uuid, epoch);
    if (gateway === undefined) {
      // Finish later, because `#begin` is still iterating over `#reads`.
      this.#platform.clock.soon(() => this.#finishRead(read, null));
      return;
    }
    void gateway
      .runNow({ type: "read", offsetBytes, lengthBytes }, read.origin)
      .then((result) => this.#finishRead(read, result as VolumeRead));
  }

  /** `result` is null if the volume is no longer served here. */
  #finishRead(read: LongRead, result: VolumeRead | null): void {
    assert(read.state === "reading");
    read.state = "held";
    answerAll(read, result);
    if (result === null || !result.ok) this.#forget(read);
  }

  #forget(read: LongRead): void {
    this.#reads.delete(read.name);
    if (read.state !== "waiting") this.#bytes -= read.request.lengthBytes;
    assert(this.#bytes >= 0);
    this.#begin();
  }

  #startSweep(): void {
    this.#sweep ??= this.#platform.clock.after(sweepEveryMs, () => {
      this.#sweep = null;
      const lateMs = this.#platform.clock.nowMs() - heldMs;
      for (const read of [...this.#reads.values()]) {
        // Do not expire a read that is still running: it has its own deadline.
        if (read.state !== "reading" && read.askedAtMs < lateMs) this.#forget(read);
      }
      if (this.#reads.size > 0) this.#startSweep();
    });
  }
}

/** Identifies a read among those of all portals. */
export function readName({ from, boot }: Asker, { sequence }: ForwardRequest): string {
  return `${from}/${boot}/${sequence}`;
}

function answerAll(read: LongRead, result: VolumeRead | null): void {
  read.result = result;
  for (const { part, reply } of read.asked.splice(0)) answer(read, result, part, reply);
}

function answer(read: LongRead, result: VolumeRead | null, part: number, reply: Reply): void {
  if (result === null) reply(encodeForwardFault({ code: "elsewhere" }));
  else if (!result.ok) reply(encodeForwardFault(result.fault));
  else {
    const data = sliceOf(result.buffers, part * forwardBytesMax, forwardBytesMax);
    reply(encodeForwardReply([encodeAttempt(read.attempt), ...data]));
  }
}

function isSame(a: ForwardRequest, b: ForwardRequest): boolean {
  const sameVolume = a.uuid === b.uuid && a.epoch === b.epoch;
  return sameVolume && a.offsetBytes === b.offsetBytes && a.lengthBytes === b.lengthBytes;
}
