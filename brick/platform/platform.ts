import type { BrickNumber } from "../sizes.ts";
import type { LocalMessage } from "./codec.ts";
import type { Log } from "./log-levels.ts";
import type { Prng } from "./prng.ts";
import { isShortage, type Shortage } from "./shortages.ts";
import type { Trace } from "./traces.ts";

/**
 * Everything that END needs from the machine: clock, disk, key-value index, network, randomness.
 * Each has a real implementation (brick/platform/linux/) and a simulated one (test/sim/platform/),
 * and both pass the same tests. Besides it only the servers for initiators (iscsi/target-io.ts) and
 * operators (control/api/) touch the machine, so a whole cluster can run in one process under a
 * seeded simulator.
 */
export interface Platform {
  readonly clock: Clock;
  readonly disk: Disk;
  readonly network: Network;
  /** A seeded pseudo-random generator. Never use it for secrets. */
  readonly prng: Prng;
  readonly log: Log;
  readonly trace: Trace;
  /**
   * Stops this brick at once, as a crash would, after a failed assertion or a failed flush. In the
   * simulator only this brick stops.
   */
  crash(reason: unknown): never;
}

export interface Clock {
  /** Milliseconds since an arbitrary moment, with a fraction; never goes backwards. */
  nowMs(): number;
  /** Wall-clock ms since 1970. It may jump, so use it for timestamps, never for leases. */
  wallMs(): number;
  /** Runs `action` once, not before `delayMs` has passed. The handle cancels it. */
  after(delayMs: number, action: () => void): TimerHandle;
  /**
   * Runs `action` in the next turn of the event loop, after everything that is ready now. This lets
   * callers batch the messages and log records of one turn.
   */
  soon(action: () => void): void;
}

export interface TimerHandle {
  cancel(): void;
}

