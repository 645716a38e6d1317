import assert from "node:assert/strict";
import { test } from "node:test";
import type { ChapRecord } from "../../brick/cluster/records/initiator-records.ts";
import type { UnitChange } from "../../brick/logical-unit/unit-changes.ts";
import { noHealth } from "./bricks/brick-commands.ts";
import type { Command, CommandOf, Envelope } from "./commands.ts";
import { decodeEnvelope, encodeEnvelope } from "./commands.ts";
import { type EventRecord, eventsSince, eventText } from "./events.ts";
import {
  applyEnvelope,
  decodeSnapshot,
  emptyMachine,
  encodeSnapshot,
} from "./replicated-machine.ts";
import { said } from "./testing/said.ts";
import { announcement, deletion, facts, TestCluster, uuid } from "./testing/test-cluster.ts";

function down(number: number, cluster: TestCluster): Command {
  return { type: "brickDown", number, boot: cluster.state.bricks[number]!.boot };
}

function viewOf(shard: number, more: Partial<CommandOf<"changeView">>): Command {
  return {
    type: "changeView",
    shard,
    expect: 1,
    primary: 1,
    members: [1],
    candidates: [],
    transfer: false,
    completed: [],
    released: false,
    recovery: false,
    ...more,
  };
}

/** Three bricks. Every shard is fully replicated on bricks 1 and 2, with 1 as its primary. */
function wholeCluster(): TestCluster {
  const cluster = new TestCluster(3, 4);
  for (let shard = 0; shard < 4; shard += 1) {
    cluster.ok(viewOf(shard, { candidates: [2] }));
    cluster.ok(viewOf(shard, { expect: 2, members: [1, 2], completed: [2] }));
  }
  return cluster;
}

const volume: CommandOf<"createVolume"> = {
  type: "createVolume",
  name: "disk0",
  uuid: uuid(50),
  sizeBytes: 2 ** 40,
  copies: 2,
  degradedWrites: true,
};

test("each step of a brick's life is logged, from joining to removal", () => {
  const cluster = new TestCluster(2);
  const token = { type: "addJoinToken", id: "t", hash: "a".repeat(64), lifeMs: 1000 } as const;
  assert.deepEqual(said(cluster, token), [
    "token_made/info: a join token was created for one brick",
  ]);
  const join = {
    type: "joinBrick",
    tokenId: "t",
    tokenHash: token.hash,
    ...facts(3, 0),
    spare: false,
  } as const;
  assert.deepEqual(said(cluster, join), [
    "brick_joined/info: brick 3 joined from 10.0.0.3:1, with 1GiB",
  ]);
  assert.deepEqual(said(cluster, announcement(3, 1)), ["brick_up/info: brick 3 is up"]);
  assert.deepEqual(said(cluster, down(3, cluster)), [
    "brick_down/warning: brick 3 is down: it does not respond, and its lease has expired",
  ]);
  cluster.ok({ type: "advanceTime", toMs: 125_000 });
  assert.deepEqual(said(cluster, announcement(3, 2)), [
    "brick_returned/info: brick 3 is back, 2 min after it went down",
  ]);
  assert.deepEqual(said(cluster, announcement(3, 3)), [
    "brick_restarted/info: brick 3 has restarted (boot 3)",
  ]);
  assert.deepEqual(said(cluster, { type: "drainBrick", number: 3, drain: true }), [
    "brick_draining/info: brick 3 is being drained",
  ]);
  assert.deepEqual(said(cluster, { type: "dataMoved", number: 3 }), [
    "brick_drained/info: brick 3 is drained: it can be removed",
  ]);
  assert.deepEqual(said(cluster, { type: "drainBrick", number: 3, drain: false }), [
    "drain_ended/info: brick 3 is no longer being drained",
  ]);
  cluster.down(3);
  cluster.ok({ type: "advanceTime", toMs: 125_000 + 26 * 3_600_000 });
  assert.deepEqual(said(cluster, { type: "brickFailed", number: 3 }), [
    "brick_failed/critical: brick 3 counts as lost, 1 d 2 h after it went down: its copies are being rebuilt on other bricks",
  ]);
  const remove = { type: "removeBrick", number: 3, drained: true, force: true } as const;
  assert.deepEqual(said(cluster, remove), ["brick_removed/info: brick 3 was removed"]);
  assert.deepEqual(said(cluster, { type: "dataMoved", number: 3 }), [
    "copies_restored/info: all copies that brick 3 had are on other bricks again",
  ]);
});

