import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { relative, resolve } from "node:path";
import { checkJobs, preload, tierJobs } from "./jobs.ts";
import { runJobs } from "./run-jobs.ts";
import { isPassed, summaryLines } from "./summary.ts";
import { root, type Tier, tiers, tiersNamed } from "./tiers.ts";
import { tools } from "./tools.ts";

/** `npm run dev -- NAME`: runs a tier of tests or a tool. `npm test` and its kin name a tier. */

const [name = "", ...args] = process.argv.slice(2);
if (Object.hasOwn(tools, name)) {
  const { command, env } = tools[name]!;
  process.execve!(resolve(root, command[0]!), [...command, ...args], { ...process.env, ...env });
}
if (name !== "check" && tiersNamed(name).length === 0) {
  const isAsked = name === "" || name === "--help";
  if (isAsked) console.log(listing());
  else console.error(`There is no tier or tool "${name}".\n\n${listing()}`);
  process.exit(isAsked ? 0 : 2);
}

const paths = args.map((path) => relative(root, resolve(path)));
const chosen = tiersNamed(name);
let jobs = name === "check" ? checkJobs() : chosen.flatMap((tier) => tierJobs(tier, paths));

const unmatched = paths.filter((path) => chosen.every((tier) => !tierJobs(tier, [path]).length));
if (jobs.length === 0 || unmatched.length > 0) {
  console.error(`"${name}" has no tests in ${unmatched.join(" ")}; see test/tiers/tiers.ts`);
  process.exit(2);
}

if (chosen.some(({ isOnRequest }) => isOnRequest)) process.env.ENDISK_TEST_SIZE ??= "release";
if (name === "release" && process.env.SEED === undefined) {
  // Only the property tests get this seed. SEED would replace the regression seeds of others too.
  const seed = randomInt(2 ** 31);
  console.log(`SEED=${seed} repeats a property test of this run`);
  const withSeed = (word: string) => (word === preload ? `${word}?seed=${seed}` : word);
  jobs = jobs.map((job) => ({ ...job, command: job.command.map(withSeed) }));
}

const results = await runJobs(jobs, availableParallelism(), console.log);
console.log(summaryLines(results).join("\n"));
process.exitCode = isPassed(results) ? 0 : 1;

function listing(): string {
  const row = (name: string, summary: string) => `  ${name.padEnd(16)}${summary}`;
  const rows = (some: readonly Tier[]) =>
    some
      .filter(({ name }) => !Object.hasOwn(tools, name))
      .map(({ name, summary, needsRoot }) =>
        row(name, summary + (needsRoot ? "; needs root" : "")),
      );
  return [
    "Usage: npm run dev -- TIER [PATH...]",
    "       npm run dev -- TOOL [ARGUMENT...]",
    "\nTiers of the gate (npm run test:all):",
    ...rows(tiersNamed("all")),
    "\nFurther tiers (npm run test:release):",
    ...rows(tiers.filter(({ isOnRequest }) => isOnRequest)),
    "\nTools:",
    ...Object.entries(tools).map(([name, { summary }]) => row(name, summary)),
  ].join("\n");
}
