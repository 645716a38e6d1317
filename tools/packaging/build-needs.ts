import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { root } from "./program-tree.ts";

/** A build takes minutes, so it first checks that the machine has everything that it will use. */

/** Programs on the PATH, or files by their full paths, each with the Debian package that has it. */
export type Needs = Readonly<Record<string, string>>;

/** One line that names all that is missing, or null. Every build needs a git checkout. */
export function missingForBuild(needs: Needs): string | null {
  const folders = (process.env.PATH ?? "").split(":");
  const missing = Object.entries({ git: "git", ...needs }).filter(
    ([name]) => !folders.some((folder) => existsSync(resolve(folder, name))),
  );
  if (missing.length > 0) {
    const names = missing.map(([name]) => name).join(", ");
    const packages = [...new Set(missing.map(([, debianPackage]) => debianPackage))].join(" ");
    return `this build needs ${names}; run: apt install ${packages}`;
  }
  const { status, stderr } = spawnSync("git", ["rev-parse", "HEAD"], {
    cwd: root,
    encoding: "utf8",
  });
  if (status === 0) return null;
  return `this build needs a git checkout, whose commit is its version: ${stderr.split("\n")[0]}`;
}
