import { availableParallelism } from "node:os";
import { dirname } from "node:path";
import { type SimRun, simOptions } from "./seeds.ts";
import { filesOf, missingCondaPackages, missingPackages, type Tier, tiers } from "./tiers.ts";

/** One process of a test run. */
export interface Job {
  readonly tier: string;
  readonly name: string;
  readonly command: readonly string[];
  /** True if the command is Node.js with tests of node:test. Any other job counts as one test. */
  readonly hasTests?: boolean;
  /** True if no other job may run at the same time. */
  readonly isSerial?: boolean;
  /** True if the job runs beside all others, and gets only the processor time that they leave. */
  readonly isBackground?: boolean;
  /** The time after which the job counts as hung, if the usual one is too short. */
  readonly minutesMax?: number;
  /** Why the job cannot run on this machine. */
  readonly obstacle?: string;
}

const node = process.execPath;
export const preload = "--import=./test/tiers/preload.js";
const simMain = "test/sim/main.ts";
/** Half of the mutants can take over an hour. */
const scriptMinutesMax = 240;

const typesAndLint = [
  typesJob("types", ".", "server"),
  typesJob("types of the dashboard's page", "control/dashboard/page", "page"),
  { name: "lint and format", command: ["node_modules/.bin/biome", "check", "."] },
];

/** The processes to run for a tier of tests, limited to the files under `paths` if given. */
export function tierJobs(tier: Tier, paths: readonly string[]): Job[] {
  const isChosen = (file: string) =>
    paths.length === 0 || paths.some((path) => file === path || file.startsWith(`${path}/`));
  const shared = sharedJobs(filesOf(tier.shared, tier.parallel).filter(isChosen));
  const apart = [...(tier.parallel ?? []), ...(tier.except ?? [])];
  const folders = folderJobs(filesOf(tier.byFolder, apart).filter(isChosen));
  const parallel = filesOf(tier.parallel, tier.except).filter(isChosen).map(parallelJob);
  const serial = filesOf(tier.serial, tier.except).filter(isChosen).map(serialJob);
  const checks = tier.name === "quick" && paths.length === 0 ? typesAndLint : [];
  const seeds = isChosen(simMain) ? (tier.seeds ?? []).map(seedJob) : [];
  const scripts = paths.length === 0 ? (tier.scripts ?? []).map(scriptJob) : [];
  const obstacle = obstacleTo(tier);
  return [...folders, ...seeds, ...scripts, ...shared, ...checks, ...parallel, ...serial].map(
    (job) => ({
      ...job,
      tier: tier.name,
      isBackground: tier.isBackground ?? false,
      ...(tier.minutesMax && { minutesMax: tier.minutesMax }),
      ...(obstacle !== null && { obstacle }),
    }),
  );
}

/** Why a tier cannot run on this machine, or null if it can. */
export function obstacleTo(tier: Tier): string | null {
  const missing = [...missingPackages(tier), ...missingCondaPackages(tier)].join(" ");
  const install = `npm run test:install${tier.isOnRequest ? ` -- ${tier.name}` : ""}`;
  if (missing !== "") return `missing packages: ${missing}; run \`${install}\``;
  return tier.needsRoot && process.getuid?.() !== 0 ? "it needs root" : null;
}

/** The jobs of `npm run check`: types, lint, and the unit tests that share processes. */
export function checkJobs(): Job[] {
  const files = tiers.flatMap(({ shared, parallel }) => filesOf(shared, parallel));
  return [...sharedJobs(files), ...typesAndLint].map((job) => ({ ...job, tier: "check" }));
}

/** The Node.js that runs a test file or folder, if it is started in the repository's root. */
export function nodeFor(path: string): string {
  return `${path}/`.startsWith("test/sim/") ? "test/sim/node" : node;
}

function typesJob(name: string, project: string, cacheName: string) {
  const cache = ["--incremental", "--tsBuildInfoFile", `.cache/${cacheName}.tsbuildinfo`];
  return { name, command: [node, "node_modules/typescript/bin/tsc", "-p", project, ...cache] };
}

/** Deals the files out to one process for each core. */
function sharedJobs(files: readonly string[]) {
  const count = Math.min(availableParallelism(), 8, files.length);
  return Array.from({ length: count }, (_, index) => ({
    name: `unit tests, part ${index + 1} of ${count}`,
    command: [
      ...[node, preload, "--test", "--test-isolation=none"],
      ...files.filter((_file, at) => at % count === index),
    ],
    hasTests: true,
  }));
}

function folderJobs(files: readonly string[]) {
  return [...Map.groupBy(files, (file) => dirname(file))].map(([folder, ofFolder]) => ({
    name: folder,
    command: [nodeFor(folder), preload, "--test", "--test-isolation=none", ...ofFolder],
    hasTests: true,
  }));
}

function parallelJob(file: string) {
  return { name: file, command: [nodeFor(file), preload, file], hasTests: true };
}

function serialJob(file: string) {
  return { name: file, command: [node, preload, file], hasTests: true, isSerial: true };
}

function scriptJob(script: string) {
  const command = ["npm", "run", "--silent", ...script.split(" ")];
  return { name: `npm run ${script}`, command, minutesMax: scriptMinutesMax };
}

function seedJob(run: SimRun) {
  const options = simOptions(run);
  return {
    name: `npm run sim -- ${options.join(" ")}`,
    command: [nodeFor(simMain), preload, simMain, ...options],
  };
}
