import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

/** A short command's CPU time goes into loading files, and one import can bring hundreds. */

const listLoaded = `import { registerHooks } from "node:module";
  registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) });`;

for (const [command, ownFilesMax] of [
  ["--help", 15],
  ["status --help", 170],
  ["volume list --help", 230],
] as const) {
  test(`\`endisk ${command}\` loads at most ${ownFilesMax} of END's files`, () => {
    const preload = `--import=data:text/javascript,${encodeURIComponent(listLoaded)}`;
    const args = [preload, join(import.meta.dirname, "endisk.js"), ...command.split(" ")];
    const { status, stdout } = spawnSync(process.execPath, args, { encoding: "utf8" });
    assert.equal(status, 0);
    const loaded = stdout.match(/^file:.*\.ts$/gm) ?? [];
    assert.ok(loaded.length > 0 && loaded.length <= ownFilesMax, loaded.join("\n"));
    if (command === "--help") assert.doesNotMatch(stdout, /node_modules\/zod/);
    else assert.deepEqual(stdout.match(/(?<=\/locales\/).*/g), ["en.js"]);
  });
}
