import assert from "node:assert/strict";
import { test } from "node:test";
import type { UnitChange } from "../../../brick/logical-unit/unit-changes.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import {
  arrivalCommand,
  awaitsSurvivor,
  type BrickTracker,
  createTracker,
  defaultTiming,
  membershipCommands,
  recordKeepalive,
} from "../../membership/membership.ts";
import { noHealth } from "../bricks/brick-commands.ts";
import { commandTable } from "../cluster-machine.ts";
import { decodeEnvelope, encodeEnvelope } from "../commands.ts";
import { applyEnvelope, emptyMachine } from "../replicated-machine.ts";
import { deletion, facts, TestCluster, uuid } from "../testing/test-cluster.ts";
import { earlyRefusal, mayHaveLostPower } from "./unit-commands.ts";

const disk = uuid(77);
/** The identity of a leader that is not one of the cluster's bricks. */
const nobody = { brick: 99, boot: 1 };
const nexus = { initiatorPort: "iqn.2026-11.example:host,i,0x00023d000001", targetPort: 2 };

function clusterWithDisk(bricks: number): TestCluster {
  const cluster = new TestCluster(bricks);
  cluster.ok({
    type: "createVolume",
    name: "disk",
    uuid: disk,
    sizeBytes: 2 ** 30,
    copies: 1,
    degradedWrites: true,
  });
  return cluster;
}

function change(cluster: TestCluster, change: UnitChange) {
  const command = { type: "changeUnit", uuid: disk, change };
  const bytes = encodeEnvelope({ id: null, timeMs: 0, command: command as never });
  const decoded = decodeEnvelope(bytes);
  assert.ok(decoded.ok, "it passes the check of what comes from outside");
  return cluster.run(decoded.envelope.command);
}

function register(aptpl: boolean): UnitChange {
  return {
    type: "reserveOut",
    nexus,
    action: "register",
    reservation: null,
    key: "0000000000000000",
    actionKey: "00000000000000aa",
    aptpl,
    allTargetPorts: false,
    initiatorPorts: [],
    move: null,
  };
}

function registrations(cluster: TestCluster): number {
  return cluster.state.units[disk]?.reservations.registrations.length ?? 0;
}

function keepalive(number: number, boot: number) {
  const rest = { clusterId: "", sentMs: 0, usedBytes: 0, full: false, cut: false };
  return {
    ...facts(number, boot),
    ...rest,
    discarded: false,
    levels: ownLevels,
    health: noHealth,
    shards: [],
  };
}

/** A brick's keepalive reaches the leader, and the resulting commands are applied. */
function arrive(cluster: TestCluster, tracker: BrickTracker, number: number, boot: number): void {
  recordKeepalive(tracker, number, keepalive(number, boot), 0);
  const arrival = arrivalCommand(tracker, cluster.state, number, keepalive(number, boot));
  if (arrival !== null) cluster.ok(arrival);
  for (const command of membershipCommands(tracker, cluster.state, 1, 0)) cluster.ok(command);
}

test("a change to a logical unit returns its SCSI outcome; a conflict changes nothing", () => {
  const cluster = clusterWithDisk(2);
  assert.deepEqual(change(cluster, register(false)), { ok: true, value: 1, outcome: "done" });
  const { state } = cluster;
  const again = change(cluster, register(false));
  assert.deepEqual(again, { ok: true, value: 1, outcome: "reservation_conflict" });
  assert.equal(cluster.state, state);
});

test("a retried change to a logical unit gets the same answer and is applied only once", () => {
  const cluster = clusterWithDisk(2);
  const id = { brick: 1, boot: 1, sequence: 1, settled: 1 };
  const command = { type: "changeUnit", uuid: disk, change: register(false) } as const;
  const first = applyEnvelope(
    { ...emptyMachine, cluster: cluster.state },
    { id, timeMs: 0, command },
  );
  const retry = applyEnvelope(first.machine, { id, timeMs: 0, command });
  assert.deepEqual(retry.result, { ok: true, value: 1, outcome: "done" });
  assert.equal(retry.machine, first.machine);
});

