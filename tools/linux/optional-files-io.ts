import { readdirSync, readFileSync } from "node:fs";

/** Reads files that may be absent or forbidden, such as those in /sys, which vanish at any time. */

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
