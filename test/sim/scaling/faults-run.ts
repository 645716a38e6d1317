import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, MiB, sectorsPerGrain } from "../../../brick/sizes.ts";
import { bootstrapDefault } from "../../../control/control.ts";
import { applyEntry, type EntryApplied } from "../../../control/state/committed-entry.ts";
import type { ReplicatedMachine } from "../../../control/state/replicated-machine.ts";
import { Client } from "../engine/client.ts";
import { replicasThatDiffer, shortOfCopies } from "../engine/copies.ts";
import { notDurable } from "../engine/durable.ts";
import { Histories } from "../engine/histories.ts";
import { keepDoing, patiently, type Scene } from "../engine/scene.ts";
import { SimCluster } from "../sim-cluster.ts";

/**
 * A large cluster under load and faults. The random faults of simulate.ts would hardly touch so
 * many bricks in the time that a run can afford, so here they follow a script.
 */

export interface FaultsPlan {
  readonly seed: number;
  readonly bricks: number;
}

export interface FaultsResult {
  readonly volumes: number;
  readonly reads: number;
  readonly writes: number;
  readonly reboots: number;
  /** Chunk bytes that were copied after the loss of a brick. */
  readonly rebuiltBytes: number;
  /** Messages a second for each brick, before the faults and while no host works. */
  readonly idleMessagesPerBrick: number;
}

const racksMax = 10;
const bricksPerVolume = 3;
const joinsAtOnce = 100;
const grainsPerVolume = 4;
const pauseMsMax = 1000;
const pollMs = 500;
const recoveryMsMax = 60_000;
const idleMs = 4000;

/** A simulated host with a volume of its own. */
interface Host {
  readonly name: string;
  readonly client: Client;
  readonly histories: Histories;
  portal: BrickNumber;
}

/** Throws if an invariant is violated. `say` gets a line for each step that has passed. */
export function runFaults(plan: FaultsPlan, say?: (line: string) => void): Promise<FaultsResult> {
  return new FaultsRun(plan, say).run();
}

/**
 * Every brick applies every Raft entry, which one processor cannot afford for hundreds of them. The
 * function is pure, so bricks that apply the same bytes to the same state share the result.
 */
function applyingOnce(): typeof applyEntry {
  const known = new WeakMap<ReplicatedMachine, { payload: Buffer; applied: EntryApplied }>();
  return (machine, payload) => {
    const earlier = known.get(machine);
    if (earlier?.payload.equals(payload)) return earlier.applied;
    const applied = applyEntry(machine, payload);
    known.set(machine, { payload: Buffer.from(payload), applied });
    return applied;
  };
}

class FaultsRun {
  readonly #count: number;
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  readonly #scene: Scene;
  readonly #say: ((line: string) => void) | undefined;
  readonly #hosts: Host[] = [];
  #isWorking = true;
  #violation: string | null = null;

