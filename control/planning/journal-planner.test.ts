import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeRecoveryPoints, type RecoveryPoint } from "../../brick/cluster/recovery-points.ts";
import { green, red, SnapshotScene } from "../state/testing/snapshot-scene.ts";
import { isTrimDue, recoveryPointsDue } from "./journal-planner.ts";

const second = 1000;
const hour = 3_600 * second;
const day = 24 * hour;
const changed = new Set([red, green]);

class JournalScene extends SnapshotScene {
  constructor(windowMs = 2 * day, everyMs = 10 * second) {
    super();
    for (const uuid of [red, green]) {
      this.ok({ type: "setJournal", uuid, journal: { windowMs, everyMs } });
    }
  }

  due(volumes: ReadonlySet<string> = changed): string[] {
    return recoveryPointsDue(this.state, { nowMs: this.state.clusterTimeMs, changed: volumes });
  }

  recoveryPoints(volume: string): RecoveryPoint[] {
    return this.state.journals[volume]!.lines.flatMap(({ recoveryPoints }) =>
      decodeRecoveryPoints(recoveryPoints),
    );
  }

  /** Advances time, taking a recovery point of "red" every `everyMs`. */
  pass(forMs: number, everyMs: number): void {
    for (let passedMs = 0; passedMs < forMs; passedMs += everyMs) {
      this.wait(everyMs);
      this.take("", [red], "recoveryPoint");
    }
  }
}

test("changed volumes are due for a recovery point together, every ten seconds", () => {
  const cluster = new JournalScene();
  assert.deepEqual(cluster.due(new Set()), [red, green], "the first one is due in any case");
  cluster.take("", [red, green], "recoveryPoint");
  assert.deepEqual(cluster.due(), []);
  cluster.wait(4 * second);
  cluster.take("", [red], "recoveryPoint");
  cluster.wait(6 * second);
  assert.deepEqual(cluster.due(), [red, green]);
  assert.deepEqual(cluster.due(new Set([green])), [green]);
  cluster.begin("monday", [red]);
  assert.deepEqual(cluster.due(), [green], "the other one is in a snapshot just now");
});

test("recovery points are thinned to one per minute after 1 h, one per 10 min after 1 day", () => {
  const cluster = new JournalScene(2 * day);
  cluster.pass(2 * day, 600 * second);
  cluster.pass(day - 2 * hour, 60 * second);
  cluster.pass(2 * hour, 10 * second);
  const recoveryPoints = cluster.recoveryPoints(red);
  const nowS = cluster.state.clusterTimeMs / second;
  const between = (fromS: number, toS: number) =>
    recoveryPoints.filter(({ clusterS }) => nowS - clusterS >= fromS && nowS - clusterS < toS)
      .length;
  assert.equal(between(0, 3600), 360);
  assert.ok(Math.abs(between(3600, 86_400) - 23 * 60) <= 1);
  assert.ok(Math.abs(between(86_400, 2 * 86_400) - 24 * 6) <= 1);
  assert.ok(between(2 * 86_400, 2 * 86_400 + 600) <= 1, "it tells what the window began with");
  assert.equal(between(2 * 86_400 + 600, Number.POSITIVE_INFINITY), 0);
  const { lines } = cluster.state.journals[red]!;
  assert.ok(lines[0]!.recoveryPoints.length < 8 * 1024);
});

test("recovery points of an idle volume are thinned too, down to the newest one", () => {
  const cluster = new JournalScene(day);
  cluster.pass(hour, 10 * second);
  const trim = { type: "trimJournals", uuids: [red], beforeMs: 0 } as const;
  const isDue = () => isTrimDue(cluster.state.journals[red]!, cluster.state.clusterTimeMs);
  assert.equal(isDue(), false);
  cluster.wait(hour);
  assert.equal(isDue(), true);
  cluster.ok(trim);
  assert.ok(Math.abs(cluster.recoveryPoints(red).length - 60) <= 1);
  assert.equal(isDue(), false);
  const last = cluster.recoveryPoints(red).at(-1);
  cluster.wait(30 * day);
  cluster.ok(trim);
  assert.deepEqual(cluster.recoveryPoints(red), [last], "the volume has held the same since");
});

test("a jump of the wall clock deletes no recovery points", () => {
  const cluster = new JournalScene(day);
  cluster.pass(hour, 60 * second);
  const before = cluster.recoveryPoints(red);
  cluster.state = { ...cluster.state, wallTimeMs: cluster.state.wallTimeMs + 1000 * day };
  cluster.pass(60 * second, 60 * second);
  assert.deepEqual(cluster.recoveryPoints(red).slice(0, -1), before);
});
