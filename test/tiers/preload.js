import { enableCompileCache } from "node:module";
import { fileURLToPath } from "node:url";
import { isMainThread } from "node:worker_threads";

// Preloaded into test processes, most of which would spend more time on stripping types and
// compiling than on their tests. NODE_COMPILE_CACHE would also affect the programs under test.
enableCompileCache(fileURLToPath(new URL("../../.cache/compiled-tests", import.meta.url)));

if (isMainThread) await import("../harness/own-state-io.ts");

// Property tests try the same cases in every run, so that no change is judged by luck. Only `npm
// run test:release` draws a new seed. The import is dynamic so that it uses the cache.
const { configureGlobal } = await import("fast-check");
const drawnSeed = new URL(import.meta.url).searchParams.get("seed");
configureGlobal({ seed: Number(process.env.SEED ?? drawnSeed ?? 1) });
