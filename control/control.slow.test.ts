import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../brick/platform/prng.ts";
import { type Command, decodeEnvelope } from "./state/commands.ts";
import { deletion, uuid } from "./state/testing/test-cluster.ts";
import { addressesOf, ControlCluster } from "./testing/control-cluster.ts";

test("the first brick creates a cluster, and is up with a lease within a second", async () => {
  const cluster = new ControlCluster(1);
  await cluster.start(1);
  await cluster.world.runUntil(() => cluster.isUp(1) && cluster.holdsLease(1), 900);
  assert.equal(cluster.leads(1), 8);
});

test("when three bricks have joined, all vote and each leads some shards", async () => {
  const cluster = new ControlCluster(2);
  await cluster.three();
  await cluster.world.runUntil(
    () => [1, 2, 3].every((number) => cluster.leads(number) >= 2),
    20_000,
  );
  await cluster.world.runFor(500);
  const { bricks } = cluster.state();
  assert.deepEqual(
    [1, 2, 3].map((number) => bricks[number]!.voter),
    [true, true, true],
  );
  assert.equal(cluster.holdsLease(2), true);
});

test("a killed brick's shards fail over within three seconds, and it can rejoin", async () => {
  const cluster = new ControlCluster(3);
  await cluster.three();
  await cluster.world.runUntil(() => cluster.leads(3) > 0, 20_000);
  cluster.crash(3);
  await cluster.world.runUntil(() => !cluster.isUp(3) && cluster.leads(3) === 0, 3000);
  await cluster.start(3);
  await cluster.world.runUntil(() => cluster.isUp(3) && cluster.isWhole(2), 5000);
  assert.equal(cluster.state().bricks[3]!.boot, 2);
});

test("when the Raft leader is killed, the next one grants leases and new views", async () => {
  const cluster = new ControlCluster(4);
  await cluster.three();
  const old = cluster.oracle.leader;
  cluster.crash(old);
  const led = () => cluster.oracle.leader !== 0 && !cluster.isUp(old) && cluster.leads(old) === 0;
  await cluster.world.runUntil(led, 4000);
  const rest = [1, 2, 3].filter((number) => number !== old);
  await cluster.world.runUntil(() => rest.every((number) => cluster.holdsLease(number)), 2000);
});

test("a brick survives a command that arrives while it opens its Raft log", async () => {
  const cluster = new ControlCluster(1);
  await cluster.three();
  const id = "early-token";
  const receivers: number[] = [];
  cluster.world.network.filter = (_from, to, { body }) => {
    if (Buffer.concat(body).includes(id)) receivers.push(to);
    return true;
  };
  cluster.crash(1);
  cluster.whileRaftOpens = async () => {
    // Brick 3 has not noticed that the leader has restarted.
    cluster.oracle.leader = 1;
    const command: Command = { type: "addJoinToken", id, hash: "a".repeat(64), lifeMs: 60_000 };
    assert.equal((await cluster.bricks.get(3)!.control.submit(command)).ok, true);
  };
  await cluster.start(1);
  assert.equal(receivers[0], 1, "the command went to the starting brick first");
  await cluster.world.runUntil(() => cluster.isUp(1) && cluster.holdsLease(1));
});

test("a partitioned leader's lease expires before it is marked down", async () => {
  const cluster = new ControlCluster(5);
  await cluster.three();
  const old = cluster.oracle.leader;
  const { control } = cluster.bricks.get(old)!;
  cluster.isolate(old);
  const { clock } = cluster.world.machine(old);
  await cluster.world.runFor(2100);
  assert.equal(control.leaseValid(clock.nowMs()), false);
  assert.equal(cluster.bricks.get(old)!.leaseUntilMs <= clock.nowMs(), true);
  await cluster.world.runUntil(() => cluster.oracle.leader !== old && !cluster.isUp(old), 3000);
  assert.equal(control.leaseValid(clock.nowMs()), false);
  cluster.heal();
  await cluster.world.runUntil(() => cluster.isUp(old) && cluster.holdsLease(old), 2000);
});

