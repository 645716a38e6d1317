import { hash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { registerHooks, stripTypeScriptTypes } from "node:module";
import { homedir } from "node:os";
import { join } from "node:path";
import { compiledCodeFolder } from "./compiled-code-io.js";

/**
 * From a git URL or from `npm pack`, npm installs END's TypeScript below `node_modules`, where
 * Node.js does not strip types by itself. A build script is no way out, since npm runs none without
 * the user's consent. So there, tools/bin/node preloads this hook into every process and thread.
 */

const root = new URL("../../..", import.meta.url).href;
const folder = compiledCodeFolder(process.env, homedir());

registerHooks({
  load(url, context, nextLoad) {
    if (!url.startsWith(root) || !url.endsWith(".ts")) return nextLoad(url, context);
    const source = stripped(readFileSync(new URL(url), "utf8"));
    return { format: "module", source, shortCircuit: true };
  },
});

/**
 * Stripping costs more than all the rest of a start, so its results are cached.
 *
 * @param {string} source
 */
function stripped(source) {
  if (folder === null) return stripTypeScriptTypes(source);
  const path = join(folder, `${hash("sha256", source)}.js`);
  try {
    // Blanks replace the types. A power cut or a concurrent writer leaves a short file, or zeros.
    const cached = readFileSync(path, "utf8");
    if (cached.length === source.length && !cached.includes("\0")) return cached;
  } catch {
    // It is not cached yet.
  }
  const code = stripTypeScriptTypes(source);
  try {
    writeFileSync(path, code);
  } catch {
    // On a full file system, the program runs without the cache.
  }
  return code;
}
