import { readSync } from "node:fs";
import { isatty } from "node:tty";

const pieceBytes = 4096;
const retryMs = 10;

/**
 * Prompts for one line, or reads it from piped standard input. Secrets are entered this way,
 * because every process on the machine can see a command's arguments.
 */
export function askLine(question: string): string {
  if (isatty(0)) process.stderr.write(question);
  let bytes = Buffer.alloc(0);
  for (const piece of pieces()) {
    bytes = Buffer.concat([bytes, piece]);
    if (piece.includes("\n") || bytes.length >= pieceBytes) break;
  }
  return bytes.toString("utf8").split("\n")[0]!.trim();
}

/** Reads standard input to its end. */
export function readStandardInput(): Buffer {
  return Buffer.concat([...pieces()]);
}

function* pieces(): Generator<Buffer> {
  for (;;) {
    const piece = Buffer.alloc(pieceBytes);
    const count = readWaiting(piece);
    if (count === 0) return;
    yield piece.subarray(0, count);
  }
}

/** Pipes and terminals are non-blocking as soon as any library has imported `node:process`. */
function readWaiting(into: Buffer): number {
  for (;;) {
    try {
      return readSync(0, into);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, retryMs);
    }
  }
}
