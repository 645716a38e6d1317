import { once } from "node:events";
import { fileURLToPath } from "node:url";
import type { Worker } from "node:worker_threads";
import { startThread } from "../../brick/platform/linux/threads-io.ts";
import { isRelease } from "../tiers/run-size.ts";
import "./own-state-io.ts";
import { runTool, type ToolOptions, type ToolResult } from "./run-tool-io.ts";
import { hangMsMax } from "./wait-io.ts";

/**
 * Runs `endisk`. Loading its code takes a second, and most commands then take a twentieth of that.
 * So the gate runs the commands that only call a cluster on threads that keep the code loaded.
 */

export const endiskPath = fileURLToPath(new URL("../../tools/bin/endisk", import.meta.url));

const idleThreads: Worker[] = [];

/** Runs any command, in a process of its own. */
export function runEndisk(args: readonly string[], options?: ToolOptions): Promise<ToolResult> {
  return runTool(endiskPath, args, options);
}

/**
 * Runs a command that needs no process of its own: it reads no input, handles no signal, and opens
 * no brick. The release run gives it one all the same.
 */
export async function runClient(args: readonly string[]): Promise<ToolResult> {
  if (isRelease) return runEndisk(args);
  const thread = idleThreads.pop() ?? startThread(new URL("endisk-thread.ts", import.meta.url), {});
  thread.ref();
  thread.postMessage(args);
  try {
    const [result] = await once(thread, "message", { signal: AbortSignal.timeout(hangMsMax) });
    thread.unref();
    idleThreads.push(thread);
    return result;
  } catch (cause) {
    await thread.terminate();
    throw new Error(`endisk ${args.join(" ")} did not end`, { cause });
  }
}
