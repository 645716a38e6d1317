import { threadCpuMs } from "../../brick/rpc/turns-io.ts";
import type { Coverage } from "./coverage.ts";
import { type FuzzLoop, Round } from "./round.ts";

/** Runs fuzz rounds on the real event loop, and measures its longest turn. */

export interface FuzzReport {
  readonly seed: number;
  readonly coverage: Coverage;
  /** The longest turn of the event loop. */
  readonly turnMsMax: number;
  readonly elapsedMs: number;
  /** Null if every check passed. */
  readonly violation: { readonly message: string; readonly transcript: string } | null;
}

/**
 * Catches unhandled rejections, and measures turns in this thread's CPU time, which does not depend
 * on other load on the machine.
 */
class RealLoop implements FuzzLoop {
  turnMsMax = 0;
  #failure: unknown = null;
  #turnMs = 0;
  readonly #unhandled = (reason: unknown): void => {
    this.#failure ??= reason;
  };

  constructor() {
    process.on("unhandledRejection", this.#unhandled);
  }

  close(): void {
    process.off("unhandledRejection", this.#unhandled);
  }

  timed(act: () => void): void {
    const startedMs = threadCpuMs();
    act();
    // Time each synchronous call as one event-loop turn. `turn` adds the time of its promises.
    this.#turnMs = Math.max(this.#turnMs, threadCpuMs() - startedMs);
  }

  async turn(): Promise<void> {
    const startedMs = threadCpuMs();
    await new Promise<void>((resolve) => setImmediate(resolve));
    this.turnMsMax = Math.max(this.turnMsMax, this.#turnMs + threadCpuMs() - startedMs);
    this.#turnMs = 0;
    if (this.#failure !== null) throw this.#failure;
  }
}

/** Runs one fuzz round until `mutatedGoal` PDUs are mutated. The same arguments reproduce it. */
export async function runRound(seed: number, mutatedGoal: number): Promise<FuzzReport> {
  const loop = new RealLoop();
  const timed = (act: () => void) => loop.timed(act);
  const round = new Round(seed, { timed, turn: () => loop.turn() });
  const startedMs = performance.now();
  let violation: FuzzReport["violation"] = null;
  try {
    await round.run(mutatedGoal);
  } catch (error) {
    const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
    violation = { message, transcript: round.transcript };
  } finally {
    loop.close();
  }
  const elapsedMs = performance.now() - startedMs;
  return { seed, coverage: round.coverage, turnMsMax: loop.turnMsMax, elapsedMs, violation };
}
