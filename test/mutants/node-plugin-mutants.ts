import { inFile, type Mutant } from "./mutant.ts";

const file = "tools/csi/node/format-disk-io.ts";

/** Each mutant makes the CSI node plugin format a disk that may hold data. */
const formatMutants = inFile("tools/csi/node/format-disk.test.ts", [
  {
    name: "csi node: a disk counts as blank after the first answer",
    file,
    text: "lba += blocks;",
    instead: "lba = sizeBytes;",
    scenario: "a disk is not formatted if its last sector was written, or if nobody can tell",
  },
  {
    name: "csi node: the marker of mkfs holds for any disk",
    file,
    text: "function markerOf({ wwn }: DiskToFormat): string {",
    instead: "function markerOf(_: DiskToFormat, wwn = ''): string {",
    scenario: "an interrupted mkfs is finished, but not in a clone",
  },
  {
    name: "csi node: the marker of mkfs outweighs a superblock",
    file,
    text: " && !(await hasSuperblock(run, device))",
    instead: "",
    scenario: "a marker never costs a finished file system, even if blkid finds none",
  },
]);

export const nodePluginMutants: readonly Mutant[] = [
  ...formatMutants,
  ...inFile("tools/csi/node/upkeep.test.ts", [
    {
      name: "csi node: a trim takes whatever is mounted",
      file: "tools/csi/node/trim-io.ts",
      text: "!ownMountAt(deps, record, record.stagingPath)",
      instead: "false",
      scenario: "no trim touches a foreign, damaged or read-only file system",
    },
    {
      name: "csi node: a damaged file system is trimmed",
      file: "tools/csi/node/trim-io.ts",
      text: "errorCountOf(deps, record) > 0",
      instead: "false",
      scenario: "no trim touches a foreign, damaged or read-only file system",
    },
    {
      name: "csi node: an e2fsck that was killed counts as a repair",
      file: "tools/csi/node/repair.ts",
      text: 'throw unfinished("e2fsck", said)',
      instead: "return",
      scenario: "only a marked ext4 is checked, and it is refused unless e2fsck has finished",
    },
  ]),
  ...inFile("tools/csi/node/node-host.test.ts", [
    {
      name: "csi node: iscsid needs no privilege",
      file: "tools/csi/node/node-host-io.ts",
      text: "=== 0n",
      instead: "< 0n",
      scenario: "a pod's process does not pass for iscsid by its name",
    },
    {
      name: "csi node: iscsid may be root of a user namespace",
      file: "tools/csi/node/node-host-io.ts",
      text: '["user", "net"]',
      instead: '["net"]',
      scenario: "a pod's process does not pass for iscsid by its name",
    },
  ]),
  ...inFile("tools/linux/attach/attach-volume.test.ts", [
    {
      name: "csi node: a guest's disk is connected without its udev rule",
      file: "tools/linux/attach/connect-disk-io.ts",
      text: "await setDiskOwner(host, disk.wwn, owner);",
      instead: "",
      scenario: "a guest's disk gets its udev rule before any other program runs",
    },
  ]),
];
