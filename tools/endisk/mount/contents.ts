import { sectorBytes } from "../../../brick/sizes.ts";
import type { Extent } from "./cached-disk.ts";

/** Decides from the output of `blkid`, `partx` and LVM how each part of a disk is opened. */

/** A partition or logical volume: where it lies, or why it cannot be put together. */
export type Area = { readonly name: string } & ({ extents: Extent[] } | { fault: string });

/** A superblock may ask for a panic at the first error. */
const extOptions = ["errors=continue"];
/** The drivers to try for each type of `blkid`. The kernel parses no others for a mount. */
const fileSystems: Readonly<Record<string, { drivers?: string[]; options?: string[] }>> = {
  ext2: { options: extOptions },
  ext3: { options: extOptions },
  ext4: { options: extOptions },
  // The live file system, which has the same UUID, may be mounted here too.
  xfs: { options: ["nouuid"] },
  btrfs: {},
  vfat: {},
  exfat: {},
  ntfs: { drivers: ["ntfs3", "ntfs-3g"] },
};

const reasons: Readonly<Record<string, string>> = {
  "": "it has no known content",
  swap: "it is swap space",
  crypto_LUKS: "it is encrypted with LUKS",
  BitLocker: "it is encrypted with BitLocker",
  linux_raid_member: "it is a member of a RAID array",
  zfs_member: "it is a member of a ZFS pool",
};

/** What `blkid` has found. */
export type Tags = Readonly<Record<string, string | undefined>>;

export function tagsIn(text: string): Tags {
  return Object.fromEntries(text.split("\n").map((line) => line.split("=")));
}

/** The arguments of `mount` to try in turn, or why there are none. */
export function mountArguments({
  TYPE: type = "",
  PTTYPE,
  EXT_JOURNAL,
}: Tags): string[][] | string {
  if (PTTYPE && !type) return "it has partitions of its own";
  // The kernel would look for that journal among this machine's own disks, and write to it.
  if (EXT_JOURNAL) return "its journal is on another disk";
  if (!Object.hasOwn(fileSystems, type)) return reasons[type] ?? `END does not open ${type}`;
  const { drivers = [type], options = [] } = fileSystems[type]!;
  return drivers.map((it) => ["-t", it, "-o", ["ro", "nosuid", "nodev", ...options].join(",")]);
}

export const partxColumns = "NR,START,SECTORS,TYPE";
/** The types of an extended partition, which only holds others. */
const extendedTypes = ["0x5", "0xf", "0x85"];

export function partitionsIn(partx: string, diskBytes: number): Area[] {
  return [...partx.matchAll(/^(\d+) (\d+) (\d+) ?(.*)$/gm)].flatMap(
    ([, number, start, sectors, type]): Area[] => {
      if (extendedTypes.includes(type!)) return [];
      const name = `part${number}`;
      const [offsetBytes, lengthBytes] = [+start! * sectorBytes, +sectors! * sectorBytes];
      return offsetBytes + lengthBytes > diskBytes
        ? [{ name, fault: "it reaches beyond the end of the disk" }]
        : [{ name, extents: [{ offsetBytes, lengthBytes }] }];
    },
  );
}

export const lvsColumns = "lv_uuid,vg_name,lv_name,lv_size,lv_layout,lv_role";
export const pvsColumns = "lv_uuid,pv_name,pe_start,pvseg_start,vg_extent_size,seg_start,seg_size";
type Row = Readonly<Record<string, string>>;

/** `startOf` gives the offset of a physical volume by its device, unless that is missing. */
export function logicalVolumesIn(
  volumes: readonly Row[],
  segments: readonly Row[],
  startOf: (device: string) => number | undefined,
): Area[] {
  return volumes
    .filter(({ lv_role }) => lv_role!.startsWith("public"))
    .map(({ lv_uuid, vg_name, lv_name, lv_size, lv_layout, lv_role }) => {
      const name = `${vg_name}-${lv_name}`.replaceAll(/^\.|[^\w+.-]/g, "_");
      const layout = /snapshot/.test(lv_role!) ? "a snapshot" : lv_layout!.split(",")[0];
      if (layout !== "linear") return { name, fault: `it is ${layout}, not a linear volume` };
      const extents = segments
        .filter((it) => it.lv_uuid === lv_uuid && startOf(it.pv_name!) !== undefined)
        .sort((a, b) => +a.seg_start! - +b.seg_start!)
        .map((it) => ({
          offsetBytes:
            startOf(it.pv_name!)! + +it.pe_start! + +it.pvseg_start! * +it.vg_extent_size!,
          lengthBytes: +it.seg_size!,
        }));
      const foundBytes = extents.reduce((sum, { lengthBytes }) => sum + lengthBytes, 0);
      return foundBytes === +lv_size!
        ? { name, extents }
        : { name, fault: "some or all of it lies on another disk" };
    });
}
