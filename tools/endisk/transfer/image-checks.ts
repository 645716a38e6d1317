import { dirname, extname } from "node:path";
import { z } from "zod";

/**
 * An image can name other files: a backing file, a data file or extents. `qemu-img` follows those
 * names, so a crafted image would copy any file of this machine into a volume that its maker can
 * read (CVE-2024-32498). END imports only images that stand alone.
 */

export const imageFormats = ["qcow2", "raw", "vmdk", "vhdx"] as const;
export type ImageFormat = (typeof imageFormats)[number];
export const imageFormat = z.enum(imageFormats, { error: `must be ${imageFormats.join(", ")}` });

/** The format that a file's ending names, if it names one. */
export function formatOfName(path: string): ImageFormat | undefined {
  return imageFormats.find((format) => extname(path).toLowerCase() === `.${format}`);
}

/** The first bytes, in hex, of files that would pass for a raw disk. */
const signatures = {
  gzip: "1f8b08",
  xz: "fd377a585a00",
  zstd: "28b52ffd",
  bzip2: "425a68",
  zip: "504b0304",
  qcow2: "514649fb",
  VMDK: "4b444d56",
  VHDX: "7668647866696c65",
};
export const signatureBytesMax = 8;

/** The kind of a file that begins with these bytes, if it is known not to be a raw disk. */
export function kindOfSignature(head: Buffer): string | undefined {
  const hex = head.toString("hex");
  return Object.entries(signatures).find(([, signature]) => hex.startsWith(signature))?.[0];
}

/** The part of `qemu-img info --output=json` that END reads. */
export const imageInfo = z.object({
  format: z.string(),
  "virtual-size": z.number(),
  "actual-size": z.number().optional(),
  encrypted: z.boolean().optional(),
  "backing-filename": z.string().optional(),
  "format-specific": z
    .object({
      data: z.object({
        "data-file": z.string().optional(),
        extents: z.array(z.object({ filename: z.string() })).optional(),
      }),
    })
    .optional(),
});
export type ImageInfo = z.infer<typeof imageInfo>;

/**
 * Why the image at the absolute `path` cannot be imported, or null. `isPlainFile` says whether a
 * path is a regular file, and not a link or a device.
 */
export function imageFault(
  path: string,
  info: ImageInfo,
  isPlainFile: (path: string) => boolean,
): string | null {
  const flatten = "if you trust it, make one file of it with `qemu-img convert`, and import that";
  const { "data-file": dataFile, extents = [] } = info["format-specific"]?.data ?? {};
  const backingFile = info["backing-filename"];
  if (backingFile !== undefined) {
    return `it has the backing file ${JSON.stringify(backingFile)}; ${flatten}`;
  }
  if (dataFile !== undefined) return `its data are in ${JSON.stringify(dataFile)}; ${flatten}`;
  // VMware keeps a disk as a small descriptor with its extents beside it.
  const isBeside = (extent: string) =>
    dirname(extent) === dirname(path) && formatOfName(extent) === "vmdk" && isPlainFile(extent);
  const foreign = extents.find(({ filename }) => filename !== path && !isBeside(filename));
  if (foreign !== undefined) {
    return `its extent ${JSON.stringify(foreign.filename)} is not a .vmdk file beside it; ${flatten}`;
  }
  if (info.encrypted) return "it is encrypted; decrypt it with `qemu-img convert`, and import that";
  if (!imageFormat.safeParse(info.format).success) {
    return `its format is ${info.format}; turn it into qcow2 with \`qemu-img convert\``;
  }
  return info["virtual-size"] === 0 ? "it is empty" : null;
}
