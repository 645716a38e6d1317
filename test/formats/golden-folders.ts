import { globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

/**
 * A change can pass every other test and still break an existing cluster, because those tests
 * write and read with the same code. So `npm run dev -- golden` keeps what each release wrote, in
 * a folder named after its version. Every later build must work with all of these folders. The
 * folder `next` holds what has been added since the last release, and becomes the folder of the
 * next one.
 */

export const goldenFolder = join(import.meta.dirname, "golden");

/** The only release of feature level 1. */
export const firstRelease = "1.0.0-rc.1";
export const unreleased = "next";

/** The folders that have this golden file. */
export function versionsWith(name: string): string[] {
  return globSync(`*/${name}`, { cwd: goldenFolder }).map(dirname);
}

export function goldenText(version: string, name: string): string {
  return readFileSync(join(goldenFolder, version, name), "utf8");
}

/** The values in a file that has JSON on each line. */
export function goldenLines<Value>(version: string, name: string): Value[] {
  const lines = goldenText(version, name).trimEnd().split("\n");
  return lines.map((line) => JSON.parse(line));
}

export function linesText(values: readonly unknown[]): string {
  return values.map((value) => `${JSON.stringify(value)}\n`).join("");
}
