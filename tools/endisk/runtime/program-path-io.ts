import { realpathSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";

/**
 * The command that runs this program from any folder: `endisk` if it is on the PATH, else the full
 * path. It is never `npx endisk`, which could download and run an unrelated package.
 */
export function endiskCommand(searchPath = process.env.PATH ?? ""): string {
  const program = realpathSync(fileURLToPath(new URL("../../bin/endisk", import.meta.url)));
  const found = searchPath
    .split(delimiter)
    // Ignore node_modules/.bin, which is on the PATH only while npm runs a script.
    .filter((folder) => folder !== "" && !folder.endsWith("node_modules/.bin"))
    .map((folder) => realPath(join(folder, "endisk")))
    .find((path) => path !== null);
  return found === program ? "endisk" : shellWord(program);
}

function realPath(path: string): string | null {
  try {
    return realpathSync(path);
  } catch {
    return null;
  }
}

/** Quotes the text as one word for a shell. */
export function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
