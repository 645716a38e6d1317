import { assert } from "../../assert.ts";
import { readUint64, writeUint64 } from "../../memory/uint64.ts";

/**
 * Asks the gateway of an attachment for one step of a snapshot. Request, version 1, big-endian, 32
 * bytes:
 *
 *     version[1] = 1, step[1] (1 hold, 2 cut, 3 confirm), hold in ms[2], volume uuid[16],
 *     attachment epoch[8], generation[4]
 *
 * Reply, 4 bytes: version[1] = 1, done[1], zero[2].
 */
export interface CutRequest {
  readonly step: CutStep;
  readonly uuid: string;
  readonly epoch: number;
  /** Identifies the snapshot attempt: each one starts a new generation (volume version). */
  readonly generation: number;
  /** How long the gateway may delay its answers to hosts; at most `holdMsMax`. */
  readonly holdMs: number;
}

/** The longest that a snapshot may delay replies to hosts. Some hosts fail a path after 5 s. */
export const holdMsMax = 4000;

export const cutSteps = ["hold", "cut", "confirm"] as const;
export type CutStep = (typeof cutSteps)[number];

const version = 1;
const requestBytes = 32;
const replyBytes = 4;

export function encodeCut(request: CutRequest): Buffer[] {
  const bytes = Buffer.alloc(requestBytes);
  bytes[0] = version;
  bytes[1] = 1 + cutSteps.indexOf(request.step);
  bytes.writeUInt16BE(request.holdMs, 2);
  assert(bytes.write(request.uuid, 4, "hex") === 16);
  writeUint64(bytes, request.epoch, 20);
  bytes.writeUInt32BE(request.generation, 28);
  return [bytes];
}

/** Returns null if the message is malformed. */
export function decodeCut(body: Buffer): CutRequest | null {
  if (body.length !== requestBytes || body[0] !== version) return null;
  const step = cutSteps[body[1]! - 1];
  const epoch = readUint64(body, 20);
  const holdMs = body.readUInt16BE(2);
  if (step === undefined || !Number.isSafeInteger(epoch) || holdMs > holdMsMax) return null;
  const uuid = body.toString("hex", 4, 20);
  return { step, uuid, epoch, generation: body.readUInt32BE(28), holdMs };
}

export function encodeCutReply(isDone: boolean): Buffer[] {
  return [Buffer.from([version, isDone ? 1 : 0, 0, 0])];
}

/** Returns null if the reply is malformed. */
export function decodeCutReply(body: Buffer): boolean | null {
  if (body.length !== replyBytes || body[0] !== version || body[1]! > 1) return null;
  return body.readUInt16BE(2) === 0 ? body[1] === 1 : null;
}
