import assert from "node:assert/strict";
import { test } from "node:test";
import type { Journal, Snapshot } from "../../../api/resources/snapshot-resources.ts";
import {
  choiceOf,
  type Past,
  recoveryPointAt,
  recoveryPointBeside,
  recoveryPointNear,
} from "./recovery-points.ts";

const minuteMs = 60_000;
const start = Date.UTC(2026, 11, 24);
const timeAt = (minutes: number) => new Date(start + minutes * minuteMs).toISOString();

const snapshots = [600, 100].map(
  (minutes) => ({ id: `id${minutes}`, name: `s${minutes}`, takenAt: timeAt(minutes) }) as Snapshot,
);
const journal = { oldestAt: timeAt(500) } as Journal;
const past: Past = { snapshots, journal };

const found = (recoveryPoint: ReturnType<typeof recoveryPointNear>) =>
  recoveryPoint && [(recoveryPoint.ms - start) / minuteMs, recoveryPoint.snapshot?.name ?? null];

test("a typed time never selects a later snapshot than its own second", () => {
  const nameAt = (ms: number) => recoveryPointAt({ snapshots, journal: null }, ms)?.snapshot?.name;
  assert.equal(nameAt(start + 600 * minuteMs - 3000), "s100");
  assert.equal(nameAt(start + 600 * minuteMs - 999), "s600");
  assert.equal(recoveryPointAt(past, start + 499 * minuteMs)?.snapshot?.name, "s100");
  assert.equal(recoveryPointAt(past, start), null);
  const inJournal = recoveryPointAt(past, start + 550 * minuteMs)!;
  assert.deepEqual(choiceOf(inJournal), { at: "2026-12-24T09:10:00.999Z" });
});

test("a slider position that the journal does not cover snaps to the nearest recovery point", () => {
  assert.deepEqual(found(recoveryPointNear(past, start + 550 * minuteMs)), [550, null]);
  assert.deepEqual(found(recoveryPointNear(past, start)), [100, "s100"]);
  assert.deepEqual(found(recoveryPointNear(past, start + 450 * minuteMs)), [500, null]);
  assert.deepEqual(found(recoveryPointNear({ snapshots, journal: null }, start + 550 * minuteMs)), [
    600,
    "s600",
  ]);
  assert.equal(recoveryPointNear({ snapshots: [], journal: null }, start), null);
});

test("arrow keys step between snapshots, and by ten minutes inside the journal", () => {
  const now = start + 700 * minuteMs;
  const beside = (minutes: number, direction: -1 | 1) =>
    found(recoveryPointBeside(past, start + minutes * minuteMs, direction, now));
  assert.deepEqual(beside(100, 1), [500, null]);
  assert.deepEqual(beside(500, 1), [510, null]);
  assert.deepEqual(beside(595, 1), [600, "s600"]);
  assert.deepEqual(beside(505, -1), [500, null]);
  assert.deepEqual(beside(500, -1), [100, "s100"]);
  assert.equal(beside(100, -1), null);
  assert.equal(beside(695, 1), null);
});

test("a recovery point is sent to the API as a snapshot's id or as a journal time", () => {
  assert.deepEqual(choiceOf(recoveryPointNear(past, start)!), { snapshot: "id100" });
  assert.deepEqual(choiceOf({ ms: start, snapshot: null }), { at: "2026-12-24T00:00:00.000Z" });
});
