/**
 * Why a snapshot cannot be read:
 *
 *     deleted      the snapshot or its volume was deleted
 *     unavailable  a shard, a chunk or a key is unreachable; retry later
 *     lost         one of its chunks is on no brick
 */
export type SnapshotFaultCode = "deleted" | "unavailable" | "lost";

/** Reads of a snapshot reject with this. */
export class SnapshotFault extends Error {
  override readonly name = "SnapshotFault";
  readonly code: SnapshotFaultCode;

  constructor(code: SnapshotFaultCode, message: string) {
    super(message);
    this.code = code;
  }
}
