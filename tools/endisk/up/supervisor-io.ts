import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import type { MemoryRuntime } from "../../../brick/memory/memory-budget.ts";
import { backoffMs } from "../../../brick/platform/pause.ts";
import { exitCode, exitToRestart } from "../../exit-codes.ts";

/** Runs each brick of `endisk up` as a process, and restarts it when it dies. */

const endiskPath = fileURLToPath(new URL("../endisk.js", import.meta.url));
/** The pause before a restart doubles while a brick keeps failing early. */
const restartPauseMsMin = 2_000;
const restartPauseMsMax = 30_000;
/** A brick that has run this long is considered stable, and its restart delay is reset. */
const startedWellMs = 30_000;
/** A brick that takes longer to stop is killed. */
const stopMsMax = 20_000;

export interface SupervisedBrick {
  readonly number: number;
  /** Arguments after `endisk` for every start; a brick that has joined ignores --join. */
  readonly args: readonly string[];
}

export class Supervisor {
  readonly #bricks = new Map<number, BrickChild>();
  readonly #restart: boolean;
  readonly #runtime: MemoryRuntime;
  readonly #log: (line: string) => void;
  readonly #onDeath: (number: number, isGone: boolean) => void;
  #stopping = false;

  /**
   * `runtime` applies to each brick's process. `onDeath` is told whether the brick is gone, which
   * means that it will not be restarted.
   */
  constructor(options: {
    restart: boolean;
    runtime: MemoryRuntime;
    log: (line: string) => void;
    onDeath: (number: number, isGone: boolean) => void;
  }) {
    this.#restart = options.restart;
    this.#runtime = options.runtime;
    this.#log = options.log;
    this.#onDeath = options.onDeath;
  }

  start(brick: SupervisedBrick): void {
    const child: BrickChild = {
      brick,
      process: null,
      startedMs: 0,
      failures: 0,
      timer: null,
      isDropped: false,
    };
    this.#bricks.set(brick.number, child);
    this.#spawn(child);
  }

  #spawn(child: BrickChild): void {
    const { number } = child.brick;
    child.startedMs = performance.now();
    // The brick stops when its stdin pipe closes, so it never outlives the supervisor.
    const { nodeFlags, environment } = this.#runtime;
    const args = [...nodeFlags, endiskPath, ...child.brick.args];
    // The options of these bricks are those of `endisk up` alone.
    const inherited = Object.entries(process.env).filter(([name]) => !/^ENDISK_BRICK_/.test(name));
    let process_: ChildProcess;
    try {
      process_ = spawn(process.execPath, args, {
        stdio: ["pipe", "pipe", "pipe"],
        env: { ...environment, ...Object.fromEntries(inherited) },
      });
    } catch (error) {
      // Spawning can fail, for example for lack of memory. The other bricks keep running.
      this.#ended(child, null, `it cannot start: ${(error as Error).message}`);
      return;
    }
    child.process = process_;
    process_.stdin?.on("error", () => {});
    for (const stream of [process_.stdout, process_.stderr]) {
      if (stream === null) continue;
      createInterface({ input: stream }).on("line", (line) =>
        this.#log(`brick ${number}: ${line}`),
      );
    }
    const ended = (code: number | null, how: string) => {
      if (child.process === process_) this.#ended(child, code, how);
    };
    process_.on("error", (error) => {
      // A process that never started may not emit "close".
      if (process_.pid === undefined) ended(null, `it cannot start: ${error.message}`);
    });
    process_.on("close", (code, signal) => ended(code, signal ?? `exit code ${code}`));
  }

  #ended(child: BrickChild, code: number | null, how: string): void {
    const { number } = child.brick;
    child.process = null;
    if (this.#stopping || child.isDropped) return;
    if (code === exitToRestart) {
      this.#spawn(child);
      return;
    }
    const hopeless = code === exitCode.usage || code === exitCode.refused;
    if (hopeless || !this.#restart) {
      const why = hopeless ? "" : " (--no-restart)";
      this.#log(`brick ${number} died (${how}); it is not restarted${why}`);
      this.#onDeath(number, true);
      return;
    }
    this.#onDeath(number, false);
    const ranMs = performance.now() - child.startedMs;
    child.failures = ranMs >= startedWellMs ? 1 : child.failures + 1;
    const pauseMs = backoffMs(child.failures, restartPauseMsMin, restartPauseMsMax);
    this.#log(`brick ${number} died (${how}); restarting it in ${pauseMs / 1000} s`);
    child.timer = setTimeout(() => {
      child.timer = null;
      this.#spawn(child);
    }, pauseMs);
  }

  /** Stops one brick for good. */
  drop(number: number): void {
    const child = this.#bricks.get(number);
    if (child === undefined) return;
    child.isDropped = true;
    void this.#stopOne(child);
  }

  /** Stops every brick; kills and reports those that take too long. */
  async stop(): Promise<void> {
    this.#stopping = true;
    await Promise.all([...this.#bricks.values()].map((child) => this.#stopOne(child)));
  }

  /** Kills every brick at once. */
  kill(): void {
    for (const child of this.#bricks.values()) child.process?.kill("SIGKILL");
  }

  #stopOne(child: BrickChild): Promise<void> {
    if (child.timer !== null) clearTimeout(child.timer);
    child.timer = null;
    const running = child.process;
    if (running === null) return Promise.resolve();
    return new Promise((resolve) => {
      const patience = setTimeout(() => {
        this.#log(`brick ${child.brick.number} does not stop: killed after ${stopMsMax / 1000} s`);
        running.kill("SIGKILL");
      }, stopMsMax);
      running.on("close", () => {
        clearTimeout(patience);
        resolve();
      });
      running.kill("SIGTERM");
    });
  }
}

interface BrickChild {
  readonly brick: SupervisedBrick;
  process: ChildProcess | null;
  startedMs: number;
  failures: number;
  timer: NodeJS.Timeout | null;
  /** True if the brick was stopped for good and must not be restarted. */
  isDropped: boolean;
}