test("a brick's truncated log and a change of Raft voters are logged as events", () => {
  const cluster = new TestCluster(2);
  const [restarted, cut] = said(cluster, announcement(2, 2, { cut: true }));
  assert.match(restarted!, /^brick_restarted/);
  assert.match(cut!, /^log_damaged\/warning: brick 2 lost the end of its log/);
  assert.deepEqual(said(cluster, { type: "setVoter", number: 2, voter: true }), [
    "voter_changed/info: brick 2 is now a voter of the control plane",
  ]);
});

test("a cold start is logged once, when the last brick has restarted", () => {
  const cluster = new TestCluster(2);
  const first = said(cluster, announcement(1, 2, { hasSurvivor: false }));
  assert.deepEqual(first, ["brick_restarted/info: brick 1 has restarted (boot 2)"]);
  const last = said(cluster, announcement(2, 2, { hasSurvivor: false }));
  assert.deepEqual(last.slice(1), [
    "cold_start/info: all bricks were off at once: the cluster has restarted",
  ]);
});

test("a restart of the only brick is logged as a cold start", () => {
  const lines = said(new TestCluster(1), announcement(1, 2, { hasSurvivor: false }));
  assert.match(lines[1]!, /^cold_start/);
});

test("restarts are not logged as a cold start if another brick kept running", () => {
  const cluster = new TestCluster(3);
  said(cluster, announcement(1, 2, { hasSurvivor: false }));
  assert.deepEqual(said(cluster, { type: "ruleOutPowerLoss" }), []);
  assert.equal(said(cluster, announcement(2, 2, { hasSurvivor: true })).length, 1);
});

test("crossing a space threshold is logged with hysteresis, and a full brick is logged", () => {
  const cluster = new TestCluster(1);
  const space = (share: number, full: boolean): Command => {
    const usedBytes = Math.floor(share * 2 ** 30);
    return {
      type: "brickSpace",
      number: 1,
      capacityBytes: 2 ** 30,
      usedBytes,
      full,
      health: noHealth,
    };
  };
  assert.deepEqual(said(cluster, space(0.79, false)), []);
  assert.deepEqual(said(cluster, space(0.85, false)), [
    "space_threshold/warning: brick 1 is 80 % full",
  ]);
  for (const share of [0.79, 0.81, 0.72, 0.85]) {
    assert.deepEqual(said(cluster, space(share, false)), [], "it swings around the threshold");
  }
  assert.deepEqual(said(cluster, space(0.99, true)), [
    "space_threshold/warning: brick 1 is 90 % full",
    "brick_full/critical: brick 1 is full: it takes no new data",
  ]);
  assert.deepEqual(said(cluster, space(0.5, false)), [
    "space_threshold/info: brick 1 is less than 80 % full again",
    "space_threshold/info: brick 1 is less than 90 % full again",
    "brick_has_space/info: brick 1 has free space again",
  ]);
});

test("two hosts with the same initiator name cause a warning", () => {
  const addresses = { oldAddress: "10.0.0.8", newAddress: "10.0.0.9" };
  const initiator = "iqn.2026-11.example:host";
  const [event] = said(new TestCluster(1), { type: "noteSharedName", initiator, ...addresses });
  assert.match(
    event!,
    /^initiator_name_shared\/warning: .*:host logged in from 10.0.0.9, .* 10.0.0.8/,
  );
});

test("missing keys are logged when their number rises, and when all are back", () => {
  const cluster = new TestCluster(1);
  const health = (keysLacking: number): Command => ({
    type: "brickSpace",
    number: 1,
    capacityBytes: 2 ** 30,
    usedBytes: 0,
    full: false,
    health: { ...noHealth, keysLacking },
  });
  assert.deepEqual(said(cluster, health(1)), [
    "key_missing/warning: brick 1 lacks the keys of 1 encrypted volume: it requests them from the other bricks, which serve in its place",
  ]);
  assert.equal(cluster.refused(health(1)), "no_change");
  assert.match(said(cluster, health(3))[0]!, /lacks the keys of 3 encrypted volumes/);
  assert.deepEqual(said(cluster, health(2)), []);
  assert.deepEqual(said(cluster, health(0)), [
    "key_found/info: brick 1 has the keys of all encrypted volumes again",
  ]);
});

