import { z } from "zod";
import { backupDigitsForm, backupDigitsMin } from "../../brick/backup/backup-choice.ts";
import { recoveryKeyIn } from "../../brick/backup/recovery-file.ts";
import { deviceClasses } from "../../brick/cluster/brick-reports.ts";
import { bytesPerSecondMin, iopsMin } from "../../brick/cluster/records/io-limits.ts";
import { splitLabel } from "../../brick/cluster/records/labels.ts";
import { codeNames } from "../../brick/cluster/volume-codes.ts";
import { isWildcard, readAddress } from "../../brick/rpc/address.ts";
import { volumeBytesMax, volumeBytesStep } from "../../brick/sizes.ts";
import { limitsText } from "./counted-text.ts";
import { nameSchema } from "./names.ts";

/**
 * Schemas for the values that users choose. The command line, the API and the cluster's commands
 * share them, so none accepts what another refuses.
 */

export const copiesMax = 4;
/** The copies of a new volume that asks for neither copies nor a code. */
export const copiesDefault = 2;
/** The longest time for which a join token can be valid. */
export const tokenValidMsMax = 7 * 24 * 3_600_000;
export const joinTokenUsesMax = 256;
/** How many bricks one join token admits. */
export const joinTokenUses = z.int().min(1).max(joinTokenUsesMax);

/** The uuid of a volume, or a snapshot's id, as a client chooses it. */
export const clientId = z.string().regex(/^[0-9a-f]{32}$/, "is not 32 lower-case hex digits");

/** The name becomes part of an IQN, so it keeps to characters that RFC 3722 allows. */
export const volumeName = nameSchema(
  /^[a-z0-9](?:[a-z0-9.-]{0,61}[a-z0-9])?$/,
  "is not a volume name: 1 to 63 of a-z, 0-9, '-' and '.', beginning and ending with a letter or digit",
);

/** The prefix that is reserved for the names of scheduled snapshots. */
export const scheduledPrefix = "auto-";
/** The name prefix that is reserved for the snapshots that mirrors take. */
export const mirrorPrefix = "mirror-";
/** Begins the name of the snapshot that a primary keeps when it becomes a secondary. */
export const demotionPrefix = "before-demotion-";
/** Begins the name of the snapshot that keeps what a volume had before a mirror adopted it. */
export const adoptionPrefix = "before-adoption-";
/** Begins the name of the snapshot that keeps a secondary's bytes where its primary lost data. */
export const lossPrefix = "before-loss-";
/** Begins the name of the snapshot with which a rollback can be undone. */
export const undoPrefix = "before-rollback-";

export const snapshotName = nameSchema(
  /^[A-Za-z0-9](?:[A-Za-z0-9._:-]{0,61}[A-Za-z0-9])?$/,
  "is not a snapshot name: 1 to 63 letters, digits, '.', '_', ':' and '-', beginning and ending with a letter or digit",
);

/** The first digits of a backup's id or digest. */
export const backupDigits = z
  .string()
  .regex(
    backupDigitsForm,
    `is not the id or digest of a backup: write at least its first ${backupDigitsMin} digits, as in 60c5cc2c`,
  );
export const backupOrVolume = z
  .string()
  .refine(
    (text) => backupDigitsForm.test(text) || volumeName.safeParse(text).success,
    "is neither the name of a volume, nor the id or digest of a backup",
  );

/** The private age encryption key from a recovery file. Messages never show it. */
export const recoveryKey = z
  .string()
  .transform((text) => recoveryKeyIn(text) ?? text)
  .pipe(
    z
      .string()
      .regex(
        /^AGE-SECRET-KEY-1[02-9AC-HJ-NP-Z]{58}$/,
        "must be the key in the recovery file: AGE-SECRET-KEY-1 and 58 letters and digits",
      ),
  );

export function shortName(kind: "site" | "mirror" | "project" | "receiver") {
  const rule = "1 to 32 of a-z, 0-9, '-' and '.', beginning and ending with a letter or digit";
  const pattern = /^[a-z0-9](?:[a-z0-9.-]{0,30}[a-z0-9])?$/;
  return nameSchema(pattern, `is not a ${kind} name: ${rule}`);
}

export const siteName = shortName("site");
export const projectName = shortName("project");

export const machineName = z
  .string()
  .regex(
    /^[A-Za-z0-9._-]{1,64}$/,
    "is not a machine's name: 1 to 64 letters, digits, '.', '_', '-'",
  );

/** The name of a brick's failure domain. Empty if the operator has not set one. */
export const failureDomain = z
  .string()
  .regex(
    /^[A-Za-z0-9._-]{0,63}$/,
    "is not a failure domain: at most 63 letters, digits, '.', '_', '-'",
  );

