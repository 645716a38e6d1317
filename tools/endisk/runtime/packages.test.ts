import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const rootFile = (name: string) =>
  readFileSync(fileURLToPath(new URL(`../../../${name}`, import.meta.url)), "utf8");
const manifest = JSON.parse(rootFile("package.json"));
const { packages } = JSON.parse(rootFile("package-lock.json")) as {
  packages: Record<string, { version: string; hasInstallScript?: boolean }>;
};

test("package.json explicitly allows or denies each dependency's install script", () => {
  // npm 11 warns about install scripts that are not listed, and npm 12 skips them.
  const scripted = Object.entries(packages)
    .filter(([, { hasInstallScript }]) => hasInstallScript)
    .map(([path]) => path.replace(/^.*node_modules\//, ""));
  assert.ok(scripted.length > 0);
  assert.deepEqual(Object.keys(manifest.allowScripts).sort(), [...new Set(scripted)].sort());
});

test("docs/dependencies.md names every dependency with its version", () => {
  const text = rootFile("docs/dependencies.md");
  const { dependencies, optionalDependencies, devDependencies } = manifest;
  const all = Object.entries({ ...dependencies, ...optionalDependencies, ...devDependencies });
  assert.ok(all.length > 0);
  for (const [name, version] of all) {
    const line = text.split("\n").find((row) => row.includes(`\`${name}\``));
    assert.ok(line?.includes(`${version}`), `${name} ${version}`);
  }
});
