import type { Command } from "commander";
import { z } from "zod";
import { parseOptional, UsageError } from "../command-line/options.ts";
import { formatOfName, type ImageFormat, imageFormats } from "./image-checks.ts";

/** The options of every command that writes a disk out. */

/** Layouts other than a format's usual one, with the options for which `qemu-img` writes them. */
export const subformats = {
  // For an OVA, vSphere and AWS. QEMU would declare an IDE disk.
  "vmdk-stream": { format: "vmdk", options: "subformat=streamOptimized,adapter_type=lsilogic" },
  // For Azure.
  "vhd-fixed": { format: "vhd", options: "subformat=fixed" },
} as const;
type Subformat = keyof typeof subformats;

const formatNames = [...imageFormats, ...(Object.keys(subformats) as Subformat[])];
const formatName = z.enum(formatNames, { error: `must be ${formatNames.join(", ")}` });
const isSubformat = (name: string): name is Subformat => Object.hasOwn(subformats, name);

export interface Destination {
  /** A file, a block device, a pipe, or "-" for standard output. */
  readonly file: string;
  readonly format: ImageFormat;
  readonly subformat?: Subformat;
  readonly overwrite?: boolean | undefined;
}

export type DestinationOptions = { format?: string; overwrite?: boolean; json?: boolean };

/** Endings that promise another content than END writes. */
const foreignEnding = /\.(?:gz|xz|zst|bz2|lz4|zip|tar|tgz|ova|vma|qcow|qed)$/i;

export function withDestinationOptions(command: Command): Command {
  return command
    .option("--format <FORMAT>", `${formatNames.join(", ")} (default: by the ending, else raw)`)
    .option("--overwrite", "the file or block device exists, and its content may be lost");
}

export function destinationOf(given: string, options: DestinationOptions): Destination {
  const { overwrite, json } = options;
  const file = given === "/dev/stdout" ? "-" : given;
  const format = parseOptional("--format", options.format, formatName) ?? formatOfName(file);
  if (file === "-" && (process.stdout.isTTY || json || overwrite)) {
    throw new UsageError("- writes the disk itself: redirect it, without --json and --overwrite");
  }
  if (format === undefined && foreignEnding.test(file)) {
    const advice = "give --format, or write to - and pipe that into a program that packs it";
    throw new UsageError(`END does not write what the ending of ${file} names: ${advice}`);
  }
  if (format !== undefined && isSubformat(format)) {
    return { file, format: subformats[format].format, subformat: format, overwrite };
  }
  return { file, format: format ?? "raw", overwrite };
}
