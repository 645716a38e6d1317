import { fstatSync } from "node:fs";
import type { LogLevel } from "../../../brick/platform/log-levels.ts";
import { withSeverity } from "./severity.ts";

/**
 * Printing must never crash or block the program. The reader may have exited (`| grep -m1 ready`)
 * or paused (`| less`, Ctrl-S), or the log's disk may be full. Lines that cannot be written are
 * dropped.
 */

/** Limit of characters that are buffered for a slow reader. */
const waitingMax = 256 * 1024;

/** Makes the process ignore errors on stdout and stderr. Call it once, before printing. */
export function outliveReaders(): void {
  // Write errors arrive here. Later writes are still tried, because the disk may have space again.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
}

/** Writes one line of a log. */
export function sayLine(line: string, stream: NodeJS.WriteStream = process.stdout): void {
  if (stream.writableLength > waitingMax) return;
  // Make terminal writes non-blocking. Otherwise Ctrl-S would stop the whole brick.
  (stream as MaybeBlocking)._handle?.setBlocking?.(false);
  stream.write(`${line}\n`);
}

/** The text for standard error: with its severity, if that is systemd's journal. */
export function logText(text: string, level: LogLevel): string {
  return isJournal() ? withSeverity(text, level) : text;
}

/** JOURNAL_STREAM is inherited even where standard error is redirected (systemd.exec(5)). */
function isJournal(): boolean {
  const journal = process.env.JOURNAL_STREAM;
  if (journal === undefined) return false;
  const { dev, ino } = fstatSync(process.stderr.fd);
  return journal === `${dev}:${ino}`;
}

/** A stream's undocumented handle in Node.js. Streams that write to files have none. */
interface MaybeBlocking {
  readonly _handle?: { setBlocking?(isBlocking: boolean): void };
}

/**
 * Whether the program was started with nohup. Node.js resets SIGHUP handling when it starts, so the
 * launcher `tools/bin/endisk` detects nohup and sets this variable.
 */
export function ignoresHangup(): boolean {
  return process.env.ENDISK_NOHUP === "1";
}

/** Prints a note to standard error; the answer itself goes to standard output. */
export function sayNote(text: string): void {
  sayLine(`endisk: note: ${text}`, process.stderr);
}
