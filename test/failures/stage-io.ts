import { setTimeout as sleep } from "node:timers/promises";
import { grainsPerShardRun } from "../../brick/cluster/cluster-state.ts";
import { grainBytes } from "../../brick/sizes.ts";
import { votersWanted } from "../../control/planning/voters.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { type Machines, RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { hangMsMax } from "../harness/wait-io.ts";
import type { CopiedBytes, Round } from "./rounds.ts";

/** A cluster of brick processes under verified load, for one scenario. */

export interface StageOptions {
  commandsPerSecond?: number;
  bricks: number;
  /** Copies that the volume keeps. */
  copies: number;
  capacity?: string;
  /** Gives each brick its own address and network namespace. */
  machines?: Machines;
  /** The workload fails over after a portal has been silent this long. By default it waits. */
  silentMsMax?: number;
  areaBytes?: number;
  /** Opens the site ports at this host. */
  siteHost?: string;
}

const areaBytesDefault = 32 * 1024 * 1024;
/** The workload's address ranges are this far apart, so that every map shard has data. */
const strideBytes = grainsPerShardRun * grainBytes;
const depth = 16;
/** About 15 MB/s: low enough that pauses of seconds come from the failure, not from a busy CPU. */
const commandsPerSecondDefault = 400;
/** Number of commands to run before, during and after the failure. */
const commandsEachTime = 300;
const pulseMs = 50;
/** Latency counts as normal once it has been so for this long. */
const normalForMs = 4_000;
const slowMsMax = 60_000;

export class Stage {
  readonly cluster: RealCluster;
  /** The numbers of the current bricks. A replacement brick gets a new number. */
  bricks: readonly number[];
  readonly #load: VerifiedLoad;
  readonly #copied: CopiedBytes = { repair: 0, rebalance: 0, settle: 0 };
  /** Bytes copied between bricks, kept per process because a restart resets the metrics. */
  readonly #counted = new Map<string, number>();
  #numberNext: number;
  readonly #pulse: NodeJS.Timeout;
  #beatMs = performance.now();
  #stalledMs = 0;
  #startedMs: number | null = null;
  #rejoinMs: number | null = null;
  /** The longest I/O pause before a failed brick came back. Null if none has come back. */
  #awayPauseMs: number | null = null;
  #slowMs: number | null = null;

