import assert from "node:assert/strict";
import { test } from "node:test";
import { EpochDemand, type GarbageView } from "./epoch-demand.ts";
import { gcOptionsDefault } from "./gc-options.ts";

const rested: GarbageView = {
  ignoresReleases: false,
  nowMs: 0,
  gcEpoch: 7,
  marked: 7,
  maySweep: true,
  unreleasedBytes: 0,
  unsweptBytes: 0,
  capacityBytes: 64_000,
  headroomBytes: 60_000,
  isShort: false,
};

/** The GC scheduling state of a brick that has been up for a while and has swept once. */
function settled(): EpochDemand {
  const demand = new EpochDemand(gcOptionsDefault);
  assert.deepEqual(demand.update(rested), { wantedEpoch: 9, urgent: false });
  demand.noteSwept(9);
  assert.equal(demand.update({ ...rested, gcEpoch: 9, marked: 9 }), undefined);
  return demand;
}

const later = { ...rested, gcEpoch: 9, marked: 9 };

test("a brick requests GC once after it starts, and not again while idle", () => {
  const demand = settled();
  assert.equal(demand.update({ ...later, nowMs: 10 * gcOptionsDefault.idleMs }), undefined);
});

test("a brick requests GC when it has much garbage, or has had any for a long time", () => {
  const demand = settled();
  assert.equal(demand.update({ ...later, unreleasedBytes: 999 }), undefined);
  assert.deepEqual(demand.update({ ...later, unreleasedBytes: 1000 }), {
    wantedEpoch: 11,
    urgent: false,
  });
  const secondDemand = settled();
  const nowMs = gcOptionsDefault.idleMs;
  assert.equal(secondDemand.update({ ...later, unreleasedBytes: 1, nowMs: nowMs - 1 }), undefined);
  assert.equal(secondDemand.update({ ...later, unreleasedBytes: 1, nowMs })?.wantedEpoch, 11);
});

test("any amount of garbage makes GC urgent while hosts wait for space", () => {
  const demand = settled();
  assert.equal(demand.update({ ...later, isShort: true }), undefined);
  const short = { ...later, unreleasedBytes: 1, isShort: true };
  assert.deepEqual(demand.update(short), { wantedEpoch: 11, urgent: true });
});

test("a nearly full brick requests GC for less garbage, but not for every write", () => {
  const demand = settled();
  const tight = { ...later, headroomBytes: 800 };
  assert.equal(demand.update({ ...tight, unreleasedBytes: 99 }), undefined);
  assert.deepEqual(demand.update({ ...tight, unreleasedBytes: 100 }), {
    wantedEpoch: 11,
    urgent: false,
  });
});

test("expired snapshots are collected at once if space is tight, else within an hour", () => {
  const demand = settled();
  demand.noteExpiry();
  assert.equal(demand.update(later), undefined);
  assert.equal(demand.update({ ...later, headroomBytes: 15_000 })?.wantedEpoch, 11);
  const secondDemand = settled();
  secondDemand.noteExpiry();
  assert.equal(secondDemand.update({ ...later, nowMs: gcOptionsDefault.idleMs })?.wantedEpoch, 11);
});

test("a brick requests no more GC marking until it has swept, unless hosts are waiting", () => {
  const demand = settled();
  assert.equal(demand.update({ ...later, unreleasedBytes: 1000 })?.wantedEpoch, 11);
  const next = { ...later, gcEpoch: 11, marked: 11, unreleasedBytes: 9000 };
  assert.equal(demand.update(next), undefined);
  assert.equal(demand.update({ ...next, isShort: true })?.wantedEpoch, 13);
});

test("a brick with enough garbage joins a GC cycle that another brick requested", () => {
  const begun = { ...later, gcEpoch: 10, marked: 9 };
  assert.equal(settled().update({ ...begun, unreleasedBytes: 499 }), undefined);
  const demand = settled();
  assert.equal(demand.update({ ...begun, unreleasedBytes: 500 })?.wantedEpoch, 11);
  const next = { ...begun, gcEpoch: 11, marked: 10 };
  assert.equal(demand.update({ ...next, unreleasedBytes: 1500 }), undefined);
});

