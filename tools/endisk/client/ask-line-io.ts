import { readSync } from "node:fs";
import { isatty } from "node:tty";

const lineBytesMax = 4096;

/**
 * Prompts for one line, or reads it from piped standard input. Secrets are entered this way,
 * because every process on the machine can see a command's arguments.
 */
export function askLine(question: string): string {
  // `process.stdin` would make a pipe non-blocking, and a line that comes late an error.
  if (isatty(0)) process.stderr.write(question);
  const bytes = Buffer.alloc(lineBytesMax);
  let length = 0;
  while (length < bytes.length && !bytes.subarray(0, length).includes("\n")) {
    const read = readSync(0, bytes, length, bytes.length - length, null);
    if (read === 0) break;
    length += read;
  }
  return bytes.toString("utf8", 0, length).split("\n")[0]!.trim();
}
