import { registerHooks } from "node:module";

/**
 * Finding and loading files is most of the cost of a short command. For each of its thousand
 * imports, Node.js asks the file system whether the file exists, and where links lead. END's own
 * imports and those of zod name files exactly, and pass no link, so the text gives their URLs.
 * This saves about a quarter of the CPU time of `endisk status`.
 */

const root = new URL("../../..", import.meta.url).href;
const ownFolders = ["brick", "control", "iscsi", "tools"].map((name) => `${root}${name}/`);
const zodFolder = new URL(".", import.meta.resolve("zod")).href;
const folders = [...ownFolders, zodFolder];

/** zod imports its messages in sixty languages, and END uses only the English ones. */
const allLanguages = `${zodFolder}v4/locales/index.js`;
const english = `${zodFolder}v4/locales/en.js`;

/** Call this before other files are loaded. */
export function resolveImportsQuickly(): void {
  registerHooks({
    resolve(specifier, context, nextResolve) {
      const { parentURL = "" } = context;
      const isExact = /^\.\.?\/.*\.[jt]s$/.test(specifier);
      if (!isExact || !folders.some((folder) => parentURL.startsWith(folder))) {
        return nextResolve(specifier, context);
      }
      const url = new URL(specifier, parentURL).href;
      return { url: url === allLanguages ? english : url, shortCircuit: true };
    },
  });
}