test("a cryptographic erase logs when the old key is retired, and when it is destroyed", () => {
  const cluster = new TestCluster(1);
  const check = "12".repeat(16);
  const reserve: Command = { type: "reserveKeyDomain", uuid: volume.uuid, check };
  cluster.ok(reserve);
  cluster.ok({ ...volume, keyDomain: 1 });
  cluster.ok(reserve);
  const nexus = { initiatorPort: "iqn.2026-11.example:host,i,0x000000000001", targetPort: 1 };
  const unit = (change: UnitChange): Command => ({ type: "changeUnit", uuid: volume.uuid, change });
  const start = {
    type: "sanitizeStart",
    nexus,
    allowUnrestrictedExit: true,
    method: "block",
  } as const;
  said(cluster, unit({ ...start, method: "crypto" }));
  assert.deepEqual(said(cluster, { type: "rekeyVolume", uuid: volume.uuid, keyDomain: 2 }), [
    "key_retired/warning: volume disk0 has a new key: its old one is destroyed, and what was written with it is lost permanently",
  ]);
  assert.deepEqual(said(cluster, unit({ type: "sanitizeProgress", progress: 9 })), []);
  assert.deepEqual(said(cluster, unit({ type: "sanitizeEnd", ok: true })), [
    "sanitize_ended/info: volume disk0 is sanitized",
    "key_destroyed/info: no brick of the cluster has the old key of volume disk0 any more",
  ]);
  said(cluster, unit(start));
  assert.equal(said(cluster, unit({ type: "sanitizeEnd", ok: true })).length, 1, "another kind");
});

test("corrupt chunks and the progress of repair are logged", () => {
  const cluster = new TestCluster(1);
  const health = (corruptChunks: number, repairPending: number): Command => ({
    type: "brickSpace",
    number: 1,
    capacityBytes: 2 ** 30,
    usedBytes: 0,
    full: false,
    health: { ...noHealth, corruptChunks, repairPending },
  });
  assert.deepEqual(said(cluster, health(2, 0)), [
    "damage_found/critical: brick 1 found 2 damaged chunks: they are read from other bricks",
  ]);
  assert.equal(cluster.refused(health(2, 0)), "no_change");
  assert.match(said(cluster, health(2, 40))[0]!, /^repair_begun\/info: .* scanning 40 map shards/);
  assert.match(said(cluster, health(2, 1))[0]!, /^repair_progress\/info: .* 1 map shard left/);
  assert.match(said(cluster, health(2, 0))[0]!, /^repair_done\/info/);
  // A restart resets the brick's counters.
  cluster.announce(1, 2);
  assert.match(said(cluster, health(1, 0))[0]!, /found 1 damaged chunk:/);
});

test("a lost brick logs one event per kind, not one per affected map shard", () => {
  const cluster = wholeCluster();
  assert.deepEqual(said(cluster, down(1, cluster)).slice(1), [
    "shards_degraded/warning: 4 map shards with fewer complete replicas up than wanted",
  ]);
  const step = { expect: 3, primary: 2, members: [2], candidates: [3] };
  assert.deepEqual(said(cluster, viewOf(0, step)), [
    "shards_led/info: 1 map shard led by brick 2 now, because brick 1 is down",
  ]);
  const complete = { expect: 4, primary: 2, members: [2, 3], completed: [3] };
  assert.deepEqual(said(cluster, viewOf(0, complete)), [
    "shards_healthy/info: 1 map shard with enough complete replicas again",
  ]);
  assert.deepEqual(said(cluster, down(2, cluster)).slice(1), [
    "shards_degraded/warning: 1 map shard with fewer complete replicas up than wanted",
    "shards_unavailable/critical: 3 map shards unavailable, because bricks 1, 2 are down",
  ]);
  assert.deepEqual(said(cluster, announcement(1, 2)).slice(1), [
    "shards_available/info: 3 map shards available again",
  ]);
});

