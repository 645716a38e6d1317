import { z } from "zod";
import type { Protection } from "../../../control/api/resources/cluster-resources.ts";
import { classSetting, codeSetting, copiesDefault } from "../../../control/state/values.ts";
import { bandwidthLimitSchema, copiesSchema, iopsLimitSchema, parseOptional } from "./options.ts";

/** What a StorageClass of Kubernetes, or a storage of Proxmox, sets for each of its new volumes. */

const flag = z
  .enum(["true", "false"], { error: 'must be "true" or "false"' })
  .transform((text) => text === "true");

export const objectName = z
  .string()
  .regex(
    /^[a-z0-9](?:[a-z0-9.-]{0,251}[a-z0-9])?$/,
    "is not a name: 1 to 253 of a-z, 0-9, '-' and '.', beginning and ending with a letter or digit",
  );

export const settingSchemas = {
  copies: copiesSchema,
  code: codeSetting,
  compress: flag,
  encrypt: flag,
  iops: iopsLimitSchema,
  bandwidth: bandwidthLimitSchema,
  // These name schedules, whose retention can change. The parameters of a class cannot.
  snapshots: objectName,
  backups: objectName,
  deviceClass: classSetting,
};

/** Null where nothing is set. The device class is absent then, so request hashes lack it. */
export type Settings<Schemas = typeof settingSchemas> = {
  readonly [Name in Exclude<keyof Schemas, "deviceClass">]: z.output<Schemas[Name]> | null;
} & { readonly deviceClass?: z.output<typeof classSetting> };

/** A setting's name as an option: `deviceClass` is `device-class`. */
export function optionName(setting: string): string {
  return setting.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** Throws a `UsageError`, which calls a setting by its `labelOf`. */
export function parseSettings<Schemas extends Record<string, z.ZodType>>(
  schemas: Schemas,
  given: Readonly<Record<string, string | undefined>>,
  labelOf: (setting: string) => string,
): Settings<Schemas> {
  const values = Object.entries(schemas).map(([name, schema]) => [
    name,
    parseOptional(labelOf(name), given[name], schema),
  ]);
  return Object.fromEntries(values.filter(([name, value]) => name !== "deviceClass" || value));
}

/** Copies and code, with their defaults. A code brings its own number of copies. */
function protectionOf({ copies, code }: Settings) {
  if (code !== null && code !== "off") return { copies: copies ?? undefined, code };
  return { copies: copies ?? copiesDefault, code: "off" } as const;
}

/** All are given, because a clone or restored volume would inherit the rest from its source. */
export function settingsOf(settings: Settings) {
  const { compress, iops, bandwidth } = settings;
  const limits = { iops: iops ?? 0, bytesPerSecond: bandwidth ?? 0 };
  const deviceClass = settings.deviceClass ?? "none";
  return { ...protectionOf(settings), compress: compress ?? false, deviceClass, limits };
}

/** The item of `GET /v1/codes` that holds for volumes with these settings. */
export function protectionAmong(items: readonly Protection[], settings: Settings) {
  const { copies, code } = protectionOf(settings);
  return items.find((item) =>
    code === "off" ? item.code === undefined && item.copies === copies : item.code === code,
  );
}
