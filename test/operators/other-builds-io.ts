import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import { root } from "../tiers/tiers.ts";
import { nextLevelEdits } from "./next-level-edits.ts";

/** The Debian packages of an earlier and of a later build, each made with its own tools. */

const sh = (script: string, ...args: string[]) =>
  outputOf(runProgram, "sh", ["-ec", script, "sh", ...args], { timeoutMs: 600_000 });

/** Makes the new folder `clone`, with the files of a commit of this repository. */
export async function checkOut(commit: string, clone: string): Promise<void> {
  const script = `git clone --quiet --shared --no-checkout "$1" "$2"
    git -C "$2" checkout --quiet --detach "$(git -C "$1" rev-parse "$3")"`;
  await sh(script, root, clone, commit);
}

async function installLibraries(clone: string): Promise<void> {
  const script = `cd "$2"
    if cmp -s "$1/package-lock.json" package-lock.json; then ln -s "$1/node_modules" .
    else npm ci --silent --omit=dev; fi`;
  await sh(script, root, clone);
}

async function packageOf(clone: string): Promise<string> {
  return (await sh('cd "$1"; npm run --silent package -- --deb-only', clone)).split("\n")[0]!;
}

/** Checks out the commit of previous-release.txt below `folder`. It needs the git history. */
export async function previousRelease(folder: string): Promise<string> {
  const named = readFileSync(join(import.meta.dirname, "previous-release.txt"), "utf8");
  const clone = join(folder, "previous");
  await checkOut(/^[0-9a-f]{40}$/m.exec(named)![0], clone);
  await installLibraries(clone);
  return clone;
}

export async function previousPackage(folder: string): Promise<string> {
  return packageOf(await previousRelease(folder));
}

/** Builds the commit HEAD with `nextLevelEdits`, below `folder`. */
export async function nextLevelPackage(folder: string): Promise<string> {
  const clone = join(folder, "next");
  await checkOut("HEAD", clone);
  for (const [file, edits] of Object.entries(nextLevelEdits)) {
    let source = readFileSync(join(clone, file), "utf8");
    for (const [text, instead] of edits) {
      assert.ok(source.includes(text), `${file} no longer has: ${text}`);
      source = source.replace(text, instead);
    }
    writeFileSync(join(clone, file), source);
  }
  await installLibraries(clone);
  return packageOf(clone);
}