test("the recovery of a shard from its earlier views is logged", () => {
  const cluster = wholeCluster();
  cluster.down(1);
  cluster.ok(viewOf(0, { expect: 3, primary: 2, members: [2], candidates: [3] }));
  cluster.down(2);
  cluster.announce(1, 2);
  const recovery = { expect: 4, primary: 3, members: [3], recovery: true };
  assert.deepEqual(said(cluster, viewOf(0, recovery)), [
    "shards_led/info: 1 map shard led by brick 3 now, because brick 2 is down",
    "shards_recovered/info: 1 map shard recovered by merging the remaining replicas",
  ]);
});

test("a damaged map replica is logged, and so is the view that replaces it", () => {
  const cluster = wholeCluster();
  const damaged = { type: "markDamaged", shard: 0, view: 3, brick: 2 } as const;
  assert.match(said(cluster, damaged).at(-1)!, /^replica_damaged\/warning: 1 map shard found/);
  const healed = said(cluster, viewOf(0, { expect: 3, members: [1], candidates: [2] }));
  assert.match(healed[0]!, /^replica_healed\/info: 1 map shard of brick 2 no longer damaged/);
});

test("each step of a volume's life is logged, from creation to destruction", () => {
  const cluster = new TestCluster(2);
  assert.deepEqual(said(cluster, volume), [
    "volume_created/info: volume disk0 created: 1TiB in 2 copies",
  ]);
  const resize = {
    type: "resizeVolume",
    name: "disk0",
    sizeBytes: 2 ** 41,
    shrink: false,
  } as const;
  assert.deepEqual(said(cluster, resize), [
    "volume_resized/info: volume disk0 resized from 1TiB to 2TiB",
  ]);
  assert.deepEqual(said(cluster, { type: "protectVolume", name: "disk0", copies: 3 }), [
    "volume_protected/info: volume disk0 keeps its data on 3 bricks instead of 2",
  ]);
  assert.deepEqual(said(cluster, { type: "copiesMade", uuid: uuid(50), copies: 3 }), [
    "copies_made/info: all data of volume disk0 is on 3 bricks now",
  ]);
  assert.deepEqual(said(cluster, { type: "protectVolume", name: "disk0", compress: true }), [
    "volume_protected/info: volume disk0 keeps its cold data in 3 copies, compressed (before: 3 copies)",
  ]);
  const attach = (brick: number, by: number, expectEpoch: number): Command => ({
    type: "attach",
    uuid: uuid(50),
    brick,
    boot: 1,
    expectEpoch,
    by: { brick: by, boot: 1 },
  });
  assert.deepEqual(said(cluster, attach(1, 1, 0)), [
    "volume_attached/info: volume disk0 is served by brick 1 now",
  ]);
  assert.deepEqual(said(cluster, attach(2, 1, 1)), [
    "volume_moved/info: volume disk0 is served by brick 2 now, instead of brick 1",
  ]);
  assert.deepEqual(said(cluster, { type: "detach", uuid: uuid(50), epoch: 2 }), [
    "volume_detached/info: volume disk0 is no longer served by brick 2",
  ]);
  assert.deepEqual(said(cluster, deletion(uuid(50), 3_600_000)), [
    "volume_deleted/info: volume disk0 deleted; it can be restored for 1 h",
  ]);
  assert.deepEqual(said(cluster, { type: "restoreVolume", uuid: uuid(50), name: "old" }), [
    "volume_restored/info: deleted volume disk0 is restored as old",
  ]);
  assert.deepEqual(said(cluster, deletion(uuid(50))), [
    "volume_deleted/info: volume old deleted and destroyed",
  ]);
});

