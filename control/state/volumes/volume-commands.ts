import { z } from "zod";
import type { ColdForm } from "../../../brick/cluster/branches.ts";
import {
  type AttachmentRecord,
  brickOf,
  type ClusterState,
  type DeletedVolume,
  isReachable,
  keptVolumes,
  type VolumeRecord,
  volumeByUuid,
  volumeCalled,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import { repositoryById } from "../../../brick/cluster/records/backups.ts";
import { limited } from "../../../brick/cluster/records/io-limits.ts";
import { labelled } from "../../../brick/cluster/records/labels.ts";
import { mirrorOf, uuidsOf } from "../../../brick/cluster/records/mirrors.ts";
import { backedUpPoint } from "../../../brick/cluster/records/restore.ts";
import {
  codeName,
  codeNames,
  codeObstacle,
  offeredCodeOf,
} from "../../../brick/cluster/volume-codes.ts";
import { newWwn } from "../../../brick/cluster/wwn.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { backupDigest } from "../backups/backup-schema.ts";
import { type Applied, type CommandFault, done, refuse } from "../command-result.ts";
import {
  addingCommand,
  asker,
  brickNumber,
  type CommandIn,
  counter,
  id128,
  keyDomain,
  leaderCommand,
  plainCommand,
  uuids,
} from "../command-row.ts";
import { counted } from "../counted-text.ts";
import { commonName } from "../hosts/access.ts";
import {
  mirrorObstacle,
  withAttachments,
  withNewEpoch,
  withNewSession,
} from "../mirrors/mirror-rules.ts";
import { firstShards } from "../shards/shard-choice.ts";
import {
  classNames,
  clientId,
  ioLimits,
  labelSet,
  projectName,
  volumeName,
  wrongCopies,
  wrongVolumeSize,
} from "../values.ts";
import { pendingUnknown, takePending } from "./pending-keys.ts";

export const encryptedNotCompressed = "encrypted data cannot be compressed; choose one of the two";

export const classNeedsLevel =
  "a device class needs feature level 2; run `endisk upgrade --finish` first";

const deviceClass = z.enum(classNames).optional();

const coldFormFields = {
  /** The k of the erasure code for cold data, or 1 for copies. */
  dataFragments: z.literal([1, 2, 4]).optional(),
  compress: z.boolean().optional(),
};

/** What can be changed about a volume's redundancy. What is absent stays as it is. */
export const protectionFields = {
  copies: z.number().int().optional(),
  ...coldFormFields,
  deviceClass,
};
type Protection = z.infer<z.ZodObject<typeof protectionFields>>;

export const volumeCommands = {
  createVolume: addingCommand(createVolume, {
    name: volumeName,
    uuid: id128,
    sizeBytes: counter,
    copies: z.number().int(),
    ...coldFormFields,
    deviceClass,
    degradedWrites: z.boolean(),
    limits: ioLimits.optional(),
    labels: labelSet.optional(),
    project: projectName.optional(),
    /** The volume admits no host at first, not even at loopback portals. */
    loopback: z.literal(false).optional(),
    /** The encryption key domain reserved for the volume. Absent if it is not encrypted. */
    keyDomain: keyDomain.optional(),
    /** The backup to restore into the volume. Absent for an empty volume. */
    restore: z
      .object({
        repository: id128,
        digest: backupDigest,
        backup: z.string().min(1).max(1024),
        dataBytes: counter.optional(),
      })
      .optional(),
  }),
  resizeVolume: plainCommand(resizeVolume, {
    name: volumeName,
    sizeBytes: counter,
    /** Must be true for a smaller size, because the data beyond the new end is lost. */
    shrink: z.boolean(),
    /** Guards a shrink against hitting another volume that has taken the name meanwhile. */
    uuid: id128.optional(),
  }),
  /** Changes the volume's copies, code, compression or device class. What is absent stays. */
  protectVolume: plainCommand(protectVolume, {
    name: volumeName,
    ...protectionFields,
    /** Lets all data that the volume has now count as cold. */
    now: z.boolean().optional(),
    /** Allows fewer copies even if a snapshot of the volume is locked. Only admins may set it. */
    despiteLocks: z.boolean().optional(),
  }),
  /** Records that all of the volume's data now has this many copies. */
  copiesMade: leaderCommand(copiesMade, { uuid: id128, copies: counter }),
  /**
   * Attaches the volume to a brick, if its attachment epoch is `expectEpoch` (0 if detached). The
   * other volumes of its mirror move with it.
   */
  attach: plainCommand(attach, {
    uuid: id128,
    brick: brickNumber,
    boot: counter,
    expectEpoch: counter,
    /** The requesting brick. The brick that has the attachment may hand it to another. */
    by: asker,
    /** In a handover: the volumes that the holder has stopped serving. */
    stopped: uuids.optional(),
  }),
  detach: plainCommand(detach, { uuid: id128, epoch: counter }),
};
type CommandOf<Type> = CommandIn<typeof volumeCommands, Type>;

function createVolume(state: ClusterState, command: CommandOf<"createVolume">): Applied {
  const { name, uuid, sizeBytes, copies, project } = command;
  const fault = newVolumeFault(state, name, uuid);
  if (fault !== null) return refuse(state, fault.code, fault.message);
  const wrong = wrongVolumeSize(sizeBytes) ?? wrongCopies(copies);
  if (wrong !== null) return refuse(state, "bad_value", `cannot create volume ${name}: ${wrong}`);
  const { keyDomain, restore } = command;
  if (restore !== undefined && repositoryById(state, restore.repository) === undefined) {
    const message = `cannot restore volume ${name}: its repository was forgotten; add it again`;
    return refuse(state, "unknown", message);
  }
  const key = keyDomain === undefined ? null : takePending(state, uuid, keyDomain);
  if (keyDomain !== undefined && key === null) return pendingUnknown(state, name, keyDomain);
  const encrypted = key !== null && {
    keyDomain: keyDomain!,
    keyCheck: key.pending.check,
    keyUuid: uuid,
  };
  const family = state.branchNext;
  const choice = firstShards(key?.state ?? state);
  if (choice === null) {
    const message = `cannot create volume ${name}: it would lie in a lost part of the address map; destroy the volumes that \`endisk status\` names as lost first`;
    return refuse(state, "not_now", message);
  }
  const made = newBranchOf(family, command);
  const volume: VolumeRecord = {
    name,
    uuid,
    wwn: nextWwn(state, uuid),
    sizeBytes,
    copies,
    ...coldFormOf(command),
    ...preferenceOf(command.deviceClass),
    degradedWrites: command.degradedWrites,
    ...limited(command.limits),
    ...labelled(command.labels),
    ...made,
    family,
    shards: choice.shards,
    isNew: true,
    generation: 1,
    readOnly: false,
    access: {},
    open: false,
    loopback: command.loopback ?? project === undefined,
    ...(project && { project }),
    ...encrypted,
  };
  const wrongForm =
    wrongColdForm(volume) ?? wrongClass(state, volume) ?? codeObstacle(state, volume);
  if (wrongForm !== null) {
    return refuse(state, "bad_value", `cannot create volume ${name}: ${wrongForm}`);
  }
  const { branch } = made;
  return done({ ...withVolume(choice.state, volume), branchNext: branch + 1 }, branch);
}

/** Assigns a new volume its branch (line of history). Restored data gets a separate one. */
function newBranchOf(branchNext: number, { restore, sizeBytes }: CommandOf<"createVolume">) {
  if (restore === undefined) return { branch: branchNext, origins: [] };
  return {
    branch: branchNext + 1,
    origins: [backedUpPoint(branchNext)],
    restore: { ...restore, branch: branchNext, sizeBytes, doneBytes: 0, fault: "" },
  };
}

function resizeVolume(state: ClusterState, command: CommandOf<"resizeVolume">): Applied {
  const { name, sizeBytes, shrink } = command;
  const volume = volumeCalled(state, name);
  if (volume === undefined) return unknownVolume(state, "resize", name);
  if ((command.uuid ?? volume.uuid) !== volume.uuid) {
    return refuse(state, "stale", `cannot resize volume ${name}: another volume has that name now`);
  }
  const wrong = wrongVolumeSize(sizeBytes);
  if (wrong !== null) return refuse(state, "bad_value", `cannot resize volume ${name}: ${wrong}`);
  if (sizeBytes === volume.sizeBytes) {
    return refuse(state, "no_change", `volume ${name} has ${sizeBytes} bytes already`);
  }
  const mirrored = sizeBytes < volume.sizeBytes ? mirrorObstacle(state, volume.uuid) : null;
  if (mirrored !== null)
    return refuse(state, "not_now", `cannot shrink volume ${name}: ${mirrored}`);
  if (sizeBytes < volume.sizeBytes && !shrink) {
    const message = `cannot shrink volume ${name} from ${volume.sizeBytes} to ${sizeBytes} bytes: the data beyond the new end would be lost; confirm with --shrink, or give a larger size`;
    return refuse(state, "bad_value", message);
  }
  return done(withNewSession(withVolume(state, { ...volume, sizeBytes }), volume.uuid));
}

function protectVolume(state: ClusterState, command: CommandOf<"protectVolume">): Applied {
  const { name, now = false, despiteLocks = false } = command;
  const volume = volumeCalled(state, name);
  if (volume === undefined) return unknownVolume(state, "change", name);
  const asked = withProtection(state, volume, command);
  if (typeof asked === "string") {
    return refuse(state, "bad_value", `cannot change volume ${name}: ${asked}`);
  }
  // A class that is named again moves the copies that have come to lie elsewhere since.
  const isAgain = command.deviceClass !== undefined && asked.classMove === undefined;
  const changed: VolumeRecord = {
    ...(isAgain ? withClassMove(state, asked) : asked),
    ...(now && { coldAtMs: Math.max(state.clusterTimeMs, (volume.coldAtMs ?? 0) + 1) }),
  };
  const { copies, dataFragments: k } = changed;
  const isSame = (["compress", "deviceClass", "classMove"] as const).every(
    (field) => changed[field] === volume[field],
  );
  if (codeName(changed) === codeName(volume) && isSame && !now) {
    const has = k ? `code ${codeName(volume)}` : `copies on ${counted(copies, "brick")}`;
    return refuse(state, "no_change", `volume ${name} has ${has} already`);
  }
  // Snapshots have as many copies as their volume, so fewer would weaken what a lock protects.
  const locked = state.snapshots.find(
    ({ volumes, lockedUntilMs }) => volume.uuid in volumes && lockedUntilMs > state.clusterTimeMs,
  );
  if (locked !== undefined && copies < volume.copies && !despiteLocks) {
    const message = `cannot lower the copies of volume ${name} from ${volume.copies} to ${copies}: its snapshot ${locked.name} is locked, so only an admin may`;
    return refuse(state, "not_now", message);
  }
  return done(withNewPlacement(state, changed));
}

/** Returns the volume with other copies, code, compression or class, or why it cannot have them. */
export function withProtection(
  state: ClusterState,
  volume: VolumeRecord,
  asked: Protection,
): VolumeRecord | string {
  const { copiesMade: made = volume.copies, dataFragments: k, compress: was, ...rest } = volume;
  const { copies = volume.copies, dataFragments = k, compress = was } = asked;
  // A code has one parity fragment less than copies, so other copies would change it unnoticed.
  if (k !== undefined && asked.dataFragments === undefined && copies !== volume.copies) {
    return `it has code ${codeName(volume)}, which needs ${volume.copies} copies, not ${copies}; give another code, or code off with the copies`;
  }
  const isTurnedOff = (was && !compress) || (k !== undefined && dataFragments === 1);
  const changed: VolumeRecord = {
    ...withPreference(state, rest, asked.deviceClass),
    copies,
    ...(made < copies && { copiesMade: made }),
    ...coldFormOf({ dataFragments, compress }),
    ...(isTurnedOff && { coldAtMs: volume.coldAtMs ?? 0 }),
  };
  const isSameCode = codeName(changed) === codeName(volume);
  const wrong =
    wrongCopies(copies) ??
    wrongColdForm(changed) ??
    wrongClass(state, changed) ??
    (isSameCode ? null : codeObstacle(state, changed));
  return wrong ?? changed;
}

function withPreference(
  state: ClusterState,
  volume: VolumeRecord,
  asked: Protection["deviceClass"],
): VolumeRecord {
  const { deviceClass: was, classMove: _move, ...rest } = volume;
  if (asked === undefined || asked === was) return volume;
  return withClassMove(state, { ...rest, ...preferenceOf(asked) });
}

/** Has the volume's existing copies move to its device class. */
function withClassMove(state: ClusterState, volume: VolumeRecord): VolumeRecord {
  if (volume.deviceClass === undefined || volume.isNew) return volume;
  return { ...volume, classMove: state.version };
}

function preferenceOf(asked: Protection["deviceClass"] = "none") {
  return asked !== "none" && { deviceClass: asked };
}

function wrongClass(state: ClusterState, { deviceClass }: VolumeRecord): string | null {
  return deviceClass === undefined || hasFeature(state, "deviceClasses") ? null : classNeedsLevel;
}

function coldFormOf(asked: Pick<CommandOf<"createVolume">, keyof typeof coldFormFields>): ColdForm {
  const { dataFragments = 1, compress } = asked;
  return { ...(dataFragments !== 1 && { dataFragments }), ...(compress && { compress }) };
}

/** Returns why no volume can have these settings together, or null if it can. */
function wrongColdForm(volume: VolumeRecord): string | null {
  if (volume.compress && volume.keyDomain !== undefined) return encryptedNotCompressed;
  if (volume.dataFragments === undefined) return null;
  if (offeredCodeOf(volume) === undefined) {
    return `with ${volume.copies} copies its code would be ${codeName(volume)}; the codes are ${codeNames.join(", ")}`;
  }
  if (volume.pin === undefined) return null;
  return `a volume with a pinned copy cannot have a code; unpin it from brick ${volume.pin} first`;
}

/**
 * Stores a live or deleted volume whose copies, cold form or pinned brick have changed. The records
 * of its history are cloned, which invalidates the placement cached for them in branches.ts.
 */
export function withNewPlacement(state: ClusterState, volume: VolumeRecord): ClusterState {
  const { uuid } = volume;
  const old = state.deleted[uuid];
  const after =
    old === undefined
      ? withVolume(state, volume)
      : { ...state, deleted: { ...state.deleted, [uuid]: volume as DeletedVolume } };
  const snapshots = state.snapshots.map((snapshot) =>
    Object.hasOwn(snapshot.volumes, uuid) ? { ...snapshot } : snapshot,
  );
  return {
    ...after,
    snapshots,
    pendingSnapshots: { ...state.pendingSnapshots },
    journals: { ...state.journals },
  };
}

function copiesMade(state: ClusterState, { uuid, copies }: CommandOf<"copiesMade">): Applied {
  const volume = volumeByUuid(state, uuid);
  if (volume?.copiesMade === undefined || volume.copies !== copies) {
    const message = `no copies are being made until volume ${uuid} has ${copies}`;
    return refuse(state, "no_change", message);
  }
  const { copiesMade: _made, ...rest } = volume;
  return done(withNewPlacement(state, rest));
}

function attach(state: ClusterState, command: CommandOf<"attach">): Applied {
  const { uuid, brick: number, boot, expectEpoch } = command;
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) {
    return refuse(state, "unknown", `cannot attach volume ${uuid}: there is none`);
  }
  const brick = brickOf(state, number);
  if (!isReachable(brick) || brick!.boot !== boot) {
    const known = brick === undefined ? "unknown" : `${brick.status} at boot ${brick.boot}`;
    const message = `cannot attach volume ${volume.name} to brick ${number} boot ${boot}: it is ${known}`;
    return refuse(state, "not_now", message);
  }
  const held = state.attachments[uuid];
  const heldEpoch = held?.epoch ?? 0;
  if (heldEpoch !== expectEpoch) {
    const message = `volume ${volume.name} is attached under epoch ${heldEpoch}, not ${expectEpoch}; try again`;
    return refuse(state, "stale", message);
  }
  if (held !== undefined && mayServe(state, held) && !isAskedByHolder(held, command)) {
    const message = `volume ${volume.name} is attached to brick ${held.brick}, which is up; ask it to hand the volume over`;
    return refuse(state, "not_now", message);
  }
  const mirror = mirrorOf(state, uuid);
  const { stopped } = command;
  if (mirror && stopped && uuidsOf(mirror).some((moved) => !stopped.includes(moved))) {
    return refuse(state, "stale", `mirror ${mirror.name} has gained a volume; try again`);
  }
  const after = mirror
    ? withNewEpoch(state, mirror, command)
    : withAttachments(state, [uuid], command);
  return done(after, after.attachments[uuid]!.epoch);
}