test("no brick holds a lease while the committed state marks it down", async () => {
  const cluster = new ControlCluster(6);
  await cluster.three();
  for (let round = 0; round < 6; round += 1) {
    const victim = 1 + (round % 3);
    cluster.isolate(victim);
    for (let step = 0; step < 60; step += 1) {
      await cluster.world.runFor(50);
      for (const number of [1, 2, 3]) {
        const down = cluster.state().bricks[number]!.status === "down";
        assert.ok(!(down && cluster.holdsLease(number)), `brick ${number} is down with a lease`);
      }
    }
    cluster.heal();
    await cluster.world.runUntil(() => [1, 2, 3].every((number) => cluster.isUp(number)), 5000);
  }
});

test("a command from any brick is applied once, even during a leader change", async () => {
  const cluster = new ControlCluster(7);
  await cluster.three();
  const create = (name: string, number: number) =>
    cluster.bricks.get(number)!.control.submit({
      type: "createVolume",
      name,
      uuid: uuid(number),
      sizeBytes: 2 ** 30,
      copies: 2,
      degradedWrites: true,
    });
  assert.deepEqual(await cluster.world.complete(create("a", 3)), { ok: true, value: 1 });
  const old = cluster.oracle.leader;
  const other = [1, 2, 3].find((number) => number !== old)!;
  cluster.isolate(old);
  const result = await cluster.world.complete(create("b", other));
  assert.equal(result.ok, true, JSON.stringify(result));
  cluster.heal();
  await cluster.world.runFor(1000);
  assert.deepEqual(Object.keys(cluster.state().volumes), ["a", "b"]);
  assert.equal(cluster.state().branchNext, 3);
  const forged = cluster.bricks
    .get(other)!
    .control.submit({ type: "brickDown", number: 1, boot: 1 });
  const refused = await cluster.world.complete(forged);
  assert.equal(!refused.ok && refused.fault.code, "leader_only");
});

test("a command with an invalid value is refused, naming the field, and not committed", async () => {
  const cluster = new ControlCluster(11);
  await cluster.three();
  const { log } = cluster.oracle;
  const volume = { type: "createVolume", uuid: uuid(1), copies: 2, degradedWrites: true } as const;
  const wrong: readonly [Command, RegExp][] = [
    [{ ...volume, name: "big", sizeBytes: 2 ** 53 }, /sizeBytes 9007199254740992 must be at most /],
    [
      { type: "drainBrick", number: 0, drain: true },
      /number 0 is wrong: bricks are numbered from 1/,
    ],
  ];
  for (const number of [1, 2, 3]) {
    for (const [command, reason] of wrong) {
      const asked = cluster.bricks.get(number)!.control.submit(command);
      const result = await cluster.world.complete(asked);
      assert.equal(!result.ok && result.fault.code, "bad_value");
      assert.match(!result.ok ? result.fault.message : "", reason);
    }
  }
  assert.ok(log.every((entry) => decodeEnvelope(entry).ok));
  assert.deepEqual(cluster.world.crashes, []);
});

test("a brick's announcement is validated before the leader commits it", async () => {
  const cluster = new ControlCluster(12);
  await cluster.three();
  cluster.crash(3);
  const lines: string[] = [];
  cluster.world.onLog = (brick, line) => lines.push(`${brick}: ${line}`);
  await cluster.start(3, false, { ...addressesOf(3), peer: "10.0.0.3:99999" });
  const reason =
    /^3: refused by the leader: announceBrick: peerAddress "10.0.0.3:99999" is not an address/;
  await cluster.world.runUntil(() => lines.some((line) => reason.test(line)), 10_000);
  assert.ok(cluster.oracle.log.every((entry) => decodeEnvelope(entry).ok));
  cluster.crash(3);
  await cluster.start(3);
  await cluster.world.runUntil(() => cluster.isUp(3), 10_000);
});

test("after a power cut that tore every log, shards are recovered by merging logs", async () => {
  const cluster = new ControlCluster(8);
  await cluster.three();
  for (const number of [1, 2, 3]) cluster.crash(number);
  cluster.oracle.leader = 0;
  await cluster.world.runFor(1000);
  for (const number of [1, 2, 3]) await cluster.start(number, true);
  const back = () => [1, 2, 3].every((number) => cluster.state().bricks[number]?.boot === 2);
  await cluster.world.runUntil(() => cluster.oracle.leader !== 0 && back(), 3000);
  await cluster.world.runUntil(() => cluster.isWhole(2), 10_000);
  const assembled = [1, 2, 3].map((number) => cluster.bricks.get(number)!.map.assembled);
  assert.equal(assembled[0]! + assembled[1]! + assembled[2]!, 8);
  for (const shard of cluster.state().shards) {
    assert.equal(cluster.state().bricks[shard.primary]!.boot, shard.primaryBoot);
  }
});

