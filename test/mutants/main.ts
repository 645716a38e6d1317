import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Command } from "commander";
import { nodeFor, preload } from "../tiers/jobs.ts";
import { Findings } from "./findings.ts";
import { literally, type Mutant, mutate } from "./mutant.ts";
import { mutants } from "./mutants.ts";
import { type Part, partOf, readPart } from "./parts.ts";
import { sourcesHash } from "./sources-hash.ts";

/** `npm run dev -- mutants`: builds each mutant and reports whether the tests catch it. */

const root = fileURLToPath(new URL("../..", import.meta.url));
const folders = ["brick", "control", "docs", "iscsi", "test", "tools"];
const files = ["package.json", "tsconfig.json"];
/** Mutants may make a test hang, which counts as caught. */
const limitMs = 300_000;
/** A mutant that no longer fits the code around it fails any test, which proves nothing. */
const invalidCode =
  /ReferenceError: \w+ is not defined|ERR_INVALID_TYPESCRIPT_SYNTAX|SyntaxError: Private field.*/;

type Size = "gate" | "release";

await new Command("npm run dev -- mutants")
  .description("Make END wrong in many ways, one at a time, and see that the suite notices")
  .option("--only <REGEX>", "mutants whose name matches", ".")
  .option("--part <N/OF>", "those of every OFth test file: 1/4 to 4/4 are all", readPart)
  .option(
    "--record <FILE>",
    "keep there what was found; what it tells of the same sources is not tried again",
  )
  .option("--list", "say what they are, and run nothing")
  .action((given: { only: string; part?: Part; record?: string; list?: true }) => {
    const named = mutants.filter(({ name }) => new RegExp(given.only).test(name));
    const groups = [...byTests(named).values()];
    const chosen = given.part === undefined ? named : partOf(groups, given.part).flat();
    if (given.list) say(listText(chosen));
    else process.exitCode = runChosen(chosen, given.record) ? 0 : 1;
  })
  .parseAsync();

/** The mutants by the tests that must catch them. */
function byTests(chosen: readonly Mutant[]): Map<string, Mutant[]> {
  return Map.groupBy(chosen, ({ caughtBy }) => caughtBy.join(" "));
}

function listText(chosen: readonly Mutant[]): string {
  const sections = [...byTests(chosen)].map(([tests, caught]) =>
    [tests, ...caught.map(({ name, scenario }) => `  ${name}${caughtText(scenario)}`)].join("\n"),
  );
  return sections.join("\n\n");
}

function caughtText(scenario: string | undefined): string {
  return scenario === undefined ? "" : `\n    caught by: ${scenario}`;
}

/** Whether all were caught, in this run or in a recorded one. */
function runChosen(chosen: readonly Mutant[], record: string | undefined): boolean {
  const sources = sourcesHash(root, [...folders, ...files]);
  const findings = new Findings(sources, record);
  const left = chosen.filter(({ name }) => !findings.isKnown(name));
  if (left.length > 0) runAll(left, findings);
  if (record !== undefined) say(findings.summary(mutants.map(({ name }) => name)));
  return chosen.every(({ name }) => findings.isCaught(name));
}

/**
 * Runs the tests against each mutant. They run on the unchanged code first: a test that fails there
 * proves nothing, so its mutants count as not caught.
 */
function runAll(chosen: readonly Mutant[], findings: Findings): void {
  const folder = mkdtempSync(join(tmpdir(), "endisk-mutants-"));
  try {
    for (const name of folders) cpSync(join(root, name), join(folder, name), { recursive: true });
    for (const name of files) cpSync(join(root, name), join(folder, name));
    symlinkSync(join(root, "node_modules"), join(folder, "node_modules"));
    for (const [text, group] of byTests(chosen)) {
      const { passed, output } = runTests(folder, testsOf(group), "gate");
      if (!passed) say(`without any mutant this fails: ${text}\n${output}`);
      else for (const mutant of group) findings.add(mutant.name, isCaught(folder, mutant));
    }
    const survivors = chosen.filter(({ name }) => !findings.isCaught(name));
    say(`${chosen.length - survivors.length} of ${chosen.length} caught`);
    for (const { name } of survivors) say(`not caught: ${name}`);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

interface Tests {
  readonly caughtBy: readonly string[];
  /** The relevant tests of these files; all of them if none is named. */
  readonly scenarios: readonly string[];
}

/** The tests that catch these mutants, which all name the same files. */
function testsOf(group: readonly Mutant[]): Tests {
  const scenarios = group.flatMap(({ scenario }) => scenario ?? []);
  return {
    caughtBy: group[0]!.caughtBy,
    scenarios: scenarios.length < group.length ? [] : scenarios,
  };
}

/** Tests at the gate's size catch nearly every mutant, so only the others get a release's size. */
function isCaught(folder: string, mutant: Mutant): boolean {
  const startedMs = performance.now();
  const tests = testsOf([mutant]);
  const failsAt = (size: Size) => {
    const path = join(folder, mutant.file);
    const sound = readFileSync(path, "utf8");
    writeFileSync(path, mutate(sound, mutant));
    const { passed, output } = runTests(folder, tests, size);
    writeFileSync(path, sound);
    const mistake = invalidCode.exec(output);
    if (mistake !== null) say(`"${mutant.name}" is not valid code: ${mistake[0]}`);
    return !passed && mistake === null;
  };
  const caught =
    failsAt("gate") || (failsAt("release") && runTests(folder, tests, "release").passed);
  const seconds = ((performance.now() - startedMs) / 1000).toFixed(0).padStart(4);
  say(`${caught ? "caught    " : "NOT CAUGHT"} ${seconds} s  ${mutant.name}`);
  return caught;
}

function runTests(
  folder: string,
  { caughtBy, scenarios }: Tests,
  size: Size,
): { passed: boolean; output: string } {
  // A single test file runs as a program, which saves the start of a second process.
  const areSeveral = caughtBy.length > 1 && caughtBy.every((name) => name.endsWith(".test.ts"));
  const runner = areSeveral ? ["--test", "--test-concurrency=1"] : [];
  const which = scenarios.map((name) => `--test-name-pattern=^${literally(name)}$`);
  const run = spawnSync(nodeFor(caughtBy[0]!), [preload, ...runner, ...which, ...caughtBy], {
    cwd: folder,
    env: { ...process.env, ENDISK_TEST_SIZE: size, SEED: undefined },
    timeout: limitMs,
    killSignal: "SIGKILL",
    encoding: "utf8",
    maxBuffer: 64 * 1024 * 1024,
  });
  const output = `${run.stdout}\n${run.stderr}`.split("\n").slice(-40).join("\n");
  return { passed: run.status === 0, output };
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
