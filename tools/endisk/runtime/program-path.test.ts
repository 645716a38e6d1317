import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { endiskCommand, shellWord } from "./program-path-io.ts";

const program = fileURLToPath(new URL("../../bin/endisk", import.meta.url));
const root = mkdtempSync(join(tmpdir(), "endisk-path-"));
after(() => rmSync(root, { recursive: true }));

function folder(name: string): string {
  mkdirSync(join(root, name), { recursive: true });
  return join(root, name);
}

test("the printed command runs this program from any folder", () => {
  const linked = folder("linked");
  symlinkSync(program, join(linked, "endisk"));
  const others = folder("others");
  writeFileSync(join(others, "endisk"), "another program");
  const npm = folder("node_modules/.bin");
  symlinkSync(program, join(npm, "endisk"));

  assert.equal(endiskCommand(`${root}:${linked}:${others}`), "endisk");
  assert.equal(endiskCommand(`${others}:${linked}`), program);
  assert.equal(endiskCommand(npm), program);
  assert.equal(endiskCommand(""), program);
});

test("any path is quoted as one word for the shell", () => {
  for (const text of ["/srv/endisk", "/a b", "it's", "$HOME;`id`"]) {
    assert.equal(
      execFileSync("sh", ["-c", `printf %s ${shellWord(text)}`], { encoding: "utf8" }),
      text,
    );
  }
});

test("no document recommends `npx endisk`, which could run an unrelated package", () => {
  const top = fileURLToPath(new URL("../../..", import.meta.url));
  const documents = globSync("**/*.md", { cwd: join(top, "docs") });
  assert.ok(documents.length > 0);
  for (const name of ["README.md", ...documents.map((file) => `docs/${file}`)]) {
    assert.doesNotMatch(readFileSync(join(top, name), "utf8"), /\bnpx\b/, name);
  }
});
