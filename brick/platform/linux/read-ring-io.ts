import koffi from "koffi";
import { assert } from "../../assert.ts";
import { cFunction } from "./c-function.ts";
import { addressOf, cError } from "./c-library-io.ts";

/**
 * Disk reads by Linux's io_uring (io_uring(7)), which Node.js does not offer. A read on a thread
 * costs two context switches: 35 us of CPU where it was measured, against 7 us here. All reads that
 * a callback starts go to the kernel in one system call.
 *
 * The layouts and numbers are those of <linux/io_uring.h>, the same on x64 and arm64.
 */

/** The most reads in flight. The caller uses threads for more. */
export const ringReadsMax = 256;

const systemCall = { setup: 425, enter: 426 } as const;
/** IORING_SETUP_COOP_TASKRUN, of Linux 5.19: a completion does not interrupt a running thread. */
const cooperative = 1 << 8;
/** IORING_FEAT_NATIVE_WORKERS, of Linux 5.12. It implies all else that is used here. */
const nativeWorkers = 1 << 9;
const readOperation = 22;
const entriesOffset = 0x1000_0000;
/** PROT_READ | PROT_WRITE, and MAP_SHARED | MAP_POPULATE. */
const mapping = { protection: 3, flags: 0x8001 } as const;

/** Indexes of 32-bit words in `io_uring_params`, `io_uring_sqe` and `io_uring_cqe`. */
const parameter = {
  cqEntries: 1,
  flags: 2,
  features: 5,
  sqTail: 11,
  sqArray: 16,
  cqHead: 20,
  cqTail: 21,
  cqes: 25,
  words: 30,
} as const;
const entry = {
  operation: 0,
  fd: 1,
  offset: 2,
  address: 4,
  length: 6,
  slot: 8,
  words: 16,
} as const;
const completion = { slot: 0, result: 2, words: 4 } as const;

const syscall = cFunction(
  "long syscall(long number, long a, intptr_t b, long c, long d, long e, long f)",
);
const mmap = cFunction("void *mmap(void *at, size_t bytes, int use, int flags, int fd, long from)");

/** Receives the number of bytes read, which is 0 only at the end of the file. */
export type ReadDone = (error: NodeJS.ErrnoException | null, count: number) => void;

interface RingRead {
  /** Kept here, so that the memory lives while the kernel writes to it. */
  readonly into: Buffer;
  readonly done: ReadDone;
}

export class ReadRing {
  readonly #fd: number;
  /** The memory of both queues, and the words in it that the parameters point to. */
  readonly #queues: Int32Array;
  readonly #at: { sqTail: number; cqHead: number; cqTail: number; cqes: number };
  readonly #completionsMask: number;
  readonly #entries: Int32Array;
  readonly #addresses: BigUint64Array;
  readonly #watch: ReturnType<typeof koffi.node.poll>;
  readonly #reads: (RingRead | null)[] = Array.from({ length: ringReadsMax }, () => null);
  readonly #freeSlots = Array.from({ length: ringReadsMax }, (_, slot) => slot);
  #unsubmitted = 0;

  /**
   * Null where the kernel is too old or forbids io_uring, as most containers do, and with
   * ENDISK_IO_URING=off, which is the way out of a kernel's bug.
   */
  static open(): ReadRing | null {
    if (process.env.ENDISK_IO_URING === "off") return null;
    if (process.platform !== "linux" || syscall === null || mmap === null) return null;
    for (const flags of [cooperative, 0]) {
      const parameters = new Uint32Array(parameter.words);
      parameters[parameter.flags] = flags;
      const fd = syscall(systemCall.setup, ringReadsMax, addressOf(parameters), 0, 0, 0, 0);
      if (fd < 0) continue;
      const isRecent = (parameters[parameter.features]! & nativeWorkers) !== 0;
      const queues = isRecent && mapped(fd, parameters[parameter.sqArray]! + 4 * ringReadsMax, 0);
      const entries = queues && mapped(fd, 4 * entry.words * ringReadsMax, entriesOffset);
      return queues && entries ? new ReadRing(fd, parameters, { queues, entries }) : null;
    }
    return null;
  }

