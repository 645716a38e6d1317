import type { Log } from "../../brick/platform/log-levels.ts";
import { loginLogBurst, loginLogLinesPerSecond } from "../wire/limits.ts";

/**
 * Logs refused logins with a rate limit, so that a flood of logins cannot fill the log. The next
 * line written reports how many were dropped.
 */
export class LoginLog {
  readonly #writeLine: Log;
  #allowance = loginLogBurst;
  #lastMs = 0;
  #omitted = 0;

  constructor(writeLine: Log) {
    this.#writeLine = writeLine;
  }

  write(text: string, nowMs: number): void {
    const earned = ((nowMs - this.#lastMs) * loginLogLinesPerSecond) / 1000;
    this.#allowance = Math.min(loginLogBurst, this.#allowance + earned);
    this.#lastMs = nowMs;
    if (this.#allowance < 1) {
      this.#omitted += 1;
      return;
    }
    this.#allowance -= 1;
    const omitted = this.#omitted > 0 ? ` (${this.#omitted} more lines were left out)` : "";
    this.#omitted = 0;
    this.#writeLine(text + omitted, "warn");
  }
}
