import { volumeCalled, volumeNamed } from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import type { IoLimits } from "../../../brick/cluster/records/io-limits.ts";
import { mirrorOf } from "../../../brick/cluster/records/mirrors.ts";
import { codeOf, offeredCodeOf } from "../../../brick/cluster/volume-codes.ts";
import { layoutBytes, layoutOf, shrinkFault } from "../../../brick/logical-unit/disk-layout.ts";
import { exactSizeText } from "../../../brick/metrics/size-text.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { backedUpBytesMax, GiB } from "../../../brick/sizes.ts";
import type { CommandOf } from "../../state/commands.ts";
import { previewCommand } from "../../state/committed-entry.ts";
import { mirrorObstacle } from "../../state/mirrors/mirror-rules.ts";
import { missingSchedules, schedulesCovering } from "../../state/schedules/coverage.ts";
import { wrongCopies, wrongVolumeSize } from "../../state/values.ts";
import { classNeedsLevel, encryptedNotCompressed } from "../../state/volumes/volume-commands.ts";
import type { Admin } from "../admin/admin.ts";
import type { Step } from "../admin/one-change.ts";
import { Refusal, refusalOf, replyOf, unwrap } from "../admin/refusal.ts";
import type { Volume } from "../resources/cluster-resources.ts";
import { beginShrink } from "./volume-holders.ts";
import { checkUse } from "./volume-use.ts";

/** Volume operations that need more than one control-plane command. */

/** How much a shrink unmaps at a time. */
const stepBytesMax = 64 * GiB;

export type NewVolume = Omit<CommandOf<"createVolume">, "type" | "degradedWrites" | "keyDomain">;

export interface ProtectionRequest {
  copies?: number | undefined;
  code?: Volume["code"] | "off";
  compress?: boolean | undefined;
  deviceClass?: NewVolume["deviceClass"];
}

/** Turns the copies, code, compression and class of a request into the fields of a command. */
export function protectionAskedFor(
  state: { readonly level: number },
  asked: ProtectionRequest,
): Pick<CommandOf<"protectVolume">, "copies" | "dataFragments" | "compress" | "deviceClass"> {
  const { copies, code, compress, deviceClass } = asked;
  // A leader with an older build would not know the field.
  const hasClasses = hasFeature(state, "deviceClasses");
  if (!hasClasses && classAsked(asked).deviceClass) throw new Refusal("conflict", classNeedsLevel);
  const wrong = copies === undefined ? null : wrongCopies(copies);
  if (wrong !== null) throw new Refusal("invalid", wrong);
  const given = {
    ...(copies !== undefined && { copies }),
    ...(compress !== undefined && { compress }),
    ...(deviceClass && hasClasses && { deviceClass }),
  };
  if (code === undefined) return given;
  if (code === "off") return { ...given, dataFragments: 1 };
  const coded = codeOf(code);
  if (copies === undefined || copies === coded.copies) return { ...given, ...coded };
  const message = `code ${code} keeps new data in ${coded.copies} copies, not ${copies}; leave the copies out`;
  throw new Refusal("invalid", message);
}

/**
 * Creates a volume, in one change with the steps `before` and `after` it. A retry with the same
 * uuid and values returns the volume already created.
 */
export async function createVolume(
  admin: Admin,
  wanted: NewVolume,
  encrypt: boolean,
  { before = [], after = [] }: { before?: readonly Step[]; after?: readonly Step[] } = {},
): Promise<{ volume: Volume; isRepeat: boolean }> {
  const { name, uuid, sizeBytes, copies, compress, deviceClass = "none", project, labels } = wanted;
  const wrong = wrongVolumeSize(sizeBytes);
  if (wrong !== null) throw new Refusal("invalid", wrong);
  if (encrypt && compress) throw new Refusal("invalid", encryptedNotCompressed);
  const creation = { type: "createVolume", ...wanted, degradedWrites: true } as const;
  const made = await replyOf(async () => {
    const plain = [...before, creation, ...after];
    const key = encrypt && { keyDomain: await newKey(admin, wanted, plain) };
    await admin.submitAll([...before, { ...creation, ...key }, ...after]);
    return { volume: await admin.showEmptyVolume(uuid), isRepeat: false };
  });
  if (made.ok || made.fault.code !== "exists") return unwrap(made);
  const code = offeredCodeOf(wanted);
  const expected = { sizeBytes, copies, code, compress: compress || undefined, project };
  const same = {
    ...expected,
    ...classAsked({ deviceClass }),
    encrypted: encrypt,
    ...limitsAsked(wanted.limits),
  };
  const volume = await madeBefore(admin, { name, uuid, labels }, same);
  return volume === null ? unwrap(made) : { volume, isRepeat: true };
}