test("a deleted volume refuses SCSI state changes, and its state is destroyed with it", () => {
  const cluster = clusterWithDisk(2);
  change(cluster, register(true));
  cluster.ok(deletion(disk, 1000));
  assert.equal(
    cluster.refused({ type: "changeUnit", uuid: disk, change: register(true) }),
    "unknown",
  );
  cluster.ok({ type: "destroyVolume", uuid: disk, why: "asked" });
  assert.deepEqual(cluster.state.units, {});
});

test("a change to a logical unit is validated before it is proposed to Raft", () => {
  const wrong: object[] = [
    { ...register(false), key: "AA" },
    { ...register(false), reservation: 2 },
    { ...register(false), nexus: { ...nexus, targetPort: 0 } },
    { ...register(false), nexus: { ...nexus, initiatorPort: "x".repeat(241) } },
    { type: "sanitizeProgress", progress: 65_536 },
    // Only the cluster itself may report a lost brick or a power loss.
    { type: "portLost", targetPort: 1 },
    { type: "powerLost" },
    { type: "restored" },
  ];
  for (const change of wrong) {
    const command = { type: "changeUnit", uuid: disk, change };
    const decoded = decodeEnvelope(encodeEnvelope({ id: null, timeMs: 0, command } as never));
    assert.ok(!decoded.ok && decoded.fault.code === "malformed", JSON.stringify(change));
  }
});

test("RESERVE(6) is released when its portal's brick goes down or restarts", () => {
  const cluster = clusterWithDisk(3);
  const reserved = () => cluster.state.units[disk]?.reservations.reserve6 ?? null;
  change(cluster, { type: "reserve6", nexus });
  cluster.down(3);
  assert.deepEqual(reserved(), nexus);
  cluster.down(2);
  assert.equal(reserved(), null);
  cluster.up(2);
  change(cluster, { type: "reserve6", nexus });
  assert.deepEqual(reserved(), nexus);
  cluster.announce(2, 2);
  assert.equal(reserved(), null);
});

test("the state counts how often each brick went down", () => {
  const cluster = new TestCluster(2);
  assert.equal(cluster.state.bricks[2]!.absences, 0);
  for (const expected of [1, 2]) {
    cluster.down(2);
    assert.equal(cluster.state.bricks[2]!.absences, expected);
    cluster.up(2);
  }
  cluster.announce(2, 2);
  assert.equal(cluster.state.bricks[2]!.absences, 2);
});

for (const aptpl of [false, true]) {
  test(`a cluster-wide power loss keeps registrations only with APTPL=1: APTPL=${Number(aptpl)}`, () => {
    const cluster = clusterWithDisk(3);
    change(cluster, register(aptpl));
    const tracker = createTracker(defaultTiming, 0, nobody);
    arrive(cluster, tracker, 2, 2);
    arrive(cluster, tracker, 1, 2);
    assert.equal(registrations(cluster), 1, "brick 3 may have run all along");
    const early = { type: "changeUnit", uuid: disk, change: register(aptpl) } as const;
    assert.equal(cluster.refused(early), "not_now", "nobody reserves before that is known");
    arrive(cluster, tracker, 3, 2);
    assert.equal(registrations(cluster), aptpl ? 1 : 0);
    assert.equal(mayHaveLostPower(cluster.state), false);
    const after = change(cluster, register(aptpl));
    assert.deepEqual(after.ok && after.outcome, aptpl ? "reservation_conflict" : "done");
  });
}

test("a power loss is confirmed when the lease of the last silent brick expires", () => {
  const cluster = clusterWithDisk(3);
  change(cluster, register(false));
  const tracker = createTracker(defaultTiming, 0, nobody);
  arrive(cluster, tracker, 1, 2);
  arrive(cluster, tracker, 2, 2);
  assert.equal(registrations(cluster), 1);
  cluster.down(3);
  assert.equal(registrations(cluster), 0);
});

test("restarting the only brick of a cluster is treated as a power loss", () => {
  const cluster = clusterWithDisk(1);
  change(cluster, register(false));
  arrive(cluster, createTracker(defaultTiming, 0, nobody), 1, 2);
  assert.equal(registrations(cluster), 0);
});

test("rolling restarts with leader changes keep all registrations", () => {
  const cluster = clusterWithDisk(3);
  change(cluster, register(false));
  for (let boot = 2; boot <= 4; boot += 1) {
    for (const number of [1, 2, 3]) {
      // The restarted brick is elected leader before it has heard from any other.
      const tracker = createTracker(defaultTiming, 0, nobody);
      arrive(cluster, tracker, number, boot);
      for (const other of [1, 2, 3])
        arrive(cluster, tracker, other, cluster.state.bricks[other]!.boot);
      assert.equal(registrations(cluster), 1, `brick ${number} boot ${boot}`);
      assert.equal(mayHaveLostPower(cluster.state), false);
    }
  }
});