  constructor({ seed, bricks }: FaultsPlan, say?: (line: string) => void) {
    const racks = Array.from({ length: bricks }, (_, at) => `rack${at % racksMax}`);
    // The checkers count machines, so each rack is also one machine.
    const layout = { bricks: 1, copies: 2, domains: racks, machines: racks };
    const sizes = { volumeBytes: 128 * MiB, capacityBytes: 256 * MiB };
    this.#cluster = new SimCluster({
      // Runs last only minutes, so shorten the delay before a shard's map is moved.
      timing: { transferAfterMs: 60_000 },
      seed,
      ...bootstrapDefault,
      ...layout,
      ...sizes,
      applyEntry: applyingOnce(),
    });
    this.#count = bricks;
    this.#prng = new Prng(seed + 2 ** 31);
    this.#say = say;
    this.#scene = {
      cluster: this.#cluster,
      working: () => this.#isWorking,
      calm: () => false,
      violation: (what) => {
        this.#violation ??= what;
      },
      fault: () => {},
    };
  }

  async run(): Promise<FaultsResult> {
    const cluster = this.#cluster;
    const { world } = cluster;
    await this.#step(`${this.#count} bricks have joined`, () => this.#join());
    await this.#step("the volumes are served", () => this.#makeVolumes());
    const idleMessagesPerBrick = await this.#countIdleMessages();
    const working = Promise.all(this.#hosts.map((host) => this.#work(host)));
    await this.#step("hosts work", () => world.runFor(3000));
    await this.#rebootInTurn();
    if (cluster.copiedBytes > 0) throw new Error(`reboots copied ${cluster.copiedBytes} bytes`);
    await this.#step("a brick was lost, and is rebuilt", () => this.#loseBrick());
    this.#isWorking = false;
    await world.complete(working, recoveryMsMax);
    await this.#step("all volumes read as they were written", () => this.#checkData());
    const sum = (kind: "reads" | "writes") =>
      this.#hosts.reduce((total, { client }) => total + client.counts[kind], 0);
    return {
      volumes: this.#hosts.length,
      reads: sum("reads"),
      writes: sum("writes"),
      reboots: world.crashes.length - cluster.gone.size,
      rebuiltBytes: cluster.copiedBytes,
      idleMessagesPerBrick,
    };
  }

  /** After each step, the cluster must become whole, with all copies in different racks. */
  async #step(done: string, act: () => Promise<void>): Promise<void> {
    const cluster = this.#cluster;
    await act();
    await this.#untilNone(() => cluster.notWhole() ?? shortOfCopies(cluster));
    this.#say?.(`${Math.round(cluster.world.clock.nowMs / 1000)} s: ${done}`);
  }

  /** Polls, because asking after each event would cost more than the events. */
  async #untilNone(lack: () => string | null): Promise<void> {
    for (let waitedMs = 0; ; waitedMs += pollMs) {
      await this.#cluster.world.runFor(pollMs);
      if (this.#violation !== null) throw new Error(this.#violation);
      const found = lack();
      if (found === null) return;
      if (waitedMs >= recoveryMsMax) throw new Error(`after ${waitedMs} ms: ${found}`);
    }
  }

  async #join(): Promise<void> {
    const cluster = this.#cluster;
    await cluster.createBricks();
    while (cluster.bricks.length < this.#count) {
      await cluster.joinMany(Math.min(joinsAtOnce, this.#count - cluster.bricks.length));
    }
    await this.#untilNone(() => (cluster.areVotesSettled() ? null : "Raft lacks members"));
  }

  async #makeVolumes(): Promise<void> {
    const cluster = this.#cluster;
    for (let portal = 1; portal <= this.#count; portal += bricksPerVolume) {
      const name = `disk${this.#hosts.length}`;
      await cluster.addVolume(name, portal.toString(16).padStart(32, "0"));
      const histories = new Histories();
      const client = new Client(this.#prng.fork(), histories, {
        sectors: grainsPerVolume * sectorsPerGrain,
        pauseMsMax,
        onAcknowledged: (firstSector, data) => {
          this.#violation ??= data && notDurable(cluster, { firstSector, data }, () => false);
        },
        onViolation: this.#scene.violation,
      });
      this.#hosts.push({ name, client, histories, portal });
    }
    await cluster.world.runFor(pollMs);
    await this.#readAll();
  }

  async #countIdleMessages(): Promise<number> {
    const { world } = this.#cluster;
    await world.runFor(2 * idleMs);
    const { sent } = world.network.stats;
    await world.runFor(idleMs);
    return ((world.network.stats.sent - sent) * 1000) / idleMs / this.#count;
  }

  /** A host keeps its portal while that runs, and sometimes uses another path. */
  #work(host: Host): Promise<void> {
    const cluster = this.#cluster;
    const prng = this.#prng.fork();
    return keepDoing(this.#scene, prng, pauseMsMax, async () => {
      const brick = prng.chance(0.9) ? host.portal : prng.pick(cluster.bricks);
      const volume = cluster.volumeAt(brick, host.name);
      if (volume !== undefined) await patiently(this.#scene, brick, host.client.operate(volume));
      else if (brick === host.portal) host.portal = prng.pick(cluster.bricks);
    });
  }

  async #rebootInTurn(): Promise<void> {
    const cluster = this.#cluster;
    const { bricks, machines } = cluster;
    const someGateway = () => cluster.volumeHolder(this.#prng.pick(this.#hosts).name)!;
    await this.#step("some gateways crashed, and restarted at once", async () => {
      const gateways = new Set([someGateway(), someGateway(), someGateway()]);
      for (const brick of gateways) cluster.world.machine(brick).kill();
      await this.#startAfter(200);
    });
    await this.#step("the leader's rack lost power", async () => {
      const leader = cluster.anyNode()!.control.leader();
      for (const brick of machines.beside(leader, bricks)) cluster.crash(brick);
      await this.#startAfter(10_000);
    });
    await this.#step("all bricks lost power", async () => {
      cluster.world.crashAll();
      await this.#startAfter(1000);
    });
  }

  /** Starts the stopped bricks, and waits until they are back and every host has been served. */
  async #startAfter(downMs: number): Promise<void> {
    const cluster = this.#cluster;
    await cluster.world.runFor(downMs);
    for (const brick of cluster.bricks) cluster.start(brick);
    const isLeased = (brick: BrickNumber) => cluster.nodes.get(brick)?.control.isStateKnown();
    await this.#untilNone(() => (cluster.bricks.every(isLeased) ? null : "a brick has no lease"));
    const served = ({ client: { counts } }: Host) => counts.reads + counts.writes + counts.unmaps;
    const before = this.#hosts.map(served);
    await this.#untilNone(() => {
      const waiting = this.#hosts.find((host, at) => served(host) === before[at]);
      return waiting === undefined ? null : `${waiting.name} is not served`;
    });
  }

  async #loseBrick(): Promise<void> {
    const cluster = this.#cluster;
    const number = cluster.volumeHolder(this.#prng.pick(this.#hosts).name)!;
    const statusOf = () => cluster.anyNode()!.control.state().bricks[number]!.status;
    cluster.dismiss(number);
    await this.#untilNone(() => (statusOf() === "down" ? null : `brick ${number} is not down`));
    await cluster.submit({ type: "removeBrick", number, drained: false, force: true });
  }

  async #readAll(): Promise<void> {
    const cluster = this.#cluster;
    const reads = this.#hosts.map(async ({ name, client, portal }) => {
      const volume = cluster.volumeAt(cluster.gone.has(portal) ? cluster.bricks[0]! : portal, name);
      const isRead = await client.read(volume!, 0, grainsPerVolume * sectorsPerGrain);
      if (!isRead) this.#violation ??= `${name} cannot be read`;
    });
    await cluster.world.complete(Promise.all(reads));
  }

  async #checkData(): Promise<void> {
    const cluster = this.#cluster;
    await this.#readAll();
    const state = cluster.anyNode()!.control.state();
    this.#violation ??=
      replicasThatDiffer(cluster) ?? cluster.machines.weakness(state, cluster.bricks);
    for (const { name, histories } of this.#hosts) {
      const found = histories.check();
      if (found === null) continue;
      this.#violation ??= `${name}: ${JSON.stringify(found)}\n${histories.describe(found.sector)}`;
    }
  }
}
