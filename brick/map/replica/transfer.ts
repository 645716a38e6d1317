import { assert } from "../../assert.ts";
import { pooledZeros } from "../../memory/pooled-zeros.ts";
import { messageBodyBytesMax } from "../../rpc/frame.ts";
import type { TableEntry } from "../table/cached-records.ts";
import { decodeGrain, grainRecordBytesMax } from "../table/grain.ts";
import { type GrainKey, uint32Max, uint48Max } from "../table/map-table-keys.ts";
import { putBase } from "./apply-entry.ts";
import { send } from "./replica.ts";
import {
  decodeRecords,
  encodeRecords,
  type RecordPart,
  replicaHeadBytes,
} from "./replica-messages.ts";
import type { IncomingTransfer, PeerReplica, Primary, Replica, Transfer } from "./replica-state.ts";

/** A message holds at most this many map records, and about this many bytes. */
const partRecordsMax = 512;
const partBytesMax = 256 * 1024;
/** The most records scanned for one message. Those that the receiver has are skipped, not sent. */
const partScanMax = 4096;
const pageRecordsMax = 256;
/** A page of fragmented grains ends early. A message may exceed its own limits by one page. */
const pageBytesMax = 512 * 1024;
assert(grainRecordBytesMax <= pageBytesMax);
assert(partBytesMax + pageBytesMax + 32 * (partRecordsMax + pageRecordsMax) < messageBodyBytesMax);
/** Seeking to a page counts as scanning this many records. */
const pageCostMin = 32;
const resendAfterMs = 200;

export function beginTransfer(role: Primary, sinceOp: number): Transfer {
  const id = role.transferNext;
  role.transferNext += 1;
  return { id, sinceOp, pages: null, part: 1, inFlight: null, done: false };
}

/** Sends the next batch of map records, or resends the last if its acknowledgement is overdue. */
export function sendNextPart(replica: Replica, peer: PeerReplica): void {
  const { transfer } = peer;
  const { role, metadata } = replica;
  if (transfer === null || transfer.done || replica.view?.transfer !== true) return;
  // The receiver may lack entries that this primary inherited from an older view. Wait until they
  // have committed here, or the table scan would miss them. Those that a fallback holds back come
  // as entries.
  if (role.is !== "primary" || Math.max(metadata.commitOp, role.effectiveOp) < role.startOp) return;
  // Until the peer has acknowledged, the handshake may be repeated, and the transfer with it.
  if (!peer.acked) return;
  if (isStandInOnly(replica, role, peer)) return;
  const nowMs = replica.effects.nowMs();
  if (transfer.inFlight === null) transfer.inFlight = { ...readPart(replica, transfer), sentMs: 0 };
  else if (nowMs - transfer.inFlight.sentMs < resendAfterMs) return;
  transfer.inFlight.sentMs = nowMs;
  const { isLast, parts } = transfer.inFlight;
  for (const part of parts) replica.effects.counters.transferBytes += part.length;
  const head = partHead(transfer.id, isLast);
  send(replica, peer.brick, "records", transfer.part, [head, ...parts]);
}

/**
 * Whether this peer needs a full copy of the shard while another only needs to catch up. Once the
 * other has caught up, the next view may not need this peer, so its transfer waits.
 */
function isStandInOnly(replica: Replica, role: Primary, peer: PeerReplica): boolean {
  const lacksAll = (candidate?: PeerReplica) => candidate?.transfer?.sinceOp === 0;
  if (!lacksAll(peer)) return false;
  return replica.view!.candidates.some((brick) => !lacksAll(role.peers.get(brick)));
}

function readPart(replica: Replica, transfer: Transfer) {
  const pages = (transfer.pages ??= pagesSince(replica, transfer.sinceOp));
  const records: RecordPart[] = [];
  let bytes = 0;
  let cost = 0;
  while (cost < partScanMax && records.length < partRecordsMax && bytes < partBytesMax) {
    const page = pages.next();
    if (page.done) return { isLast: true, parts: encodeRecords(records) };
    cost += Math.max(pageCostMin, page.value.length);
    replica.effects.counters.transferReadRecords += page.value.length;
    for (const entry of page.value) {
      if (entry.value.op <= transfer.sinceOp) continue;
      records.push(entry);
      bytes += entry.bytes.length;
    }
  }
  return { isLast: false, parts: encodeRecords(records) };
}

