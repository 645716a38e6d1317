import assert from "node:assert/strict";
import { after, describe, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type MachineFailure, machineFailures } from "../failures/machine-failures.ts";
import { numbers, ThreeMachines, volumes, witnessNumber } from "../failures/three-machines-io.ts";
import { succeeds } from "../harness/wait-io.ts";

/**
 * One machine fails in each way of the table, while two hosts write through surviving portals. The
 * victim serves one of their volumes, and leads the control plane unless a witness does.
 */

/** This deadline is a promise of docs/failures.md. */
const pauseMsMax = 15_000;
/** Longer than a pause may be, so that hosts cannot pass by waiting for the failure's end. */
const failureMs = 20_000;
/** Hosts go on for this long after the return. Repair yields to them, and ends afterwards. */
const returnMs = 5000;
const namedMsMax = 60_000;
const seed = Number(process.env.SEED ?? 1);

for (const hasWitness of [false, true]) {
  describe(hasWitness ? "two machines and a witness" : "three machines", () => {
    let machines: ThreeMachines | null = null;
    const discard = async () => {
      await machines?.dispose();
      machines = null;
    };
    after(discard);
    for (const failure of machineFailures.filter((it) => hasWitness || !it.hitsWitness)) {
      test(failure.what, async (t) => {
        try {
          if (machines === null) {
            machines = await ThreeMachines.make(hasWitness, seed);
            await machines.start();
          }
          await goThrough(machines, failure, t);
        } catch (error) {
          // The runner prints errors only after the last row, which takes many minutes.
          for (const line of [...(machines?.cluster.lines.slice(-150) ?? []), String(error)]) {
            t.diagnostic(line);
          }
          await discard();
          throw error;
        }
        if (failure.isFinal) await discard();
      });
    }
  });
}

async function goThrough(machines: ThreeMachines, failure: MachineFailure, t: TestContext) {
  const { cluster, hosts } = machines;
  await untilWell(machines);
  const { victim, survivors, portals } = await assignRoles(machines, failure);
  const pauses = new Pauses(machines, failure);
  const repairedBefore = await repairedBytes(machines);
  await pauses.startHosts();

  let lostConnections = 0;
  const withoutHosts = async (act: () => Promise<void>) => {
    const before = sum(hosts.map(({ report }) => report.disconnects));
    pauses.take();
    await act();
    await Promise.all(hosts.map((host) => host.stop()));
    lostConnections = sum(hosts.map(({ report }) => report.disconnects)) - before;
    pauses.restartHosts();
  };
  const disconnects = () => sum(hosts.map(({ report }) => report.disconnects)) - lostConnections;
  const disconnectsBefore = disconnects();
  const strike = { machines, victim, survivors, withoutHosts };
  await failure.strike(strike);
  await Promise.all([sleep(failureMs), untilNamed(machines, failure)]);
  await pauses.stopHosts();
  assert.equal(disconnects(), disconnectsBefore, "a surviving portal has dropped its host");
  for (const [at, host] of hosts.entries()) await host.verify(portals[at]!);
  const atFailureMs = pauses.longestMs;

  if (!failure.isFinal) {
    await pauses.startHosts();
    await machines.network.heal();
    await failure.end?.(strike);
    if (!cluster.isRunning(victim)) cluster.restartBrick(victim);
    await untilBack(machines, victim);
    await sleep(returnMs);
    await pauses.stopHosts();
    await untilWell(machines);
  }
  t.diagnostic(`brick ${victim}: paused ${atFailureMs} ms, ${pauses.longestMs} with the return`);
  for (const { report } of hosts) {
    assert.deepEqual([report.violations, report.refusals], [[], {}]);
  }
  assert.ok(pauses.longestMs <= pauseMsMax, `a host has paused for ${pauses.longestMs} ms`);
  // With a witness, writes have one copy during the failure, and get the second afterwards.
  if (failure.losesData || machines.hasWitness) return;
  for (const [pid, bytes] of await repairedBytes(machines)) {
    assert.equal(bytes, repairedBefore.get(pid) ?? 0, "user data were copied");
  }
}

