import { memoryBytesMin } from "../../../brick/memory/memory-budget.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { diskFloorBytesDefault } from "../../../brick/store/store-options.ts";
import { counted } from "../../../control/state/counted-text.ts";
import { liesIn, type Mount, type WholeDisk } from "../../linux/mounts.ts";
import { shellWord } from "../runtime/program-path-io.ts";
import { lackOf, type Machine } from "../server/machine-needs.ts";
import { error, type Finding, ok, warning } from "./findings.ts";
import { judgeFlush, judgeLinks, type LinkFacts } from "./speed-checks.ts";

/** Judges whether a machine and its folders are fit for bricks. */

export interface FolderFacts {
  /** Absolute, with links resolved. The folder need not exist. */
  readonly path: string;
  /** Absent in a chroot, where the kernel does not list the mount of the root. */
  readonly mount: Mount | undefined;
  /** The whole disks below the file system, through partitions, LVM and RAID. */
  readonly disks: readonly WholeDisk[];
  readonly freeBytes: number;
  /** The median time of a small write with `fdatasync`, or the errno with which it failed. */
  readonly sync: { readonly ms: number } | { readonly errno: string };
}

export interface MachineFacts {
  readonly processor: Machine;
  /** Why the native libraries of a brick do not load; null if they do. */
  readonly libraryFault: string | null;
  readonly memoryBytes: number;
  readonly openFilesMax: number;
  /** Null if the machine does not tell. */
  readonly isClockSynchronized: boolean | null;
  readonly hasHugePages: boolean;
  /** The mount points in /etc/fstab, and those that have a mount unit of their own. */
  readonly fstabPoints: readonly string[];
  readonly unitPoints: readonly string[];
  readonly folders: readonly FolderFacts[];
  readonly links: readonly LinkFacts[];
}

export const hugePagesPath = "/sys/kernel/mm/transparent_hugepage/enabled";
/** With fewer, the limit of open files caps a portal's connections (iscsi/session). */
const openFilesMin = 4096;
const memoryTypes = ["tmpfs", "ramfs", "devtmpfs"];
const networkTypes = /^(?:nfs4?|cifs|smb3|ceph|9p|fuse\.(?:sshfs|glusterfs|s3fs|rclone))$/;

export function judgeMachine(facts: MachineFacts): Finding[] {
  return [
    judgeProcessor(facts),
    judgeMemory(facts),
    ...judgeSettings(facts),
    ...facts.folders.flatMap((folder) => judgeFolder(folder, facts)),
    ...judgeSharedDisks(facts.folders),
    ...judgeLinks(facts.links),
  ];
}

function judgeProcessor({ processor, libraryFault }: MachineFacts): Finding {
  const lack = lackOf(processor);
  if (lack !== null) return error("processor", lack.text, lack.remedy);
  if (libraryFault === null) return ok("processor", `${processor.arch}; the libraries load`);
  const text = `a library does not load: ${libraryFault}`;
  return error("processor", text, "apt install --reinstall ./endisk_VERSION.deb  # or: npm ci");
}

function judgeMemory({ memoryBytes, folders }: MachineFacts): Finding {
  const count = Math.max(1, folders.length);
  const text = `${sizeText(memoryBytes)} for ${counted(count, "brick")}`;
  // The kernel, the page cache and a backup's process need as much again.
  if (memoryBytes >= (count + 1) * memoryBytesMin) return ok("memory", text);
  const finding = memoryBytes < count * memoryBytesMin ? error : warning;
  const needs = `a brick takes at least ${sizeText(memoryBytesMin)}`;
  return finding("memory", `only ${text}: ${needs}`, "free -m  # add memory, or run fewer bricks");
}

function judgeSettings(facts: MachineFacts): Finding[] {
  const findings: Finding[] = [];
  const files = `${facts.openFilesMax} may be open at a time`;
  findings.push(
    facts.openFilesMax >= openFilesMin
      ? ok("open files", files)
      : warning(
          "open files",
          `only ${files}`,
          "ulimit -n 65536  # as root; in a unit: LimitNOFILE=",
        ),
  );
  if (facts.isClockSynchronized === true) findings.push(ok("clock", "it is synchronized by NTP"));
  if (facts.isClockSynchronized === false) {
    const text = "it is not synchronized; schedules and the expiry of tokens depend on it";
    findings.push(warning("clock", text, "timedatectl set-ntp true  # or: apt install chrony"));
  }
  if (!facts.hasHugePages) {
    const text = "transparent huge pages are off, which makes large writes a third slower";
    findings.push(warning("huge pages", text, `echo madvise > ${hugePagesPath}`));
  }
  return findings;
}

