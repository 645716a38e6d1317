import { assert } from "../../brick/assert.ts";
import { crc32 } from "../../brick/crc32.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { persistReset, persistSnapshot, send } from "./outbox.ts";
import { configurationAt, type Peer, type Raft } from "./raft-state.ts";
import type { Snapshot, SnapshotChunk, SnapshotReply } from "./raft-types.ts";
import { acceptAppend } from "./replication.ts";
import { followLeader } from "./roles.ts";
import { sendSnapshotChunk } from "./snapshot-sender.ts";

/** Stores the state machine's snapshot at `index` and compacts the log (Raft section 7). */
export function takeSnapshotMade(raft: Raft, index: number, data: Buffer): void {
  if (index <= (raft.snapshot?.index ?? 0)) return;
  assert(index <= raft.appliedIndex, "a snapshot is made of what was applied");
  assert(data.length <= raft.limits.snapshotBytesMax, "the state machine outgrew its snapshots");
  const term = raft.log.termAt(index)!;
  const configuration = configurationAt(raft, index);
  raft.snapshot = { index, term, configuration, data };
  persistSnapshot(raft.outbox, raft.snapshot);
  raft.log.compactThrough(index - raft.limits.trailingEntries);
  const ruling = raft.configurations.findLastIndex((change) => change.index <= index);
  raft.configurations = raft.configurations.slice(ruling);
}

export function receiveSnapshotChunk(raft: Raft, from: BrickNumber, message: SnapshotChunk): void {
  followLeader(raft, from);
  if (message.index <= raft.appliedIndex) {
    acceptAppend(raft, from, Math.min(raft.commitIndex, raft.log.wholeThroughIndex));
    return;
  }
  const { index, snapshotTerm: term, sizeBytes, checksum } = message;
  const same = raft.incoming !== null && raft.incoming.index === index;
  if (!same || raft.incoming!.checksum !== checksum || raft.incoming!.sizeBytes !== sizeBytes) {
    raft.incoming = { index, term, sizeBytes, checksum, chunks: [], receivedBytes: 0 };
  }
  const incoming = raft.incoming!;
  if (message.offsetBytes === incoming.receivedBytes) {
    incoming.chunks.push(message.bytes);
    incoming.receivedBytes += message.bytes.length;
  }
  if (incoming.receivedBytes >= sizeBytes) {
    raft.incoming = null;
    const data = Buffer.concat(incoming.chunks);
    if (data.length === sizeBytes && crc32(data) === checksum) {
      install(raft, { index, term, configuration: message.configuration, data });
      acceptAppend(raft, from, index);
      return;
    }
  }
  const offsetBytes = raft.incoming?.receivedBytes ?? 0;
  send(raft.outbox, from, { type: "snapshotReply", term: raft.term, index, offsetBytes });
}

/** Installs a snapshot received from the leader (Raft figure 13, steps 6 to 8). */
function install(raft: Raft, snapshot: Snapshot): void {
  const { log } = raft;
  const { index, term } = snapshot;
  // "If existing log entry has same index and term as snapshot's last included entry, retain log
  // entries following it"; otherwise "discard the entire log".
  if (log.termAt(index) === term) {
    log.compactThrough(index);
  } else {
    log.reset(index, term);
    persistReset(raft.outbox, index);
  }
  const kept = raft.configurations.filter(
    (change) => change.index > index && change.index <= log.lastIndex,
  );
  raft.configurations = [{ index, configuration: snapshot.configuration }, ...kept];
  raft.snapshot = snapshot;
  raft.commitIndex = Math.max(raft.commitIndex, index);
  raft.appliedIndex = index;
  raft.agreedIndex = Math.max(raft.agreedIndex, index);
  persistSnapshot(raft.outbox, snapshot);
  raft.effects.push({ type: "restore", snapshot });
}

export function receiveSnapshotReply(raft: Raft, peer: Peer, message: SnapshotReply): void {
  const { progress } = peer;
  if (progress.state !== "snapshot" || progress.snapshot.index !== message.index) return;
  const { offsetBytes } = message;
  if (offsetBytes === progress.offsetBytes || offsetBytes > progress.snapshot.data.length) return;
  progress.offsetBytes = offsetBytes;
  sendSnapshotChunk(raft, peer);
}