test("changes of access are logged without secrets", () => {
  const cluster = new TestCluster(2);
  cluster.ok(volume);
  const initiator = "iqn.2026-11.example:host";
  const chap: ChapRecord = {
    user: "user-of-host",
    secret: { sealed: "5ea1ed".repeat(10), fingerprint: "f".repeat(32) },
    weakest: "sha256",
    mutual: null,
  };
  const steps: Command[] = [
    { type: "setInitiator", name: initiator, chap },
    { type: "setInitiator", name: initiator, chap: null, replace: true },
    { type: "allowVolume", name: "disk0", initiator, lun: 3 },
    { type: "openVolume", name: "disk0", open: true },
    { type: "openVolume", name: "disk0", open: false },
    { type: "denyVolume", name: "disk0", initiator },
    { type: "allowLoopback", name: "disk0" },
    { type: "removeInitiator", name: initiator },
    { type: "setDiscoveryChap", chap },
    { type: "setDiscoveryChap", chap: null },
  ];
  const lines = steps.flatMap((command) => said(cluster, command));
  assert.deepEqual(lines, [
    `access_changed/info: host ${initiator} added, with CHAP`,
    `access_changed/info: host ${initiator} replaced, without CHAP`,
    `access_changed/info: volume disk0 allowed to ${initiator} as LUN 3`,
    "access_changed/info: volume disk0 is open to all hosts, without authentication",
    "access_changed/info: volume disk0 is no longer open to all hosts",
    `access_changed/info: volume disk0 denied to ${initiator}`,
    "access_changed/info: volume disk0 is open at loopback portals",
    `access_changed/info: host ${initiator} removed`,
    "access_changed/info: discovery has new credentials of its own",
    "access_changed/info: discovery has no credentials of its own",
  ]);
  assert.doesNotMatch(lines.join(), /5ea1ed|ffff|user-of-host/);
});

test("preemption, reset and sanitize are logged, but a registration is not", () => {
  const cluster = new TestCluster(2);
  cluster.ok(volume);
  const nexus = { initiatorPort: "iqn.2026-11.example:host,i,0x00023d000001", targetPort: 1 };
  const unit = (change: UnitChange): Command => ({ type: "changeUnit", uuid: uuid(50), change });
  const out = {
    type: "reserveOut",
    nexus,
    reservation: null,
    key: "0".repeat(16),
    actionKey: "0".repeat(15).concat("1"),
    aptpl: false,
    allTargetPorts: false,
    initiatorPorts: [],
    move: null,
  } as const;
  assert.deepEqual(said(cluster, unit({ ...out, action: "register" })), []);
  const key = out.actionKey;
  assert.deepEqual(said(cluster, unit({ ...out, key, action: "preempt", reservation: 1 })), [
    "reservations_preempted/info: reservations of volume disk0 preempted by iqn.2026-11.example:host",
  ]);
  assert.deepEqual(said(cluster, unit({ type: "reset", nexus })), [
    "unit_reset/info: volume disk0 reset by iqn.2026-11.example:host",
  ]);
  const start: UnitChange = {
    type: "sanitizeStart",
    nexus,
    allowUnrestrictedExit: true,
    method: "block",
  };
  assert.deepEqual(said(cluster, unit(start)), [
    "sanitize_begun/warning: volume disk0 is being sanitized",
  ]);
  assert.deepEqual(said(cluster, unit({ type: "sanitizeProgress", progress: 9 })), []);
  assert.deepEqual(said(cluster, unit({ type: "sanitizeEnd", ok: false })), [
    "sanitize_ended/critical: sanitizing volume disk0 failed",
  ]);
  said(cluster, unit(start));
  assert.deepEqual(said(cluster, unit({ type: "sanitizeEnd", ok: true })), [
    "sanitize_ended/info: volume disk0 is sanitized",
  ]);
});

