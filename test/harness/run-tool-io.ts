import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { hangMsMax, waitFor } from "./wait-io.ts";

/** Runs an external program and collects its output. */

export interface ToolResult {
  code: number | null;
  output: string;
}

const outputBytesMax = 4 * 1024 * 1024;

const running = new Set<ChildProcess>();

/** Kills all running tools. Their `runTool` calls then resolve. */
export function killTools(): void {
  for (const child of running) child.kill("SIGKILL");
}

export interface ToolOptions {
  /** The program is killed after this time. */
  timeoutMs?: number;
  env?: NodeJS.ProcessEnv;
  input?: string;
  /** Gives the program its own process group, as a shell does for each job. */
  detached?: boolean;
}

export interface RunningTool {
  readonly process: ChildProcess;
  /** Rejects only if the program cannot start. */
  readonly ended: Promise<ToolResult>;
  /** Waits until the output matches, and returns it. Throws if the program ends before that. */
  untilSaid(pattern: RegExp): Promise<string>;
}

export function runTool(
  program: string,
  args: readonly string[],
  options?: ToolOptions,
): Promise<ToolResult> {
  return startTool(program, args, options).ended;
}

/** Runs a program that must succeed, and returns its output. */
export async function run(program: string, ...args: readonly string[]): Promise<string> {
  const { code, output } = await runTool(program, args);
  assert.equal(code, 0, `${program} ${args.join(" ")}: ${output}`);
  return output;
}

/** Runs commands of qemu-io, which must succeed, on a raw image or an iSCSI URL. */
export async function qemuIo(target: string, ...commands: readonly string[]): Promise<void> {
  const cache = target.startsWith("iscsi:") ? ["-t", "none"] : [];
  const given = commands.flatMap((command) => ["-c", command]);
  const output = await run("qemu-io", "-f", "raw", ...cache, ...given, target);
  assert.doesNotMatch(output, /fail|error|mismatch/i);
}

export function startTool(
  program: string,
  args: readonly string[],
  { timeoutMs = hangMsMax, env, input, detached = false }: ToolOptions = {},
): RunningTool {
  const child: ChildProcess = spawn(program, args, {
    stdio: [input === undefined ? "ignore" : "pipe", "pipe", "pipe"],
    env: { ...process.env, ...env },
    detached,
  });
  running.add(child);
  child.stdin?.end(input);
  let output = "";
  const keep = (bytes: Buffer) => {
    if (output.length < outputBytesMax) output += bytes.toString("utf8");
  };
  child.stdout?.on("data", keep);
  child.stderr?.on("data", keep);
  const timer = setTimeout(() => {
    output += `\n[${program} did not end in time and was killed]`;
    child.kill("SIGKILL");
  }, timeoutMs);
  const ended = new Promise<ToolResult>((resolve, reject) => {
    child.on("error", (error) => reject(new Error(`${program}: ${error.message}`)));
    child.on("close", (code) => resolve({ code, output }));
  }).finally(() => {
    running.delete(child);
    clearTimeout(timer);
  });
  const untilSaid = async (pattern: RegExp) => {
    await waitFor(String(pattern), () => pattern.test(output) || !running.has(child));
    assert.match(output, pattern);
    return output;
  };
  return { process: child, ended, untilSaid };
}
