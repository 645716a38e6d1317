import { isDeepStrictEqual } from "node:util";
import {
  isSynchronous,
  type MirrorRecord,
  type MirrorSettings,
} from "../../../brick/cluster/records/mirrors.ts";
import { optionsOf } from "../../health/mirrors/mirror-status.ts";
import type { MirrorWanted } from "../../mirror/mirror-admin.ts";
import { mirrorSettings } from "../../state/mirrors/mirror-schema.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import type { MirrorOptions } from "../resources/mirror-resources.ts";

/** Applies a request's fields to a mirror, and refuses those that mean nothing in its mode. */

type Given<Fields> = { readonly [Field in keyof Fields]?: Fields[Field] | undefined };

export function changedSettings(before: MirrorSettings, given: Given<MirrorOptions>) {
  const msOf = (seconds: number | undefined) => seconds && 1000 * seconds;
  const mode = given.mode ?? before.mode;
  const settings: MirrorSettings = {
    ...before,
    ...given.fec,
    mode,
    everyMs: msOf(given.everySeconds) ?? before.everyMs,
    timeoutMs: msOf(given.timeoutSeconds) ?? before.timeoutMs,
    isStrict: isSynchronous(mode) && (given.strict ?? before.isStrict),
    rpoMs: msOf(given.rpoSeconds) ?? before.rpoMs,
    rateBytes: given.bytesPerSecondMax ?? before.rateBytes,
  };
  const meant = optionsOf(settings);
  for (const field of ["everySeconds", "timeoutSeconds", "strict", "fec"] as const) {
    if (given[field] === undefined || field in meant) continue;
    const where = `in mode ${mode}${settings.isStrict ? " with --strict" : ""}`;
    throw new Refusal("invalid", `${optionOf(field)} means nothing ${where}; leave it out`);
  }
  const issue = mirrorSettings.safeParse(settings).error?.issues[0];
  if (issue === undefined) return settings;
  throw new Refusal("invalid", `${optionOf(String(issue.path[0]))} ${issue.message}`);
}

/** The command line's option for a field: its name without the unit. */
function optionOf(field: string): string {
  return field.endsWith("Packets") ? "--fec" : `--${field.replace(/Seconds|Ms|Bytes/, "")}`;
}

export function changedMembers(
  admin: Admin,
  before: MirrorWanted["volumes"],
  { mode }: MirrorSettings,
  given: Given<Record<"add" | "remove" | "remoteSync", readonly string[]>>,
): MirrorWanted["volumes"] {
  const uuidsOf = (names: readonly string[] = []) => names.map((name) => admin.volume(name).uuid);
  const added = uuidsOf(given.add);
  const uuids = new Set([...before.map(({ uuid }) => uuid), ...added]);
  const both = given.remove?.find((name) => added.includes(admin.volume(name).uuid));
  if (both !== undefined) {
    throw new Refusal("invalid", `volume ${both} cannot be both added and removed; choose one`);
  }
  for (const uuid of uuidsOf(given.remove)) uuids.delete(uuid);
  if (uuids.size === 0) {
    throw new Refusal("invalid", "a mirror needs a volume; `endisk mirror delete` ends it");
  }
  for (const name of given.remoteSync ?? []) {
    if (mode !== "network-sync") {
      throw new Refusal("invalid", `--remote-sync means nothing in mode ${mode}; leave it out`);
    }
    if (!uuids.has(admin.volume(name).uuid)) {
      throw new Refusal("invalid", `--remote-sync ${name} is not one of the mirror's volumes`);
    }
  }
  const waiting = given.remoteSync
    ? uuidsOf(given.remoteSync)
    : before.filter(({ isRemoteSync }) => isRemoteSync).map(({ uuid }) => uuid);
  return [...uuids].map((uuid) => {
    return { uuid, isRemoteSync: mode === "network-sync" && waiting.includes(uuid) };
  });
}

/** Throws a `Refusal` unless the mirror that has the wanted id is just as wanted. */
export function checkRepeat(known: MirrorRecord, wanted: MirrorWanted): void {
  const { id, name } = known;
  if (name !== wanted.name || known.site !== wanted.site)
    throw new Refusal("exists", `mirror ${name} has the id ${id}: choose another id`);
  const fieldsOf = (settings: MirrorSettings, members: MirrorWanted["volumes"]) =>
    Object.entries({
      ...optionsOf(settings),
      volumes: new Set(members.map(({ uuid }) => uuid)),
      remoteSync: new Set(members.flatMap(({ uuid, isRemoteSync }) => (isRemoteSync ? uuid : []))),
    });
  const has = new Map(fieldsOf(known.settings, known.members));
  const differing = fieldsOf(wanted.settings, wanted.volumes).flatMap(([field, value]) =>
    isDeepStrictEqual(has.get(field), value) ? [] : field,
  );
  if (differing.length === 0) return;
  throw new Refusal(
    "exists",
    `mirror ${name} exists, and differs in ${differing.join(", ")}; change it with \`endisk mirror set\``,
  );
}