/** The network address on which a brick listens. */
export const address = z
  .string()
  .refine(
    (text) => (readAddress(text)?.port ?? 0) > 0,
    "is not an address: write HOST:PORT, as in 127.0.0.1:3260 or [::1]:3260",
  );

/** An address that is advertised to other machines, and so must not be a wildcard. */
export const reachableAddress = address.refine((text) => {
  // A malformed address already gets the error of `address`.
  const host = readAddress(text)?.host;
  return host === undefined || !isWildcard(host);
}, "stands for every address of its machine: name the one that other machines reach, as in 10.0.0.1:3320");

/** A CHAP user name. RFC 7143 allows more than this, but not every initiator supports it. */
export const chapUser = z
  .string()
  .regex(/^[\x21-\x7e]{1,223}$/, "is not a CHAP name: 1 to 223 printable characters, no spaces");

function limit(lowest: number, text: string) {
  const isValid = (value: number) => value === 0 || value >= lowest;
  return z.int().refine(isValid, `is below the lowest limit, ${text}`);
}

/** Limits on commands and on bytes a second. 0 stands for no limit. */
export const iopsLimit = limit(iopsMin, limitsText({ iops: iopsMin }));
export const bandwidthLimit = limit(
  bytesPerSecondMin,
  limitsText({ bytesPerSecond: bytesPerSecondMin }),
);

export const ioLimits = z.strictObject({
  iops: iopsLimit.optional(),
  bytesPerSecond: bandwidthLimit.optional(),
});

/** The most labels of one volume or snapshot. */
export const labelsMax = 16;
export const labelValueBytesMax = 256;
export const labelKey = z
  .string()
  .regex(
    /^[A-Za-z0-9](?:[A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?$/,
    "is not a label's key: 1 to 63 letters, digits, '.', '_', '/' and '-', beginning and ending with a letter or digit",
  );
export const labelValue = z
  .string()
  .refine(
    (text) => text.isWellFormed() && new TextEncoder().encode(text).length <= labelValueBytesMax,
    `is not a label's value: at most ${labelValueBytesMax} bytes of UTF-8`,
  );
export const labelSet = z
  .record(labelKey, labelValue, {
    // A wrong key would otherwise be reported as "Invalid key in record".
    error: (issue) =>
      issue.code === "invalid_key" ? `the key ${issue.issues[0]?.message}` : undefined,
  })
  .refine((all) => Object.keys(all).length <= labelsMax, `must be at most ${labelsMax} labels`);

export const labelCondition = z.string().refine((text) => {
  const [key, value = ""] = splitLabel(text);
  return labelKey.safeParse(key).success && labelValue.safeParse(value).success;
}, "is not a label: write KEY=VALUE, or KEY for any value");

/** The share of its bricks' capacity that a project may use. */
export const credit = z
  .number()
  .refine((share) => share > 0 && share <= 1, "must be above 0 and at most 1, as in 0.9");

/** Returns why a volume size is invalid, or null if it is valid. */
export function wrongVolumeSize(sizeBytes: number): string | null {
  const isWhole = sizeBytes % volumeBytesStep === 0;
  if (isWhole && sizeBytes >= volumeBytesStep && sizeBytes <= volumeBytesMax) return null;
  return `${sizeBytes} bytes; must be a multiple of ${volumeBytesStep}, from ${volumeBytesStep} to ${volumeBytesMax}`;
}

/** Returns why a number of copies is invalid, or null if it is valid. */
export function wrongCopies(copies: number): string | null {
  if (Number.isInteger(copies) && copies >= 1 && copies <= copiesMax) return null;
  return `${copies} copies; must be 1 to ${copiesMax}`;
}

export const codeSetting = z.enum([...codeNames, "off"], {
  error: `must be ${codeNames.join(", ")} or off`,
});

export const classNames = [...deviceClasses, "none"] as const;

/** A volume's preferred device class as people give it, in any case. */
export const classSetting = z.preprocess(
  (given: string) => (typeof given === "string" ? given.toLowerCase() : given),
  z.enum(classNames, {
    error: ({ input }) => {
      const unknown = input === "" ? "" : `; there is no class ${String(input).slice(0, 32)}`;
      return `must be ssd (any flash), hdd or none${unknown}`;
    },
  }),
);

/** It is strict, because a mistyped condition would select all volumes. */
export const volumeSelector = z.strictObject({
  project: projectName.optional(),
  label: labelCondition.optional().describe("KEY=VALUE, or KEY for any value"),
  exceptLabel: labelCondition.optional().describe("leaves out the volumes with this label"),
});
