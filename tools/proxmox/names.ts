import { hash } from "node:crypto";
import { z } from "zod";
import type { Labels } from "../../brick/cluster/records/labels.ts";
import type { Volume } from "../../control/api/resources/cluster-resources.ts";
import { volumeName } from "../../control/state/values.ts";

/**
 * Proxmox's disk vm-100-disk-0 is END's volume PROJECT.vm-100-disk-0. The name alone makes it so,
 * and a volume that is restored, imported or undeleted under that name is the guest's disk at once.
 */

export const pluginPath = "/usr/share/perl5/PVE/Storage/Custom/EndiskPlugin.pm";
export const configFolderDefault = "/etc/pve";
export const stateFolderDefault = "/var/lib/endisk-proxmox";

export const storageName = z
  .string()
  .regex(
    /^[a-z][\w.-]{0,62}[a-z0-9]$/i,
    "is not a storage's name: 2 to 64 letters, digits, '.', '_' and '-', beginning with a letter and ending with a letter or digit",
  );

/** As `parse_volname` in EndiskPlugin.pm. */
export const diskName = z
  .string()
  .regex(
    /^(?:vm|base)-[1-9]\d{0,8}-[\w.+-]{1,150}$/,
    "is not the name of a disk, as vm-100-disk-0 is",
  );

export const guestSnapshotName = z
  .string()
  .regex(/^\w[\w.-]{0,56}$/, "is not a snapshot's name: 1 to 57 letters, digits, '.', '_' and '-'");

export const labelKeys = {
  /** With the hash behind it: the name of a disk that END's rule refuses. */
  name: "proxmox/name-",
  /** Marks the volumes that END's schedules need not cover. */
  temporary: "proxmox/temporary",
  /** On the read-only clone of a snapshot: the disk's uuid, and the snapshot's name in Proxmox. */
  source: "proxmox/source",
  snapshot: "proxmox/snapshot",
  /** On the snapshot that undoes a rollback: the id of that call. */
  rollback: "proxmox/rollback",
} as const;

/** So many fit beside the longest names of a project and a guest. */
const hashDigits = 15;
const hashedName = new RegExp(`-([0-9a-f]{${hashDigits}})$`);

export function shortHash(text: string): string {
  return hash("sha256", text).slice(0, hashDigits);
}

/** END's name for a disk. Where it has to differ, a label keeps Proxmox's name. */
export function namingOf(project: string, disk: string): { name: string; labels: Labels } {
  const name = `${project}.${disk}`;
  // A name that looks hashed is hashed too, or two disks could share a volume.
  if (volumeName.safeParse(name).success && !hashedName.test(name)) return { name, labels: {} };
  const [kind, guest] = disk.split("-");
  const digest = shortHash(disk);
  return {
    name: `${project}.${kind}-${guest}-${digest}`,
    labels: { [labelKeys.name + digest]: disk },
  };
}

/** The reverse of `namingOf`. Null for any other volume. */
export function diskIn({
  name,
  project = "",
  labels,
}: Pick<Volume, "name" | "project" | "labels">) {
  const digest = hashedName.exec(name)?.[1];
  const text = digest ? labels?.[labelKeys.name + digest] : name.slice(project.length + 1);
  const disk = diskName.safeParse(text).data;
  return disk !== undefined && namingOf(project, disk).name === name ? disk : null;
}

export function guestNumberOf(disk: string): string {
  return disk.split("-")[1]!;
}

/** A guest's memory, a backup's fleecing image, or what Proxmox makes anew at each start. */
export function isTemporary(disk: string): boolean {
  return /^vm-\d+-(?:state-.+|fleece-\d+|cloudinit)$/.test(disk);
}

export function tokenNameOf(project: string): string {
  return `proxmox-${project}`;
}

/** END reserves beginnings such as "auto-", and refuses ends such as "_". */
export function snapshotNameOf(snapshot: string): string {
  return `pve.${snapshot}.s`;
}

/** A disk or its snapshot, as Proxmox names it. */
export interface DeviceName {
  readonly storage: string;
  readonly disk: string;
  readonly snapshot?: string | undefined;
}

/** As `path` in EndiskPlugin.pm. */
export function linkOf({ storage, disk, snapshot }: DeviceName): string {
  return `/dev/endisk/${storage}/${disk}${snapshot ? `@${snapshot}` : ""}`;
}
