import { assert } from "../../assert.ts";
import type { NexusId } from "../../logical-unit/unit-record.ts";
import { pooledZeros } from "../../memory/pooled-zeros.ts";
import { readUint64, writeUint64 } from "../../memory/uint64.ts";
import { message } from "../../rpc/message.ts";
import { type BrickNumber, MiB, TiB } from "../../sizes.ts";
import { initiatorPortBytesMax } from "../limits.ts";
import {
  type AllocationRun,
  type CommandStep,
  type CopySource,
  commandSteps,
  type VolumeFault,
} from "../volume.ts";

/** The most data in one message. Longer reads and writes are split into several. */
export const forwardBytesMax = 256 * 1024;
export const forwardRunsMax = 1024;
/** The longest range of one GET LBA STATUS query. */
export const forwardAllocationBytesMax = 1 * TiB;
assert(forwardBytesMax < 1 * MiB, "a forwarded piece fits a message");

/**
 * A command on its way to the attached gateway, version 1, big-endian, 88 bytes, the initiator port
 * (UTF-8), then the data:
 *
 *     version[1] = 1, length of the initiator port[1], target port[2], length[4], volume uuid[16],
 *     attachment epoch[8], offset[8], sequence[8], low-water mark[8], runsMax[4],
 *     step[4], noticeNext[8], absences[8], gateway's time[8]
 *
 * Sequence numbers are unique per sender and boot, so a duplicated change is executed only once.
 * An initiator port of length 0 marks the cluster's own work; its target port is 0.
 *
 * The data are what a write stores, or the bits that ORWRITE sets. COMPARE AND WRITE has what it
 * expects, and then what it writes. A copy has its source: volume uuid[16], offset[8]. A part of a
 * long read has its number[4]. A cancel repeats the header of its change.
 */
export interface ForwardRequest {
  uuid: string;
  epoch: number;
  offsetBytes: number;
  /**
   * For COMPARE AND WRITE, this is the length of the range, which is half of the data sent. For
   * GET LBA STATUS it counts sectors, so that 32 bits cover `forwardAllocationBytesMax`.
   */
  lengthBytes: number;
  sequence: number;
  /** The sender has received the answers to all changes of this volume below this number. */
  lowWater: number;
  runsMax: number;
  step: CommandStep;
  nexus: NexusId | null;
  noticeNext: number;
  /** How often the sending brick had been marked down when the command began there. */
  absences: number;
  /** The latest reading of the gateway's clock that the sender had received, or 0 if none. */
  gatewayMs: number;
}

const fixedBytes = 88;
const version = 1;

export function encodeForward(request: ForwardRequest): Buffer {
  const { nexus } = request;
  const initiatorPort = Buffer.from(nexus?.initiatorPort ?? "");
  assert(initiatorPort.length <= initiatorPortBytesMax);
  const head = pooledZeros(fixedBytes + initiatorPort.length);
  head[0] = version;
  head[1] = initiatorPort.length;
  head.writeUInt16BE(nexus?.targetPort ?? 0, 2);
  head.writeUInt32BE(request.lengthBytes, 4);
  assert(head.write(request.uuid, 8, "hex") === 16);
  writeUint64(head, request.epoch, 24);
  writeUint64(head, request.offsetBytes, 32);
  writeUint64(head, request.sequence, 40);
  writeUint64(head, request.lowWater, 48);
  head.writeUInt32BE(request.runsMax, 56);
  head.writeUInt32BE(commandSteps.indexOf(request.step), 60);
  writeUint64(head, request.noticeNext, 64);
  writeUint64(head, request.absences, 72);
  writeUint64(head, request.gatewayMs, 80);
  initiatorPort.copy(head, fixedBytes);
  return head;
}

