import { memoryRuntime } from "../../../brick/memory/memory-budget.ts";

/**
 * V8 and the C library read their limits when a process starts. A process without them, such as a
 * brick without a supervisor, replaces itself by execve, which keeps its pid, parent and standard
 * streams.
 */
export function beginWithin(memoryBytes: number): void {
  const { nodeFlags, environment } = memoryRuntime(memoryBytes);
  const { execArgv, env } = process;
  if (nodeFlags.every((flag) => execArgv.includes(flag))) return;
  // execve warns that it is experimental, which is of no use to the operator.
  const flags = [...execArgv, "--no-warnings", ...nodeFlags];
  replaceProcess(flags, { ...environment, ...env });
}

/** Re-executes this program with the same arguments. As in a crash, nothing is closed cleanly. */
export function replaceProcess(flags = process.execArgv, env = process.env): never {
  const { execPath, argv } = process;
  return process.execve!(execPath, [execPath, ...flags, ...argv.slice(1)], env);
}
