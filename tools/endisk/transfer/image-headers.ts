import { KiB, sectorBytes } from "../../../brick/sizes.ts";
import type { ImageFormat, ImageInfo } from "./image-checks.ts";
import type { Read } from "./qcow2-end.ts";
import { vmdkFault } from "./vmdk.ts";

/**
 * A format can say more than QEMU understands. QEMU then reads zeros or misplaced data, or fails
 * without naming the cause, and comparing the copy with its source finds nothing. So END reads each
 * format's headers by its specification.
 */

type Check = (read: Read, fileBytes: number, info: ImageInfo | null) => Promise<string | null>;

const differences = "it has only the differences from a parent";
const mergeAdvice = "merge it into that first, as with Merge-VHD";
const cloneAdvice = "make a whole disk of it with `VBoxManage clonemedium`, and import that";

const checks: Readonly<Record<ImageFormat, Check | null>> = {
  raw: null,
  // The format is QEMU's own, and `qemu-img info` shows every file that an image names.
  qcow2: null,
  vmdk: (read, fileBytes, info) => {
    const extents = info?.["format-specific"]?.data.extents;
    return vmdkFault(read, fileBytes, extents?.map((extent) => extent["virtual-size"]) ?? null);
  },
  vhd: vhdFault,
  vhdx: vhdxFault,
  vdi: vdiFault,
};

/** Why QEMU would not give the whole disk, or null. `info` is null if it cannot open the image. */
export async function headerFault(
  format: ImageFormat,
  ...image: Parameters<Check>
): Promise<string | null> {
  return (await checks[format]?.(...image)) ?? null;
}

/** By Microsoft's specification of VHD. QEMU believes the footer's copy in the first sector. */
async function vhdFault(read: Read, fileBytes: number): Promise<string | null> {
  const footerAt = async (offset: number) => {
    const bytes = await read(offset, sectorBytes);
    if (bytes.length < sectorBytes || bytes.toString("latin1", 0, 8) !== "conectix") return null;
    return { sizeBytes: bytes.readBigUInt64BE(48), type: bytes.readUInt32BE(60) };
  };
  const [copy, footer] = [await footerAt(0), await footerAt(Math.max(0, fileBytes - sectorBytes))];
  const [fixed, differencing] = [2, 4];
  if ([copy?.type, footer?.type].includes(differencing)) return `${differences}; ${mergeAdvice}`;
  const dataBytes = fileBytes - sectorBytes;
  if (footer?.type === fixed && footer.sizeBytes > dataBytes) {
    return `it has ${dataBytes} bytes of data, and its footer states ${footer.sizeBytes}; copy it again`;
  }
  if (copy === null || footer === null) return null;
  if (copy.type === footer.type && copy.sizeBytes === footer.sizeBytes) return null;
  return "its first and last sector describe different disks; convert it to VHDX with Convert-VHD, and import that";
}

/** The GUIDs of [MS-VHDX] §2.2.3.2 and §2.6.2, in the order of their bytes in a file. */
const vhdxIds = {
  metadata: "06a27c8b90479a4bb8fe575f050f886e",
  blockTable: "6677c22d23f600429d64115e9bfd4a08",
  fileParameters: "3767a1ca36fa434db3b633f0aa44e76b",
  logicalSectorSize: "1dbf41816fa90947ba47f233a8faab5f",
};
const vhdxTableBytes = 64 * KiB;
const vhdxRegionsAt = 192 * KiB;

async function vhdxFault(read: Read, fileBytes: number): Promise<string | null> {
  const regions = await read(vhdxRegionsAt, vhdxTableBytes);
  const regionAt = (id: string) => {
    const entry = vhdxEntry(regions, 16, id);
    return entry && { at: Number(entry.readBigUInt64LE(16)), bytes: entry.readUInt32LE(24) };
  };
  const [metadata, blockTable] = [regionAt(vhdxIds.metadata), regionAt(vhdxIds.blockTable)];
  if (metadata === null || blockTable === null) return null;
  // A disk that was expanded may have its block table at the end.
  if ([metadata, blockTable].some(({ at, bytes }) => at + bytes > fileBytes)) {
    return "it is cut short inside its tables; copy it again";
  }
  const items = await read(metadata.at, vhdxTableBytes);
  const numberIn = async (id: string, offset: number) => {
    const entry = vhdxEntry(items, 32, id);
    const bytes = entry && (await read(metadata.at + entry.readUInt32LE(16) + offset, 4));
    return bytes?.length === 4 ? bytes.readUInt32LE() : 0;
  };
  const hasParent = 2;
  if ((await numberIn(vhdxIds.fileParameters, 4)) & hasParent) {
    return `${differences}; ${mergeAdvice}`;
  }
  const logicalBytes = await numberIn(vhdxIds.logicalSectorSize, 0);
  if (logicalBytes <= sectorBytes) return null;
  return `its sectors have ${logicalBytes} bytes, which qemu-img cannot read; attach it to a guest, and import the block device there`;
}

/** Both tables of a VHDX file have entries of 32 bytes that begin with a GUID. */
function vhdxEntry(table: Buffer, firstAt: number, id: string): Buffer | null {
  for (let at = firstAt; at + 32 <= table.length; at += 32) {
    if (table.toString("hex", at, at + 16) === id) return table.subarray(at, at + 32);
  }
  return null;
}

/** By VirtualBox's VDICore.h, version 1.1. QEMU ignores the type and the blocks' extra bytes. */
async function vdiFault(read: Read): Promise<string | null> {
  const header = await read(0, sectorBytes);
  if (header.length < sectorBytes || header.toString("hex", 64, 72) !== "7f10dabe01000100") {
    return null;
  }
  const [undo, differencing] = [3, 4];
  const hasParent = header.subarray(424, 440).some((byte) => byte !== 0);
  if (hasParent || [undo, differencing].includes(header.readUInt32LE(76))) {
    return `${differences}; ${cloneAdvice}`;
  }
  if (header.readUInt32LE(380) === 0) return null;
  return `its blocks have extra bytes, which qemu-img would take for data; ${cloneAdvice}`;
}