/** Splits a message into its request and data. Returns null if it is malformed. */
export function decodeForward(body: Buffer): { request: ForwardRequest; data: Buffer } | null {
  if (body.length < fixedBytes || body[0] !== version) return null;
  const headBytes = fixedBytes + body[1]!;
  const step = commandSteps[body.readUInt32BE(60)];
  if (body.length < headBytes || step === undefined) return null;
  const initiatorPort = body.toString("utf8", fixedBytes, headBytes);
  const targetPort = body.readUInt16BE(2);
  if (initiatorPort === "" && targetPort !== 0) return null;
  const request = {
    uuid: body.toString("hex", 8, 24),
    epoch: readUint64(body, 24),
    offsetBytes: readUint64(body, 32),
    lengthBytes: body.readUInt32BE(4),
    sequence: readUint64(body, 40),
    lowWater: readUint64(body, 48),
    runsMax: body.readUInt32BE(56),
    step,
    nexus: initiatorPort === "" ? null : { initiatorPort, targetPort },
    noticeNext: readUint64(body, 64),
    absences: readUint64(body, 72),
    gatewayMs: readUint64(body, 80),
  };
  const { epoch, offsetBytes, sequence, lowWater, noticeNext, absences, gatewayMs } = request;
  const counters = [epoch, offsetBytes, sequence, lowWater, noticeNext, absences, gatewayMs];
  if (!counters.every(Number.isSafeInteger)) return null;
  return { request, data: body.subarray(headBytes) };
}

/** Asks a portal whether the host is still waiting for a delayed write. Each field is 8 bytes. */
export interface ConfirmRequest {
  /** The portal's boot number. Together with `sequence` it identifies the change. */
  readonly boot: number;
  readonly sequence: number;
  /** The gateway's time, which the portal echoes in later commands to prove they are recent. */
  readonly gatewayMs: number;
}

const confirmBytes = 24;

export function encodeConfirm({ boot, sequence, gatewayMs }: ConfirmRequest): Buffer {
  const bytes = pooledZeros(confirmBytes);
  for (const [at, value] of [boot, sequence, gatewayMs].entries())
    writeUint64(bytes, value, 8 * at);
  return bytes;
}

export function decodeConfirm(bytes: Buffer): ConfirmRequest | null {
  if (bytes.length !== confirmBytes) return null;
  const at = (offset: number) => readUint64(bytes, offset);
  const request = { boot: at(0), sequence: at(8), gatewayMs: at(16) };
  return Object.values(request).every(Number.isSafeInteger) ? request : null;
}

/** The brick that sent a message. */
export interface Asker {
  readonly from: BrickNumber;
  readonly boot: number;
}

/** A special part number: the portal has finished a multi-message read, so free its buffer. */
export const noPart = 0xffff_ffff;
const partBytes = 4;
const attemptBytes = 8;

/** Encodes which part of a multi-message read is requested, as a 4-byte index counted from 0. */
export function encodePart(part: number): Buffer {
  const bytes = Buffer.alloc(partBytes);
  bytes.writeUInt32BE(part);
  return bytes;
}

export function decodePart(bytes: Buffer): number | null {
  return bytes.length === partBytes ? bytes.readUInt32BE(0) : null;
}

/**
 * Encodes the 8-byte attempt number that precedes the data in each reply to a multi-message read.
 * All replies must carry the same number, or the read would be torn.
 */
export function encodeAttempt(attempt: number): Buffer {
  const bytes = Buffer.alloc(attemptBytes);
  writeUint64(bytes, attempt, 0);
  return bytes;
}

export function decodePartReply(bytes: Buffer): { attempt: number; data: Buffer } | null {
  if (bytes.length < attemptBytes) return null;
  const attempt = readUint64(bytes, 0);
  return Number.isSafeInteger(attempt) ? { attempt, data: bytes.subarray(attemptBytes) } : null;
}

const copySourceBytes = 24;

export function encodeCopySource(source: CopySource): Buffer {
  const bytes = pooledZeros(copySourceBytes);
  assert(bytes.write(source.uuid, 0, "hex") === 16);
  writeUint64(bytes, source.offsetBytes, 16);
  return bytes;
}

export function decodeCopySource(bytes: Buffer): CopySource | null {
  if (bytes.length !== copySourceBytes) return null;
  const offsetBytes = readUint64(bytes, 16);
  if (!Number.isSafeInteger(offsetBytes)) return null;
  return { uuid: bytes.toString("hex", 0, 16), offsetBytes };
}

/** `elsewhere` means that the gateway has moved and did not execute the command. */
export type ForwardFault = VolumeFault | { code: "elsewhere" };

