import { rmSync } from "node:fs";
import { enableCompileCache } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { isMainThread } from "node:worker_threads";

// Preloaded into test processes, most of which would spend more time on stripping types and
// compiling than on their tests. NODE_COMPILE_CACHE would also affect the programs under test.
enableCompileCache(fileURLToPath(new URL("../../.cache/compiled-tests", import.meta.url)));

// Bricks keep their keys in the state folder, and those of tests must stay out of the user's.
if (isMainThread) {
  const state = join(tmpdir(), `endisk-state-${process.pid}`);
  process.env.XDG_STATE_HOME = state;
  delete process.env.ENDISK_KEYS;
  process.on("exit", () => rmSync(state, { recursive: true, force: true }));
}

// Property tests try the same cases in every run, so that no change is judged by luck. Only `npm
// run test:release` draws a new seed. The import is dynamic so that it uses the cache.
const { configureGlobal } = await import("fast-check");
configureGlobal({ seed: Number(process.env.PROPERTY_SEED ?? 1) });
