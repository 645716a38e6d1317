import { MiB, sectorBytes } from "../../../brick/sizes.ts";
import { outputOf, type RunProgram } from "../../linux/run-program-io.ts";
import { CsiError } from "../csi-error.ts";
import { formatBytesMin } from "../volume-use.ts";
import { slowWork } from "./mounts-io.ts";

/**
 * That blkid finds nothing does not prove a disk empty: it says the same after a read error, and of
 * a file system whose first sector is damaged. So a disk is formatted only if the cluster says that
 * none of its blocks holds data (GET LBA STATUS, SBC-4 §5.6).
 *
 * That is no longer true once mkfs has begun, and the retry may run on another node. So a marker on
 * the disk itself says that all of its content is our unfinished work:
 *
 *     1. write the marker     2. mkfs     3. erase the marker     4. the caller mounts
 *
 * The marker names the WWN, so it means nothing in a clone. It never outweighs a finished
 * superblock. If it is lost, as when the volume grows during step 2, the disk is refused.
 */

export interface DiskToFormat {
  /** Such as "/dev/dm-0". */
  readonly device: string;
  readonly sizeBytes: number;
  readonly wwn: string;
  readonly format: keyof typeof mkfs;
  readonly isReadOnly: boolean;
  /** Throws while another program, such as an earlier mkfs, has the device open. */
  requireIdle(): Promise<void>;
}

/** Both mkfs wipe up to 128 KiB at the end of a disk, and put nothing just before that. */
const markerFromEndBytes = 132 * 1024;
/** A path's first command after a login or a resize may meet a unit attention. */
const statusTriesMax = 3;

/** Neither discards, which would erase the marker. Linux before 5.19 cannot mount `nrext64`. */
const mkfs = {
  ext4: ["-q", "-F", "-b", "4096", "-m", "0", "-E", "nodiscard"],
  xfs: ["-q", "-f", "-K", "-i", "nrext64=0"],
};

/**
 * Returns once the disk has a finished file system of the wanted type, and no marker.
 * @throws CsiError FAILED_PRECONDITION, without a change, if it holds anything else.
 */
export async function ensureFileSystem(run: RunProgram, disk: DiskToFormat): Promise<void> {
  const { device, format } = disk;
  const isMarked = await hasMarker(run, disk);
  if (isMarked) await disk.requireIdle();
  const found = await signatureOf(run, device);
  // blkid already knows an XFS that is half made.
  const isUnfinished =
    isMarked && (found === null || found === "xfs") && !(await hasSuperblock(run, device));
  if (!isUnfinished && found !== format) {
    if (found !== null)
      refuse(
        `holds ${found}, not ${format}`,
        "use a StorageClass or PersistentVolume with the fsType that it holds",
      );
    if (!(await isBlank(run, disk))) {
      refuse("holds data, but no known file system", "examine a copy from `endisk volume clone`");
    }
  }
  if (isUnfinished || found === null) {
    if (disk.isReadOnly) refuse("is empty and read-only", "use it once for writing");
    if (format === "xfs" && disk.sizeBytes < formatBytesMin.xfs) {
      refuse("is too small for xfs", `expand it to ${formatBytesMin.xfs / MiB} MiB`);
    }
    if (!isMarked) await writeMarkerSector(run, disk, markerOf(disk));
    await outputOf(run, `mkfs.${format}`, [...mkfs[format], device], slowWork);
    // On a tiny disk, the sector may belong to the file system now.
    if (!(await hasMarker(run, disk))) return;
  } else if (!isMarked || disk.isReadOnly) return;
  await writeMarkerSector(run, disk, "\0".repeat(sectorBytes));
}

function refuse(why: string, advice: string): never {
  const message = `the volume ${why}, so it is neither formatted nor mounted; ${advice}`;
  throw new CsiError("FAILED_PRECONDITION", message);
}

/** What blkid recognises, or null. Null is no proof of anything. */
async function signatureOf(run: RunProgram, device: string): Promise<string | null> {
  const { exit, stdout, stderr } = await run("blkid", ["--probe", "--output", "export", device]);
  if (exit === 2) return null;
  if (exit === 0) return /^TYPE=(.+)$/m.exec(stdout)?.[1] ?? "a partition table";
  throw new CsiError("INTERNAL", `blkid cannot tell what the volume holds: ${stderr.trim()}`);
}

/** Whether a mkfs has come to its last step. Unlike blkid, this fails on a read error. */
async function hasSuperblock(run: RunProgram, device: string): Promise<boolean> {
  const hex = await outputOf(run, "od", ["-An", "-v", "-tx1", "-N", "2048", device]);
  const head = Buffer.from(hex.replaceAll(/\s/g, ""), "hex");
  // mkfs.ext4 writes s_magic last of all, and mkfs.xfs clears sb_inprogress.
  const isExt4 = head.readUInt16LE(1080) === 0xef53;
  return isExt4 || (head.toString("latin1", 0, 4) === "XFSB" && head[126] === 0);
}

/** True only if the cluster has called every block deallocated. One answer covers up to 1 TiB. */
async function isBlank(run: RunProgram, { device, sizeBytes }: DiskToFormat): Promise<boolean> {
  for (let lba = 0, tries = 1; lba < sizeBytes / sectorBytes; tries++) {
    const args = ["--readonly", "--brief", "--maxlen=24", `--lba=${lba}`, device];
    const { exit, stdout, stderr } = await run("sg_get_lba_status", args);
    const [start, blocks = 0, status] = /^0x.*/m.exec(stdout)?.[0].split(/\s+/).map(Number) ?? [];
    if (exit === 0 && start === lba && blocks > 0) {
      if (status !== 1) return false;
      lba += blocks;
      tries = 0;
    } else if (tries === statusTriesMax) {
      const why = `sg_get_lba_status cannot tell whether the volume is empty: ${stderr.trim()}`;
      throw new CsiError("UNAVAILABLE", why);
    }
  }
  return true;
}

function markerOf({ wwn }: DiskToFormat): string {
  return `endisk csi 1: mkfs is unfinished on ${wwn}`.padEnd(sectorBytes);
}

function markerSectorOf({ sizeBytes }: DiskToFormat): number {
  return (sizeBytes - markerFromEndBytes) / sectorBytes;
}

async function hasMarker(run: RunProgram, disk: DiskToFormat): Promise<boolean> {
  const args = [`if=${disk.device}`, `skip=${markerSectorOf(disk)}`, "count=1", "iflag=direct"];
  return (await outputOf(run, "dd", args)) === markerOf(disk);
}

/** The sector is durable when this returns. */
async function writeMarkerSector(run: RunProgram, disk: DiskToFormat, input: string) {
  const args = [`of=${disk.device}`, `seek=${markerSectorOf(disk)}`, "oflag=direct"];
  await outputOf(run, "dd", [...args, "conv=nocreat,notrunc,fsync"], { input });
}
