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
