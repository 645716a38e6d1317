import { type Log, type LogLevel, logLevels } from "../../../brick/platform/log-levels.ts";
import { printable } from "../../../brick/printable.ts";

/**
 * Drops the lines that are less severe than `least`. A line may quote a stranger, so it loses its
 * control characters, and what follows a line break is indented: it cannot pass for another line.
 */
export function filteredLog(least: LogLevel, write: Log): Log {
  return (line, level) => {
    if (logLevels.indexOf(level) > logLevels.indexOf(least)) return;
    write(line.split("\n").map(printable).join("\n  "), level);
  };
}

/** A brick's log, whose level can be switched to `debug` and back while the brick runs. */
export function switchableLog(first: LogLevel, write: Log) {
  const usual = first === "debug" ? "info" : first;
  const logLevel = { now: first };
  const log: Log = (line, level) => filteredLog(logLevel.now, write)(line, level);
  const toggleDebug = () => {
    logLevel.now = logLevel.now === "debug" ? usual : "debug";
    write(`the log level is ${logLevel.now} now`, "info");
  };
  return { log, toggleDebug, logLevel };
}

const priorities = { error: 3, warn: 4, info: 6, debug: 7 } as const;

/** Gives every line a prefix such as `<4>` (sd-daemon(3)), for `journalctl -p warning`. */
export function withSeverity(text: string, level: LogLevel): string {
  return text.replaceAll(/^/gm, `<${priorities[level]}>`);
}
