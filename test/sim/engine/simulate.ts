import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, MiB, sectorsPerGrain } from "../../../brick/sizes.ts";
import { bootstrapDefault } from "../../../control/control.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { BadLinks } from "./bad-links.ts";
import { Blackouts } from "./blackout.ts";
import { ClassChanges, mixedBricksOf } from "./class-changes.ts";
import { Client, type ClientCounts } from "./client.ts";
import { type CodeChangeCounts, CodeChanges, coldAfterMsOf, fullAfterMs } from "./code-changes.ts";
import { Convergence, type ConvergenceCounts } from "./convergence.ts";
import { Copier, type CopyArea } from "./copier.ts";
import { missingOnPin, replicasThatDiffer, shortOfCopies } from "./copies.ts";
import { type CounterCounts, Counters } from "./counters.ts";
import { type DiskCounts, DiskTrouble, damageCount } from "./disk-trouble.ts";
import { notDurable } from "./durable.ts";
import { Failover } from "./failover.ts";
import { FaultAtlas } from "./fault-atlas.ts";
import {
  type DialGroup,
  drawCrashDials,
  drawMoreDials,
  type FaultDials,
  quickened,
} from "./fault-dials.ts";
import { type FaultCounts, FaultInjector } from "./fault-plan.ts";
import { readEverything } from "./final-reads.ts";
import { ForcedQuorum } from "./forced-quorum.ts";
import { type GcReport, GcWatch } from "./gc-watch.ts";
import { Histories } from "./histories.ts";
import { ListedCopies } from "./listed-copies.ts";
import { machinesOf } from "./machines.ts";
import { fullBrickBytes, isFullRun, Occupancy, type OccupancyCounts } from "./occupancy.ts";
import { OlderCopies } from "./older-copies.ts";
import type { PartitionKind } from "./partitions.ts";
import { ReservationContest, type ReservationContestCounts } from "./reservation-contest.ts";
import { Resets } from "./resets.ts";
import {
  growsShards,
  isCompacting,
  isEncrypted,
  isNarrow,
  nextPauseMs,
  pinOf,
  rewriteOptions,
  takesSnapshots,
} from "./run-traits.ts";
import { keepDoing, patienceMs, type Scene } from "./scene.ts";
import { type ChainCounts, SnapshotChain } from "./snapshot-chain.ts";
import { type StatusCounts, StatusWatch } from "./status-watch.ts";
import { hasTenant, Tenant, type TenantCounts } from "./tenant.ts";
import { Turnover, type TurnoverCounts } from "./turnover.ts";

export interface SimulationOptions {
  readonly seed: number;
  readonly bricks: number;
  /** Simulated hours under faults. */
  readonly hours: number;
  readonly clients: number;
  /** Longest pause between a client's operations. */
  readonly pauseMsMax: number;
  /**
   * Minimum length of a GC epoch. If set, garbage collection runs constantly and is checked, and at
   * the end the volumes are deleted and their space must be freed.
   */
  readonly gcEveryMs?: number;
  /** Interval between injected corruptions of stored data. By default it is drawn from the seed. */
  readonly damageEveryMs?: number;
  /**
   * Fault groups that may be drawn besides crashes, partitions and freezes. A seed reproduces a run
   * only with the same groups.
   */
  readonly dials: readonly DialGroup[];
}

