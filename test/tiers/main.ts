import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { relative, resolve } from "node:path";
import { checkJobs, tierJobs } from "./jobs.ts";
import { runJobs } from "./run-jobs.ts";
import { isPassed, summaryLines } from "./summary.ts";
import { root, tiersNamed } from "./tiers.ts";

/** The entry point of `npm run check`, `npm test` and `npm run test:TIER`. */

const [name = "", ...args] = process.argv.slice(2);
const paths = args.map((path) => relative(root, resolve(path)));
const chosen = tiersNamed(name);
const jobs = name === "check" ? checkJobs() : chosen.flatMap((tier) => tierJobs(tier, paths));

const unmatched = paths.filter((path) => chosen.every((tier) => !tierJobs(tier, [path]).length));
if (jobs.length === 0 || unmatched.length > 0) {
  console.error(`"${name}" has no tests in ${unmatched.join(" ")}; see test/tiers/tiers.ts`);
  process.exit(2);
}

if (chosen.some(({ isOnRequest }) => isOnRequest)) process.env.ENDISK_TEST_SIZE = "release";
if (name === "release") {
  process.env.PROPERTY_SEED ??= String(randomInt(2 ** 31));
  console.log(`PROPERTY_SEED=${process.env.PROPERTY_SEED} repeats this run's property tests`);
}

const results = await runJobs(jobs, availableParallelism(), console.log);
console.log(summaryLines(results).join("\n"));
process.exitCode = isPassed(results) ? 0 : 1;