function detach(state: ClusterState, { uuid, epoch }: CommandOf<"detach">): Applied {
  const held = state.attachments[uuid];
  if (held?.epoch !== epoch) {
    const message = `volume ${uuid} is attached under epoch ${held?.epoch ?? 0}, not ${epoch}; try again`;
    return refuse(state, "stale", message);
  }
  const mirrored = mirrorObstacle(state, uuid);
  if (mirrored !== null)
    return refuse(state, "not_now", `cannot detach volume ${uuid}: ${mirrored}`);
  const { [uuid]: _detached, ...attachments } = state.attachments;
  return done({ ...state, attachments });
}

/** Whether the brick that has the attachment may still be serving under its lease. */
function mayServe(state: ClusterState, held: AttachmentRecord): boolean {
  const brick = brickOf(state, held.brick);
  return isReachable(brick) && brick!.boot === held.boot;
}

function isAskedByHolder(held: AttachmentRecord, { by }: CommandOf<"attach">): boolean {
  return by.brick === held.brick && by.boot === held.boot;
}

/** Returns why no volume can take the name now, or null if it is free. */
export function takenName(state: ClusterState, name: string): string | null {
  if (volumeNamed(state, name) !== undefined) return "it exists; choose another name";
  if (clientId.safeParse(name).success) return "it could be taken for a uuid; choose another name";
  if (name !== commonName(state.clusterId)) return null;
  return "the cluster's own target has that name; choose another";
}

