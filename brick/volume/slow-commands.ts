import type { Platform } from "../platform/platform.ts";

/** A second, less the time between two checks of a gateway, which so sees every slower command. */
export const slowCommandMs = 980;
/** In each period a volume gets one line, and all volumes together at most `slowLinesMax`. */
const periodMs = 10_000;
export const slowLinesMax = 10;
/** The cause is worked out again this often, and a new one is traced. */
const examineEveryMs = 1000;

export interface SlowCommand {
  readonly volume: string;
  /** Such as "write". */
  readonly command: string;
  readonly sinceMs: number;
  /** A wait for a limit is intended. It is no warning, and it displaces none. */
  readonly isLimited?: boolean;
}

type Examined = Map<string, { atMs: number; waitsFor: string }>;

/**
 * Says what slow commands wait for. Commands record nothing for this, so fast ones cost nothing.
 * Timers that run anyway find a slow command, and the cause is read from its state at that time.
 */
export class SlowCommands {
  readonly #platform: Pick<Platform, "clock" | "log" | "trace">;
  /** The volumes with a slow command in this period. */
  readonly #examined: Record<"info" | "warn", Examined> = { info: new Map(), warn: new Map() };
  #periodEndMs = Number.NEGATIVE_INFINITY;

  constructor(platform: Pick<Platform, "clock" | "log" | "trace">) {
    this.#platform = platform;
  }

  /** Does nothing unless the command is slow. `cause` gives the words after "waits for". */
  note({ volume, command, sinceMs, isLimited }: SlowCommand, cause: () => string): void {
    const nowMs = this.#platform.clock.nowMs();
    const waitedMs = nowMs - sinceMs;
    if (waitedMs < slowCommandMs) return;
    if (nowMs >= this.#periodEndMs) {
      this.#periodEndMs = nowMs + periodMs;
      for (const examined of Object.values(this.#examined)) examined.clear();
    }
    const level = isLimited ? "info" : "warn";
    const examined = this.#examined[level];
    const before = examined.get(volume);
    if (before !== undefined && nowMs - before.atMs < examineEveryMs) return;
    const waitsFor = cause();
    examined.set(volume, { atMs: nowMs, waitsFor });
    if (waitsFor === before?.waitsFor) return;
    this.#platform.trace("command.slow", { volume, command, waitedMs, waitsFor });
    if (before !== undefined || examined.size > slowLinesMax) return;
    const waited = `has taken ${(waitedMs / 1000).toFixed(1)} s, and waits for ${waitsFor}`;
    this.#platform.log(`volume ${volume}: a slow ${command} ${waited}`, level);
  }
}