export interface SimulationReport {
  readonly hash: string;
  readonly violation: string | null;
  readonly simulatedMs: number;
  readonly counts: ClientCounts;
  readonly counters: CounterCounts;
  readonly contest: ReservationContestCounts;
  readonly copies: number;
  readonly resets: number;
  readonly failovers: number;
  /** Null if the run took no snapshots. */
  readonly snapshots: ChainCounts | null;
  /** Null if the run had no erasure codes. */
  readonly codes: CodeChangeCounts | null;
  /** Null if the run had no project. */
  readonly tenant: TenantCounts | null;
  readonly faults: FaultCounts &
    DiskCounts &
    TurnoverCounts &
    OlderCopies["counts"] &
    Blackouts["counts"] &
    BadLinks["counts"] &
    ForcedQuorum["counts"] &
    Partial<ClassChanges["counts"]> &
    OccupancyCounts;
  readonly partitions: Readonly<Record<PartitionKind, number>>;
  readonly partitionShapes: ReadonlySet<string>;
  readonly reachedTraces: readonly string[];
  readonly convergence: ConvergenceCounts;
  readonly status: StatusCounts;
  /** Number of times that a brick's process ended, for any reason. */
  readonly reboots: number;
  readonly dials: FaultDials;
  /** Chunk bytes copied because of reboots. */
  readonly copiedBytes: number;
  readonly settleBytes: number;
  readonly transferBytes: number;
  /** Grains that the bricks running at the end have compacted. */
  readonly compactedGrains: number;
  /** null if garbage collection ran at its usual pace and was not checked. */
  readonly gc: GcReport | null;
}

const workingSetSectors = 48 * sectorsPerGrain;
/** Large enough to span two shards. */
const volumeBytes = 128 * MiB;
/** The volume on which two initiators compete for a persistent reservation. */
const contestedName = "disk1";
const contestedUuid = "fedcba9876543210".repeat(2);
/** Each specialized workload has its own range of sectors. These are their first sectors. */
const counterFirst = 8192;
const contestedFirstSector = 0;
const resetFirst = 1024;
const copyAreas: readonly CopyArea[] = [
  { volumeName, firstSector: 16_384, sectors: 20 * sectorsPerGrain },
  { volumeName: contestedName, firstSector: 16_384, sectors: 20 * sectorsPerGrain },
];
const failoverSector = 9216;
const statusSector = 12_288;
const chainFirstSector = 24_000;
const counting = 3;
/** All data must be fully replicated within this time after the last fault. */
const copiesMsMax = 900_000;
/** That wait ends sooner if the same thing is missing for this long, and nothing is copied. */
const stalledMsMax = 3 * fullAfterMs;
/** Time in which a drain or the removal of a lost brick must complete. */
const endedMsMax = 600_000;

/**
 * Runs a cluster under load and random faults, then without faults. At the end the cluster must be
 * healthy and hold all acknowledged data.
 */
export async function simulate(
  options: SimulationOptions,
  onLog: ((line: string) => void) | null = null,
): Promise<SimulationReport> {
  const run = new Run(options, onLog);
  return run.report(await run.go());
}

class Run {
  readonly #options: SimulationOptions;
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  readonly #histories = new Histories();
  readonly #clients: Client[] = [];
  readonly #dials: FaultDials;
  readonly #convergence: Convergence;
  readonly #misfortune: FaultInjector;
  readonly #scene: Scene;
  readonly #counters: Counters;
  readonly #copier: Copier;
  readonly #contest: ReservationContest;
  readonly #resets: Resets;
  readonly #failover: Failover;
  readonly #chain: SnapshotChain | null;
  readonly #codes: CodeChanges | null;
  readonly #classes: ClassChanges | null;
  readonly #tenant: Tenant | null;
  readonly #turnover: Turnover;
  readonly #disks: DiskTrouble;
  readonly #olderCopies: OlderCopies;
  readonly #ofMachines: readonly [Blackouts, BadLinks];
  readonly #occupancy: Occupancy;
  readonly #quorum: ForcedQuorum;
  readonly #morePrng: Prng;
  readonly #sceneFaults: ClientCounts["faults"] = {};
  readonly #gc: GcWatch | null;
  readonly #status: StatusWatch;
  readonly #listed: ListedCopies;
  #violation: string | null = null;
  #working = true;
  #active = 0;

