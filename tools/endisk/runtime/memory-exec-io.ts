import { memoryRuntime } from "../../../brick/memory/memory-budget.ts";

/**
 * V8 and malloc read their memory limits only at process start. If the limits were not set, as for
 * a brick without a supervisor, this re-executes the process with them. execve keeps the pid, the
 * parent and the standard streams.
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