test("the event log is part of the replicated state, and survives Raft snapshots", () => {
  const init = {
    type: "initCluster",
    clusterId: uuid(9),
    shardCount: 4,
    shardSpan: 1,
    level: 1,
    ...facts(1, 1),
  } as const;
  const steps: Envelope[] = [
    { id: null, timeMs: 0, wallMs: 5000, leader: 1, command: init },
    { id: null, timeMs: 7, wallMs: 5007, leader: 1, command: volume },
    { id: null, timeMs: 9, wallMs: 5009, leader: 2, command: { type: "advanceTime", toMs: 9 } },
    { id: null, timeMs: 10, command: deletion(uuid(50)) },
  ];
  let machine = emptyMachine;
  for (const step of steps) {
    const decoded = decodeEnvelope(encodeEnvelope(step));
    assert.ok(decoded.ok);
    ({ machine } = applyEnvelope(machine, decoded.envelope));
    const restored = decodeSnapshot(encodeSnapshot(machine));
    assert.ok(restored.ok);
    machine = restored.machine;
  }
  assert.deepEqual(
    machine.events.records.map(({ sequence, kind, wallMs }: EventRecord) => [
      sequence,
      kind,
      wallMs,
    ]),
    [
      [1, "leader_elected", 5000],
      [2, "cluster_begun", 5000],
      [3, "brick_joined", 5000],
      [4, "volume_created", 5007],
      [5, "leader_elected", 5009],
      [6, "volume_deleted", 0],
    ],
  );
});

test("events of kinds that only a newer build knows are kept and shown unchanged", () => {
  const init = {
    type: "initCluster",
    clusterId: uuid(9),
    shardCount: 4,
    shardSpan: 1,
    level: 1,
    ...facts(1, 1),
  } as const;
  const begun = applyEnvelope(emptyMachine, { id: null, timeMs: 0, wallMs: 1, command: init });
  const { next, records } = begun.machine.events;
  const gathered = { count: 3, noun: "comet", sinceMs: 0 };
  const stamp = { clusterMs: 0, wallMs: 2, text: "seen from brick 1" };
  const newer = {
    ...{ sequence: next, ...stamp, severity: "fatal", kind: "comet_seen", subject: "sky" },
    ...{ gathered, tail: "long" },
  } as unknown as EventRecord;
  const events = { next: next + 1, records: [...records, newer] };
  const restored = decodeSnapshot(encodeSnapshot({ ...begun.machine, events }));
  assert.ok(restored.ok);
  const command = { ...volume, name: "disk2", uuid: uuid(52) };
  const { machine } = applyEnvelope(restored.machine, { id: null, timeMs: 3, wallMs: 3, command });
  const told = eventsSince(machine.events, next - 1);
  assert.deepEqual(
    told.map(({ sequence, kind }) => [sequence, kind]),
    [
      [next, "comet_seen"],
      [next + 1, "volume_created"],
    ],
  );
  assert.deepEqual(told[0], newer);
  assert.equal(eventText(told[0]!), "3 comets seen from brick 1");
});

test("a retried command does not log its event twice", () => {
  const init = {
    type: "initCluster",
    clusterId: uuid(9),
    shardCount: 4,
    shardSpan: 1,
    level: 1,
    ...facts(1, 1),
  } as const;
  const id = { brick: 1, boot: 1, sequence: 1, settled: 1 };
  const envelope: Envelope = { id, timeMs: 0, wallMs: 1, leader: 1, command: init };
  const once = applyEnvelope(emptyMachine, envelope).machine;
  assert.deepEqual(applyEnvelope(once, envelope).machine.events, once.events);
});

test("a disk that gets sick or well is logged, and a lost connection is not", () => {
  const cluster = wholeCluster();
  const judge = (impairment: CommandOf<"setImpairment">["impairment"], number = 3) =>
    said(cluster, { type: "setImpairment", number, boot: 1, impairment }).join();
  assert.equal(judge("disconnected") + judge(null), "");
  assert.match(judge("slow"), /^disk_slow\/warning: the disk of brick 3 .*: writes bypass it$/);
  assert.equal(judge(null), "disk_recovered/info: the disk of brick 3 is well again");
  assert.match(judge("hung"), /^disk_hung\/warning/);
  assert.match(judge("slow", 2), /writes need its copy/);
  assert.match(said(cluster, down(3, cluster)).join(), /brick 3 is down: its disk hangs$/);
  assert.doesNotMatch(said(cluster, announcement(3, 2)).join(), /well again/);
});

test("a planned stop is logged as such, and is no warning", () => {
  const cluster = wholeCluster();
  cluster.ok({ type: "beginStop", number: 3, boot: 1 });
  assert.deepEqual(said(cluster, { type: "endStop", number: 3, boot: 1 }), [
    "brick_down/info: brick 3 was stopped",
  ]);
});
