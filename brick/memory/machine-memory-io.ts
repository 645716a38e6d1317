import { totalmem } from "node:os";

/** The memory of this machine, or the limit of this container if that is lower. */
export function machineMemoryBytes(): number {
  return Math.min(totalmem(), process.constrainedMemory() || Infinity);
}