  constructor(options: StageOptions, seed: number, log: (line: string) => void) {
    const { bricks, copies, capacity, machines, silentMsMax, siteHost } = options;
    this.cluster = new RealCluster({
      bricks,
      volumes: [`disk0:1TiB:${copies}`],
      ...(capacity !== undefined && { capacity }),
      ...(siteHost !== undefined && { siteHost }),
      ...(machines !== undefined && { machines }),
    });
    this.bricks = Array.from({ length: bricks }, (_, at) => at + 1);
    this.#numberNext = bricks + 1;
    this.#load = new VerifiedLoad({
      portals: [],
      target: targetOf("disk0"),
      areaBytes: options.areaBytes ?? areaBytesDefault,
      strideBytes,
      depth,
      commandsPerSecond: options.commandsPerSecond ?? commandsPerSecondDefault,
      seed,
      log,
      ...(silentMsMax !== undefined && { silentMsMax }),
    });
    this.#pulse = setInterval(() => this.#beat(), pulseMs);
  }

  /** Measures stalls of this process. A signal that stops it has usually stopped the bricks too. */
  #beat(): void {
    const nowMs = performance.now();
    this.#stalledMs = Math.max(this.#stalledMs, nowMs - this.#beatMs - pulseMs);
    this.#beatMs = nowMs;
  }

  /** The brick that serves the volume, or brick 1 if none does. */
  async gateway(): Promise<number> {
    const volume = await this.cluster.callApi("GET /v1/volumes/{name}", { name: "disk0" });
    return volume.servedBy ?? 1;
  }

  /** Sets the portals that the load uses from its next login on. */
  usePortals(bricks: readonly number[]): void {
    this.#load.usePortals(bricks.map((number) => this.cluster.portal(number)));
  }

  /** Waits until the load has completed that many more commands. */
  async progress(commands = commandsEachTime): Promise<void> {
    if (await this.#load.progress(commands, hangMsMax)) return;
    throw new Error(`the load hangs: ${JSON.stringify(this.#load.report)}`);
  }

  /** Waits until every command takes less than `limitMs` again, and records when that began. */
  async waitLatencyBelow(limitMs: number): Promise<void> {
    const sinceMs = performance.now();
    this.#slowMs = 0;
    while (performance.now() - sinceMs < Math.min(slowMsMax, this.#slowMs) + normalForMs) {
      await sleep(pulseMs);
      if (this.#takeAwayPauseMs() >= limitMs) this.#slowMs = performance.now() - sinceMs;
    }
  }

  #takeAwayPauseMs(): number {
    const pauseMs = this.#load.takePauseMs();
    this.#awayPauseMs = Math.max(this.#awayPauseMs ?? 0, pauseMs);
    return pauseMs;
  }

  async kill(...bricks: readonly number[]): Promise<void> {
    await this.#countCopied();
    for (const number of bricks) this.cluster.kill(number);
  }

  /** Saves the metrics of copied bytes, which a brick loses when it stops. */
  async aboutToFail(): Promise<void> {
    await this.#countCopied();
  }

  /** Replaces a lost brick by a new one with an empty folder; returns its number. */
  async replaceBrick(gone: number, through: number): Promise<number> {
    const added = this.#numberNext;
    this.bricks = this.bricks.filter((number) => number !== gone);
    await this.addBrick(added, through);
    return added;
  }

  /** Adds a brick with the next number. */
  async addBrick(added: number, through = 1): Promise<void> {
    this.#numberNext = added + 1;
    this.#startedMs = performance.now();
    await this.cluster.startBrick(added, through);
    await this.cluster.waitHealthy(added, hangMsMax);
    this.#rejoinMs = performance.now() - this.#startedMs;
    this.bricks = [...this.bricks, added];
  }

  /** Waits until the cluster has all the Raft voters it can have, and no repair is pending. */
  async waitRepaired(): Promise<void> {
    await this.cluster.waitFullyReplicated(hangMsMax);
    await this.cluster.waitFor("repair done", async () => {
      const { bricks, shards } = await this.cluster.callApi("GET /v1/status");
      const voters = bricks.filter((brick) => brick.voter && brick.status === "up").length;
      if (voters < votersWanted(this.bricks.length) || shards.healthy < shards.total) return false;
      for (const number of this.bricks) {
        const pending = await this.cluster.metric(number, "endisk_repair_pending_shards");
        if (pending > 0) return false;
      }
      return true;
    });
  }

  /** Pauses the load and reads back all acknowledged data. */
  async verifyNow(): Promise<void> {
    await this.#load.stop();
    await this.#verify();
    this.#load.start();
  }

  /** Stops the brick cleanly, as before a reboot. */
  async stopBrick(number: number): Promise<void> {
    await this.#countCopied();
    this.cluster.signal(number, "SIGTERM");
    await this.cluster.waitGone(number, hangMsMax);
  }

  async startAgain(...bricks: readonly number[]): Promise<void> {
    for (const number of bricks) await this.cluster.waitGone(number);
    await this.rejoin(bricks, () => {
      for (const number of bricks) this.cluster.restartBrick(number);
    });
  }

  /** Calls `end` to end the fault, and waits until the bricks serve again. */
  async rejoin(bricks: readonly number[], end: () => unknown): Promise<void> {
    this.#takeAwayPauseMs();
    this.#startedMs = performance.now();
    await end();
    for (const number of bricks) await this.cluster.waitHealthy(number, hangMsMax);
    this.#rejoinMs = performance.now() - this.#startedMs;
  }

  /** Runs one failure and its recovery, under load through the portals of the given bricks. */
  async round(portals: readonly number[], act: () => Promise<void>): Promise<Round> {
    this.usePortals(portals);
    this.#startedMs = null;
    this.#rejoinMs = null;
    this.#awayPauseMs = null;
    this.#slowMs = null;
    this.#stalledMs = 0;
    const before = structuredClone(this.#load.report);
    const copiedBefore = { ...this.#copied };
    this.#load.start();
    await this.progress();
    this.#load.takePauseMs();
    await act();
    await this.progress();
    await this.cluster.waitFullyReplicated(hangMsMax);
    const wholeMs = this.#startedMs === null ? null : performance.now() - this.#startedMs;
    const lastPauseMs = this.#load.takePauseMs();
    await this.#load.stop();
    const { disconnects } = this.#load.report;
    await this.#verify();
    await this.#countCopied();
    const after = this.#load.report;
    return {
      stalledMs: this.#stalledMs,
      pauseMs: Math.max(lastPauseMs, this.#awayPauseMs ?? 0),
      eventPauseMs: this.#awayPauseMs ?? lastPauseMs,
      slowMs: this.#slowMs,
      returnPauseMs: this.#awayPauseMs === null ? null : lastPauseMs,
      rejoinMs: this.#rejoinMs,
      wholeMs,
      refusals: difference(after.refusals, before.refusals),
      disconnects: disconnects - before.disconnects,
      checkedBytes: after.checkedBytes - before.checkedBytes,
      violations: after.violations.slice(before.violations.length),
      copied: difference(this.#copied, copiedBefore),
    };
  }

  /** Reads everything back through the portal of a running brick. */
  async #verify(): Promise<void> {
    const running = this.bricks.filter((number) => this.cluster.isRunning(number));
    await this.#load.verify(this.cluster.portal(running.at(-1)!));
  }

  async #countCopied(): Promise<void> {
    for (const number of this.bricks) {
      if (!(await this.cluster.isHealthy(number))) continue;
      for (const name of ["repair", "rebalance", "settle"] as const) {
        const key = `${name} ${number} ${this.cluster.pid(number)}`;
        const bytes = await this.cluster.metric(number, `endisk_${name}_bytes_total`);
        this.#copied[name] += bytes - (this.#counted.get(key) ?? 0);
        this.#counted.set(key, bytes);
      }
    }
  }

  /** Stops everything; `end` removes the disks or networks of the bricks. */
  async close(end: () => Promise<void>): Promise<void> {
    clearInterval(this.#pulse);
    for (const number of this.bricks) {
      if (this.cluster.isRunning(number)) this.cluster.signal(number, "SIGCONT");
    }
    await Promise.race([this.#load.stop(), sleep(hangMsMax, undefined, { ref: false })]);
    await this.cluster.stop();
    await end();
    await this.cluster.dispose();
  }
}

function difference<Counts extends { [name: string]: number } | CopiedBytes>(
  after: Counts,
  before: Counts,
): Counts {
  const earlier = before as Record<string, number>;
  const grown = Object.entries(after as Record<string, number>)
    .map(([name, count]) => [name, count - (earlier[name] ?? 0)] as const)
    .filter(([name, count]) => count !== 0 || name in blankCopied);
  return Object.fromEntries(grown) as Counts;
}

const blankCopied: CopiedBytes = { repair: 0, rebalance: 0, settle: 0 };
