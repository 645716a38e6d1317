import { z } from "zod";
import { protection } from "../../brick/backup/backup-record.ts";
import type { FoundBackup } from "../../brick/backup/found-backup.ts";
import { json, message } from "../../brick/rpc/message.ts";
import { type AdminFaultCode, statusOfFault } from "../api/api.ts";
import { clientId } from "../state/values.ts";
import type { SealedRepository } from "./repository-keys.ts";

/**
 * The messages that ask the brick serving a repository to run a job on it. Requests and results are
 * JSON. The repository's secrets travel only encrypted.
 */

const count = z.number().min(0);
const text = z.string();

const repository: z.ZodType<SealedRepository> = z.object({
  id: clientId,
  address: text,
  endpoint: text,
  region: text,
  brick: z.int().min(0),
  keyDomain: z.int().min(1),
  sealed: text,
});

/** Parsing drops what the schema lacks, so it must have every field. */
const backup = z.object({
  backup: text,
  uuid: text,
  snapshot: text,
  volumeCount: count.optional(),
  schedule: text.optional(),
  digest: text,
  volume: text,
  project: text.optional(),
  labels: z.record(text, text).optional(),
  protection: protection.optional(),
  sizeBytes: count,
  addedBytes: count.optional(),
  takenMs: count,
  clusterId: text,
  lockedUntilMs: count,
} satisfies Record<keyof FoundBackup, z.ZodType>);

/** The schema of each job's result. */
export const workAnswers = {
  /** The encrypted secrets from `BackupWorker.examine`. */
  examine: text,
  initialize: text,
  test: z.array(z.object({ what: text, ok: z.boolean(), result: text })),
  list: z.array(backup),
  /** The `sampledDataBytes` of a backup, or null if none of it can be read. */
  measure: count.nullable(),
  /** What all objects take, or null if that is not known yet. From feature level 2. */
  size: count.nullable(),
  remove: z.null(),
  /** Whether the store enforces the lock. */
  lock: z.boolean(),
  prune: z.object({ freedBytes: count, laterBytes: count }),
  verify: z.object({
    readBytes: count,
    damaged: z.array(backup.extend({ goneAfterMs: count.optional() })),
  }),
} as const;

export type WorkName = keyof typeof workAnswers;
export type WorkAnswer<Name extends WorkName> = z.infer<(typeof workAnswers)[Name]>;

const workSchema = z.discriminatedUnion("name", [
  z.object({ name: z.literal("examine") }),
  z.object({ name: z.literal("initialize") }),
  z.object({ name: z.literal("test") }),
  z.object({ name: z.literal("list") }),
  z.object({ name: z.literal("size") }),
  z.object({ name: z.literal("measure"), backup: text }),
  z.object({ name: z.literal("remove"), backup: text }),
  z.object({ name: z.literal("lock"), backup: text, untilMs: count }),
  z.object({ name: z.literal("prune"), isNow: z.boolean() }),
  z.object({ name: z.literal("verify"), share: z.number().min(0).max(1) }),
]);
export type Work = z.infer<typeof workSchema>;

/**
 * A job may take hours, and its result may not fit into one message. The requesting brick therefore
 * polls under the same id until it has every part.
 */
const workRequest = z.object({
  id: clientId,
  repository,
  work: workSchema,
  /** The offset of the requested part of the result. */
  fromBytes: z.int().min(0),
});
export type WorkRequest = z.infer<typeof workRequest>;

/** One part of a job's result. Big-endian: total length[4] (0 while running), CRC-32[4], data. */
export interface ResultPart {
  readonly wholeBytes: number;
  readonly crc: number;
  readonly bytes: Buffer;
}

const headBytes = 8;

function encodePart({ wholeBytes, crc, bytes }: ResultPart): Buffer[] {
  const head = Buffer.alloc(headBytes);
  head.writeUInt32BE(wholeBytes, 0);
  head.writeUInt32BE(crc, 4);
  return bytes.length === 0 ? [head] : [head, bytes];
}

function decodePart(body: Buffer): ResultPart | null {
  if (body.length < headBytes) return null;
  const bytes = body.subarray(headBytes);
  return { wholeBytes: body.readUInt32BE(0), crc: body.readUInt32BE(4), bytes };
}

/** Runs a job at the brick that serves a repository, and polls for its result. */
export const backupWorkMessage = message({
  type: 9,
  level: 1,
  request: json(workRequest),
  reply: { encode: encodePart, decode: decodePart },
  timeoutMs: 5000,
});

const faultCodes = Object.keys(statusOfFault) as AdminFaultCode[];

/** The complete result, once its parts are joined. */
export const workOutcome = z.discriminatedUnion("ok", [
  z.object({ ok: z.literal(true), value: z.unknown() }),
  z.object({ ok: z.literal(false), fault: z.object({ code: z.enum(faultCodes), message: text }) }),
]);
export type WorkOutcome = z.infer<typeof workOutcome>;
