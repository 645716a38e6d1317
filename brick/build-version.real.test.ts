import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { releaseVersion } from "./build-version.ts";

function git(cwd: string, ...args: string[]): string {
  const author = ["-c", "user.name=test", "-c", "user.email=test@example.org"];
  const env = { PATH: process.env.PATH };
  return execFileSync("git", [...author, ...args], { cwd, env, encoding: "utf8" }).trim();
}

function buildIn(cwd: string): string {
  const code = 'require("./brick/build-version-io.ts").buildVersion';
  return execFileSync(process.execPath, ["-p", code], { cwd, encoding: "utf8" }).trim();
}

/** Makes a git commit, and returns the version string expected for a build of it. */
function commit(cwd: string): string {
  git(cwd, "commit", "-q", "--allow-empty", "-m", "next");
  return `${releaseVersion}+${git(cwd, "rev-parse", "HEAD").slice(0, 7)}`;
}

test("a build knows its commit in a git checkout, a worktree and an archive", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-build-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const main = join(folder, "main");
  for (const path of [".gitattributes", "package.json", "brick/build-version.ts"]) {
    cpSync(new URL(`../${path}`, import.meta.url), join(main, path));
  }
  // This test may itself run in an archive, where the placeholder has been replaced.
  const source = readFileSync(new URL("build-version-io.ts", import.meta.url), "utf8");
  const original = source.replace(/"[0-9a-f]{40,64}"/, () => '"$Format:%H$"');
  writeFileSync(join(main, "brick/build-version-io.ts"), original);
  assert.equal(buildIn(main), releaseVersion, "without git");

  git(main, "init", "-q", "--initial-branch=main");
  git(main, "add", ".");
  const first = commit(main);
  assert.equal(buildIn(main), first, "on a branch");
  git(main, "pack-refs", "--all");
  assert.equal(buildIn(main), first, "on a packed branch");
  const second = commit(main);
  assert.equal(buildIn(main), second, "on a branch that moved after it was packed");
  git(main, "checkout", "-q", "HEAD~");
  assert.equal(buildIn(main), first, "with a detached HEAD");

  const worktree = join(folder, "worktree");
  git(main, "worktree", "add", "-q", "-b", "topic/a", worktree, "main");
  const third = commit(worktree);
  assert.equal(buildIn(worktree), third, "in a worktree");

  const archive = join(folder, "archive");
  mkdirSync(archive);
  git(main, "archive", "-o", `${archive}.tar`, "main");
  execFileSync("tar", ["-xf", `${archive}.tar`, "-C", archive]);
  assert.equal(buildIn(archive), second, "in an archive");
});