/** Returns why no volume can be created with this name and uuid, or null if one can. */
export function newVolumeFault(
  state: ClusterState,
  name: string,
  uuid: string,
): CommandFault | null {
  const action = `cannot create volume ${name}`;
  const taken = takenName(state, name);
  if (taken !== null) return { code: "taken", message: `${action}: ${taken}` };
  const wwn = nextWwn(state, uuid);
  const twin = keptVolumes(state).find((volume) => volume.uuid === uuid || volume.wwn === wwn);
  if (twin !== undefined) {
    const what = twin.uuid === uuid ? `uuid ${uuid}` : `the WWN for uuid ${uuid}`;
    const fate = state.destroyed?.[twin.uuid] ? ", whose snapshots are kept" : "";
    return {
      code: "taken",
      message: `${action}: ${what} is that of volume ${twin.name}${fate}; choose another uuid`,
    };
  }
  // A host that used a deleted volume with this uuid would reconnect, its old file system mounted.
  const orphan = state.orphans.find((session) => session.uuid === uuid && !session.isFenced);
  if (orphan !== undefined) {
    const why = `uuid ${uuid} was that of volume ${orphan.volume}, which ${orphan.initiatorPort} may still reconnect to`;
    return { code: "taken", message: `${action}: ${why}; choose another uuid` };
  }
  return null;
}

/** The WWN that the next volume to be created will get. */
export function nextWwn({ clusterId, branchNext }: ClusterState, uuid: string): string {
  return newWwn(clusterId, uuid, branchNext);
}

export function withVolume(state: ClusterState, volume: VolumeRecord): ClusterState {
  return { ...state, volumes: { ...state.volumes, [volume.name]: volume } };
}

export function unknownVolume(state: ClusterState, action: string, name: string): Applied {
  const message = `cannot ${action} volume ${name}: there is none of that name`;
  return refuse(state, "unknown", message);
}