/** Failures of Disk calls reject with this, with Node's `code` ("ENOSPC", "EIO", "ENOENT"). */
export class DiskError extends Error {
  override readonly name = "DiskError";
  readonly code: string;
  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

export type NoSpaceError = DiskError & { readonly code: Shortage };

/**
 * Bytes, inodes or a quota have run out. Any change can meet that, and may succeed later. After a
 * flush has met it, all that the flush was to cover must be written again.
 */
export function isNoSpace(error: unknown): error is NoSpaceError {
  return error instanceof DiskError && isShortage(error.code);
}

/** Repeats a change until it finds space. The change must write anew all that it flushes. */
export type WithSpace = <T>(change: () => Promise<T>) => Promise<T>;

export interface SpaceNeed {
  readonly bytes: number;
  readonly files: number;
}

/** One brick's data directory. Paths are relative to it, with "/" between parts. */
export interface Disk {
  /** How many files the log may keep open, if the process's limit is known. */
  readonly keptFilesMax?: number | undefined;
  /** True if neither `allocate` nor zeros take space, and each overwrite needs some, as on ZFS. */
  readonly reservesNothing?: boolean;
  /** The directory that contains the index, if that is kept apart from the log (`--index`). */
  readonly indexDisk?: Disk | undefined;
  /**
   * Opens a file for reading and writing. `create` makes it, and its folders, if absent. `uncached`
   * uses direct I/O where possible; no other handle may then use the pages that it writes.
   * `synced: false` makes writes faster, but durable only after `sync`.
   */
  open(path: string, options?: OpenOptions): Promise<DiskFile>;
  /** Names in a folder, sorted; empty when the folder does not exist. */
  list(folder: string): Promise<string[]>;
  remove(path: string): Promise<void>;
  /** Replaces `to` atomically; durable only after syncFolder of the folder. */
  rename(from: string, to: string): Promise<void>;
  /** Makes creations, renames and removals in the folder durable. */
  syncFolder(folder: string): Promise<void>;
  /** Bytes that the file system shows as free. Rejects with ESTALE once it is unmounted. */
  freeBytes(): Promise<number>;
  /** Rejects if a quota or a lack of inodes would refuse this. `freeBytes` shows neither. */
  checkLimits?(need: SpaceNeed): Promise<void>;
  /** Opens the ordered key-value store kept in this folder. */
  openKv(folder: string): Promise<Kv>;
}

export function indexDiskOf(disk: Disk): Disk {
  return disk.indexDisk ?? disk;
}

export interface OpenOptions {
  readonly create?: boolean;
  readonly uncached?: boolean;
  readonly synced?: boolean;
}

export interface DiskFile {
  /** Returns fewer bytes than asked only at the end of the file. Never blocks the thread. */
  read(offsetBytes: number, lengthBytes: number): Promise<Buffer>;
  /** Reads synchronously if the bytes are in the page cache. On null, use `read`. */
  readNow?(offsetBytes: number, lengthBytes: number): Buffer | null;
  /** Writes the buffers in one vectored write. They must not change until it resolves. */
  write(offsetBytes: number, buffers: readonly Buffer[]): Promise<void>;
  /** fdatasync: everything written before is on the medium when it resolves. */
  sync(): Promise<void>;
  sizeBytes(): Promise<number>;
  /**
   * Reserves space for this range without writing it; new bytes read as zeros. Durable after
   * `sync`. Returns false if the file system cannot do this. A failed call may leave some space
   * reserved beyond the end of the file.
   */
  allocate?(offsetBytes: number, lengthBytes: number): Promise<boolean>;
  truncate(sizeBytes: number): Promise<void>;
  close(): Promise<void>;
}

/**
 * An ordered map from byte strings to byte strings (RocksDB). A synchronous read from memory takes
 * a few microseconds, less than a promise and a thread switch. After a crash the store holds every
 * batch up to the last synced one, and possibly some of the later ones, whole and in order.
 */
export interface Kv {
  /** False while synchronous reads tend to wait for the disk. Use `getManyLater` or `scan` then. */
  mayBlock(): boolean;
  get(key: Buffer): Buffer | undefined;
  getMany(keys: readonly Buffer[]): (Buffer | undefined)[];
  /**
   * Like `getMany`, without blocking the thread. The values come from one consistent view. Several
   * calls run in parallel.
   */
  getManyLater(keys: readonly Buffer[]): Promise<(Buffer | undefined)[]>;
  /** Applies all or nothing. With `sync`, it and all batches before it survive a power cut. */
  write(batch: readonly KvChange[], options: { sync: boolean }): void;
  /**
   * Like a synced `write`, without blocking the thread. Until `done` runs, reads see either none
   * or all of the batch, and no other write may begin. The store owns the batch's memory from now
   * on.
   */
  writeLater(batch: EncodedBatch, done: (failure: Error | null) => void): void;
  /** At most `limit` pairs with start <= key < end, in order of keys. */
  range(start: Buffer, end: Buffer, limit: number): [Buffer, Buffer][];
  /**
   * Like `range`, without blocking the thread, with the pairs encoded as a batch. For long reads
   * that can wait. The pairs come from one consistent view.
   */
  scan(range: KvRange): Promise<EncodedBatch>;
  /** True after a write or background job found no space. Writes then fail until `reopen`. */
  hasFailed(): boolean;
  /** Estimates the bytes that are only in memtables and the WAL, which a reopen has to flush. */
  unflushedBytes(): number;
  /**
   * Closes and reopens the store, so that no read sees it closed. A write batch that had failed is
   * then either fully applied or absent. If this rejects, the store stays closed.
   */
  reopen(): Promise<void>;
  close(): Promise<void>;
}

/** At most `limit` pairs with start <= key < end. */
export interface KvRange {
  readonly start: Buffer;
  readonly end: Buffer;
  readonly limit: number;
  /** Promises that no byte of a key or value is above 127. Such a range is much faster to read. */
  readonly isAscii?: boolean;
}

/** Changes, or the key-value pairs of a read, encoded by kv-batch.ts. */
export type EncodedBatch = readonly Uint8Array[];

export interface KvChange {
  key: Buffer;
  /** The new value, or null to delete the key. */
  value: Buffer | null;
}

/**
 * Messages between bricks. A message arrives whole or not at all. It may be lost when a connection
 * breaks, and only then be reordered or arrive twice. Bulk messages keep no order at all. Sending
 * never blocks: a message that does not fit into the send queue is dropped, and the caller retries.
 */
export interface Network {
  /**
   * Queues a message. All messages to a peer from one event-loop turn are sent in one write. The
   * caller must never modify the buffers again, because it is not told when they have been sent.
   */
  send(to: BrickNumber, message: Message): void;
  /** Sets the receiver of all messages. Call once, before the first message can arrive. */
  onMessage(receiver: (from: BrickNumber, message: Message) => void): void;
  /** Sets the peers' addresses. A brick without one is reachable only after it connects. */
  setPeers(peers: ReadonlyMap<BrickNumber, string>): void;
  /**
   * Whether there is no connection to the peer. That shows at once when its process ends, but not
   * when its machine loses power. It is a hint, on which safety must not rest.
   */
  isDisconnected?(peer: BrickNumber): boolean;
  /** Hands the queued messages to the kernel at once, because the process is about to end. */
  flush?(): void;
}

/**
 * Sends a single request to another brick over a separate connection. `Network` identifies bricks
 * only by number, so through it a cloned brick would take over the original's connections.
 */
export interface Inquiries {
  /** Resolves to the brick's answer, or to null if none arrives within `timeoutMs`. */
  ask(
    to: BrickNumber,
    address: string,
    question: Buffer,
    timeoutMs: number,
  ): Promise<Buffer | null>;
  /** Sets the handler, once. Questions that arrive earlier get no answer. */
  onQuestion(answer: (from: BrickNumber, question: Buffer) => Buffer): void;
}

export interface Message {
  /** The number in the message's row (rpc/message.ts). */
  type: number;
  /** Pairs a reply with its request; 0 in a one-way message. */
  request: number;
  /** True in replies. */
  reply: boolean;
  /** The sender's boot number; filled in by the network when sending. */
  boot: number;
  /** The body, in parts to save copies. Messages from other bricks arrive as one part. */
  body: readonly Buffer[];
  /**
   * How many leading buffers of `body` the frame's checksum covers; all if absent. The remaining
   * buffers are chunks, which the receiver verifies by their content hashes.
   */
  sealedParts?: number;
  /** A long message whose order does not matter. Others do not wait for it on a full link. */
  isBulk?: true;
  /** The unencoded body of a brick's message to itself; `body` is then empty. */
  localBody?: LocalMessage;
  /**
   * Gives the body's memory back; called once. The network calls it when a message has been sent or
   * dropped. For a received message the handler may call it when nothing refers to the body any
   * more; otherwise the garbage collector frees the memory.
   */
  release?: () => void;
}
