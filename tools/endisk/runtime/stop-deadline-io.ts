import { setTimeout as sleep } from "node:timers/promises";
import { cFunction } from "../../../brick/platform/linux/c-function.ts";
import type { Log } from "../../../brick/platform/log-levels.ts";
import { exitCode } from "../../exit-codes.ts";

/**
 * A clean stop waits for commands, peers and disks, and any of them may hang. All that was
 * acknowledged is durable, so giving up is no worse than a crash. The deadline comes before those
 * of `endisk up`, systemd and the containers, which would kill the process without saying why.
 */

const usualLimits = { stopMs: 15_000, requestsMs: 3000 };
/** The kernel ends the process this long after the deadline, if its thread is blocked. */
const alarmAfterSeconds = 2;

const alarm = cFunction("uint32_t alarm(uint32_t seconds)")!;
/** `process.exit` would wait for threads that hang in a dead mount. */
const exitAtOnce = cFunction("void _exit(int code)")!;

/** Ends this process within 15 s of its construction. */
export class StopDeadline {
  /** What the stop waits for now, for the log. */
  waitsFor = "the process to exit";
  readonly #log: Log;
  readonly #requestsMs: number;
  #hasGivenUp = false;

  constructor(log: Log, { stopMs, requestsMs } = usualLimits) {
    this.#log = log;
    this.#requestsMs = requestsMs;
    alarm(Math.ceil(stopMs / 1000) + alarmAfterSeconds);
    setTimeout(() => {
      const late = `after ${stopMs / 1000} s, the stop still waits for ${this.waitsFor}`;
      log(`${late}: the process ends now, and loses nothing that it has acknowledged`, "error");
      exitAtOnce(exitCode.failed);
    }, stopMs);
  }

  /** Waits up to 3 s for requests in flight. Their senders repeat those that got no answer. */
  async drain(what: string, ended: Promise<void> | undefined): Promise<void> {
    this.waitsFor = what;
    if ((await Promise.race([ended, sleep(this.#requestsMs, "late")])) !== "late") return;
    this.#hasGivenUp = true;
    this.#log(`the stop has waited ${this.#requestsMs / 1000} s for ${what}, and goes on`, "warn");
  }

  exit(code: number): never {
    if (this.#hasGivenUp) exitAtOnce(code);
    process.exit(code);
  }
}
