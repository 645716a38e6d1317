import type { Command } from "commander";
import { parseOptional, UsageError } from "../command-line/options.ts";
import { formatOfName, type ImageFormat, imageFormat, imageFormats } from "./image-checks.ts";

/** The options of every command that writes a disk out. */

export interface Destination {
  /** A file, a block device, a pipe, or "-" for standard output. */
  readonly file: string;
  readonly format: ImageFormat;
  readonly overwrite?: boolean | undefined;
}

export type DestinationOptions = { format?: string; overwrite?: boolean; json?: boolean };

/** Endings that promise another content than END writes. */
const foreignEnding = /\.(?:gz|xz|zst|bz2|lz4|zip|tar|tgz|ova|vma|qcow|qed)$/i;

export function withDestinationOptions(command: Command): Command {
  return command
    .option("--format <FORMAT>", `${imageFormats.join(", ")} (default: by the ending, else raw)`)
    .option("--overwrite", "the file or block device exists, and its content may be lost");
}

export function destinationOf(given: string, options: DestinationOptions): Destination {
  const { overwrite, json } = options;
  const file = given === "/dev/stdout" ? "-" : given;
  const format = parseOptional("--format", options.format, imageFormat) ?? formatOfName(file);
  if (file === "-" && (process.stdout.isTTY || json || overwrite)) {
    throw new UsageError("- writes the disk itself: redirect it, without --json and --overwrite");
  }
  if (format === undefined && foreignEnding.test(file)) {
    const advice = "give --format, or write to - and pipe that into a program that packs it";
    throw new UsageError(`END does not write what the ending of ${file} names: ${advice}`);
  }
  return { file, format: format ?? "raw", overwrite };
}
