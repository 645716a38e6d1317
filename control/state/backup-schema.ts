import { z } from "zod";
import { keyDomainMax } from "../../brick/crypt/key-file.ts";
import { keepRule, snapshotVolumesMax } from "./snapshot-schema.ts";
import { clientId } from "./values.ts";

/** Schemas and limits for repositories and backups. */

export const repositoriesMax = 64;
export const backupSchedulesMax = 1024;
export const backupRunsMax = 1024;
/** The most records of latest backups. There is one for each pair of volume and repository. */
export const backedUpMax = 16_384;
export const backupFaultMax = 300;
/** Base64 of a few KiB of credentials. */
const sealedMax = 16_384;
const minute = 60_000;
const day = 24 * 3_600_000;

export const repositoryName = z
  .string()
  .regex(
    /^[a-z0-9](?:[a-z0-9.-]{0,30}[a-z0-9])?$/,
    "is not a name for a repository: 1 to 32 of a-z, 0-9, '-' and '.', beginning and ending with a letter or digit",
  );

export const repositoryAddress = z
  .string()
  .max(1024, "is too long for the address of a repository: at most 1024 characters")
  .regex(
    /^(?:\/[^\p{Cc}]*|s3:\/\/[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](?:\/[A-Za-z0-9._-]+)*|servers:[a-z0-9.-]{1,63})$/u,
    "is not the address of a repository: write a folder such as /srv/backup, or s3://BUCKET/FOLDER",
  );

/** The URL of an S3 store, without credentials. "" means Amazon S3. */
export const storeEndpoint = z
  .string()
  .max(255, "is too long for the address of a store: at most 255 characters")
  .regex(
    /^(?:https?:\/\/[^\s/?#@]+)?$/,
    "is not the address of a store: write it as in https://s3.example.org",
  );

export const storeRegion = z
  .string()
  .regex(/^[A-Za-z0-9_-]{0,63}$/, "is not the region of a store: write it as in eu-central-1");

/** Bytes per second. 0 means no limit. */
export const backupRate = z
  .number()
  .int()
  .min(0)
  .max(Number.MAX_SAFE_INTEGER)
  .refine(
    (rate) => rate === 0 || rate >= 1024,
    "bytes per second are too few: write at least 1024, or 0 for no limit",
  );

export const backupEveryMs = z
  .number()
  .int()
  .min(5 * minute, "must be at least 5 minutes")
  .max(31 * day, "must be at most 31 days");

export const backupDigest = z
  .string()
  .regex(/^[0-9a-f]{64}$/, "is not a digest: 64 lower-case hex digits");

const counter = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const uuids = z.array(clientId).min(1).max(snapshotVolumesMax).readonly();

/** The settings for connecting to a repository. */
const reach = {
  endpoint: storeEndpoint,
  region: storeRegion,
  rateBytes: backupRate,
  /** The only brick that can reach the repository, or 0 if every brick can. */
  brick: z.number().int().min(0).max(65_535),
  /** The repository's secrets, encrypted with the key of its key domain. */
  sealed: z
    .string()
    .max(sealedMax)
    .regex(/^[A-Za-z0-9+/]+={0,2}$/, "base64"),
};

export const backupCommands = [
  z.object({
    type: z.literal("createRepository"),
    name: repositoryName,
    id: clientId,
    address: repositoryAddress,
    ...reach,
    isEncrypted: z.boolean(),
    /** True if the repository needs no recovery key, or the operator has already retyped it. */
    isConfirmed: z.boolean(),
    /** The key domain that was reserved for `id`. */
    keyDomain: z.number().int().min(1).max(keyDomainMax),
  }),
  /** Records that the operator has retyped the recovery key, which shows that it was saved. */
  z.object({ type: z.literal("confirmRepository"), id: clientId }),
  /** Removes the repository and its runs from the state. Its contents are not touched. */
  z.object({ type: z.literal("forgetRepository"), id: clientId }),
  /** Replaces the repository's connection settings and credentials. */
  z.object({ type: z.literal("changeRepository"), id: clientId, ...reach }),
  /** Records that the repository was maintained, and how many of its backups are damaged. */
  z.object({ type: z.literal("noteRepository"), id: clientId, damagedCount: counter }),
  /**
   * Backs the volumes up on a schedule, from one common snapshot. Replaces their earlier schedules
   * for this repository. A null rule only removes those.
   */
  z.object({
    type: z.literal("setBackupSchedule"),
    uuids,
    repository: clientId,
    rule: z.object({ everyMs: backupEveryMs, keep: keepRule }).nullable(),
  }),
  /** Starts a backup run. The leader then takes a snapshot with the id `snapshot`. */
  z.object({
    type: z.literal("beginBackup"),
    id: clientId,
    repository: clientId,
    snapshot: clientId,
    uuids,
    /** True if the leader started the run on a schedule. */
    scheduled: z.boolean(),
  }),
  /** Records why the run is stuck. "" means that it has resumed. */
  z.object({
    type: z.literal("noteBackupFault"),
    id: clientId,
    fault: z.string().max(backupFaultMax),
  }),
  /** Completes a run whose backups are durable. An empty `backups` means that it was abandoned. */
  z.object({
    type: z.literal("endBackup"),
    id: clientId,
    backups: z
      .array(z.object({ uuid: clientId, digest: backupDigest }))
      .max(snapshotVolumesMax)
      .readonly(),
    sentBytes: counter,
  }),
] as const;
