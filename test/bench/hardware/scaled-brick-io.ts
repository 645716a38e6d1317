import { existsSync } from "node:fs";
import { registerHooks } from "node:module";
import { pathToFileURL } from "node:url";
import { isMainThread } from "node:worker_threads";
import {
  scaledThresholds,
  scalingVariables,
  slowableClock,
  withScaledThresholds,
} from "./scaling.ts";

/** Node.js loads this before a brick of any checkout, and it applies scaling.ts to that brick. */

const pollEveryMs = 20;

if (isMainThread) {
  const factor = Number(process.env[scalingVariables.factor]);
  registerHooks({
    load(url, context, loadNext) {
      const loaded = loadNext(url, context);
      if (!scaledThresholds.some(({ file }) => url.endsWith(file))) return loaded;
      return { ...loaded, source: withScaledThresholds(url, String(loaded.source), factor) };
    },
  });
  const program = pathToFileURL(process.argv[1]!);
  const platform = new URL("../../brick/platform/linux/platform-io.ts", program);
  const { realClock } = await import(platform.href);
  const { clock, slowDown } = slowableClock({ ...realClock });
  Object.assign(realClock, clock);
  const poll = setInterval(() => {
    if (!existsSync(process.env[scalingVariables.slowFile]!)) return;
    clearInterval(poll);
    slowDown(factor);
  }, pollEveryMs).unref();
}
