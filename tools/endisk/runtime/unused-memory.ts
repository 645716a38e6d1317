import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { dropSpareMemory } from "../../../brick/memory/lent-memory.ts";
import { trimHeap } from "../../../brick/platform/linux/c-library-io.ts";
import { threadCpuMs } from "../../../brick/rpc/turns-io.ts";
import { MiB } from "../../../brick/sizes.ts";

/**
 * Returns unused memory to the system, when the process is idle or near its budget. V8 alone would
 * keep garbage until it needs the space; collecting it makes a started brick 35 MiB smaller. malloc
 * would keep fragmented free memory, up to half of its total. A short pause does not count as idle:
 * the collection discards optimized code, and using the memory again costs page faults.
 */

export const lookEveryMs = 5000;
/** The number of consecutive idle checks before memory is released. */
export const idleLooksToTrim = 3;
/**
 * A process is idle if its main thread ran for at most this long between two checks. The event
 * loop's utilization would count waiting for a core too, which on a busy machine takes far longer.
 */
export const idleCpuMsMax = lookEveryMs / 20;

/** Runs V8's GC (about 80 ms) whenever the process becomes idle. Call it after start-up. */
export function collectWhenIdle(): void {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as (how: Readonly<Record<string, string>>) => void;
  let beforeMs = threadCpuMs();
  let idleChecks = 0;
  const check = () => {
    const isIdle = threadCpuMs() - beforeMs <= idleCpuMsMax;
    idleChecks = isIdle ? idleChecks + 1 : 0;
    if (idleChecks === idleLooksToTrim) {
      dropSpareMemory();
      collect({ type: "major", execution: "sync", flavor: "last-resort" });
      trimHeap();
    }
    beforeMs = threadCpuMs();
  };
  setInterval(check, lookEveryMs).unref();
}

const budgetCheckEveryMs = 100;
/** A trim breaks up huge pages. From 0.85 on, it slowed large reads that would have fitted. */
const nearBudgetShare = 0.97;
/** A trim takes 10 to 20 ms, and finds nothing unless the process has grown since the last one. */
const trimGrowthBytesMin = 8 * MiB;
/** Trims take at most this share of the time. */
const trimTimeShare = 1 / 50;

/** Returns malloc's free memory, about 30 MiB in a busy brick, whenever the budget is near. */
export function trimNearBudget(memoryBytes: number): void {
  let leastBytes = 0;
  const check = () => {
    const begunMs = performance.now();
    const bytes = residentBytes();
    leastBytes = Math.min(leastBytes, bytes);
    if (bytes > Math.max(nearBudgetShare * memoryBytes, leastBytes + trimGrowthBytesMin)) {
      trimHeap();
      leastBytes = residentBytes();
    }
    const restMs = (performance.now() - begunMs) / trimTimeShare;
    setTimeout(check, Math.min(lookEveryMs, Math.max(budgetCheckEveryMs, restMs))).unref();
  };
  check();
}

/** The memory of this process, or 0 while it has no free file descriptor to ask with. */
export function residentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    return 0;
  }
}
