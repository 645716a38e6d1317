import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Findings } from "./findings.ts";
import { mutate } from "./mutant.ts";
import { mutants } from "./mutants.ts";
import { partOf, readPart } from "./parts.ts";

const at = (path: string) => fileURLToPath(new URL(`../../${path}`, import.meta.url));

/** Whether a test file has the text, or a file that it imports, as it may a shared suite. */
function hasText(path: string, text: string): boolean {
  const source = readFileSync(path, "utf8");
  const imported = source.match(/(?<=from ")\.[^"]+\.ts(?=";$)/gm) ?? [];
  const hasIt = (name: string) => readFileSync(join(path, "..", name), "utf8").includes(text);
  return source.includes(text) || imported.some(hasIt);
}

test("every mutant can be made of the source as it is", () => {
  assert.ok(mutants.length >= 25);
  assert.equal(new Set(mutants.map(({ name }) => name)).size, mutants.length);
  for (const mutant of mutants) {
    const { name, file, caughtBy, scenario } = mutant;
    const source = readFileSync(at(file), "utf8");
    assert.ok(mutate(source, mutant) !== source, `"${name}" changes nothing`);
    for (const path of caughtBy.filter((arg) => arg.endsWith(".ts"))) {
      assert.ok(existsSync(at(path)), `"${name}": there is no ${path}`);
    }
    if (scenario === undefined) continue;
    const named = `test("${scenario}", `;
    const isThere = caughtBy.some((path) => hasText(at(path), named));
    assert.ok(isThere, `"${name}": ${caughtBy} has no test "${scenario}"`);
  }
});

test("a mutant's text is found however the source is formatted, but only once", () => {
  const mutant = { name: "m", file: "f", text: "keep(a, b)", instead: "drop()", caughtBy: [] };
  assert.equal(mutate("x = keep(\n  a,\n  b,\n);", mutant), "x = drop();");
  assert.throws(() => mutate("keep(a, c)", mutant), /stands 0 times/);
  assert.throws(() => mutate("keep(a,b); keep( a, b )", mutant), /stands 2 times/);
});

test("the parts contain each mutant exactly once", () => {
  const parts = ["1/4", "2/4", "3/4", "4/4"].map((text) => partOf(mutants, readPart(text)));
  assert.equal(new Set(parts.flat()).size, mutants.length);
  assert.equal(parts.flat().length, mutants.length);
  for (const text of ["0/4", "5/4", "4", "1/0", "a/b"]) assert.throws(() => readPart(text), text);
});

test("findings are kept between parts, and dropped when the sources change", () => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-findings-"));
  try {
    const path = join(folder, "found.json");
    new Findings("a", path).add("one", true);
    const later = new Findings("a", path);
    later.add("two", false);
    assert.deepEqual([later.isCaught("one"), later.isKnown("two")], [true, true]);
    assert.match(later.summary(["one", "two", "three"]), /1 caught, 1 not caught, 1 not tried/);
    const other = new Findings("b", path);
    assert.match(other.summary(["one", "two", "three"]), /0 caught, 0 not caught, 3 not tried/);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});
