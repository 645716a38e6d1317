import type { ChildProcess } from "node:child_process";

/** How long a process may take to exit before it is killed. */
const patienceMs = 40_000;

/** Signals the process and waits for its exit. Resolves to its exit code, or null if killed. */
export function endProcess(child: ChildProcess, signal: NodeJS.Signals): Promise<number | null> {
  return new Promise((resolve) => {
    if (child.exitCode !== null || child.signalCode !== null) {
      resolve(child.exitCode);
      return;
    }
    const patience = setTimeout(() => child.kill("SIGKILL"), patienceMs);
    child.on("close", (code) => {
      clearTimeout(patience);
      resolve(code);
    });
    child.kill(signal);
  });
}
