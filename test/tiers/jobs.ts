import { availableParallelism } from "node:os";
import { type SimRun, simOptions } from "./seeds.ts";
import { checkFiles, filesOf, missingPackages, type Tier } from "./tiers.ts";

/** One process of a test run. */
export interface Job {
  readonly tier: string;
  readonly name: string;
  readonly command: readonly string[];
  /** True if the process reports its tests as node:test does. Any other job counts as one test. */
  readonly hasTests?: boolean;
  /** True if no other job may run at the same time. */
  readonly isSerial?: boolean;
  /** Why the job cannot run on this machine. */
  readonly obstacle?: string;
}

const node = process.execPath;
const reporter = "--test-reporter=spec";
export const compileCache = "--import=./test/tiers/compile-cache.js";
/** A larger V8 young generation: the simulator allocates many short-lived objects. */
const largeNursery = "--max-semi-space-size=64";

const tsc = [node, "node_modules/typescript/bin/tsc", "--noEmit", "--incremental"];
const typesAndLint = [
  { name: "types", command: [...tsc, "--tsBuildInfoFile", ".cache/check.tsbuildinfo"] },
  { name: "types of the dashboard's page", command: ["npm", "run", "--silent", "check:page"] },
  { name: "lint and format", command: ["node_modules/.bin/biome", "check", "."] },
];
const unusedCode = { name: "unused code", command: ["npm", "run", "--silent", "lint:unused"] };

/** The processes to run for a tier of tests, limited to the files under `paths` if given. */
export function tierJobs(tier: Tier, paths: readonly string[]): Job[] {
  const isChosen = (file: string) =>
    paths.length === 0 || paths.some((path) => file === path || file.startsWith(`${path}/`));
  const parallel = filesOf(tier.parallel, tier.except).filter(isChosen).map(parallelJob);
  const serial = filesOf(tier.serial, tier.except).filter(isChosen).map(serialJob);
  const checks = tier.name === "quick" && paths.length === 0 ? [...typesAndLint, unusedCode] : [];
  const seeds = isChosen("test/sim/main.ts") ? (tier.seeds ?? []).map(seedJob) : [];
  const missing = missingPackages(tier).join(" ");
  const obstacle = `missing Debian packages: ${missing}; run \`npm run test:install\``;
  return [...checks, ...parallel, ...seeds, ...serial].map((job) => ({
    ...job,
    tier: tier.name,
    ...(missing !== "" && { obstacle }),
  }));
}

/** The jobs of `npm run check`. Its test files share processes, which load each module once. */
export function checkJobs(): Job[] {
  const files = filesOf(checkFiles);
  const count = 2 * Math.min(availableParallelism(), 4);
  const shards = Array.from({ length: count }, (_, index) => ({
    name: `unit tests, part ${index + 1} of ${count}`,
    command: [
      ...[node, compileCache, reporter, "--test", "--test-isolation=none"],
      ...[`--test-shard=${index + 1}/${count}`, ...files],
    ],
    hasTests: true,
  }));
  return [...typesAndLint, ...shards].map((job) => ({ ...job, tier: "check" }));
}

function parallelJob(file: string) {
  const flags = file.startsWith("test/sim/") ? [compileCache, largeNursery] : [compileCache];
  return { name: file, command: [node, ...flags, reporter, file], hasTests: true };
}

function serialJob(file: string) {
  return { name: file, command: [node, reporter, file], hasTests: true, isSerial: true };
}

function seedJob(run: SimRun) {
  const options = simOptions(run);
  return {
    name: `npm run sim -- ${options.join(" ")}`,
    command: [node, compileCache, largeNursery, "test/sim/main.ts", ...options],
  };
}
