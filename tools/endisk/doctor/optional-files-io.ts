import { readdirSync, readFileSync } from "node:fs";

/** Much of what a check reads may be absent or forbidden, which is a fact and not a failure. */

/** The trimmed text of a file; "" if it cannot be read. */
export function textAt(path: string): string {
  try {
    return readFileSync(path, "utf8").trim();
  } catch {
    return "";
  }
}

/** The names in a folder; none if it cannot be read. */
export function namesAt(folder: string): string[] {
  try {
    return readdirSync(folder);
  } catch {
    return [];
  }
}
