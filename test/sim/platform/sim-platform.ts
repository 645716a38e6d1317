import { assert } from "../../../brick/assert.ts";
import { diskProbePath } from "../../../brick/metrics/disk-probe.ts";
import { type Disk, DiskError, type Platform } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import type { TraceName } from "../../../brick/platform/traces.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import {
  BrickStopped,
  type EventOwner,
  eventKind,
  SimClock,
  SimMachineClock,
} from "./sim-clock.ts";
import { SimDiskStore } from "./sim-disk.ts";
import { SimNetwork, type SimPort } from "./sim-network.ts";
import { type SimTrace, SimTraces, type TraceMatch } from "./sim-traces.ts";

/** Records why a brick's process ended. */
export interface CrashRecord {
  brick: BrickNumber;
  boot: number;
  atMs: number;
  /** "power": cut by the simulator; "self": host.crash; "error": an uncaught error. */
  cause: "power" | "self" | "error";
  reason: unknown;
}

export interface SimPlatform extends Platform {
  /** A brick sets the boot number of its messages here once it has read its superblock. */
  readonly network: SimPort;
}

/** One run of a brick's process, from start to crash. */
class SimBoot implements EventOwner {
  readonly brick: BrickNumber;
  readonly number: number;
  alive = true;
  frozenUntilMs = 0;
  readonly #machine: SimMachine;

  constructor(machine: SimMachine, number: number) {
    this.#machine = machine;
    this.brick = machine.brick;
    this.number = number;
  }

  failed(error: unknown): void {
    if (error instanceof BrickStopped) return;
    this.#machine.end(this, "error", error);
  }
}

/** One machine. Its disk and clocks persist across boots. */
export class SimMachine {
  readonly brick: BrickNumber;
  readonly disk: SimDiskStore;
  readonly clock: SimMachineClock;
  readonly #world: SimWorld;
  readonly #prng: Prng;
  #boot: SimBoot | null = null;
  #bootCount = 0;

  constructor(world: SimWorld, brick: BrickNumber, prng: Prng) {
    this.#world = world;
    this.brick = brick;
    this.#prng = prng;
    // Odd-numbered bricks can preallocate file space and the others cannot, so both are tested.
    this.disk = new SimDiskStore(prng.fork(), { allocates: brick % 2 === 1 });
    this.clock = new SimMachineClock(world.clock, prng.between(0, 1_000_000));
  }

  get running(): boolean {
    return this.#boot !== null;
  }

  get isFrozen(): boolean {
    return this.#boot !== null && this.#boot.frozenUntilMs > this.#world.clock.nowMs;
  }

  get bootCount(): number {
    return this.#bootCount;
  }

