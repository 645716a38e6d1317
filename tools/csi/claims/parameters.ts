import { z } from "zod";
import { volumeBytesMax, volumeBytesStep } from "../../../brick/sizes.ts";
import { codeSetting, copiesDefault } from "../../../control/state/values.ts";
import {
  bandwidthLimitSchema,
  copiesSchema,
  iopsLimitSchema,
  parseOptional,
} from "../../endisk/command-line/options.ts";
import { CsiError, quoted } from "../csi-error.ts";
import type { CapacityRange } from "../specification.ts";

/** Checks what a StorageClass and a claim ask for, by the rules of the command line. */

type Parameters = Readonly<Record<string, string>>;

const flag = z
  .enum(["true", "false"], { error: 'must be "true" or "false"' })
  .transform((text) => text === "true");

export const objectName = z
  .string()
  .regex(
    /^[a-z0-9](?:[a-z0-9.-]{0,251}[a-z0-9])?$/,
    "is not a name: 1 to 253 of a-z, 0-9, '-' and '.', beginning and ending with a letter or digit",
  );

const classSchemas = {
  copies: copiesSchema,
  code: codeSetting,
  compress: flag,
  encrypt: flag,
  iops: iopsLimitSchema,
  bandwidth: bandwidthLimitSchema,
  // These name schedules, whose retention can change. The parameters of a class cannot.
  snapshots: objectName,
  backups: objectName,
  // CSI tells a driver neither of these, so a class repeats them for `endisk claim`.
  className: objectName,
  reclaimPolicy: z.enum(["Delete", "Retain"], { error: "must be Delete or Retain" }),
};

/** Null where the StorageClass says nothing. */
export type VolumeClass = {
  readonly [Name in keyof typeof classSchemas]: z.output<(typeof classSchemas)[Name]> | null;
};

/** Kubernetes adds parameters with this prefix, and reads others itself. */
export const kubernetesPrefix = "csi.storage.k8s.io/";

export function classIn(parameters: Parameters): VolumeClass {
  refuseUnknown(parameters, Object.keys(classSchemas));
  const values = Object.entries<z.ZodType>(classSchemas).map(([name, schema]) => [
    name,
    parseOptional(`parameter ${name}`, parameters[name], schema),
  ]);
  return Object.fromEntries(values);
}

/** Copies and code, with their defaults. A code brings its own number of copies. */
export function protectionOf({ copies, code }: VolumeClass) {
  if (code !== null && code !== "off") return { copies: copies ?? undefined, code };
  return { copies: copies ?? copiesDefault, code: "off" } as const;
}

/** All are given, because a clone or restored volume would inherit the rest from its source. */
export function settingsOf(volumeClass: VolumeClass) {
  const { compress, iops, bandwidth } = volumeClass;
  const limits = { iops: iops ?? 0, bytesPerSecond: bandwidth ?? 0 };
  return { ...protectionOf(volumeClass), compress: compress ?? false, limits };
}

/** A misspelt `encrypt` must not give an unencrypted volume. */
export function refuseUnknown(parameters: Parameters, known: readonly string[]): void {
  const unknown = Object.keys(parameters).find(
    (name) => !known.includes(name) && !name.startsWith(kubernetesPrefix),
  );
  if (unknown === undefined) return;
  const advice =
    known.length === 0 ? "there are none" : `use ${known.join(", ")} or ${kubernetesPrefix}fstype`;
  throw new CsiError("INVALID_ARGUMENT", `parameter ${quoted(unknown)} is unknown; ${advice}`);
}

interface SizeRule {
  /** A smaller request is rounded up to this. */
  readonly bytesMin: number;
  /** The size if the range has no lower bound. */
  readonly defaultBytes: number;
}

/** The size for a capacity range, in whole MiB. Throws OUT_OF_RANGE if no such size is in it. */
export function sizeWithin(range: CapacityRange | null, rule: SizeRule): number {
  const { requiredBytes = 0, limitBytes = 0 } = range ?? {};
  const asked = `capacity_range ${requiredBytes} to ${limitBytes || "any"} bytes`;
  if (requiredBytes < 0 || limitBytes < 0) {
    throw new CsiError("INVALID_ARGUMENT", `${asked} must not be negative`);
  }
  const bytesMax = Math.min(volumeBytesMax, limitBytes || Infinity);
  const wantedBytes =
    requiredBytes || Math.min(rule.defaultBytes, bytesMax - (bytesMax % volumeBytesStep));
  const steps = Math.ceil(Math.max(wantedBytes, rule.bytesMin) / volumeBytesStep);
  if (steps * volumeBytesStep <= bytesMax) return steps * volumeBytesStep;
  const possible = `whole MiB from ${rule.bytesMin} to ${volumeBytesMax} bytes`;
  throw new CsiError("OUT_OF_RANGE", `${asked} has no size for this volume: it takes ${possible}`);
}

export function isWithin(range: CapacityRange | null, sizeBytes: number): boolean {
  return sizeBytes >= (range?.requiredBytes ?? 0) && sizeBytes <= (range?.limitBytes || Infinity);
}
