import { assert } from "../../brick/assert.ts";
import { crc32 } from "../../brick/crc32.ts";
import { send } from "./outbox.ts";
import type { Peer, Raft } from "./raft-state.ts";
import type { Snapshot } from "./raft-types.ts";

/** The snapshot's CRC-32, cached across chunks and followers. */
function checksumOf(snapshot: Snapshot): number {
  const known = checksums.get(snapshot);
  if (known !== undefined) return known;
  const checksum = crc32(snapshot.data);
  checksums.set(snapshot, checksum);
  return checksum;
}

/** Only one chunk is in flight at a time: snapshots are small and rare, and heartbeats continue. */
export function sendSnapshotChunk(raft: Raft, peer: Peer): void {
  assert(peer.progress.state === "snapshot");
  const { snapshot, offsetBytes } = peer.progress;
  send(raft.outbox, peer.brick, {
    type: "snapshotChunk",
    term: raft.term,
    index: snapshot.index,
    snapshotTerm: snapshot.term,
    configuration: snapshot.configuration,
    sizeBytes: snapshot.data.length,
    checksum: checksumOf(snapshot),
    offsetBytes,
    bytes: snapshot.data.subarray(offsetBytes, offsetBytes + raft.limits.snapshotChunkBytes),
  });
  peer.retryAtMs = raft.nowMs + raft.timing.retryMs;
}

const checksums = new WeakMap<Snapshot, number>();
