import { z } from "zod";
import { volumeBytesMax, volumeBytesStep } from "../../../brick/sizes.ts";
import {
  objectName,
  parseSettings,
  type Settings,
  settingSchemas,
} from "../../endisk/command-line/volume-settings.ts";
import { CsiError, quoted } from "../csi-error.ts";
import type { CapacityRange } from "../specification.ts";

/** Checks what a StorageClass and a claim ask for, by the rules of the command line. */

type Parameters = Readonly<Record<string, string>>;

const classSchemas = {
  ...settingSchemas,
  // CSI tells a driver neither of these, so a class repeats them for `endisk claim`.
  className: objectName,
  reclaimPolicy: z.enum(["Delete", "Retain"], { error: "must be Delete or Retain" }),
};

export type VolumeClass = Settings<typeof classSchemas>;

/** Kubernetes adds parameters with this prefix, and reads others itself. */
export const kubernetesPrefix = "csi.storage.k8s.io/";

export function classIn(parameters: Parameters): VolumeClass {
  refuseUnknown(parameters, Object.keys(classSchemas));
  return parseSettings(classSchemas, parameters, (name) => `parameter ${name}`);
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
