import { scheduleKeys } from "../../../brick/cluster/records/selectors.ts";
import { KeyedTurns } from "../../../brick/platform/keyed-turns.ts";
import { GiB, volumeBytesStep } from "../../../brick/sizes.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { settingsOf } from "../../endisk/command-line/volume-settings.ts";
import { claimLabels } from "../claims/claim-labels.ts";
import { classIn, isWithin, sizeWithin, type VolumeClass } from "../claims/parameters.ts";
import { CsiError, quoted, required } from "../csi-error.ts";
import { hashOf } from "../request-hash.ts";
import type { ControllerRequest } from "../specification.ts";
import { formatBytesMin, useOf, useOrWhyNot } from "../volume-use.ts";
import {
  type Cluster,
  errorOf,
  findVolume,
  requireVolume,
  unwrap,
  unwrapFound,
} from "./cluster.ts";
import { requireNewClaim } from "./lost-claims-io.ts";
import { labelKeys, namingOf } from "./names.ts";
import { holderText } from "./publishing.ts";
import { findMember } from "./snapshots.ts";

/**
 * Creates, grows and deletes volumes. Each call makes one change at the cluster, so a kill leaves
 * all of it or nothing. The name makes a creation repeatable. The uuid is new each time, so a late
 * DeleteVolume cannot hit a newer volume of the same name.
 */

const defaultBytes = 1 * GiB;
/**
 * The cluster clones a volume once at a time. Further calls would only compete for it, and take all
 * places of the API client: another claim then waited 10 s behind 100 clones.
 */
const cloneTurns = new KeyedTurns(3);

export async function createVolume(cluster: Cluster, request: ControllerRequest<"CreateVolume">) {
  const { name, labels } = namingOf(cluster.project, request.name);
  const capabilities = required("volume_capabilities", request.volumeCapabilities);
  const formats = capabilities.map((capability) => useOf(capability, "INVALID_ARGUMENT").format);
  if (Object.keys(request.mutableParameters).length > 0) {
    throw new CsiError("INVALID_ARGUMENT", "mutable_parameters are not supported; use parameters");
  }
  const volumeClass = classIn(request.parameters);
  const sourceId = sourceIdIn(request);
  const bytesMin = Math.max(...formats.map((format) => formatBytesMin[format]));
  const emptyBytes = sizeWithin(request.capacityRange, { bytesMin, defaultBytes });
  const requestHash = hashOf(request.name, volumeClass, sourceId);
  const madeBefore = async () => {
    const volume = unwrapFound(await cluster.api("GET /v1/volumes/{name}", { name }));
    return volume && requireCompatible(volume, requestHash, request, bytesMin);
  };
  // This comes first, because the source of an earlier call may be gone by now.
  const known = await madeBefore();
  if (known !== null) return { volume: csiVolumeOf(known) };
  const source = sourceId === null ? null : await cloneSource(cluster, request, volumeClass);
  const encrypt = source?.isEncrypted ?? volumeClass.encrypt ?? false;
  const fields = {
    ...settingsOf(volumeClass),
    loopback: false,
    labels: {
      ...labels,
      ...claimLabels(request, { ...volumeClass, encrypt }),
      [labelKeys.request]: requestHash,
      ...(sourceId !== null && { [labelKeys.source]: sourceId }),
    },
  } as const;
  if (source === null) await requireNewClaim(cluster, fields.labels);
  const made = await (source === null
    ? cluster.api("POST /v1/volumes", { ...fields, name, sizeBytes: emptyBytes, encrypt })
    : cloneTurns.run(sourceId!, () =>
        cluster.api("POST /v1/volumes/{name}/clone", { ...fields, ...source.fields, as: name }),
      ));
  if (made.ok) {
    return { volume: csiVolumeOf("volume" in made.value ? made.value.volume : made.value) };
  }
  // A source that is being restored can be cloned later.
  if (made.fault.code === "conflict" && sourceId !== null) {
    throw new CsiError("ABORTED", made.fault.message);
  }
  // Another controller, or an earlier call that timed out, may have been faster.
  const raced = made.fault.code === "exists" ? await madeBefore() : null;
  if (raced === null) throw errorOf(made.fault);
  return { volume: csiVolumeOf(raced) };
}

function sourceIdIn({
  volumeContentSource: source,
}: ControllerRequest<"CreateVolume">): string | null {
  if (source === null) return null;
  if (source.snapshot !== null) return required("snapshot_id", source.snapshot.snapshotId);
  return required("volume_content_source", source.volume?.volumeId ?? null);
}

function requireCompatible(
  volume: Volume,
  requestHash: string,
  { name, capacityRange }: ControllerRequest<"CreateVolume">,
  bytesMin: number,
): Volume {
  const isSame = volume.labels?.[labelKeys.request] === requestHash;
  const isCloned = volume.labels?.[labelKeys.source] !== undefined;
  const { sizeBytes } = volume;
  if (isSame && isWithin(capacityRange, sizeBytes) && (isCloned || sizeBytes >= bytesMin)) {
    return volume;
  }
  const difference = isSame ? `${sizeBytes} bytes` : "other parameters or another source";
  const message = `volume ${quoted(name)} exists with ${difference}; choose another name`;
  throw new CsiError("ALREADY_EXISTS", message);
}

