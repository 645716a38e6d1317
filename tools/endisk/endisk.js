import { keepCompiledCode } from "./runtime/compiled-code-io.js";

// This must run before other files are loaded, to cache their code. Cached files do not need Node's
// TypeScript parser, which takes time and 13 MiB. So the first two files are plain JavaScript.
keepCompiledCode();
// Without a listener, this signal opens the debugger of Node.js to every user of the machine.
process.on("SIGUSR1", () => {});
const [first = "", ...others] = process.argv.slice(2);
// `endisk up` is two processes; the long-lived supervisor loads as little as possible.
const isSupervisor = first === "up" && !others.includes("--supervised");
const isOverview = others.length === 0 && /^(?:--help|-h|help|--version|-V)$/.test(first);
if (isOverview) (await import("./command-table.ts")).overview().parse();
else {
  (await import("./runtime/quick-imports.ts")).resolveImportsQuickly();
  await import(isSupervisor ? "./up/up-supervisor-io.ts" : "./program.ts");
}
