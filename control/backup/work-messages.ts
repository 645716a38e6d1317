import { z } from "zod";
import { type AdminFaultCode, statusOfFault } from "../api/api.ts";
import { clientId } from "../state/values.ts";
import type { SealedRepository } from "./repository-keys.ts";

/**
 * Work on repositories that one brick asks of the one that serves the repository. All of it is
 * JSON. Secrets travel only in the repository's box.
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

const backup = z.object({
  backup: text,
  uuid: text,
  digest: text,
  volume: text,
  sizeBytes: count,
  takenMs: count,
  clusterId: text,
  lockedUntilMs: count,
});

/** What can be asked, and the form of each answer. */
export const workAnswers = {
  /** The box with what `BackupWorker.make` answered, and whether that has a recovery key. */
  make: z.object({ sealed: text, isEncrypted: z.boolean() }),
  test: z.array(z.object({ what: text, ok: z.boolean(), result: text })),
  list: z.array(backup),
  remove: z.null(),
  lock: z.null(),
  prune: z.object({ freedBytes: count, laterBytes: count }),
  verify: z.object({ readBytes: count, damaged: z.array(backup) }),
} as const;

export type WorkName = keyof typeof workAnswers;
export type WorkAnswer<Name extends WorkName> = z.infer<(typeof workAnswers)[Name]>;

export const workSchema = z.discriminatedUnion("name", [
  z.object({ name: z.literal("make"), encrypt: z.boolean() }),
  z.object({ name: z.literal("test") }),
  z.object({ name: z.literal("list") }),
  z.object({ name: z.literal("remove"), backup: text }),
  z.object({ name: z.literal("lock"), backup: text, untilMs: count }),
  z.object({ name: z.literal("prune") }),
  z.object({ name: z.literal("verify"), share: z.number().min(0).max(1) }),
]);
export type Work = z.infer<typeof workSchema>;

/**
 * Work may take hours, and its answer may be larger than a message. So the brick that asks comes
 * back for it again and again, under the same id, until it has every part.
 */
export const workRequest = z.object({
  id: clientId,
  repository,
  work: workSchema,
  /** The part of the answer that is wanted. */
  fromBytes: z.int().min(0),
});
export type WorkRequest = z.infer<typeof workRequest>;

/**
 * Answer, big-endian: length of the whole[4], 0 while it is not there yet; its CRC-32[4]; the part.
 */
export const answerHeadBytes = 8;

const faultCodes = Object.keys(statusOfFault) as AdminFaultCode[];

/** The whole answer. */
export const workOutcome = z.discriminatedUnion("ok", [
  z.object({ ok: z.literal(true), value: z.unknown() }),
  z.object({ ok: z.literal(false), fault: z.object({ code: z.enum(faultCodes), message: text }) }),
]);
export type WorkOutcome = z.infer<typeof workOutcome>;