function judgeFolder(folder: FolderFacts, facts: MachineFacts): Finding[] {
  const { path, mount } = folder;
  // An automount that could not be triggered leaves only its placeholder.
  const isMounted = (point: string) =>
    mount !== undefined && mount.type !== "autofs" && liesIn(mount.point, point);
  const absent = facts.fstabPoints.find(
    (point) => point !== "/" && liesIn(path, point) && !isMounted(point),
  );
  if (absent !== undefined) {
    const text = `${path}: /etc/fstab names a disk for ${absent}, but it is not mounted`;
    return [error("folder", text, `mount ${shellWord(absent)}`)];
  }
  const speed = "ms" in folder.sync ? [judgeFlush(path, folder.sync.ms)] : [];
  return [judgePlace(folder, facts), judgeWrites(folder), ...speed];
}

function judgePlace({ path, mount, disks }: FolderFacts, facts: MachineFacts): Finding {
  const mountDisk = `mount /dev/DISK ${shellWord(path)}  # before a brick is made there`;
  const { point = "/", type = "", options = [], root = "/", source = "" } = mount ?? {};
  const at = (text: string) => `${path} lies on ${text}`;
  if (memoryTypes.includes(type)) {
    return error("folder", at(`${type}, in memory: a reboot loses its data`), mountDisk);
  }
  if (disks.some(({ vendor }) => vendor === "ENDISK")) {
    return error("folder", at("a volume of END, which would wait for its own brick"), mountDisk);
  }
  if (options.includes("nobarrier") || options.includes("barrier=0")) {
    const text = at("a file system without barriers: a power cut loses acknowledged writes");
    return error(
      "folder",
      text,
      `mount -o remount,barrier ${shellWord(point)}  # and in /etc/fstab`,
    );
  }
  if (networkTypes.test(type)) {
    return warning("folder", at(`${type}: bricks on one file server fail together`), mountDisk);
  }
  if (type === "overlay") {
    return warning("folder", at("an overlay: its data end with the container"), mountDisk);
  }
  if (point === "/") {
    return warning("folder", at("the root file system, which the brick may fill"), mountDisk);
  }
  // ZFS mounts its own data sets, and a container's runtime makes its bind mounts.
  const isPlanned = [...facts.fstabPoints, ...facts.unitPoints].includes(point);
  if (!isPlanned && type !== "zfs" && root === "/") {
    const text = at(`${source}, which is not in /etc/fstab: a reboot would not mount it`);
    const line = `findmnt -no UUID,TARGET,FSTYPE ${shellWord(point)}`;
    return warning("folder", text, `echo "UUID=$(${line}) defaults,nofail 0 2" >> /etc/fstab`);
  }
  return ok("folder", at(`${source} (${type})`));
}

function judgeWrites({ path, mount, freeBytes, sync }: FolderFacts): Finding {
  const point = shellWord(mount?.point ?? "/");
  if ("errno" in sync) {
    const text = `${path} cannot be written (${sync.errno})`;
    if (sync.errno === "EACCES" || sync.errno === "EPERM") {
      return warning("writes", `${text} by this user`, "sudo endisk doctor");
    }
    const remedies: Record<string, string> = {
      EROFS: `mount -o remount,rw ${point}  # after a look at dmesg`,
      ENOTDIR: `namei ${shellWord(path)}  # a file is in the way: choose another path`,
      ENOSPC: `du -xhd1 ${point}  # free some space`,
      EDQUOT: `du -xhd1 ${shellWord(path)}  # raise the quota, or free some space`,
      ENOINODE: `du -xd1 --inodes ${point}  # delete some files`,
    };
    return error("writes", text, remedies[sync.errno] ?? "dmesg --level=err,warn");
  }
  const free = `${sizeText(freeBytes)} free`;
  if (freeBytes < diskFloorBytesDefault) {
    const text = `${path} has only ${free}, so a brick takes no new data`;
    return error("writes", text, `du -xhd1 ${point}  # free some space`);
  }
  return ok("writes", `${path} has ${free}`);
}

function judgeSharedDisks(folders: readonly FolderFacts[]): Finding[] {
  const pathsByDisk = new Map<string, string[]>();
  for (const { path, disks, mount } of folders) {
    const names = disks.length > 0 ? disks.map(({ name }) => name) : [`device ${mount?.device}`];
    for (const name of names) pathsByDisk.set(name, [...(pathsByDisk.get(name) ?? []), path]);
  }
  return [...pathsByDisk]
    .filter(([, paths]) => paths.length > 1)
    .map(([disk, paths]) => {
      const text = `${paths.join(" and ")} share ${disk}: they fail together, and count its space twice`;
      return warning("disks", text, "lsblk  # give each brick a disk of its own");
    });
}
