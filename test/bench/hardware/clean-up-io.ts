import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";

/**
 * Mounts and loop devices outlast the bench, so it must remove them however it ends. They are made
 * and removed synchronously: a signal's handler then never meets half of one, and nothing of the
 * interrupted run goes on beside it.
 */

const steps: (() => void)[] = [];
const waitMsMax = 60_000;
const pollEveryMs = 20;

export function cleanUpAtExit(): void {
  process.on("exit", cleanUp);
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(1));
}

export function onCleanUp(step: () => void): void {
  steps.push(step);
}

/** Runs the steps, the last one first. One that fails does not stop the others. */
export function cleanUp(): void {
  for (const step of steps.splice(0).reverse()) {
    try {
      step();
    } catch (error) {
      process.stderr.write(`clean-up: ${(error as Error).message}\n`);
      process.exitCode = 1;
    }
  }
}

/** Kills the processes that this one has started, except for those in `spared`. */
export function killChildren(spared: readonly number[]): void {
  for (const pid of readdirSync("/proc").map(Number).filter(Number.isInteger)) {
    if (parentOf(pid) === process.pid && !spared.includes(pid)) process.kill(pid, "SIGKILL");
  }
}

function parentOf(pid: number): number | null {
  try {
    return Number(/^PPid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"))![1]);
  } catch {
    return null;
  }
}

/** Runs a program that must succeed, and returns its output. */
export function runSync(program: string, ...args: readonly string[]): string {
  return execFileSync(program, args, { encoding: "utf8", stdio: "pipe" }).trim();
}

export function waitSync(what: string, holds: () => boolean): void {
  for (const endMs = performance.now() + waitMsMax; !holds();) {
    if (performance.now() > endMs) throw new Error(`${what}: not within ${waitMsMax} ms`);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pollEveryMs);
  }
}