test("if two of three bricks restart, the third one's keepalive rules out a power loss", () => {
  const cluster = clusterWithDisk(3);
  change(cluster, register(false));
  const first = createTracker(defaultTiming, 0, nobody);
  arrive(cluster, first, 1, 2);
  // A new leader takes over. It has not received brick 1's keepalive.
  const second = createTracker(defaultTiming, 0, nobody);
  arrive(cluster, second, 2, 2);
  assert.equal(mayHaveLostPower(cluster.state), true);
  arrive(cluster, second, 3, 1);
  assert.equal(mayHaveLostPower(cluster.state), false);
  arrive(cluster, second, 3, 2);
  assert.equal(registrations(cluster), 1, "a power loss was ruled out by then");
});

test("a new leader completes the detection of a power loss that its predecessor began", () => {
  const cluster = clusterWithDisk(3);
  change(cluster, register(false));
  arrive(cluster, createTracker(defaultTiming, 0, nobody), 1, 2);
  const next = createTracker(defaultTiming, 0, nobody);
  arrive(cluster, next, 1, 2);
  arrive(cluster, next, 2, 2);
  assert.equal(mayHaveLostPower(cluster.state), true);
  arrive(cluster, next, 3, 2);
  assert.equal(registrations(cluster), 0);
});

test("a leader that kept running rules out a power loss", () => {
  const cluster = clusterWithDisk(2);
  change(cluster, register(false));
  arrive(cluster, createTracker(defaultTiming, 0, { brick: 2, boot: 1 }), 1, 2);
  assert.equal(mayHaveLostPower(cluster.state), false);
  arrive(cluster, createTracker(defaultTiming, 0, { brick: 1, boot: 2 }), 2, 2);
  assert.equal(mayHaveLostPower(cluster.state), false);
  assert.equal(registrations(cluster), 1);
});

test("a new leader waits for proof against a power loss only while a brick may answer", () => {
  const { state } = new TestCluster(3);
  const self = { brick: 1, boot: 2 };
  const quietMs = defaultTiming.keepaliveEveryMs * defaultTiming.missedRounds;
  const tracker = createTracker(defaultTiming, 1000, self);
  recordKeepalive(tracker, 1, keepalive(1, 2), 1000);
  assert.equal(awaitsSurvivor(tracker, state, 1000), true);
  assert.equal(awaitsSurvivor(tracker, state, 1000 + quietMs - 1), true);
  assert.equal(awaitsSurvivor(tracker, state, 1000 + quietMs), false, "those have had their time");
  recordKeepalive(tracker, 2, keepalive(2, 2), 1001);
  assert.equal(awaitsSurvivor(tracker, state, 1001), true, "brick 3 may have run before");
  recordKeepalive(tracker, 3, keepalive(3, 2), 1002);
  assert.equal(awaitsSurvivor(tracker, state, 1002), false, "all have started anew");
  const other = createTracker(defaultTiming, 1000, self);
  recordKeepalive(other, 3, keepalive(3, 1), 1001);
  assert.equal(awaitsSurvivor(other, state, 1001), false, "brick 3 kept running");
});

test("a brick may change SCSI state only while it is up and its last start is recorded", () => {
  const cluster = clusterWithDisk(2);
  const ask = (boot: number) => {
    const command = { type: "changeUnit", uuid: disk, change: register(false) } as const;
    return earlyRefusal(cluster.state, { brick: 2, boot }, command);
  };
  assert.equal(ask(1), null);
  assert.equal(ask(2)?.code, "not_now");
  cluster.announce(2, 2);
  assert.equal(ask(2), null);
  cluster.down(2);
  assert.equal(ask(2)?.code, "not_now");
});

test("only the leader may report that a brick kept running while others restarted", () => {
  assert.ok(commandTable.ruleOutPowerLoss.isLeaderOnly);
  const cluster = new TestCluster(2);
  assert.equal(cluster.refused({ type: "ruleOutPowerLoss" }), "no_change");
});