/** Refuses a new volume whose labels demand a schedule that it would not get. */
export async function requireSchedules(
  admin: Admin,
  volume: Parameters<typeof missingSchedules>[1] & { readonly name: string },
  isEncrypted: boolean,
): Promise<void> {
  // A project does not see the schedules of backups, and must not probe those of other projects.
  const owned = { ...volume, project: admin.project ?? volume.project };
  const missing = () => missingSchedules(admin.node.control.state(), owned, isEncrypted);
  // A repeated request succeeds.
  if (missing().length === 0 || volumeNamed(await admin.fresh(), volume.name)) return;
  const why = missing()
    .map(({ what, advice }) => `${what}; ${advice}`)
    .join("; ");
  if (why !== "") throw new Refusal("invalid", `cannot create volume ${volume.name}: ${why}`);
}

/** The device class as `madeBefore` compares it, if the request names one. */
export function classAsked({ deviceClass }: ProtectionRequest): Pick<Volume, "deviceClass"> {
  return deviceClass ? { deviceClass: deviceClass === "none" ? undefined : deviceClass } : {};
}

/** The limits as `madeBefore` compares them. */
export function limitsAsked({ iops, bytesPerSecond }: IoLimits = {}) {
  return { iops: iops || undefined, bytesPerSecond: bytesPerSecond || undefined };
}

/**
 * Returns the volume if an earlier call with this name and uuid created it, and null if none did.
 * Refuses if it differs from `expected`, or lacks one of the labels: then the caller has used the
 * uuid for another request.
 */
export async function madeBefore(
  admin: Admin,
  { name, uuid, labels = {} }: Pick<NewVolume, "name" | "uuid" | "labels">,
  expected: Partial<Volume> & IoLimits,
): Promise<Volume | null> {
  if (volumeNamed(await admin.fresh(), name)?.uuid !== uuid) return null;
  const volume = await admin.showVolume(uuid);
  const has = { ...volume, ...volume.limits };
  const differences = (Object.keys(expected) as (keyof typeof expected)[])
    .filter((field) => has[field] !== expected[field])
    .map((field) =>
      field === "sizeBytes"
        ? `its size is ${exactSizeText(has[field])}, not ${exactSizeText(expected[field]!)}`
        : `${field} is ${has[field] ?? "none"}, not ${expected[field] ?? "none"}`,
    );
  for (const [key, value] of Object.entries(labels)) {
    if (volume.labels?.[key] !== value) differences.push(`its label ${key} differs`);
  }
  if (differences.length > 0) throw uuidTaken(volume, differences.join(", and "));
  return volume;
}

export function uuidTaken({ name, uuid }: Volume, difference: string): Refusal {
  const message = `cannot create volume ${name}: it exists with uuid ${uuid}, but ${difference}; change it, or create another volume`;
  return new Refusal("exists", message);
}

/** Creates an encryption key for the volume on enough bricks, and returns the key's id. */
async function newKey(admin: Admin, wanted: NewVolume, steps: readonly Step[]): Promise<number> {
  const { name, uuid, copies } = wanted;
  if (volumeNamed(await admin.fresh(), name) !== undefined) {
    throw new Refusal("exists", `there is a volume ${name} already`);
  }
  // An unused key stays for a minute, so none is made for a volume that will be refused.
  const command = admin.scoped({ type: "batch", steps } as const);
  const tried = previewCommand(admin.node.control.state(), command);
  if (!tried.ok) throw refusalOf(tried.fault);
  // The volume's project may come with the same change.
  const project = own(admin.state.projects, admin.project ?? wanted.project ?? "")?.name;
  const made = await admin.node.keys.make(uuid, copies, project);
  if (made.ok) return made.domain;
  throw new Refusal("unavailable", `cannot create volume ${name} encrypted: ${made.reason}`);
}

/**
 * A shrink first unmaps everything beyond the new size. Otherwise that space would be lost, and old
 * data would reappear when the volume grows. It works from the end, so that an interrupted shrink
 * keeps as much data as possible.
 *
 * Without `force` it refuses while hosts use the volume: they would lose data for good. With it,
 * their sessions end first, or what they write after the unmap would stay there.
 */
