import { percentDone, progressText } from "../../../brick/metrics/progress.ts";
import { fittedText } from "./fitted-text.ts";

/**
 * Prints output that is refreshed repeatedly. On a terminal each text replaces the previous one;
 * elsewhere, as in a log, it is appended.
 */
export function showAgain(text: string, stream: NodeJS.WriteStream = process.stdout): void {
  if (!stream.isTTY) {
    stream.write(`${text}\n\n`);
    return;
  }
  const lines = fittedText(text, { columns: stream.columns, rows: stream.rows });
  // Move the cursor home, clear to the end of each line, then clear the rest of the screen.
  stream.write(`\x1b[H${lines.map((line) => `${line}\x1b[K`).join("\n")}\x1b[J`);
}

/** One line of progress. */
interface ProgressLine {
  readonly text: string;
  /** Without a terminal, the line is printed again only when `step` has changed. */
  readonly step: string;
}

let lastStep = "";
/** A log gets a line when a job begins, and then one for each quarter. */
const percentPerLine = 25;

/** Shows how far a job has got with its bytes. `remark` follows the figures. */
export function showBytes(
  what: string,
  progress: Parameters<typeof progressText>[0],
  remark = "",
): void {
  const step = `${what} ${Math.floor(percentDone(progress) / percentPerLine)}${remark}`;
  showProgress({ text: `${what}: ${progressText(progress)}${remark}`, step });
}

/** Returns a function that shows a job of this process, with the rate since its first call. */
export function byteMeter(what: string): (doneBytes: number, totalBytes: number) => void {
  let first: { doneBytes: number; atMs: number } | undefined;
  return (doneBytes, totalBytes) => {
    first ??= { doneBytes, atMs: performance.now() };
    const seconds = Math.max(1, performance.now() - first.atMs) / 1000;
    const bytesPerSecond = (doneBytes - first.doneBytes) / seconds;
    if (totalBytes > 0) showBytes(what, { doneBytes, totalBytes, bytesPerSecond });
  };
}

/** Updates the progress line on standard error. Null clears it. */
export function showProgress(line: ProgressLine | null): void {
  const stream = process.stderr;
  if (stream.isTTY) {
    stream.write(line === null ? "\r\x1b[K" : `\r${line.text.slice(0, stream.columns - 1)}\x1b[K`);
    return;
  }
  if (line === null || line.step === lastStep) return;
  lastStep = line.step;
  stream.write(`${line.text}\n`);
}
