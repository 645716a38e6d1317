import { isUtf8 } from "node:buffer";
import { excerptOf } from "../../../brick/printable.ts";
import { MiB, sectorBytes } from "../../../brick/sizes.ts";
import type { Read } from "./qcow2-end.ts";

/**
 * QEMU skips the lines of a VMDK descriptor that it does not know, and reads a table beyond a
 * file's end as empty. So END reads both itself, by VMware's "Virtual Disk Format 5.0".
 */

/** QEMU's own limits. */
const descriptorBytesMax = MiB - 1;
const directoryEntriesMax = 32 * MiB;
const directoryAtEnd = 2n ** 64n - 1n;
const newlineTest = { flag: 1, text: "\n \r\n" };
const readableTypes = ["FLAT", "SPARSE", "VMFS", "VMFSSPARSE", "SESPARSE"];
const cloneAdvice =
  "make one file of it with `vmkfstools -i` or `VBoxManage clonemedium`, and import that";

/** The settings that can name a parent, each with the form in which it names none. */
const parentSettings = new Map([
  ["parentcid", /^(?:f{8}\b|$)/i],
  ["parentfilenamehint", /^$/],
  ["ddb.uuid.parent", /^[0-]*$/],
]);

const isSparse = (header: Buffer) =>
  header.length === sectorBytes && header.toString("latin1", 0, 4) === "KDMV";
const sectorsAt = (header: Buffer, at: number) => Number(header.readBigUInt64LE(at));

/**
 * Why QEMU would not give the whole disk, or null. `extentSizes` has the bytes of each extent that
 * QEMU has found, or is null if QEMU cannot open the image.
 */
export async function vmdkFault(
  read: Read,
  fileBytes: number,
  extentSizes: readonly number[] | null,
): Promise<string | null> {
  const header = await read(0, sectorBytes);
  const hasNewlineTest = isSparse(header) && (header[8]! & newlineTest.flag) !== 0;
  if (hasNewlineTest && header.toString("latin1", 73, 77) !== newlineTest.text) {
    return "it was copied as text, which has changed its bytes; copy it again in binary mode";
  }
  const descriptor = await descriptorOf(read, header, fileBytes);
  const lines = descriptor.split(/[\r\n]+/);
  for (const line of lines) {
    const [, key = "", value = ""] = /^([\w.]+)\s*=\s*"?([^"]*)/.exec(line.trim()) ?? [];
    if (parentSettings.get(key.toLowerCase())?.test(value.trim()) === false) {
      return `it has only the differences from a parent (${excerptOf(line)}); ${cloneAdvice}`;
    }
    if (/^encryption\./i.test(key)) return "it is encrypted; decrypt it in VMware first";
  }
  const sizes: number[] = [];
  for (const line of lines) {
    const [, access, sectors, type] =
      /^(RW|RDONLY|NOACCESS)\s+(\S+)\s+(\w+)/i.exec(line.trim()) ?? [];
    if (type === undefined) continue;
    sizes.push(Number(sectors) * sectorBytes);
    // QEMU reads a sparse file's own data whatever the descriptor inside it says.
    if (isSparse(header) || (access === "RW" && readableTypes.includes(type))) continue;
    const advice = access === "RDONLY" ? "change RDONLY to RW in that line" : cloneAdvice;
    return `qemu-img would leave out an extent (${excerptOf(line)}); ${advice}`;
  }
  if (sizes.length === 0) {
    return "it has no descriptor, so it is at most one extent of a disk; import the small .vmdk file that names it";
  }
  if (descriptor.length > descriptorBytesMax) {
    return `qemu-img would read only the first MiB of its descriptor; ${cloneAdvice}`;
  }
  if (extentSizes === null) return unopenedFault(read, fileBytes, header, descriptor);
  // Only the last extent may be larger than stated, since that moves no data.
  const isWhole = (bytes: number, at: number) =>
    at === sizes.length - 1 ? bytes >= sizes[at]! : bytes === sizes[at];
  if (extentSizes.length === sizes.length && extentSizes.every(isWhole)) return null;
  const [stated, found] = [sizes, extentSizes].map(
    (list) => `${list.reduce((sum, bytes) => sum + bytes, 0)} bytes in ${list.length}`,
  );
  return `qemu-img would read other extents (${found}) than its descriptor states (${stated}); ${cloneAdvice}`;
}

/** Why QEMU cannot open the image, where its own message does not tell. */
async function unopenedFault(read: Read, fileBytes: number, header: Buffer, descriptor: string) {
  if (isSparse(header) && header.readBigUInt64LE(56) === directoryAtEnd) {
    const footer = await footerOf(read, fileBytes);
    if (!isSparse(footer)) return "it is cut short before its footer; copy it again";
  }
  if (!/^parentCID=/m.test(descriptor)) {
    return "qemu-img needs the line parentCID=ffffffff in its descriptor, without spaces; add it";
  }
  const extents = descriptor.match(/^RW .*/gm) ?? [];
  if (isSparse(header) || isUtf8(Buffer.from(extents.join(), "latin1"))) return null;
  return "the name of an extent is not in UTF-8; correct it in this file, with a text editor";
}

/** The copy of the header at the end of a stream, before the sector that marks the end. */
function footerOf(read: Read, fileBytes: number): Promise<Buffer> {
  return read(Math.max(0, fileBytes - 2 * sectorBytes), sectorBytes);
}

async function descriptorOf(read: Read, header: Buffer, fileBytes: number): Promise<string> {
  const [at, lengthBytes] = isSparse(header)
    ? [sectorsAt(header, 28) * sectorBytes, sectorsAt(header, 36) * sectorBytes]
    : [0, fileBytes];
  if (at >= fileBytes) return "";
  const bytes = await read(at, Math.min(lengthBytes, descriptorBytesMax + 1));
  return bytes.toString("latin1").split("\0", 1)[0]!;
}

/**
 * The end of the last grain directory or grain table of a sparse extent, or 0 for another kind.
 * QEMU must have accepted the header.
 */
export async function vmdkTablesEnd(read: Read, fileBytes: number): Promise<number> {
  let header = await read(0, sectorBytes);
  if (!isSparse(header)) return 0;
  if (header.readBigUInt64LE(56) === directoryAtEnd) header = await footerOf(read, fileBytes);
  const tableEntries = header.readUInt32LE(44);
  const tables = Math.ceil(sectorsAt(header, 12) / (sectorsAt(header, 20) * tableEntries));
  const directoryAt = sectorsAt(header, 56) * sectorBytes;
  const directoryBytes = 4 * Math.min(tables || 0, directoryEntriesMax);
  let end = directoryAt + directoryBytes;
  if (end > fileBytes) return end;
  const directory = await read(directoryAt, directoryBytes);
  for (let at = 0; at < directory.length; at += 4) {
    end = Math.max(end, directory.readUInt32LE(at) * sectorBytes + 4 * tableEntries);
  }
  return end;
}