export async function resizeVolume(
  admin: Admin,
  request: {
    name: string;
    sizeBytes: number;
    shrink: boolean;
    force: boolean;
    acceptLoss?: boolean | undefined;
  },
): Promise<Volume> {
  const { name, sizeBytes, shrink, force } = request;
  const wrong = wrongVolumeSize(sizeBytes);
  if (wrong !== null) throw new Refusal("invalid", wrong);
  const known = volumeCalled(admin.state, name);
  const mirror = known && mirrorOf(admin.state, known.uuid);
  if (mirror?.role === "secondary" && sizeBytes > known!.sizeBytes) {
    const why = `it is in mirror ${mirror.name}; resize it at the primary site`;
    throw new Refusal("conflict", `cannot resize volume ${name}: ${why}`);
  }
  if (sizeBytes > backedUpBytesMax) await refuseEndOfBackups(admin, name, sizeBytes);
  const command = { type: "resizeVolume", name, sizeBytes, shrink } as const;
  if (!shrink) return admin.changeVolume(command);
  const record = await admin.freshVolume(name);
  const { uuid } = record;
  // The command refuses a mirrored volume, and must do so before any data is unmapped.
  const isMirrored = mirrorObstacle(admin.state, uuid) !== null;
  if (record.sizeBytes <= sizeBytes || isMirrored) return admin.changeVolume({ ...command, uuid });
  await checkUse(admin.node, "shrink", record, force);
  const volume = admin.node.volumes.open(record.name);
  if (volume?.info.uuid !== uuid) {
    const message = `cannot shrink volume ${name}: it was deleted or renamed meanwhile`;
    throw new Refusal("conflict", message);
  }
  if (!request.acceptLoss) {
    const head = await volume.read(0, layoutBytes);
    const fault = head.ok
      ? shrinkFault(layoutOf(Buffer.concat(head.buffers)), sizeBytes)
      : "its partition table cannot be read now";
    if (fault !== null) {
      const message = `cannot shrink volume ${name}: ${fault}; --accept-loss shrinks it all the same`;
      throw new Refusal(head.ok ? "conflict" : "unavailable", message);
    }
  }
  await beginShrink(admin, uuid, sizeBytes);
  for (let endBytes = volume.info.sizeBytes; endBytes > sizeBytes;) {
    // The volume may have left the caller's project since the request began.
    admin.volume(uuid);
    const fromBytes = Math.max(sizeBytes, endBytes - stepBytesMax);
    const unmapped = await volume.unmap(fromBytes, endBytes - fromBytes);
    if (!unmapped.ok) {
      const message = `cannot shrink volume ${name} now: the data beyond the new end cannot all be removed, and some may be gone already; see \`endisk status\`, and try again`;
      throw new Refusal("unavailable", message);
    }
    endBytes = fromBytes;
  }
  return admin.changeVolume({ ...command, uuid });
}

/** Renames a volume. A retry succeeds with the same reply. */
export async function renameVolume(
  admin: Admin,
  request: { name: string; to: string; force: boolean; ifAccessVersion?: number | undefined },
): Promise<Volume> {
  const { name, to, force, ifAccessVersion } = request;
  const state = await admin.fresh();
  const [old, taken] = [volumeCalled(state, name), volumeNamed(state, to)];
  if (old === undefined ? taken?.formerName === name : old === taken) return admin.showVolume(to);
  const volume = admin.volume(name);
  if (taken !== undefined) {
    throw new Refusal("exists", `cannot rename volume ${name}: there is a volume ${to} already`);
  }
  const sessions = await checkUse(admin.node, "rename", volume, force);
  return admin.changeVolume({
    type: "renameVolume",
    uuid: volume.uuid,
    name: to,
    sessions,
    ifAccessVersion,
  });
}

async function refuseEndOfBackups(admin: Admin, name: string, sizeBytes: number): Promise<void> {
  const volume = await admin.freshVolume(name);
  // The state that a project sees has no backup schedules.
  const { backups } = schedulesCovering(admin.node.control.state(), volume);
  if (backups.length === 0 || volume.sizeBytes > backedUpBytesMax) return;
  const why = `it has scheduled backups, and those support up to ${exactSizeText(backedUpBytesMax)}`;
  const advice = "add another volume, or take this one out of its backup schedules";
  const message = `cannot grow volume ${name} to ${exactSizeText(sizeBytes)}: ${why}; ${advice}`;
  throw new Refusal("conflict", message);
}
