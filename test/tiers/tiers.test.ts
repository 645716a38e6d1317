import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { codeFiles } from "../testing/source-files.ts";
import { type Job, tierJobs } from "./jobs.ts";
import { filesOf, root, tiers } from "./tiers.ts";
import { tools } from "./tools.ts";

const read = (path: string) => readFileSync(join(root, path), "utf8");
const filesRunBy = (jobs: readonly Job[]) =>
  jobs.flatMap(({ command }) => command.filter((word) => /\.test\.[jt]s$/.test(word)));

test("every test file is run by exactly one tier, once", () => {
  const run = filesRunBy(tiers.flatMap((tier) => tierJobs(tier, [])));
  const all = codeFiles.map(({ path }) => path).filter((path) => /\.test\.[jt]s$/.test(path));
  assert.deepEqual(run.sort(), all.sort());
});

test("every pattern of a tier matches a file", () => {
  const patterns = tiers.flatMap(({ shared, byFolder, parallel, serial }) =>
    [shared, byFolder, parallel, serial].flatMap((list) => list ?? []),
  );
  const unused = patterns.filter((pattern) => filesOf([pattern]).length === 0);
  assert.deepEqual(unused, []);
});

test("a folder selects its own test files and no other job", () => {
  const jobs = tierJobs(tiers[0]!, ["brick/log", "brick/cod"]);
  assert.deepEqual(filesRunBy(jobs).sort(), filesOf(["brick/log/**/!(*.slow|*.real).test.ts"]));
  assert.ok(jobs.every(({ hasTests }) => hasTests));
});

test("every tool's files exist, and a wrong name lists all tiers and tools", () => {
  const words = Object.values(tools).flatMap(({ command }) => command);
  const missing = words.filter((word) => word.includes("/") && !existsSync(join(root, word)));
  assert.deepEqual(missing, []);
  const main = join(root, "test/tiers/main.ts");
  const { status, stderr } = spawnSync(process.execPath, [main, "nope"], { encoding: "utf8" });
  assert.equal(status, 2);
  for (const name of [...tiers.map(({ name }) => name), ...Object.keys(tools)]) {
    assert.ok(stderr.includes(`\n  ${name} `), name);
  }
});

test(".ci/run has the commands that the README gives for all tests", () => {
  const commands = read(".ci/run").match(/^npm .*/gm)!;
  assert.ok(read("README.md").includes(`\n${commands.join(" && ")}\n`));
});
