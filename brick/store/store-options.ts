import type { RecordLocation } from "../log/log.ts";
import type { MemoryParts } from "../memory/memory-budget.ts";
import type { Kv, KvChange } from "../platform/platform.ts";
import { MiB } from "../sizes.ts";
import type { StoreIdentity } from "./store-open.ts";

/**
 * A component, such as the address map, that logs records and checkpoints its state with the store.
 */
export interface StoreParticipant {
  /** Called before the first replay, with the state of the last checkpoint. */
  begin?(kv: Kv): void;
  /** Replays a record, in log order; some may predate the checkpoint. The buffer may be kept. */
  replay(record: Buffer, location: RecordLocation): void;
  /** Returns the changes for a checkpoint. They must stay as of this call while they are read. */
  collect(): Iterable<KvChange>;
  /** Called when the changes from `collect` are durable. */
  collected(): void;
  /** The memory that this component holds until the next checkpoint. */
  readonly dirtyBytes: number;
}

export const diskFloorBytesDefault = 64 * MiB;

export interface StoreOptions {
  capacityBytes: number;
  /** The size of a log segment. Used only when creating a new data directory. */
  segmentBytes?: number;
  participants: readonly StoreParticipant[];
  /** The brick's identity. Used only when creating a new data directory. */
  identity?: StoreIdentity;
  /** With less free space in the file system, the log does not grow and the brick becomes full. */
  diskFloorBytes?: number;
  memory?: MemoryParts;
}

export type PutFault =
  /** The brick is full: store the chunk elsewhere. */
  | { code: "no_space" }
  /** Chunks cannot have this length. */
  | { code: "bad_size"; lengthBytes: number }
  /** Too many bytes wait for the log or for space: store the chunk elsewhere, or later. */
  | { code: "busy" };
export type PutResult = { ok: true; deduplicated: boolean } | { ok: false; fault: PutFault };
export type PutDone = (result: PutResult) => void;
