import type { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { type StopStep, stopSteps } from "../../../control/node/planned-stop.ts";
import type { LinkDials } from "../platform/sim-network.ts";
import type { SimCluster } from "../sim-cluster.ts";
import type { Convergence } from "./convergence.ts";
import { type FaultDials, never } from "./fault-dials.ts";
import { Partitions } from "./partitions.ts";
import { isBursting } from "./run-traits.ts";

type Calm = Pick<Convergence, "calm" | "healed">;

export interface FaultCounts {
  crashes: number;
  /** The number of crashes that hit several bricks of one machine at once. */
  machineCrashes: number;
  powerCuts: number;
  /** The number of network partitions, of all kinds. */
  partitions: number;
  clogs: number;
  /** Power cuts that left peers with half-open connections. */
  halfOpen: number;
  freezes: number;
  wallJumps: number;
  stops: number;
  suspicions: number;
  sickDisks: number;
}

const superviseEveryMs = 1_000;
/** Within this time both sides notice a dead connection and replace it. */
const halfOpenMsMax = 8_000;
/** How often a postponed fault checks whether it may start. */
const calmMs = 500;
/** The chance that a fault of one brick also hits the other bricks of its machine. */
const machineShare = 0.7;
const wallSkewMsMax = 30 * 24 * 3_600_000;

/** Injects faults until it is stopped, then repairs everything. */
export class FaultInjector {
  readonly partitions: Partitions;
  readonly #counts = {
    crashes: 0,
    machineCrashes: 0,
    powerCuts: 0,
    clogs: 0,
    halfOpen: 0,
    freezes: 0,
    wallJumps: 0,
    stops: 0,
    suspicions: 0,
    sickDisks: 0,
  };
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  readonly #dials: FaultDials;
  readonly #convergence: Calm;
  readonly #stopping = new Set<BrickNumber>();
  #sickUntilMs = 0;
  #stopped = false;

  constructor(cluster: SimCluster, prng: Prng, dials: FaultDials, convergence: Calm) {
    this.#cluster = cluster;
    this.#prng = prng;
    this.#dials = dials;
    this.#convergence = convergence;
    this.partitions = new Partitions(cluster, prng.fork(), dials.partitionMsMax, () => {
      convergence.healed(prng.chance(dials.calmChance));
    });
  }

  get counts(): FaultCounts {
    const partitions = Object.values(this.partitions.counts).reduce((sum, count) => sum + count);
    return { ...this.#counts, partitions };
  }

  begin(): void {
    const dials = this.#dials;
    const { lossChance, duplicateChance, reorderChance } = dials;
    this.#setLinks({ lossChance, duplicateChance, reorderChance });
    if (dials.driftShare > 0) this.#driftClocks();
    // On every other brick, most look-ups wait for the disk. The rest have slow flushes.
    const coldParity = isBursting(this.#cluster.options.seed) ? 0 : 1;
    for (const brick of this.#cluster.bricks) {
      const disk = this.#cluster.world.machine(brick).disk.dials;
      if (brick % 2 === coldParity) disk.kvColdChance = 0.75;
      else disk.syncMs = [1, 2];
    }
    this.#again(dials.crashEveryMs, () => this.#crashOne());
    this.#again(dials.powerCutEveryMs, () => this.#cutPower());
    this.#again(dials.partitionEveryMs, () => this.partitions.part());
    this.#again(dials.freezeEveryMs, () => this.#freeze());
    this.#again(dials.bridgeEveryMs, () => this.partitions.bridge());
    this.#again(dials.clogEveryMs, () => this.#clog());
    this.#again(dials.wallJumpEveryMs, () => this.#jumpWall());
    this.#again(dials.stopEveryMs, () => this.#stop());
    this.#again(dials.suspicionEveryMs, () => this.#suspect());
    this.#again(dials.sickDiskEveryMs, () => this.#sicken());
  }

  /** Ends all faults: the network heals and every brick is started. */
  end(): void {
    this.#stopped = true;
    const { network } = this.#cluster.world;
    this.partitions.end();
    network.heal();
    // Also reset half-open connections, which would keep losing messages for some seconds.
    network.setEvery({ lossChance: 0, duplicateChance: 0, reorderChance: 0, halfOpen: false });
    this.#supervise();
  }

  /** Restarts stopped bricks, as a supervisor does. */
  #supervise(): void {
    for (const brick of this.#cluster.bricks) this.#cluster.start(brick);
    this.#cluster.world.after(superviseEveryMs, () => this.#supervise());
  }

  /** Sets the fault parameters of the network links between all present and future bricks. */
  #setLinks(dials: Partial<LinkDials>): void {
    const { network } = this.#cluster.world;
    network.setAll(this.#cluster.bricks, dials);
    Object.assign(network.defaults, dials);
  }

  /** Gives each brick's clock a random drift of up to `driftShare`. */
  #driftClocks(): void {
    for (const brick of this.#cluster.bricks) {
      const rate = 1 + this.#dials.driftShare * (2 * this.#prng.unit() - 1);
      this.#cluster.world.machine(brick).clock.setRate(rate);
    }
  }

  #again(everyMs: number, action: () => void): void {
    if (everyMs === never) return;
    const delayMs = everyMs * (0.2 + 1.6 * this.#prng.unit());
    this.#cluster.world.after(delayMs, () => this.#whenAllowed(everyMs, action));
  }

  #whenAllowed(everyMs: number, action: () => void): void {
    if (this.#stopped) return;
    if (this.#convergence.calm) {
      this.#cluster.world.after(calmMs, () => this.#whenAllowed(everyMs, action));
      return;
    }
    action();
    this.#again(everyMs, action);
  }

  /** The running bricks, or none if no further machine may be away. */
  #possibleVictims(): BrickNumber[] {
    const { bricks, starting, machines } = this.#cluster;
    const away = machines.count(bricks.filter((brick) => !starting.has(brick)));
    return away < this.#dials.awayMax ? bricks.filter((brick) => starting.has(brick)) : [];
  }

  /** Stops a brick, its machine or the whole cluster in good order. */
  #stop(): void {
    const [cluster, prng] = [this.#cluster, this.#prng];
    const running = this.#possibleVictims().filter(
      (brick) => cluster.nodes.has(brick) && !this.#stopping.has(brick),
    );
    if (running.length === 0) return;
    this.#counts.stops += 1;
    for (const brick of prng.chance(0.1) ? running : this.#hitWith(prng.pick(running), running)) {
      const step = prng.pick(Object.keys(stopSteps) as StopStep[]);
      cluster.beginStop(brick, prng.chance(0.5) ? { step, afterMs: 5 * prng.unit() } : undefined);
      this.#stopping.add(brick);
      this.#restartOnceStopped(brick, cluster.node(brick));
    }
  }

  #restartOnceStopped(brick: BrickNumber, node: BrickNode): void {
    if (this.#cluster.node(brick) === node) {
      this.#cluster.world.after(100, () => this.#restartOnceStopped(brick, node));
      return;
    }
    this.#stopping.delete(brick);
    this.#restartLater(brick);
  }

  #suspect(): void {
    const leader = this.#cluster.anyNode()?.control.leader() ?? 0;
    const brick = this.#prng.pick(this.#cluster.bricks);
    if (leader === 0 || leader === brick) return;
    this.#counts.suspicions += 1;
    this.#cluster.suspect(brick, leader, this.#prng.between(300, 2500));
  }

  #sicken(): void {
    const [cluster, prng] = [this.#cluster, this.#prng];
    if (this.#sickUntilMs > cluster.world.clock.nowMs) return;
    this.#counts.sickDisks += 1;
    const forMs = prng.between(2000, 20_000);
    this.#sickUntilMs = cluster.world.clock.nowMs + forMs;
    cluster.sicken(prng.pick(cluster.bricks), prng.pick([250, Infinity]), forMs);
  }

  /** Whether a stop or a disk's sickness has yet to end. `end` cannot undo those. */
  get isInFlight(): boolean {
    return this.#stopping.size > 0 || this.#sickUntilMs > this.#cluster.world.clock.nowMs;
  }

  #crashOne(): void {
    const cluster = this.#cluster;
    const running = this.#possibleVictims();
    if (running.length === 0) return;
    const brick = this.#prng.pick(running);
    this.#counts.crashes += 1;
    const { killShare } = this.#dials;
    const isKill = killShare > 0 && this.#prng.chance(killShare);
    const hit = this.#hitWith(brick, running);
    if (hit.length > 1) this.#counts.machineCrashes += 1;
    for (const victim of hit) {
      if (isKill) cluster.world.machine(victim).kill();
      else this.#crash(victim);
      this.#restartLater(victim);
    }
  }

  /** Returns the bricks that a fault hits: this one, or all running bricks of its machine. */
  #hitWith(brick: BrickNumber, running: readonly BrickNumber[]): BrickNumber[] {
    const beside = this.#cluster.machines.beside(brick, running);
    return beside.length > 1 && this.#prng.chance(machineShare) ? beside : [brick];
  }

  #cutPower(): void {
    const cluster = this.#cluster;
    this.#counts.powerCuts += 1;
    const running = cluster.bricks.filter((brick) => cluster.starting.has(brick));
    for (const brick of running) {
      this.#crash(brick);
      this.#restartLater(brick);
    }
  }

  /** Cuts the power: peers are not told that their connections are gone. */
  #crash(brick: BrickNumber): void {
    const { network } = this.#cluster.world;
    this.#cluster.crash(brick);
    const { halfOpenChance } = this.#dials;
    const peers = this.#cluster.bricks.filter((peer) => peer !== brick);
    const unaware = peers.filter(() => halfOpenChance > 0 && this.#prng.chance(halfOpenChance));
    if (unaware.length === 0) return;
    this.#counts.halfOpen += 1;
    for (const peer of unaware) {
      network.set(peer, brick, { halfOpen: true });
      const delayMs = this.#prng.between(100, halfOpenMsMax);
      this.#cluster.world.after(delayMs, () => network.set(peer, brick, { halfOpen: false }));
    }
  }

  #restartLater(brick: BrickNumber): void {
    const delayMs = this.#prng.between(10, this.#dials.restartMsMax);
    this.#cluster.world.after(delayMs, () => this.#cluster.start(brick));
  }

  #freeze(): void {
    const running = [...this.#cluster.nodes.keys()];
    if (running.length === 0) return;
    this.#counts.freezes += 1;
    const brick = this.#prng.pick(running);
    const forMs = this.#prng.between(50, this.#dials.freezeMsMax);
    for (const victim of this.#hitWith(brick, running))
      this.#cluster.world.machine(victim).freeze(forMs);
  }

  #clog(): void {
    const { network } = this.#cluster.world;
    const bricks = [...this.#cluster.bricks];
    const [from, to] = [this.#prng.pick(bricks), this.#prng.pick(bricks)];
    if (from === to) return;
    this.#counts.clogs += 1;
    network.set(from, to, { clogged: true });
    const delayMs = this.#prng.between(50, this.#dials.clogMsMax);
    this.#cluster.world.after(delayMs, () => network.set(from, to, { clogged: false }));
  }

  #jumpWall(): void {
    this.#counts.wallJumps += 1;
    const machine = this.#cluster.world.machine(this.#prng.pick([...this.#cluster.bricks]));
    machine.clock.wallSkewMs = this.#prng.between(-wallSkewMsMax, wallSkewMsMax);
  }
}