async function cloneSource(
  cluster: Cluster,
  { volumeContentSource, capacityRange }: ControllerRequest<"CreateVolume">,
  { encrypt }: VolumeClass,
) {
  const { snapshot, volume } = volumeContentSource!;
  const member = snapshot && (await findMember(cluster, snapshot.snapshotId));
  if (snapshot !== null && member === null) {
    throw new CsiError("NOT_FOUND", `there is no snapshot ${quoted(snapshot.snapshotId)}`);
  }
  const source = member?.volume ?? (await requireVolume(cluster, volume!.volumeId));
  if ((encrypt ?? source.encrypted) !== source.encrypted) {
    const message = `parameter encrypt is ${encrypt}, but a clone is like its source, which is ${source.encrypted ? "" : "not "}encrypted; choose another StorageClass`;
    throw new CsiError("INVALID_ARGUMENT", message);
  }
  const sizeBytes = sizeWithin(capacityRange, {
    bytesMin: source.sizeBytes,
    defaultBytes: source.sizeBytes,
  });
  const fields = { name: source.uuid, snapshot: member?.snapshot.id, sizeBytes };
  return { fields, isEncrypted: source.encrypted };
}

export function csiVolumeOf({ uuid, sizeBytes, labels }: Volume) {
  const sourceId = labels?.[labelKeys.source];
  const contentSource = sourceId?.includes("/")
    ? { snapshot: { snapshotId: sourceId } }
    : { volume: { volumeId: sourceId } };
  return {
    volumeId: uuid,
    capacityBytes: sizeBytes,
    contentSource: sourceId ? contentSource : null,
  };
}

/** The volume can be undeleted for a day, unless space runs short. Its snapshots stay. */
export async function deleteVolume(
  cluster: Cluster,
  { volumeId }: ControllerRequest<"DeleteVolume">,
) {
  const volume = await findVolume(cluster, required("volume_id", volumeId));
  if (volume === null) return {};
  // The cluster refuses only while a host is logged in, which a rebooting node is not.
  const [holder] = volume.allowed;
  if (holder !== undefined) {
    const message = `cannot delete volume ${volume.name}: ${holderText(volume, holder)}`;
    throw new CsiError("FAILED_PRECONDITION", message);
  }
  const fields = { name: volumeId, keepSnapshots: true, unattended: true };
  unwrapFound(await cluster.api("POST /v1/volumes/{name}/delete", fields));
  return {};
}

/** A volume that is large enough already stays as it is. */
export async function expandVolume(
  cluster: Cluster,
  request: ControllerRequest<"ControllerExpandVolume">,
) {
  const name = required("volume_id", request.volumeId);
  const range = required("capacity_range", request.capacityRange);
  if (request.volumeCapability !== null) useOf(request.volumeCapability, "INVALID_ARGUMENT");
  const present = (await requireVolume(cluster, name)).sizeBytes;
  const sizeBytes = sizeWithin(range, { bytesMin: volumeBytesStep, defaultBytes: present });
  if (sizeBytes > present) {
    unwrap(await cluster.api("POST /v1/volumes/{name}/resize", { name, sizeBytes }));
  }
  // Even for a raw device, the node has to rescan its paths and resize the map.
  return { capacityBytes: Math.max(sizeBytes, present), nodeExpansionRequired: true };
}

export async function validateCapabilities(
  cluster: Cluster,
  { volumeId, volumeCapabilities, parameters }: ControllerRequest<"ValidateVolumeCapabilities">,
) {
  required("volume_id", volumeId);
  const uses = required("volume_capabilities", volumeCapabilities).map(useOrWhyNot);
  const volumeClass = classIn(parameters);
  const volume = await requireVolume(cluster, volumeId);
  const obstacles = uses.flatMap((use) => {
    if (typeof use === "string") return use;
    if (volume.readOnly && !use.isReadOnly) return "the volume is read-only";
    const bytesMin = formatBytesMin[use.format];
    return volume.sizeBytes < bytesMin ? `${use.format} needs ${bytesMin} bytes` : [];
  });
  const differences = Object.entries(classOf(volume)).flatMap(([name, value]) => {
    const asked = volumeClass[name as keyof VolumeClass] ?? value;
    return asked === value ? [] : `${name} is ${value}, not ${asked}`;
  });
  const message = [...obstacles, ...differences].join("; ");
  return message === "" ? { confirmed: { volumeCapabilities, parameters } } : { message };
}

function classOf({ copies, code, compress, deviceClass, encrypted, limits, labels }: Volume) {
  return {
    copies,
    code: code ?? "off",
    compress: compress ?? false,
    deviceClass: deviceClass ?? "none",
    encrypt: encrypted,
    iops: limits?.iops ?? 0,
    bandwidth: limits?.bytesPerSecond ?? 0,
    snapshots: labels?.[scheduleKeys.snapshots] ?? null,
    backups: labels?.[scheduleKeys.backups] ?? null,
  };
}
