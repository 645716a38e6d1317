import { createRequire } from "node:module";
import { chooseRocks } from "../../../brick/platform/linux/rocks-binding-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { lackOf, type Machine } from "./machine-needs.ts";

/** Throws an error for the operator if bricks cannot run on this machine. */
export function requireMachine(): void {
  const ioUring = process.env.ENDISK_IO_URING || "on";
  if (ioUring !== "on" && ioUring !== "off") {
    const text = `ENDISK_IO_URING is ${JSON.stringify(ioUring)}: it must be "on" or "off"`;
    throw new CommandError(exitCode.usage, text);
  }
  const lack = lackOf(thisMachine());
  if (lack !== null) throw new CommandError(exitCode.failed, `${lack.text}; run: ${lack.remedy}`);
}

export function thisMachine(): Machine {
  const { platform, arch } = process;
  const { path, ...choice } = chooseRocks();
  const loadFault = choice.origin === "system" ? loadFaultOf(path) : null;
  return { platform, arch, ...choice, loadFault };
}

function loadFaultOf(path: string): string | null {
  try {
    createRequire(import.meta.url)(path);
    return null;
  } catch (error) {
    return (error as Error).message;
  }
}
