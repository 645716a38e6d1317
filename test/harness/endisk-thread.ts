import { parentPort } from "node:worker_threads";

/** Runs the program `endisk` once for each message, and answers with its exit code and output. */

let runs = 0;
let output = "";

function write(text: string, done?: () => void): boolean {
  output += text;
  done?.();
  return true;
}

function exit(code: number): void {
  process.exitCode = code;
}

async function runProgram(args: readonly string[]): Promise<void> {
  [process.argv, process.exitCode, output] = [[process.execPath, "endisk", ...args], 0, ""];
  // The query makes Node.js run this one module again. Its imports stay loaded.
  await import(`../../tools/endisk/program.ts?${runs++}`);
  parentPort!.postMessage({ code: process.exitCode, output });
}

// Each run adds its listeners.
Object.assign(process.setMaxListeners(0), { exit });
Object.assign(process.stdout.setMaxListeners(0), { write });
Object.assign(process.stderr.setMaxListeners(0), { write });
parentPort!.on("message", (args) => void runProgram(args));