  /** Boots the machine, which must not be running, and returns the new process's platform. */
  start(): SimPlatform {
    assert(this.#boot === null, `brick ${this.brick} is running already`);
    const boot = new SimBoot(this, (this.#bootCount += 1));
    this.#boot = boot;
    const { clock, network } = this.#world;
    clock.trace.add((eventKind.boot << 24) | this.brick);
    const guard = (change?: string) => {
      // The disk probe stores nothing, and would take the place of the steps that tests aim at.
      const isStep = change !== undefined && !change.endsWith(diskProbePath);
      if (isStep && boot.alive) this.#world.onChange?.(this.brick, change);
      if (!boot.alive) throw new BrickStopped(`brick ${this.brick} has stopped`);
    };
    const disk: Disk = this.disk.mount(clock, boot, guard);
    return {
      clock: this.clock.of(boot),
      disk,
      network: network.plug(boot, boot.number),
      prng: this.#prng.fork(),
      log: (line) => {
        if (boot.alive) this.#world.onLog?.(this.brick, line);
      },
      trace: (name, fields = {}) => {
        if (!boot.alive) return;
        this.#world.traces.add({ brick: this.brick, name, fields, atMs: clock.nowMs });
      },
      crash: (reason) => {
        if (boot.alive) this.end(boot, "self", reason);
        throw new BrickStopped(`brick ${this.brick} stopped itself`);
      },
    };
  }

  /** Cuts the power: the process's pending events never run, and unsynced data may be lost. */
  crash(): void {
    if (this.#boot !== null) this.end(this.#boot, "power", "power cut");
  }

  /** Kills the process only: the kernel keeps and later writes what the process had written. */
  kill(): void {
    if (this.#boot !== null) this.end(this.#boot, "power", "killed", { keepsCache: true });
  }

  /** Pauses the process. Events that fall due meanwhile run when it resumes. */
  freeze(durationMs: number): void {
    if (this.#boot !== null) this.#boot.frozenUntilMs = this.#world.clock.nowMs + durationMs;
  }

  end(
    boot: SimBoot,
    cause: CrashRecord["cause"],
    reason: unknown,
    options?: { keepsCache: boolean },
  ): void {
    if (!boot.alive) return;
    boot.alive = false;
    this.#boot = null;
    const { clock } = this.#world;
    clock.trace.add((eventKind.crash << 24) | this.brick);
    if (options?.keepsCache) this.#world.network.hangUp(this.brick);
    if (options?.keepsCache) this.disk.kill();
    else this.disk.crash();
    this.#world.crashed({ brick: this.brick, boot: boot.number, atMs: clock.nowMs, cause, reason });
  }
}

/** A set of simulated machines that share one seed, one clock and one network. */
export class SimWorld {
  readonly clock: SimClock;
  readonly prng: Prng;
  readonly network: SimNetwork;
  readonly crashes: CrashRecord[] = [];
  readonly traces = new SimTraces();
  /** Receives the bricks' log lines. They are discarded if this is null. */
  onLog: ((brick: BrickNumber, line: string) => void) | null = null;
  /** Called before a brick changes anything on its disk. The callback may crash the brick. */
  onChange: ((brick: BrickNumber, change: string) => void) | null = null;
  /** Called whenever a brick's process ends. */
  onCrash: ((record: CrashRecord) => void) | null = null;
  /**
   * Decides whether a crash is a bug, which fails the run. By default that is any crash that
   * neither the simulator nor a failing disk caused.
   */
  isBug: (record: CrashRecord) => boolean = ({ cause, reason }) =>
    cause !== "power" && !(reason instanceof DiskError);
  readonly #machines = new Map<BrickNumber, SimMachine>();
  readonly #machinePrng: Prng;

  /** Worlds that are given the same clock run together. */
  constructor(seed: number, clock = new SimClock()) {
    this.clock = clock;
    this.prng = new Prng(seed);
    this.#machinePrng = this.prng.fork();
    this.network = new SimNetwork(this.clock, this.prng.fork());
  }

  get traceHash(): string {
    return this.clock.trace.toString();
  }

  get machines(): readonly SimMachine[] {
    return [...this.#machines.values()];
  }

  machine(brick: BrickNumber): SimMachine {
    let machine = this.#machines.get(brick);
    if (machine === undefined) {
      machine = new SimMachine(this, brick, this.#machinePrng.fork());
      this.#machines.set(brick, machine);
    }
    return machine;
  }

  /** Boots the brick's machine and returns the new process's platform. */
  platform(brick: BrickNumber): SimPlatform {
    return this.machine(brick).start();
  }

  /** The whole cluster loses power at once. */
  crashAll(): void {
    for (const machine of this.machines) machine.crash();
  }

  /** Runs until `until` holds; fails when it does not within `limitMs` of virtual time. */
  async runUntil(until: () => boolean, limitMs = 60_000): Promise<void> {
    const end = await this.clock.run({ until, untilMs: this.clock.nowMs + limitMs });
    if (end !== "until") throw new Error(`not within ${limitMs} virtual ms (${end})`);
  }

  /** Runs until the next matching trace; fails if none comes within `limitMs` of virtual time. */
  async untilTrace(name: TraceName, match: TraceMatch = {}, limitMs = 60_000): Promise<SimTrace> {
    const found: SimTrace[] = [];
    const stop = this.traces.on(name, match, (trace) => found.push(trace));
    await this.clock.run({ until: () => found.length > 0, untilMs: this.clock.nowMs + limitMs });
    stop();
    if (found.length === 0) throw new Error(`no trace ${name} within ${limitMs} virtual ms`);
    return found[0]!;
  }

  async runFor(durationMs: number): Promise<void> {
    await this.clock.run({ untilMs: this.clock.nowMs + durationMs });
  }

  /** Runs until the promise has settled, and gives its result. */
  async complete<T>(promise: Promise<T>, limitMs = 60_000): Promise<T> {
    let settled = false;
    const mark = () => {
      settled = true;
    };
    promise.then(mark, mark);
    await this.runUntil(() => settled, limitMs);
    return promise;
  }

  /** Schedules a simulator event, such as a fault or workload step. Crashes do not cancel it. */
  after(delayMs: number, action: () => void): void {
    this.clock.schedule(delayMs, null, eventKind.control, 0, action);
  }

  crashed(record: CrashRecord): void {
    this.crashes.push(record);
    this.onCrash?.(record);
    if (this.isBug(record)) this.clock.failure ??= { error: record.reason };
  }
}