/** The volume "near" is served by its host's portal, and "far" by the victim. */
async function assignRoles({ cluster, dataBricks, hosts }: ThreeMachines, failure: MachineFailure) {
  const leader = (await cluster.status()).bricks.find((brick) => brick.leader)!.number;
  const withData = dataBricks.includes(leader) ? leader : dataBricks[0]!;
  const victim = failure.hitsWitness ? witnessNumber : withData;
  const survivors = numbers.filter((number) => number !== victim);
  const serving = dataBricks.filter((number) => number !== victim);
  const portals = [serving[0]!, serving.at(-1)!].map((number) => cluster.portal(number));
  for (const [at, gateway] of [serving[0]!, withData].entries()) {
    await cluster.waitFor("a move", () => cluster.moveGateway(volumes[at]!, gateway));
    hosts[at]!.usePortals([portals[at]!], { drop: true });
  }
  cluster.askedBricks = survivors;
  return { victim, survivors, portals };
}

/** Starts and stops the hosts, and keeps their longest pause in between. */
class Pauses {
  longestMs = 0;
  readonly #hosts: ThreeMachines["hosts"];
  readonly #progressMsMax: number;

  constructor({ hosts }: ThreeMachines, { problem }: MachineFailure) {
    this.#hosts = hosts;
    // Writes go at the pace of a slow disk whose copy they need: about five commands a second.
    this.#progressMsMax = problem === "disk_slow" ? 3 * failureMs : failureMs;
  }

  take(): void {
    const pausesMs = this.#hosts.map((host) => Math.round(host.takePauseMs()));
    this.longestMs = Math.max(this.longestMs, ...pausesMs);
  }

  restartHosts(): void {
    for (const host of this.#hosts) {
      host.start();
      host.takePauseMs();
    }
  }

  async startHosts(): Promise<void> {
    this.restartHosts();
    await this.#progress();
  }

  async stopHosts(): Promise<void> {
    await this.#progress();
    await Promise.all(this.#hosts.map((host) => host.stop()));
    this.take();
  }

  async #progress(): Promise<void> {
    const moved = await Promise.all(
      this.#hosts.map((host) => host.progress(100, this.#progressMsMax)),
    );
    assert.ok(moved.every(Boolean), JSON.stringify(this.#hosts.map(({ report }) => report)));
  }
}

async function untilNamed({ cluster }: ThreeMachines, { problem }: MachineFailure) {
  const seen = new Set<string>();
  const look = async () => {
    for (const { code, effects } of (await cluster.status()).health.problems) {
      for (const found of [code, ...effects.map((effect) => effect.code)]) seen.add(found);
    }
  };
  const isNamed = async () => (await succeeds(look())) && seen.has(problem);
  await cluster.waitFor(problem, isNamed, { limitMs: namedMsMax, found: () => `but ${[...seen]}` });
}

async function untilBack({ cluster }: ThreeMachines, victim: number): Promise<void> {
  const isBack = async () => {
    const { bricks, shards } = await cluster.status();
    const { status, condition } = bricks.find(({ number }) => number === victim)!;
    return status === "up" && condition === undefined && shards.healthy === shards.total;
  };
  await cluster.waitFor(`brick ${victim} back`, () => isBack().catch(() => false));
}

async function untilWell({ cluster }: ThreeMachines): Promise<void> {
  let problems = "";
  const isWell = async () => {
    const { health, shards } = await cluster.status();
    problems = JSON.stringify(health.problems);
    return health.state === "ok" && shards.healthy === shards.total;
  };
  await cluster.waitFor("health OK", () => isWell().catch(() => false), { found: () => problems });
}

/** By process, because a brick's counters begin anew at its start. */
async function repairedBytes({ cluster }: ThreeMachines): Promise<Map<number, number>> {
  const bytesOf = async (number: number) =>
    [cluster.pid(number), await cluster.metric(number, "endisk_repair_bytes_total")] as const;
  return new Map(await Promise.all(numbers.map(bytesOf)));
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