  constructor(options: SimulationOptions, onLog: ((line: string) => void) | null) {
    const { seed, bricks } = options;
    this.#options = options;
    this.#prng = new Prng(seed + 0.5 * 2 ** 32);
    const copies = bricks > 3 && this.#prng.chance(0.2) ? 3 : 2;
    const coldAfterMs = coldAfterMsOf(options);
    const mixed = mixedBricksOf(options);
    this.#cluster = new SimCluster({
      // Runs last only minutes, so shorten the delay before a shard's map is moved.
      timing: { transferAfterMs: 60_000 },
      seed,
      bricks,
      shardCount: 8,
      shardSpan: isNarrow(seed) ? 2 : 8,
      ...(growsShards(seed) && bootstrapDefault),
      volumeBytes,
      copies,
      encrypt: isEncrypted(seed),
      ...(isFullRun(seed, options.dials) && { capacityBytes: fullBrickBytes }),
      machines: machinesOf(options),
      ...mixed,
      rewriteOptions: {
        ...(isCompacting(seed) && rewriteOptions),
        ...(coldAfterMs !== null && { coldAfterMs }),
      },
      ...(options.gcEveryMs !== undefined && { gcEveryMs: options.gcEveryMs }),
    });
    const { world } = this.#cluster;
    if (onLog !== null) {
      world.onLog = (brick, line) =>
        onLog(`[${world.clock.nowMs.toFixed(1)}] brick ${brick}: ${line}`);
    }
    const violated = (what: string) => {
      this.#violation ??= what;
    };
    const watched = options.gcEveryMs !== undefined;
    const isHarmed = (brick: BrickNumber) => this.#isHarmed(brick);
    this.#gc = watched ? new GcWatch(this.#cluster, this.#prng.fork(), violated, isHarmed) : null;
    // A separate generator, so that newer fault settings do not change what old seeds do.
    this.#morePrng = new Prng(seed + 0.25 * 2 ** 32);
    const drawn = {
      ...drawCrashDials(this.#prng, bricks),
      ...drawMoreDials(this.#morePrng, new Set(options.dials)),
      ...(options.damageEveryMs !== undefined && { damageEveryMs: options.damageEveryMs }),
    };
    this.#dials = quickened(drawn, options.hours * 3_600_000);
    const isDisturbed = () =>
      [this.#turnover, this.#disks, this.#olderCopies, this.#misfortune].some(
        ({ isInFlight }) => isInFlight,
      );
    this.#convergence = new Convergence(this.#cluster, isDisturbed, violated);
    const faults = this.#prng.fork();
    this.#misfortune = new FaultInjector(this.#cluster, faults, this.#dials, this.#convergence);
    const scene = this.#makeScene();
    this.#scene = scene;
    const mayHaveRot = (brick: BrickNumber) => this.#disks.mayHaveRot(brick);
    this.#status = new StatusWatch(scene, new Prng(seed + 0.4375 * 2 ** 32), mayHaveRot);
    this.#listed = new ListedCopies(this.#cluster, mayHaveRot);
    this.#counters = new Counters(scene, volumeName, counterFirst);
    const source = { volumeName, sectors: workingSetSectors };
    this.#copier = new Copier(scene, this.#histories, source, copyAreas);
    this.#contest = new ReservationContest(scene, contestedName, contestedFirstSector);
    this.#resets = new Resets(scene, contestedName, resetFirst);
    this.#failover = new Failover(scene, volumeName, failoverSector);
    const cutNames = [volumeName, contestedName];
    this.#chain = takesSnapshots(seed)
      ? new SnapshotChain(scene, cutNames, chainFirstSector, volumeBytes, Number.POSITIVE_INFINITY)
      : null;
    this.#occupancy = new Occupancy(scene, () => this.#counts().faults.no_space ?? 0);
    this.#codes = coldAfterMs === null ? null : new CodeChanges(scene, isHarmed);
    this.#classes = mixed && new ClassChanges(scene, mixed);
    this.#tenant = hasTenant(options) ? new Tenant(scene) : null;
    this.#quorum = new ForcedQuorum(this.#cluster, options);
    const atlas = new FaultAtlas(this.#cluster);
    this.#turnover = new Turnover(scene, this.#dials, atlas, volumeName);
    const deps = { atlas, convergence: this.#convergence, isHarmed };
    this.#ofMachines = [new Blackouts(scene, deps), new BadLinks(scene, deps)];
    this.#olderCopies = new OlderCopies(scene, this.#dials, atlas);
    this.#disks = new DiskTrouble(scene, this.#dials, atlas, (prng, brick) =>
      this.#turnover.giveUp(prng, brick),
    );
  }

  #makeScene(): Scene {
    return {
      cluster: this.#cluster,
      working: () => this.#working && this.#violation === null,
      calm: () => this.#convergence.calm,
      violation: (what) => {
        this.#violation ??= what;
      },
      fault: ({ code }) => {
        this.#sceneFaults[code] = (this.#sceneFaults[code] ?? 0) + 1;
      },
    };
  }

  /** Runs the simulation. Returns the first violation, or null. */
  async go(): Promise<string | null> {
    const { world } = this.#cluster;
    try {
      await this.#cluster.create();
      await this.#cluster.addVolume(contestedName, contestedUuid);
      const pin = pinOf(this.#options);
      if (pin !== null) {
        await this.#cluster.submit({ type: "pinVolume", name: volumeName, brick: pin });
      }
      await this.#occupancy.prepare();
      if (this.#classes !== null) await this.#classes.prepare();
      if (this.#tenant !== null) await this.#tenant.prepare();
      this.#startScene();
      for (let at = 0; at < this.#options.clients; at += 1) this.#startClient();
      this.#gc?.begin();
      this.#status.begin(volumeName, statusSector);
      this.#misfortune.begin();
      this.#startTrouble();
      const endMs = world.clock.nowMs + this.#options.hours * 3_600_000;
      await world.runUntil(() => this.#violation !== null || world.clock.nowMs >= endMs, 2 ** 40);
      if (this.#violation !== null) return this.#violation;
      // The faults end. The cluster must now recover and hold all data.
      this.#misfortune.end();
      this.#working = false;
      await world.runUntil(() => !this.#misfortune.isInFlight);
      await this.#cluster.settled();
      await world.runUntil(() => this.#active === 0, endedMsMax);
      // With lost data, each of the following steps would wait until its time limit.
      if (this.#violation !== null) return this.#violation;
      this.#convergence.end();
      await this.#cluster.settled();
      if ((this.#codes ?? this.#tenant ?? this.#classes) !== null) this.#gc?.stopWriting();
      if (this.#codes !== null) await this.#codes.finish();
      await this.#copiesMade();
      this.#status.end();
      const unread = await readEverything(this.#cluster, this.#clients[0]!, workingSetSectors);
      this.#violation ??= unread;
      const volume = this.#cluster.volumeAt(this.#cluster.bricks[0]!)!;
      await world.complete(this.#counters.checkAll(volume), 2 * patienceMs);
      const found =
        this.#violation ??
        this.#turnover.check() ??
        replicasThatDiffer(this.#cluster) ??
        this.#checkCopied() ??
        this.#checkHistories() ??
        (this.#classes && (await this.#classes.check())) ??
        (this.#tenant && (await this.#tenant.check())) ??
        (await this.#occupancy.check()) ??
        this.#violation;
      if (found !== null) return found;
      await (this.#gc === null ? this.#quorum.run() : this.#gc.end());
      return this.#violation;
    } catch (error) {
      const found = error instanceof Error ? (error.stack ?? error.message) : error;
      return `${found}; ${this.#cluster.notWhole() ?? "all is whole"}`;
    }
  }

  #counts(): ClientCounts {
    const counts: ClientCounts = { reads: 0, writes: 0, unmaps: 0, faults: {} };
    for (const [code, count] of Object.entries(this.#sceneFaults)) {
      counts.faults[code as keyof ClientCounts["faults"]] = count;
    }
    for (const client of this.#clients) {
      counts.reads += client.counts.reads;
      counts.writes += client.counts.writes;
      counts.unmaps += client.counts.unmaps;
      for (const [code, count] of Object.entries(client.counts.faults)) {
        const name = code as keyof ClientCounts["faults"];
        counts.faults[name] = (counts.faults[name] ?? 0) + count;
      }
    }
    return counts;
  }

  report(violation: string | null): SimulationReport {
    const { world, nodes } = this.#cluster;
    let settleBytes = 0;
    let transferBytes = 0;
    let compactedGrains = 0;
    for (const { map, compactor } of nodes.values()) {
      compactedGrains += compactor.counters.grains;
      settleBytes += map.counters.settleBytes;
      transferBytes += map.counters.transferBytes;
    }
    return {
      hash: world.traceHash,
      violation,
      simulatedMs: world.clock.nowMs,
      counts: this.#counts(),
      counters: this.#counters.counts,
      contest: this.#contest.counts,
      copies: this.#copier.copies,
      resets: this.#resets.resets,
      failovers: this.#failover.failovers,
      snapshots: this.#chain?.counts ?? null,
      codes: this.#codes?.counts ?? null,
      tenant: this.#tenant?.counts ?? null,
      faults: {
        ...this.#misfortune.counts,
        ...this.#disks.counts,
        ...this.#turnover.counts,
        ...this.#olderCopies.counts,
        ...this.#ofMachines[0].counts,
        ...this.#ofMachines[1].counts,
        ...this.#occupancy.counts,
        ...this.#quorum.counts,
        ...this.#classes?.counts,
      },
      partitions: this.#misfortune.partitions.counts,
      partitionShapes: this.#misfortune.partitions.shapes,
      reachedTraces: world.traces.reached,
      convergence: this.#convergence.counts,
      status: this.#status.counts,
      reboots: world.crashes.length,
      dials: this.#dials,
      copiedBytes: this.#cluster.copiedBytes,
      settleBytes,
      transferBytes,
      compactedGrains,
      gc: this.#gc?.report() ?? null,
    };
  }

  /** Starts the initiators that do more than read and write. */
  #startScene(): void {
    const acts: ((prng: Prng) => Promise<void>)[] = [
      ...Array.from({ length: counting }, () => (prng: Prng) => this.#counters.act(prng)),
      (prng) => this.#copier.act(prng),
      (prng) => this.#contest.contend(prng, 0),
      (prng) => this.#contest.contend(prng, 1),
      (prng) => this.#contest.intrude(prng),
      (prng) => this.#resets.act(prng),
      (prng) => this.#failover.act(prng),
      ...this.#chainActs(),
    ];
    for (const act of acts) {
      const prng = this.#prng.fork();
      this.#active += 1;
      keepDoing(this.#scene, prng, 2 * this.#options.pauseMsMax, () => act(prng)).then(
        () => {
          this.#active -= 1;
        },
        (error) => {
          this.#violation ??= `an initiator threw: ${error?.stack ?? error}`;
        },
      );
    }
  }

  #chainActs(): ((prng: Prng) => Promise<void>)[] {
    const chain = this.#chain;
    if (chain === null) return [];
    const write = (prng: Prng) => chain.write(prng);
    return [write, write, write, (prng) => chain.look(prng)];
  }

  /** Starts the faults other than crashes, partitions and freezes. */
  #startTrouble(): void {
    const running = [
      ...this.#turnover.run(this.#morePrng.fork()),
      ...this.#disks.run(this.#morePrng.fork()),
      this.#olderCopies.run(this.#morePrng.fork()),
      ...this.#ofMachines.map((faults) => faults.run(this.#options, this.#clients[0]!)),
      ...this.#occupancy.run(this.#options.hours * 3_600_000),
      ...(this.#codes?.run(this.#options.hours * 3_600_000) ?? []),
      ...(this.#classes?.run(this.#options.hours * 3_600_000) ?? []),
      ...(this.#tenant?.run() ?? []),
    ];
    for (const trouble of running) {
      this.#active += 1;
      trouble.then(
        () => {
          this.#active -= 1;
        },
        (error) => {
          this.#violation ??= `trouble threw: ${error?.stack ?? error}`;
        },
      );
    }
  }

  #startClient(): void {
    const client = new Client(this.#prng.fork(), this.#histories, {
      sectors: workingSetSectors,
      pauseMsMax: this.#options.pauseMsMax,
      onAcknowledged: (firstSector, data) => {
        if (data === null) return;
        const isHarmed = (brick: BrickNumber) => this.#isHarmed(brick);
        this.#violation ??= notDurable(this.#cluster, { firstSector, data }, isHarmed);
      },
      onViolation: (what) => {
        this.#violation ??= what;
      },
    });
    this.#clients.push(client);
    this.#next(client, this.#prng.fork());
  }

  /** Starts the client's next operation at some portal, one at a time. */
  #next(client: Client, prng: Prng): void {
    const { world, nodes } = this.#cluster;
    world.after(nextPauseMs(this.#options, prng, world.clock.nowMs), () => {
      if (!this.#working || this.#violation !== null) return;
      const running = [...nodes.keys()];
      // Usually use the same portal, as an initiator does, and sometimes a random one.
      const brick = running.length === 0 ? 0 : prng.chance(0.8) ? running[0]! : prng.pick(running);
      const volume = this.#cluster.volumeAt(brick);
      if (volume === undefined) {
        this.#next(client, prng);
        return;
      }
      this.#active += 1;
      let over = false;
      const finish = () => {
        if (over) return;
        over = true;
        this.#active -= 1;
        this.#next(client, prng);
      };
      // The client gives up when the brick has died or hangs.
      const boot = world.machine(brick).bootCount;
      const watch = () => {
        if (over) return;
        const gone = !world.machine(brick).running || world.machine(brick).bootCount !== boot;
        if (gone) finish();
        else world.after(100, watch);
      };
      world.after(100, watch);
      world.after(patienceMs, finish);
      client.operate(volume).then(finish, (error) => {
        if (!over) this.#violation ??= `an operation threw: ${error?.stack ?? error}`;
        finish();
      });
    });
  }

  #isHarmed(brick: BrickNumber): boolean {
    return this.#disks.isHarmed(brick) || this.#olderCopies.harmed.has(brick);
  }

  /** Checks that all data becomes fully replicated in time. */
  async #copiesMade(): Promise<void> {
    const { world } = this.#cluster;
    const endMs = world.clock.nowMs + copiesMsMax;
    const helpMs = world.clock.nowMs + fullAfterMs;
    let last = { progress: "", atMs: 0 };
    for (;;) {
      const { machines, bricks } = this.#cluster;
      const short =
        shortOfCopies(this.#cluster) ??
        missingOnPin(this.#cluster) ??
        this.#listed.first() ??
        machines.weakness(this.#cluster.anyNode()!.control.state(), bricks);
      if (short === null) return;
      const progress = `${short} ${this.#cluster.copiedBytes} ${this.#cluster.fetchedBytes}`;
      if (progress !== last.progress) last = { progress, atMs: world.clock.nowMs };
      if (world.clock.nowMs >= Math.min(endMs, last.atMs + stalledMsMax)) {
        this.#violation ??= `too few copies at the end: ${short}`;
        return;
      }
      // The operator does what status advises. The further copies must then come.
      const isBlocked = world.clock.nowMs >= helpMs && (await this.#codes?.isRaiseBlocked());
      if (isBlocked) await this.#occupancy.makeSpace();
      await world.runFor(1000);
    }
  }

  /** Checks that temporary outages caused no chunk copies. */
  #checkCopied(): string | null {
    const { totals, everShort } = this.#cluster;
    const { lost, drained, joined } = this.#turnover.counts;
    // Skip the check: full bricks rightly copy chunks to a newly joined brick.
    if (joined > 0 && this.#occupancy.counts.full > 0) return null;
    if (lost + drained + this.#olderCopies.counts.setBacks + damageCount(this.#disks.counts) > 0)
      return null;
    if ((this.#codes?.counts.copiesChanged ?? 0) > 0 || totals.everRebuilt) return null;
    // The operator's unpin may move chunks, but gives no reason to repair any.
    const bytes = totals.bytes(totals.everRelieved ? "repaired" : "copied");
    // Writes made while too few bricks were up do have to be copied later.
    return bytes > 0 && !everShort ? `${bytes} chunk bytes were copied` : null;
  }

  #checkHistories(): string | null {
    const found = this.#histories.check();
    if (found === null) return null;
    const { sector, anomaly } = found;
    return `sector ${sector}: ${JSON.stringify(anomaly)}\n${this.#histories.describe(sector)}`;
  }
}
