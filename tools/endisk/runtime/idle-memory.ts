import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { trimHeap } from "../../../brick/machine/c-library-io.ts";
import { dropSpareMemory } from "../../../brick/memory/lent-memory.ts";

/**
 * An idle process returns unused memory. V8 alone would keep garbage until it needs the space;
 * collecting it makes a started brick 35 MiB smaller. The C library would keep free memory between
 * blocks in use, up to half of its total. That is returned after a longer rest, because the next
 * work has to touch it again page by page.
 */

export const lookEveryMs = 5000;
/** Idle checks in a row before the C library's memory is returned. */
export const idleLooksToTrim = 3;
/** A process counts as idle below this utilization. */
const idleShareMax = 0.1;

/**
 * Call this when the start is over. A collection takes about 80 ms, once after each period of work.
 */
export function collectWhenIdle(): void {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as (how: Readonly<Record<string, string>>) => void;
  let before = performance.eventLoopUtilization();
  let idleChecks = 0;
  const check = () => {
    const isIdle = performance.eventLoopUtilization(before).utilization <= idleShareMax;
    idleChecks = isIdle ? idleChecks + 1 : 0;
    if (idleChecks === 1) {
      dropSpareMemory();
      collect({ type: "major", execution: "sync", flavor: "last-resort" });
    }
    if (idleChecks === idleLooksToTrim) trimHeap();
    before = performance.eventLoopUtilization();
  };
  setInterval(check, lookEveryMs).unref();
}
