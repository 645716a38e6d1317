import { type ChildProcess, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { UsageError } from "../../../tools/endisk/command-line/options.ts";
import type { Measured } from "../results/measured.ts";
import type { ClusterPlan } from "../targets/cluster-target.ts";
import type { Job } from "./jobs.ts";
import type { JobOptions } from "./measure.ts";
import type { BuildReply, BuildRequest, BuildSetup, ResultPair } from "./paired-run.ts";
import { waitForQuietDisk } from "./quiet-disk-io.ts";

const buildProgram = fileURLToPath(new URL("paired-build-io.ts", import.meta.url));

/** Jobs at depth 1 alternate between the builds this many times a round. */
const turnsPerRound = 3;

interface PairedRun extends JobOptions {
  readonly plan: ClusterPlan;
  readonly jobs: readonly Job[];
  readonly rounds: number;
  readonly say: (line: string) => void;
}

/** Returns the path of another checkout's `endisk`. Throws if its packages are not installed. */
export function pairedProgram(folder: string, option = "--against"): string {
  const program = resolve(folder, "tools/bin/endisk");
  if (!existsSync(program)) {
    throw new UsageError(`${option}: ${folder} is no checkout of END: it has no tools/bin/endisk`);
  }
  if (!existsSync(resolve(folder, "node_modules"))) {
    throw new UsageError(`${option}: ${folder} has no node_modules: run npm ci there`);
  }
  return program;
}

/** Runs the jobs on both builds, with new clusters in each round. */
export async function runPaired(run: PairedRun, program: string): Promise<ResultPair[]> {
  const { fio, plan, jobs, rounds, spanBytes, seconds, warmUpSeconds, say } = run;
  const side = { fio, plan, spanBytes, seconds, warmUpSeconds };
  const pairs: ResultPair[] = [];
  for (let round = 1; round <= rounds; round += 1) {
    const here = new BuildProcess({ ...side, program: null });
    const there = new BuildProcess({ ...side, plan: { ...plan, peerEncryption: null }, program });
    try {
      say(`round ${round}: both builds start`);
      await Promise.all([here.start(), there.start()]);
      for (const job of jobs) {
        if (job.prepares === undefined) await waitForQuietDisk();
        say(`round ${round}: ${job.name}, depth ${job.depth}`);
        const turns = alternates(job) ? turnsPerRound : 1;
        for (let turn = 1; turn <= turns; turn += 1) {
          const [a, b] = alternates(job)
            ? await runInTurn(job, here, there, (round + turn) % 2 === 0)
            : await Promise.all([here.run(job), there.run(job)]);
          if (a !== null && b !== null) pairs.push({ here: a, there: b });
        }
      }
    } finally {
      await Promise.all([here.stop(), there.stop()]);
    }
  }
  return pairs;
}

/**
 * Depth-1 jobs run on one build at a time. A second busy cluster would delay each command, so the
 * result would only measure CPU scheduling.
 */
function alternates({ depth, prepares }: Job): boolean {
  return depth === 1 && prepares === undefined;
}

async function runInTurn(job: Job, here: BuildProcess, there: BuildProcess, isHereFirst: boolean) {
  if (isHereFirst) return [await here.run(job), await there.run(job)] as const;
  const second = await there.run(job);
  return [await here.run(job), second] as const;
}

/** Runs one build's cluster and fio in their own network namespace, so that ports never collide. */
class BuildProcess {
  readonly #given: BuildSetup;
  readonly #process: ChildProcess;

  constructor(given: BuildSetup) {
    this.#given = given;
    const inNetwork = 'ip link set lo up && exec "$@"';
    const args = ["--net", "sh", "-c", inNetwork, "sh", process.execPath, buildProgram];
    // Without root, a network namespace needs a user namespace as well.
    if (process.getuid?.() !== 0) args.unshift("--map-root-user");
    this.#process = spawn("unshare", args, { stdio: ["ignore", "inherit", "inherit", "ipc"] });
  }

  get #name(): string {
    return this.#given.program ?? "this build";
  }

  async start(): Promise<void> {
    await this.#ask({ side: this.#given });
  }

  async run(job: Job): Promise<Measured | null> {
    const reply = await this.#ask({ job });
    return "measured" in reply ? reply.measured : null;
  }

  #ask(request: BuildRequest): Promise<BuildReply> {
    return new Promise((done, reject) => {
      const child = this.#process;
      const gone = () => reject(new Error(`the process of ${this.#name} has ended`));
      child.once("exit", gone);
      child.once("message", (reply: BuildReply) => {
        child.off("exit", gone);
        if ("failed" in reply) reject(new Error(`${this.#name}: ${reply.failed}`));
        else done(reply);
      });
      child.send(request);
    });
  }

  /** The process removes its cluster once it is disconnected. */
  async stop(): Promise<void> {
    const child = this.#process;
    if (child.exitCode !== null || child.signalCode !== null) return;
    const ended = new Promise((done) => child.once("exit", done));
    child.disconnect();
    await ended;
  }
}