/** Encodes a reply as version[1] = 1, done[1], zero[2], then the data (or a fault as JSON). */
export function encodeForwardReply(parts: readonly Buffer[]): Buffer[] {
  return [Buffer.from([version, 1, 0, 0]), ...parts];
}

export function encodeForwardFault(fault: ForwardFault): Buffer[] {
  return [Buffer.from([version, 0, 0, 0]), Buffer.from(JSON.stringify(fault))];
}

export type ForwardReply = { ok: true; data: Buffer } | { ok: false; fault: ForwardFault };

export const faultCodes: readonly ForwardFault["code"][] = [
  "unavailable",
  "no_space",
  "out_of_range",
  "lost",
  "cancelled",
  "deleted",
  "reservation_conflict",
  "miscompare",
  "sanitizing",
  "elsewhere",
  "not_primary",
];

export function decodeForwardReply(body: Buffer): ForwardReply | null {
  if (body.length < 4 || body[0] !== version || body[1]! > 1) return null;
  const data = body.subarray(4);
  if (body[1] === 1) return { ok: true, data };
  try {
    const fault = JSON.parse(data.toString("utf8")) as ForwardFault;
    if (!faultCodes.includes(fault?.code)) return null;
    const placed = fault.code === "miscompare" || fault.code === "lost";
    if (placed && !Number.isSafeInteger(fault.offsetBytes)) return null;
    return { ok: false, fault };
  } catch {
    return null;
  }
}

/** Encodes the ranges of a GET LBA STATUS reply, each as mapped[1] zero[3] length[8]. */
export function encodeRuns(runs: readonly AllocationRun[]): Buffer {
  const bytes = pooledZeros(runs.length * 12);
  for (const [index, run] of runs.entries()) {
    bytes[index * 12] = run.mapped ? 1 : 0;
    writeUint64(bytes, run.lengthBytes, index * 12 + 4);
  }
  return bytes;
}

export function decodeRuns(bytes: Buffer): AllocationRun[] | null {
  if (bytes.length % 12 !== 0) return null;
  const runs: AllocationRun[] = [];
  for (let at = 0; at < bytes.length; at += 12) {
    runs.push({ mapped: bytes[at] === 1, lengthBytes: readUint64(bytes, at + 4) });
  }
  return runs;
}

/** A forwarded command has no timeout of its own: it is resent until the command's deadline. */
const forwarded = {
  level: 1,
  request: { encode: encodeForward, decode: decodeForward },
  reply: { encode: encodeForwardReply, decode: decodeForwardReply },
};

/** Forwards a read to the volume's gateway. */
export const volumeReadMessage = message({ type: 48, ...forwarded });
/** Forwards a write to the volume's gateway. */
export const volumeWriteMessage = message({ type: 49, ...forwarded });
/** Forwards an unmap to the volume's gateway. */
export const volumeUnmapMessage = message({ type: 50, ...forwarded });
/** Forwards GET LBA STATUS to the volume's gateway. */
export const volumeAllocationMessage = message({ type: 51, ...forwarded });
/** Forwards COMPARE AND WRITE to the volume's gateway. */
export const volumeCompareAndWriteMessage = message({ type: 53, ...forwarded });
/** Forwards ORWRITE to the volume's gateway. */
export const volumeOrWriteMessage = message({ type: 54, ...forwarded });
/** Forwards a copy between volumes to the volume's gateway. */
export const volumeCopyMessage = message({ type: 55, ...forwarded });
/** Forwards an atomic write to the volume's gateway. */
export const volumeWriteAtomicMessage = message({ type: 58, ...forwarded });
/** Forwards one part of a long read to the volume's gateway. */
export const volumeReadPartMessage = message({ type: 59, ...forwarded });
/** Ends a forwarded change, or ensures that it never begins. */
export const volumeCancelMessage = message({ type: 52, timeoutMs: 1000, ...forwarded });

/** Asks a portal whether its host still waits for a change. Overlapping commands wait too. */
export const volumeConfirmMessage = message({
  type: 62,
  level: 1,
  timeoutMs: 2500,
  request: { encode: encodeConfirm, decode: decodeConfirm },
  reply: forwarded.reply,
});
