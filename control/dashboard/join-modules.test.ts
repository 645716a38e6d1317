import assert from "node:assert/strict";
import { test } from "node:test";
import { joinModules } from "./join-modules.ts";

/** Builds an import statement at run time, so that tools do not mistake it for a real import. */
const take = (names: string, path: string) => `import ${names} from ${JSON.stringify(path)};\n`;

const join = (code: string, packages = {}) =>
  joinModules(new Map([["a.ts", code]]), "a.ts", packages);

test("bundled modules have separate scopes, and each runs once, after its imports", async () => {
  const modules = new Map([
    [
      "start.ts",
      `${take("{ once as first }", "./a/once.ts")}${take("{ b }", "./a/b.ts")}
const own = 1;
globalThis.joined = [first(), b, own];`,
    ],
    [
      "a/once.ts",
      "let count = 0;\nconst own = 2;\nexport function once() { return ++count * own; }",
    ],
    ["a/b.ts", `${take("{ once }", "./once.ts")}export const b = once();`],
  ]);
  await import(`data:text/javascript,${encodeURIComponent(joinModules(modules, "start.ts", {}))}`);
  assert.deepEqual((globalThis as { joined?: unknown }).joined, [4, 2, 1]);
});

test("a package is imported by its URL instead of being bundled", () => {
  const joined = join(`${take("{ h }", "preact")}h();`, { preact: "/p.js" });
  assert.match(joined, /^import \* as module1 from "\/p.js";/m);
});

test("bundling fails on unsupported import or export syntax, and reports the file", () => {
  assert.throws(() => join(`export * from ${'"./b.ts"'};`), /a\.ts: cannot join `export \* from/);
  assert.throws(() => join(take("b", "./b.ts")), /a\.ts: cannot join `import b/);
});
