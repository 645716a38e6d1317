import assert from "node:assert/strict";
import { test } from "node:test";
import { endiskCommands } from "../tools/endisk/command-tree.ts";
import { scrapedMetrics } from "./docs/interfaces.ts";
import { generatedNote } from "./docs/markdown.ts";
import { referencePages } from "./docs/reference.ts";
import { documentFiles } from "./testing/source-files.ts";

/** Checks the documents against the product's commands, routes, metrics and health problems. */

const generated = documentFiles.filter(({ text }) => text.startsWith(generatedNote));
/** The hand-written documents, except the changelog, which may mention removed features. */
const handwritten = documentFiles.filter(
  (file) => !generated.includes(file) && file.path !== "CHANGELOG.md",
);

test("the committed reference is what `npm run docs` generates", async () => {
  const wanted = await referencePages();
  const found = Object.fromEntries(generated.map(({ path, text }) => [path, text]));
  const stale = Object.keys({ ...wanted, ...found }).filter((path) => wanted[path] !== found[path]);
  assert.deepEqual(stale, []);
});

test("documents use only commands and options that `endisk` has", () => {
  const endisk = endiskCommands();
  const lines = handwritten.flatMap(({ path, text }) =>
    (text.replaceAll("\\\n", "").match(/(?<=^|[`( ])endisk [a-z][^`#)\n]*/gm) ?? []).map(
      (line) => ({
        path,
        line,
      }),
    ),
  );
  assert.ok(lines.length > 100);
  const wrong = lines.filter(({ line }) => {
    // Skip text that is not a command: the output line `endisk ready`, and quoted format labels.
    if (/^endisk ready|"/.test(line) && !line.includes(" --")) return false;
    let command = endisk;
    for (const word of line.trim().split(/ +/).slice(1)) {
      if (command.commands.length === 0 || !/^[a-z]/.test(word)) break;
      const sub = command.commands.find((candidate) => candidate.name() === word);
      if (sub === undefined) return true;
      command = sub;
    }
    const known = ["--help", ...command.options.map(({ long }) => long)];
    return line.match(/--[a-z-]+/g)?.some((option) => !known.includes(option));
  });
  assert.deepEqual(wrong, []);
});

test("documents name only metrics that a brick exports", async () => {
  const names = (await scrapedMetrics()).map(({ name }) => name);
  const named = handwritten.flatMap(({ text }) => text.match(/\bendisk_[a-z]\w*/g) ?? []);
  assert.ok(named.length > 10);
  assert.deepEqual(
    named.filter((name) => !names.includes(name)),
    [],
  );
});