/**
 * Reads pages of the base table that include every record with an op above `sinceOp`. A grain that
 * first changes during the transfer may be left out, since the receiver gets that entry itself.
 */
function* pagesSince(replica: Replica, sinceOp: number): Generator<readonly TableEntry[]> {
  const changed = replica.changedGrains.since(sinceOp);
  if (changed === null) return yield* pagesBetween(replica, null, null);
  for (const { branch, grain } of changed) {
    yield* pagesBetween(replica, keyBefore(branch, grain), {
      branch,
      grain,
      generation: uint32Max,
    });
  }
}

/** The highest key below all records of the grain. */
function keyBefore(branch: number, grain: number): GrainKey | null {
  if (grain > 0) return { branch, grain: grain - 1, generation: uint32Max };
  return branch > 0 ? { branch: branch - 1, grain: uint48Max, generation: uint32Max } : null;
}

function* pagesBetween(replica: Replica, from: GrainKey | null, last: GrainKey | null) {
  const { table, shard } = replica;
  let after = from;
  do {
    const page = table.scan(
      "base",
      shard,
      replica.metadata.incarnation,
      after,
      pageRecordsMax,
      last,
    );
    let pageBytes = 0;
    const fitting = page.entries.filter(({ bytes }) => (pageBytes += bytes.length) <= pageBytesMax);
    yield fitting;
    after = fitting.length < page.entries.length ? fitting.at(-1)! : page.next;
  } while (after !== null);
}

const partHeadBytes = 8;

function partHead(id: number, end: boolean): Buffer {
  const head = pooledZeros(partHeadBytes);
  head.writeUInt32BE(id, 0);
  head[4] = end ? 1 : 0;
  return head;
}

export function onRecordsTaken(
  replica: Replica,
  peer: PeerReplica,
  part: number,
  body: Buffer,
): void {
  const { transfer } = peer;
  if (transfer === null || transfer.inFlight === null || part !== transfer.part) return;
  if (body.length < replicaHeadBytes + partHeadBytes) return;
  if (body.readUInt32BE(replicaHeadBytes) !== transfer.id) return;
  transfer.done = transfer.inFlight.isLast;
  transfer.inFlight = null;
  transfer.part += 1;
  sendNextPart(replica, peer);
}

/** Receives a catch-up batch: stores the records that are newer than ours, and acknowledges. */
export function receiveRecords(
  replica: Replica,
  incoming: IncomingTransfer,
  part: number,
  body: Buffer,
): void {
  if (body.length < replicaHeadBytes + partHeadBytes) return;
  const id = body.readUInt32BE(replicaHeadBytes);
  if (id > incoming.transfer && part === 1) Object.assign(incoming, { transfer: id, partNext: 1 });
  if (id !== incoming.transfer || part > incoming.partNext) return;
  if (part === incoming.partNext) {
    const records = decodeRecords(body, replicaHeadBytes + partHeadBytes);
    if (records === null || !putRecords(replica, records)) return;
    incoming.partNext += 1;
    incoming.end = body[replicaHeadBytes + 4] === 1;
  }
  send(replica, replica.view!.primary, "recordsTaken", part, [partHead(id, false)]);
}

function putRecords(replica: Replica, records: readonly RecordPart[]): boolean {
  const { table, shard, metadata } = replica;
  for (const { branch, grain, generation, bytes } of records) {
    const key = { branch, grain, generation };
    const value = decodeGrain(bytes);
    if (value === null) return false;
    const old = table.get("base", shard, metadata.incarnation, key);
    if (old === undefined || old.op < value.op) putBase(replica, key, value, old);
  }
  return true;
}