  private constructor(
    fd: number,
    parameters: Uint32Array,
    { queues, entries }: { queues: ArrayBuffer; entries: ArrayBuffer },
  ) {
    const wordAt = (name: keyof typeof parameter) => parameters[parameter[name]]! / 4;
    this.#fd = fd;
    this.#queues = new Int32Array(queues);
    this.#entries = new Int32Array(entries);
    this.#addresses = new BigUint64Array(entries);
    this.#at = {
      sqTail: wordAt("sqTail"),
      cqHead: wordAt("cqHead"),
      cqTail: wordAt("cqTail"),
      cqes: wordAt("cqes"),
    };
    this.#completionsMask = parameters[parameter.cqEntries]! - 1;
    assert(this.#completionsMask >= ringReadsMax - 1, "every read has a place for its completion");
    // Entries are submitted in the order in which they lie.
    for (let at = 0; at < ringReadsMax; at += 1) this.#queues[wordAt("sqArray") + at] = at;
    // Node.js runs no ticks or promises after a callback from koffi, but does after an immediate.
    const completeSoon = () => setImmediate(() => this.#complete());
    this.#watch = koffi.node.poll(fd, { readable: true }, completeSoon);
    this.#watch.unref();
  }

  /** Starts a read, like pread(2). Returns false if too many are in flight. */
  read(fd: number, into: Buffer, offsetBytes: number, done: ReadDone): boolean {
    const slot = this.#freeSlots.pop();
    if (slot === undefined) return false;
    if (this.#freeSlots.length === ringReadsMax - 1) this.#watch.ref();
    this.#reads[slot] = { into, done };
    const tail = this.#queues[this.#at.sqTail]!;
    const at = (tail & (ringReadsMax - 1)) * entry.words;
    this.#entries[at + entry.operation] = readOperation;
    this.#entries[at + entry.fd] = fd;
    this.#entries[at + entry.offset] = offsetBytes % 2 ** 32;
    this.#entries[at + entry.offset + 1] = Math.floor(offsetBytes / 2 ** 32);
    this.#addresses[(at + entry.address) / 2] = addressOf(into);
    this.#entries[at + entry.length] = into.length;
    this.#entries[at + entry.slot] = slot;
    Atomics.store(this.#queues, this.#at.sqTail, tail + 1);
    this.#unsubmitted += 1;
    if (this.#unsubmitted === 1) process.nextTick(() => this.submit());
    return true;
  }

  /** Hands the started reads to the kernel. A file must not be closed before that. */
  submit(): void {
    while (this.#unsubmitted > 0) {
      const count = syscall!(systemCall.enter, this.#fd, this.#unsubmitted, 0, 0, 0, 0);
      if (count >= 0) this.#unsubmitted -= count;
      else {
        // A read's own error comes as its completion. Here the kernel is only short of memory.
        const { code } = cError("io_uring_enter", -koffi.errno());
        assert(code === "EAGAIN" || code === "EINTR" || code === "ENOMEM", `io_uring: ${code}`);
      }
    }
  }

  #complete(): void {
    const { cqHead, cqTail, cqes } = this.#at;
    const tail = Atomics.load(this.#queues, cqTail);
    for (let head = this.#queues[cqHead]!; head !== tail; head = (head + 1) | 0) {
      const at = cqes + (head & this.#completionsMask) * completion.words;
      const slot = this.#queues[at + completion.slot]!;
      const result = this.#queues[at + completion.result]!;
      Atomics.store(this.#queues, cqHead, head + 1);
      const { done } = this.#reads[slot]!;
      this.#reads[slot] = null;
      this.#freeSlots.push(slot);
      if (result >= 0) done(null, result);
      else done(cError("read", result), 0);
    }
    if (this.#freeSlots.length === ringReadsMax) this.#watch.unref();
  }
}

/** Memory that is shared with the kernel, or null. */
function mapped(fd: number, lengthBytes: number, offsetBytes: number): ArrayBuffer | null {
  const memory = mmap!(null, lengthBytes, mapping.protection, mapping.flags, fd, offsetBytes);
  const hasFailed = BigInt.asIntN(64, koffi.address(memory)) === -1n;
  return hasFailed ? null : koffi.view(memory, lengthBytes);
}
