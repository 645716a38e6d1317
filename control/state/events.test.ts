import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type EventDraft,
  emptyEventLog,
  eventsMax,
  eventsSince,
  eventText,
  eventTextMax,
  withEvents,
} from "./events.ts";

const down: EventDraft = {
  severity: "warning",
  kind: "brick_down",
  subject: "brick 2",
  text: "brick 2 is down",
};

function led(count: number, text = "led by brick 3 now"): EventDraft {
  return {
    severity: "info",
    kind: "shards_led",
    subject: "address map",
    text,
    gathered: { count, noun: "map shard" },
  };
}

function at(clusterMs: number) {
  return { clusterMs, wallMs: 1_000_000 + clusterMs };
}

test("events are numbered from 1, and can be listed after a given number", () => {
  const log = withEvents(withEvents(emptyEventLog, [down], at(5)), [down, down], at(6));
  assert.deepEqual(
    eventsSince(log, 1).map(({ sequence, clusterMs, wallMs }) => [sequence, clusterMs, wallMs]),
    [
      [2, 6, 1_000_006],
      [3, 6, 1_000_006],
    ],
  );
  assert.equal(withEvents(log, [], at(7)), log);
});

test("a full event log evicts its oldest events", () => {
  let log = emptyEventLog;
  for (let n = 0; n < eventsMax + 3; n += 1) log = withEvents(log, [down], at(n));
  assert.equal(log.records.length, eventsMax);
  assert.equal(log.records[0]!.sequence, 4);
});

test("a host that keeps moving its volume does not push the bricks' events out", () => {
  let log = withEvents(emptyEventLog, [down], at(0));
  const moved = { ...down, kind: "volume_moved" } as const;
  for (let n = 0; n < eventsMax; n += 1) log = withEvents(log, [moved], at(n));
  assert.equal(log.records[0]!.kind, "brick_down");
});

test("a project, a site or a host that floods the log pushes out only its own events", () => {
  const floods = [{ project: "lab" }, { kind: "mirror_changed" }, { kind: "unit_reset" }] as const;
  for (const flood of floods) {
    const first = withEvents(emptyEventLog, [down, { ...down, project: "shop" }], at(0));
    const log = withEvents(first, Array(eventsMax).fill({ ...down, ...flood }), at(1));
    assert.deepEqual(log.records.slice(0, 2), first.records);
  }
});

test("similar events about several shards are merged, under a new sequence number", () => {
  let log = withEvents(emptyEventLog, [led(1)], at(0));
  assert.equal(eventText(log.records[0]!), "1 map shard led by brick 3 now");
  log = withEvents(log, [down], at(10));
  for (let n = 1; n <= 16; n += 1) log = withEvents(log, [led(1)], at(10 * n));
  assert.deepEqual(
    log.records.map((record) => [record.sequence, eventText(record)]),
    [
      [2, "brick 2 is down"],
      [18, "17 map shards led by brick 3 now"],
    ],
  );
  const other = withEvents(log, [led(1, "led by brick 1 now")], at(170));
  assert.equal(other.records.length, 3);
});

test("a series of similar events is merged into one for at most ten seconds", () => {
  let log = emptyEventLog;
  for (let ms = 0; ms <= 12_000; ms += 1000) log = withEvents(log, [led(1)], at(ms));
  assert.deepEqual(
    log.records.map(({ gathered }) => gathered!.count),
    [10, 3],
  );
});

test("an event's text is truncated at the limit", () => {
  const log = withEvents(emptyEventLog, [{ ...down, text: "x".repeat(1000) }], at(1));
  assert.equal(log.records[0]!.text.length, eventTextMax);
});
