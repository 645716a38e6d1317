import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { codeFiles } from "../testing/source-files.ts";
import { tierJobs } from "./jobs.ts";
import { filesOf, root, tiers } from "./tiers.ts";

const read = (path: string) => readFileSync(join(root, path), "utf8");
const jobs = tiers.flatMap((tier) => tierJobs(tier, []));

test("every test file belongs to exactly one tier", () => {
  const tiersByFile = Map.groupBy(jobs, ({ name }) => name);
  const wrong = codeFiles
    .filter(({ path }) => /\.test\.[jt]s$/.test(path) && tiersByFile.get(path)?.length !== 1)
    .map(({ path }) => `${path} is in [${tiersByFile.get(path)?.map(({ tier }) => tier) ?? ""}]`);
  assert.deepEqual(wrong, []);
});

test("every pattern of a tier matches a file", () => {
  const patterns = tiers.flatMap(({ parallel = [], serial = [] }) => [...parallel, ...serial]);
  const unused = patterns.filter((pattern) => filesOf([pattern]).length === 0);
  assert.deepEqual(unused, []);
});

test("a folder selects its own test files and no other job", () => {
  const names = tierJobs(tiers[0]!, ["test/tiers", "brick/cod"]).map(({ name }) => name);
  assert.deepEqual(names, filesOf(["test/tiers/!(*.slow).test.ts"]));
});

test(".ci/run has the commands that the README gives for all tests", () => {
  const commands = read(".ci/run").match(/^npm .*/gm)!;
  assert.ok(read("README.md").includes(`\n${commands.join(" && ")}\n`));
});
