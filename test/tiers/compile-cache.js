import { enableCompileCache } from "node:module";
import { fileURLToPath } from "node:url";

// Preloaded into test processes, most of which would spend more time on stripping types and
// compiling than on their tests. NODE_COMPILE_CACHE would also affect the programs under test.
enableCompileCache(fileURLToPath(new URL("../../.cache/compiled-tests", import.meta.url)));
