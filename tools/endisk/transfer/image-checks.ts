import { extname } from "node:path";
import { z } from "zod";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { volumeBytesMax } from "../../../brick/sizes.ts";

/**
 * An image can name other files: a backing file, a data file or extents. `qemu-img` follows those
 * names, so a crafted image would copy any file of this machine into a volume that its maker can
 * read (CVE-2024-32498). END imports only images that stand alone.
 */

export const imageFormats = ["qcow2", "raw", "vmdk", "vhdx", "vhd", "vdi"] as const;
export type ImageFormat = (typeof imageFormats)[number];
export const imageFormat = z.enum(imageFormats, { error: `must be ${imageFormats.join(", ")}` });

/** The format that a file's ending names, if it names one. */
export function formatOfName(path: string): ImageFormat | undefined {
  return imageFormats.find((format) => extname(path).toLowerCase() === `.${format}`);
}

/** QEMU's name for a format. */
export function driverOf(format: ImageFormat): string {
  return format === "vhd" ? "vpc" : format;
}

export function formatOfDriver(driver: string): ImageFormat | undefined {
  return imageFormats.find((format) => driverOf(format) === driver);
}

/** Files that would pass for a raw disk, by their bytes at an offset. -512 is the last sector. */
const signatures: readonly (readonly [kind: string, latin1: string, offset?: number])[] = [
  ["qcow2", "QFI\xfb"],
  ["vmdk", "KDMV"],
  ["vmdk", "COWD"],
  ["vmdk", "# Disk DescriptorFile"],
  ["vhdx", "vhdxfile"],
  ["vhd", "conectix"],
  ["vhd", "conectix", -512],
  ["vdi", "\x7f\x10\xda\xbe", 64],
  ["QED", "QED\0"],
  ["Parallels", "WithoutFreeSpace"],
  ["Parallels", "WithouFreSpacExt"],
  ["DMG", "koly", -512],
  ["Proxmox VMA", "VMA\0"],
  ["Partclone", "partclone-image"],
  ["sparse Android", "\x3a\xff\x26\xed"],
  ["gzip", "\x1f\x8b\x08"],
  ["xz", "\xfd7zXZ\0"],
  ["zstd", "\x28\xb5\x2f\xfd"],
  ["bzip2", "BZh"],
  ["lz4", "\x04\x22\x4d\x18"],
  ["lzop", "\x89LZO"],
  ["zip", "PK\x03\x04"],
  ["7z", "7z\xbc\xaf"],
  ["tar", "ustar", 257],
];

/** The kind of file that has this first and last sector, if END knows it. */
export function kindOfFile(first: Buffer, last: Buffer): string | undefined {
  const text = Buffer.concat([first, last]).toString("latin1");
  return signatures.find(([, bytes, at]) => text.slice(at).startsWith(bytes))?.[0];
}

/** Why a file with this first and last sector is not taken for a raw disk, or null. */
export function disguiseFault(first: Buffer, last: Buffer): string | null {
  const kind = kindOfFile(first, last);
  if (kind === undefined) return null;
  const advice = imageFormat.safeParse(kind).success
    ? `give --format ${kind}`
    : `unpack it${kind === "tar" ? ", give --format ova" : ""}`;
  return `it is a ${kind} file, not a raw disk; ${advice}, or keep it as it is: --format raw`;
}

/** The part of `qemu-img info --output=json` that END reads. */
export const imageInfo = z.object({
  format: z.string(),
  "virtual-size": z.number(),
  snapshots: z.array(z.unknown()).optional(),
  "dirty-flag": z.boolean().optional(),
  encrypted: z.boolean().optional(),
  "backing-filename": z.string().optional(),
  "format-specific": z
    .object({
      data: z.object({
        "data-file": z.string().optional(),
        extents: z
          .array(z.object({ filename: z.string(), "virtual-size": z.number(), format: z.string() }))
          .optional(),
      }),
    })
    .optional(),
});
export type ImageInfo = z.infer<typeof imageInfo>;

const flatten = "if you trust it, make one file of it with `qemu-img convert`, and import that";

export function foreignExtentText(path: string): string {
  return `its extent ${JSON.stringify(path)} is not a .vmdk file beside it, is unreadable, or is another user's; ${flatten}`;
}

/** Why an image cannot be imported, or null. `ownPaths` are the files that it may consist of. */
export function imageFault(info: ImageInfo, ownPaths: readonly string[]): string | null {
  const { "data-file": dataFile, extents = [] } = info["format-specific"]?.data ?? {};
  const backingFile = info["backing-filename"];
  if (backingFile !== undefined) {
    return `it has the backing file ${JSON.stringify(backingFile)}; ${flatten}`;
  }
  if (dataFile !== undefined) return `its data are in ${JSON.stringify(dataFile)}; ${flatten}`;
  const foreign = extents.find(({ filename }) => !ownPaths.includes(filename));
  if (foreign !== undefined) return foreignExtentText(foreign.filename);
  if (info.encrypted) return "it is encrypted; decrypt it with `qemu-img convert`, and import that";
  const sizeBytes = info["virtual-size"];
  // Mapping even an empty disk of 1 EiB would take hours.
  if (sizeBytes > volumeBytesMax) {
    return `its disk has ${sizeText(sizeBytes)}, and a volume has at most ${sizeText(volumeBytesMax)}`;
  }
  return sizeBytes === 0 ? "it is empty" : null;
}