test("the leader destroys deleted volumes once their retention has expired", async () => {
  const cluster = new ControlCluster(10);
  await cluster.three();
  const submit = (command: Command) =>
    cluster.world.complete(cluster.bricks.get(3)!.control.submit(command));
  const sizes = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true };
  for (const [at, name] of ["kept", "deleted"].entries()) {
    await submit({ type: "createVolume", name, uuid: uuid(at + 1), ...sizes });
  }
  // Keep the volume so long that its retention is the only timer left to advance cluster time.
  const keepMs = 200_000;
  assert.equal((await submit(deletion(uuid(2), keepMs))).ok, true);
  await cluster.world.runFor(keepMs / 2);
  assert.deepEqual(Object.keys(cluster.state().deleted!), [uuid(2)]);
  await cluster.world.runUntil(() => cluster.state().deleted![uuid(2)] === undefined, keepMs);
  assert.deepEqual(Object.keys(cluster.state().volumes), ["kept"]);
});

test("when space runs out, deleted volumes are purged one by one, even across failover", async () => {
  const cluster = new ControlCluster(11);
  await cluster.three();
  const submit = (command: Command) =>
    cluster.world.complete(cluster.bricks.get(3)!.control.submit(command));
  const sizes = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true };
  for (const at of [1, 2, 3]) {
    await submit({ type: "createVolume", name: `disk${at}`, uuid: uuid(at), ...sizes });
    await submit(deletion(uuid(at), 86_400_000));
  }
  cluster.full = true;
  const kept = () => Object.keys(cluster.state().deleted).length;
  await cluster.world.runUntil(() => kept() < 3, 5000);
  await cluster.world.runFor(5000);
  cluster.crash(cluster.oracle.leader);
  await cluster.world.runFor(10_000);
  assert.notEqual(cluster.oracle.leader, 0);
  assert.equal(kept(), 2);
});

test("refresh returns once the brick has every change committed before the call", async () => {
  const cluster = new ControlCluster(9);
  await cluster.three();
  const { control } = cluster.bricks.get(1)!;
  const minted = control.submit({
    type: "addJoinToken",
    id: "x",
    hash: "a".repeat(64),
    lifeMs: 1000,
  });
  await cluster.world.complete(minted);
  const other = cluster.bricks.get(3)!.control;
  assert.equal(await cluster.world.complete(other.refresh()), true);
  assert.ok(other.state().joinTokens.x !== undefined);
});

/** Injects one random fault, then runs for a while and checks that each shard has one primary. */
async function injectFault(cluster: ControlCluster, prng: Prng): Promise<void> {
  const number = prng.between(1, 3);
  const kind = prng.pick(["crash", "isolate", "freeze", "none"]);
  const running = cluster.bricks.has(number);
  if (kind === "crash" && running) cluster.crash(number);
  else if (!running) await cluster.start(number, prng.chance(0.3));
  else if (kind === "isolate") cluster.isolate(number);
  else if (kind === "freeze") cluster.world.machine(number).freeze(prng.between(100, 6000));
  for (let step = prng.between(1, 150); step > 0; step -= 1) {
    await cluster.world.runFor(prng.between(1, 40));
    cluster.assertOnePrimary();
  }
  if (prng.chance(0.5)) cluster.heal();
}

for (const seed of [21, 22, 23]) {
  test(`a shard never has two primaries under faults, and all recover (seed ${seed})`, async () => {
    const cluster = new ControlCluster(seed);
    await cluster.three();
    const prng = new Prng(seed);
    for (let round = 0; round < 30; round += 1) await injectFault(cluster, prng);
    cluster.heal();
    for (const number of [1, 2, 3]) {
      if (!cluster.bricks.has(number)) await cluster.start(number);
    }
    const healed = () => [1, 2, 3].every((number) => cluster.isUp(number)) && cluster.isWhole(2);
    await cluster.world.runUntil(healed, 30_000);
  });
}
