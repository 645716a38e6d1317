import { setFlagsFromString } from "node:v8";
import { heapGrowthPercent } from "../../../brick/memory/memory-budget.ts";

/**
 * V8 garbage collector settings for a brick. By default V8 scans the whole heap for every 64 MiB of
 * buffers allocated, and a brick allocates gigabytes. With the first flag, buffers count as
 * ordinary memory, and the collector waits until memory in use has grown by `heapGrowthPercent`.
 * That doubles the throughput of large reads and writes, for 50 % more memory.
 *
 * The second flag disables pretenuring, by which V8 allocates objects directly in the old
 * generation. END's objects live only as long as a command, but pretenured ones would stay, with
 * all that they refer to, until the next full collection. That took 39 % more CPU time in a mix.
 */
const collectorFlags = [
  "--external-memory-accounted-in-global-limit",
  "--no-allocation-site-pretenuring",
];

/** Applies the garbage collector settings. Call it before the process receives any data. */
export function settleCollector(memoryBytes: number): void {
  for (const flag of collectorFlags) setFlagsFromString(flag);
  setFlagsFromString(`--heap-growing-percent=${heapGrowthPercent(memoryBytes)}`);
}

/** For a process that mostly waits: the young generation stays small, and the old one tight. */
export function settleForLittleMemory(): void {
  setFlagsFromString("--semi-space-growth-factor=1");
  setFlagsFromString("--heap-growing-percent=30");
}
