/**
 * From the most severe level to the least:
 *
 * - `error`: something is damaged or has failed, and an operator has to look.
 * - `warn`: the brick waits, retries or refuses, and may recover without help.
 * - `info`: an ordinary change, or the end of a warning.
 * - `debug`: the traces (traces.ts).
 */
export const logLevels = ["error", "warn", "info", "debug"] as const;
export type LogLevel = (typeof logLevels)[number];

/** Logs one line for the operator. It must not contain secrets or user data. */
export type Log = (line: string, level: LogLevel) => void;
