import fs from "node:fs";
import { MiB } from "../../sizes.ts";
import { refusePlantedLinks } from "./foreign-names-io.ts";

/**
 * Root runs commands on folders of the user endisk, or of anybody. Their owner could plant a link
 * to a file or device of root, a FIFO that blocks for ever, or a file that fills the memory. So
 * commands open the files in the folder of a brick or backup server only in this way.
 */

const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = fs.constants;
const smallFileBytesMax = 1 * MiB;

/**
 * Opens a regular file, and returns its descriptor. A new one gets the mode 0600.
 * @throws As `refusePlantedLinks`, and with the code EFTYPE for a link or a special file.
 */
export function openPlainFile(path: string, flags = O_RDONLY): number {
  let file: number;
  try {
    file = fs.openSync(path, flags | O_NOFOLLOW | O_NONBLOCK, 0o600);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw code === "ELOOP" || code === "ENXIO" ? notPlain(path) : error;
  }
  try {
    if (!fs.fstatSync(file).isFile()) throw notPlain(path);
    refusePlantedLinks(path, file);
    return file;
  } catch (error) {
    fs.closeSync(file);
    throw error;
  }
}

/** The content, or null if there is no such file. Throws as `openPlainFile`, also above 1 MiB. */
export function readPlainFile(path: string): Buffer | null {
  let file: number;
  try {
    file = openPlainFile(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
    throw error;
  }
  try {
    const { size } = fs.fstatSync(file);
    if (size > smallFileBytesMax) throw notPlain(path);
    const bytes = Buffer.alloc(size);
    return bytes.subarray(0, fs.readSync(file, bytes));
  } finally {
    fs.closeSync(file);
  }
}

function notPlain(path: string): Error {
  return Object.assign(new Error(`${path} is not a plain file`), { code: "EFTYPE", path });
}
