import { type ChildProcessWithoutNullStreams, type StdioOptions, spawn } from "node:child_process";
import { CommandError, exitCode } from "../exit-codes.ts";

/** Runs the machine's own programs, such as `systemctl`, without a shell and with a timeout. */

export interface ProgramResult {
  /** Null if a signal or the timeout ended the program. */
  readonly exit: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface ProgramOptions {
  readonly timeoutMs?: number;
  /** Standard input. Secrets go here, because every user can read a program's arguments. */
  readonly input?: string;
  /** Folders that are searched before those of PATH, with colons between them. */
  readonly path?: string;
  /** Kills the program. Unlike the timeout, it waits for the program's end. */
  readonly signal?: AbortSignal;
  /** The program's descriptors from 3 on. */
  readonly files?: readonly (number | "ignore")[];
}

/** What a module takes to run programs, so that a test or a container can run them elsewhere. */
export type RunProgram = (
  program: string,
  args: readonly string[],
  options?: ProgramOptions,
) => Promise<ProgramResult>;

const timeoutMsDefault = 60_000;
const outputCharactersMax = 16 * 1024 * 1024;
/** The exit code with which a shell reports a program that is not installed. */
export const exitNotInstalled = 127;

/** Runs a program to its end, in the C locale. Never throws: a failure is its exit code. */
export function runProgram(
  program: string,
  args: readonly string[],
  { timeoutMs = timeoutMsDefault, input = "", path, signal, files = [] }: ProgramOptions = {},
): Promise<ProgramResult> {
  // Debian leaves the sbin folders out of an ordinary user's PATH.
  const folders = [path, process.env.PATH, "/usr/sbin:/sbin"].filter(Boolean).join(":");
  const env = { ...process.env, LC_ALL: "C", PATH: folders };
  const stdio: StdioOptions = ["pipe", "pipe", "pipe", ...files];
  const options = { env, stdio, signal, killSignal: "SIGKILL" } as const;
  const child = spawn(program, args, options) as ChildProcessWithoutNullStreams;
  const output = { stdout: "", stderr: "" };
  for (const name of ["stdout", "stderr"] as const) {
    child[name].setEncoding("utf8").on("data", (text: string) => {
      if (output[name].length < outputCharactersMax) output[name] += text;
    });
  }
  // A program may end without reading its input.
  child.stdin.on("error", () => {}).end(input);
  const { promise, resolve } = Promise.withResolvers<ProgramResult>();
  // The timeout does not wait for the end: a program that hangs on a dead disk survives SIGKILL.
  const timer = setTimeout(() => {
    child.kill("SIGKILL");
    for (const stream of [child.stdout, child.stderr]) stream.destroy();
    child.unref();
    resolve({ ...output, exit: null, stderr: `it did not end within ${timeoutMs / 1000} s` });
  }, timeoutMs);
  child.on("close", (exit) => resolve({ ...output, exit }));
  child.on("error", (error: NodeJS.ErrnoException) => {
    if (error.name === "AbortError") return;
    const stderr = error.code === "ENOENT" ? "it is not installed" : error.message;
    resolve({ stdout: "", exit: exitNotInstalled, stderr });
  });
  return promise.finally(() => clearTimeout(timer));
}

/**
 * The standard output of a program that has to succeed.
 * @throws CommandError with the command and the last line of its errors.
 */
export async function outputOf(run: RunProgram, ...call: Parameters<RunProgram>): Promise<string> {
  const { exit, stdout, stderr } = await run(...call);
  if (exit === 0) return stdout;
  const why = stderr.trim().split("\n").at(-1) || `exit code ${exit}`;
  throw new CommandError(exitCode.failed, `\`${[call[0], ...call[1]].join(" ")}\` failed: ${why}`);
}
