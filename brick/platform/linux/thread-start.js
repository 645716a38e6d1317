import { enableCompileCache, flushCompileCache } from "node:module";

// Every thread starts here (threads-io.ts). A thread does not inherit the process's compile cache,
// and without it Node would load its TypeScript parser, 11 MiB, for a single file. That is why this
// file is plain JavaScript.
const [file = "", folder = ""] = process.argv.slice(2);
if (folder !== "") enableCompileCache(folder);
await import(file);
if (folder !== "") flushCompileCache();
