import { pooledZeros } from "../../memory/pooled-zeros.ts";
import { message } from "../../rpc/message.ts";
import { type DecodedEntry, decodeEntry } from "../messages/entry.ts";
import { type ViewStart, viewStartsMax } from "./replica-metadata.ts";
import { type DedupWindows, type WindowsImage, windowsFrom } from "./windows.ts";

/**
 * Messages between the replicas of a shard, version 1, big-endian:
 *
 *     0 version[1] kind[1] shard[2]   4 view[4]   8 zero[2] op[6]   16 payload
 *
 *     kind          op                                  payload
 *     start         the primary's commit point          JSON: lastOp, starts
 *     hello         the logs are the same up to here    JSON: boot, accepted, commitOp, baseOp
 *     overlay       the primary's commit point          JSON: fresh, windows, starts
 *     prepare       the primary's commit point          one entry
 *     ack           durable up to here
 *     need          send from here on; 0: a start
 *     commit        the primary's commit point
 *     records       number of this part                 transfer[4] end[1] zero[3], map records
 *     recordsTaken  number of that part                 transfer[4] zero[4]
 */
const replicaKinds = {
  start: 1,
  hello: 2,
  overlay: 3,
  prepare: 4,
  ack: 5,
  need: 6,
  commit: 7,
  records: 8,
  recordsTaken: 9,
} as const;

export type ReplicaKind = keyof typeof replicaKinds;
const kindNames = new Map<number, ReplicaKind>(
  Object.entries(replicaKinds).map(([name, value]) => [value, name as ReplicaKind]),
);

export const replicaHeadBytes = 16;
const version = 1;

export interface ReplicaHead {
  kind: ReplicaKind;
  shard: number;
  view: number;
  op: number;
}

export interface StartPayload {
  lastOp: number;
  starts: readonly ViewStart[];
  /** The primary's log ends where a torn write was dropped. */
  isTorn?: true;
}

export interface HelloPayload {
  /** The sender's boot number. A brick that has restarted has forgotten what it was sent before. */
  boot: number;
  accepted: number;
  commitOp: number;
  baseOp: number;
  /** The sender refuses the view, because it has entries behind the primary's torn end. */
  isLonger?: true;
}

export interface OverlayPayload {
  /** True if the receiving replica must discard its tables and rebuild from empty. */
  fresh: boolean;
  windows: WindowsImage;
  starts: readonly ViewStart[];
}

type Overlay = Omit<OverlayPayload, "windows"> & { windows: DedupWindows };

export function encodeReplicaHead(head: ReplicaHead): Buffer {
  const bytes = pooledZeros(replicaHeadBytes);
  bytes[0] = version;
  bytes[1] = replicaKinds[head.kind];
  bytes.writeUInt16BE(head.shard, 2);
  bytes.writeUInt32BE(head.view, 4);
  bytes.writeUIntBE(head.op, 10, 6);
  return bytes;
}

export function decodeReplicaHead(body: Buffer): ReplicaHead | null {
  if (body.length < replicaHeadBytes || body[0] !== version) return null;
  const kind = kindNames.get(body[1]!);
  if (kind === undefined) return null;
  return {
    kind,
    shard: body.readUInt16BE(2),
    view: body.readUInt32BE(4),
    op: body.readUIntBE(10, 6),
  };
}

export function encodeJson(payload: StartPayload | HelloPayload | OverlayPayload): Buffer {
  return Buffer.from(JSON.stringify(payload));
}

function parse(body: Buffer): Record<string, unknown> | null {
  try {
    const value: unknown = JSON.parse(body.toString("utf8", replicaHeadBytes));
    return typeof value === "object" && value !== null ? (value as Record<string, unknown>) : null;
  } catch {
    return null;
  }
}

const isCount = (value: unknown): value is number =>
  Number.isSafeInteger(value) && Number(value) >= 0;

function readStarts(value: unknown): ViewStart[] | null {
  if (!Array.isArray(value) || value.length > viewStartsMax) return null;
  const good = value.every((start) => isCount(start?.view) && isCount(start?.lastOp));
  return good ? value.map(({ view, lastOp }) => ({ view, lastOp })) : null;
}

export function decodeStart(body: Buffer): StartPayload | null {
  const value = parse(body);
  const starts = readStarts(value?.starts);
  const lastOp = value?.lastOp;
  if (starts === null || !isCount(lastOp)) return null;
  return { starts, lastOp, ...(value?.isTorn === true && { isTorn: true }) };
}

export function decodeHello(body: Buffer): HelloPayload | null {
  const value = parse(body);
  if (value === null) return null;
  const { boot, accepted, commitOp, baseOp } = value;
  if (!isCount(boot) || !isCount(accepted) || !isCount(commitOp) || !isCount(baseOp)) return null;
  return { boot, accepted, commitOp, baseOp, ...(value.isLonger === true && { isLonger: true }) };
}

export function decodeOverlay(body: Buffer): Overlay | null {
  const value = parse(body);
  const starts = readStarts(value?.starts);
  const windows = typeof value?.windows === "string" ? windowsFrom(value.windows) : null;
  if (starts === null || windows === null || typeof value?.fresh !== "boolean") return null;
  return { starts, windows, fresh: value.fresh };
}

export function decodePrepare(body: Buffer): DecodedEntry | null {
  const decoded = decodeEntry(body, replicaHeadBytes);
  return decoded !== null && decoded.endBytes === body.length ? decoded : null;
}

/** A map record as sent between replicas: branch[6] grain[6] generation[4] length[4] record. */
export interface RecordPart {
  branch: number;
  grain: number;
  generation: number;
  bytes: Buffer;
}

const recordHeadBytes = 20;

export function encodeRecords(records: readonly RecordPart[]): Buffer[] {
  const parts: Buffer[] = [];
  for (const record of records) {
    const head = pooledZeros(recordHeadBytes);
    head.writeUIntBE(record.branch, 0, 6);
    head.writeUIntBE(record.grain, 6, 6);
    head.writeUInt32BE(record.generation, 12);
    head.writeUInt32BE(record.bytes.length, 16);
    parts.push(head, record.bytes);
  }
  return parts;
}

export function decodeRecords(body: Buffer, from: number): RecordPart[] | null {
  const records: RecordPart[] = [];
  for (let at = from; at < body.length;) {
    if (body.length - at < recordHeadBytes) return null;
    const length = body.readUInt32BE(at + 16);
    const end = at + recordHeadBytes + length;
    if (end > body.length) return null;
    records.push({
      branch: body.readUIntBE(at, 6),
      grain: body.readUIntBE(at + 6, 6),
      generation: body.readUInt32BE(at + 12),
      // Copied: a slice would keep the whole received buffer in memory.
      bytes: Buffer.from(body.subarray(at + recordHeadBytes, end)),
    });
    at = end;
  }
  return records;
}

/** Replicates a shard between its primary and its other replicas. */
export const mapReplicaMessage = message({
  type: 20,
  level: 1,
  request: { encode: encodeReplicaHead, decode: decodeReplicaHead },
});
