import { closeSync, existsSync, openSync, readSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { CommandError, exitCode } from "../command-line/exit-codes.ts";
import { cpuFlagsIn, type Machine, missingOf } from "./machine-needs.ts";

/** Throws an error for the operator if bricks cannot run on this machine. */
export function requireMachine(): void {
  const missing = missingOf(thisMachine());
  if (missing !== null) throw new CommandError(exitCode.failed, missing);
}

function thisMachine(): Machine {
  const { platform, arch } = process;
  const manifest = createRequire(import.meta.url).resolve("@nxtedition/rocksdb/package.json");
  const has = (path: string) => existsSync(join(dirname(manifest), path));
  const isPackaged = has(`prebuilds/${platform}-${arch}`);
  const store = has("build/Release/rocksdb.node") ? "own" : isPackaged ? "package" : "none";
  return { platform, arch, store, cpuFlags: cpuFlagsIn(firstProcessor()) };
}

/** Reads the start of /proc/cpuinfo, which describes the first processor. */
function firstProcessor(): string {
  const bytes = Buffer.alloc(16 * 1024);
  try {
    const file = openSync("/proc/cpuinfo", "r");
    try {
      return bytes.toString("latin1", 0, readSync(file, bytes));
    } finally {
      closeSync(file);
    }
  } catch {
    return "";
  }
}
