import { setFlagsFromString } from "node:v8";

/**
 * V8 optimizes a function only after thousands of calls, so with one command in flight a brick
 * would run slow code long after its start. END's workload is repetitive and gains nothing from
 * longer profiling. Without the flag, the gateway's thread works 25 % more in the first minute.
 * The price: large writes take a tenth longer in the first seconds.
 */
const compilerFlag = "--invocation-count-for-turbofan=1500";

/** Makes V8 optimize sooner. Call it after start-up, whose code need not be optimized. */
export function settleCompiler(): void {
  setFlagsFromString(compilerFlag);
}