test("a brick joins a new GC cycle even while it is still sweeping for the last one", () => {
  const demand = settled();
  demand.update({ ...later, unreleasedBytes: 1000 });
  const begun = { ...later, gcEpoch: 12, marked: 11 };
  assert.equal(demand.update({ ...begun, unreleasedBytes: 1499 }), undefined);
  const secondDemand = settled();
  secondDemand.update({ ...later, unreleasedBytes: 1000 });
  assert.equal(secondDemand.update({ ...begun, unreleasedBytes: 1500 })?.wantedEpoch, 13);
  // The GC cycle that the brick joined needs another sweep after the current one.
  secondDemand.noteSwept(11);
  const next = { ...begun, gcEpoch: 13, marked: 12, unreleasedBytes: 2500 };
  assert.equal(secondDemand.update(next), undefined);
});

test("a brick asks again for garbage that was too young for the GC cycle that it joined", () => {
  const demand = settled();
  const garbage = { ...later, unreleasedBytes: 500, unsweptBytes: 500, isShort: true };
  assert.equal(demand.update({ ...garbage, gcEpoch: 10 })?.wantedEpoch, 11);
  const marked = { ...garbage, gcEpoch: 11, marked: 11 };
  assert.equal(demand.update(marked), undefined);
  demand.noteSwept(11);
  assert.deepEqual(demand.update(marked), { wantedEpoch: 13, urgent: true });
  demand.noteSwept(13);
  assert.equal(demand.update({ ...garbage, gcEpoch: 13, marked: 13, unsweptBytes: 0 }), undefined);
});

test("a brick sweeps once for all the GC epochs it requested, unless space is short", () => {
  const demand = settled();
  demand.update({ ...later, unreleasedBytes: 1000 });
  assert.equal(demand.isSweepDue(10, false), false);
  assert.equal(demand.isSweepDue(10, true), true);
  assert.equal(demand.isSweepDue(11, false), true);
  demand.noteSwept(11);
  // Epochs that other bricks asked for find some of this brick's garbage too.
  assert.equal(demand.isSweepDue(12, false), false);
  assert.equal(demand.isSweepDue(13, false), true);
  demand.noteRelease(13);
  assert.equal(demand.isSweepDue(14, false), false);
  demand.noteRelease(14);
  assert.equal(demand.isSweepDue(15, false), true, "whatever is asked for, a sweep comes");
});

test("a brick that was down for part of a GC epoch requests two more before it sweeps", () => {
  const demand = new EpochDemand(gcOptionsDefault);
  demand.update(rested);
  const missed = { ...rested, gcEpoch: 9, marked: 9, maySweep: false };
  assert.equal(demand.update(missed)?.wantedEpoch, 11);
});

test("deleting a volume triggers an urgent GC at once", () => {
  const demand = settled();
  demand.noteRelease(9);
  assert.deepEqual(demand.update(later), { wantedEpoch: 11, urgent: true });
});

test("the GC sweep for a deleted volume does not wait for GC epochs requested later", () => {
  const demand = settled();
  const begun = { ...later, gcEpoch: 10, marked: 9 };
  demand.update(begun);
  demand.noteRelease(10);
  assert.deepEqual(demand.update(begun), { wantedEpoch: 12, urgent: true });
  assert.equal(demand.isSweepDue(11, false), false);
  // The GC mark phase removes the deleted volume from the map, which makes its data garbage.
  const next = { ...begun, gcEpoch: 11, marked: 11, unreleasedBytes: 16_000 };
  assert.equal(demand.update(next)?.wantedEpoch, 12);
  const waited = { ...next, nowMs: gcOptionsDefault.idleMs, unreleasedBytes: 16_001 };
  assert.equal(demand.update(waited)?.wantedEpoch, 13);
  const reached = { ...waited, gcEpoch: 12, marked: 12 };
  assert.deepEqual(demand.update(reached), { wantedEpoch: 13, urgent: false });
  assert.equal(demand.isSweepDue(12, false), true);
});

test("a brick whose releases free all it knows of asks for a round once a day", () => {
  const demand = settled();
  const atHour = (hours: number) => demand.update({ ...later, nowMs: hours * 3_600_000 });
  demand.noteChanges();
  assert.deepEqual([atHour(23), atHour(24)], [undefined, { wantedEpoch: 11, urgent: false }]);
  assert.equal(settled().update({ ...later, nowMs: 48 * 3_600_000 }), undefined, "at rest");
});

test("a brick that ignores releases asks for rounds, urgently if garbage piles up", () => {
  const demand = settled();
  const withGarbage = (unreleasedBytes: number) =>
    demand.update({ ...later, ignoresReleases: true, unreleasedBytes });
  assert.deepEqual([withGarbage(0)?.urgent, withGarbage(2000)?.urgent], [false, true]);
});
