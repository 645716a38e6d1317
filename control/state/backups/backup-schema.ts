import { z } from "zod";
import { pemCertificates } from "../accounts/account-schema.ts";
import { nameSchema } from "../names.ts";

/** Schemas and limits for repositories and backups. */

export const backupFaultMax = 300;
/** The limits of a CA file, and of the certificates in it, which go into the cluster state. */
const caFileCharactersMax = 65_536;
const caCharactersMax = 8192;
const minute = 60_000;
const day = 24 * 3_600_000;

export const repositoryName = nameSchema(
  /^[a-z0-9](?:[a-z0-9.-]{0,30}[a-z0-9])?$/,
  "is not a name for a repository: 1 to 32 of a-z, 0-9, '-' and '.', beginning and ending with a letter or digit",
);

export const repositoryAddress = z
  .string()
  .max(1024, "is too long for the address of a repository: at most 1024 characters")
  .regex(
    /^(?:\/[^\p{Cc}]*|s3:\/\/[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](?:\/[A-Za-z0-9._-]+)*|servers:[a-z0-9.-]{1,63})$/u,
    "is not the address of a repository: write an absolute path such as /srv/backup, or s3://BUCKET/PREFIX",
  );

/** The URL of an S3 store, without credentials (s3-address.ts). "" means Amazon S3. */
export const storeEndpoint = z
  .string()
  .max(255, "is too long for the address of a store: at most 255 characters")
  .regex(
    /^(?:https?:\/\/(?:\{bucket\}\.)?[\w.:[\]-]+(?:\/[\w.~-]*)*)?$/,
    "is not the address of a store: write it as in https://s3.example.org",
  );

/** The CAs that an S3 store's certificate may come from, as PEM. Other text is dropped. */
export const storeCa = z
  .string()
  .max(caFileCharactersMax)
  .transform((text, context) => {
    const pem = pemCertificates(text)
      .join("\n")
      .replace(/\s*\n\s*/g, "\n");
    if ((text === "" || pem !== "") && pem.length <= caCharactersMax) return pem;
    context.addIssue(
      `must have PEM certificates, of at most ${caCharactersMax} characters together`,
    );
    return z.NEVER;
  });

export const storeRegion = z
  .string()
  .regex(/^[A-Za-z0-9_-]{0,63}$/, "is not the region of a store: write it as in eu-central-1");

/** A backup's bandwidth limit in bytes per second. 0 means no limit. */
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
