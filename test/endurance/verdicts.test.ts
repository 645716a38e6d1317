import assert from "node:assert/strict";
import { test } from "node:test";
import { drawRun } from "./charts.ts";
import { parseTransactions, type RunRecord, type SiteSample, siteNames } from "./record.ts";
import {
  judgeFullness,
  judgeGrowth,
  judgeHealth,
  judgeHistory,
  judgePauses,
  judgeSpaceLeft,
} from "./verdicts.ts";

const transactions = parseTransactions("0 1 9000 0 7 500 1000\n1 1 20 0 8 0 0\n0 2 30 0 99 0 0\n");
const steady = { memoryBytes: 1000, openFiles: 100, openSegments: 50 };

/** A run of 100 minutes, which is steady except for what `change` returns. */
function runWith(change: (minute: number) => Partial<SiteSample>): RunRecord {
  const samples = siteNames.flatMap((site) =>
    Array.from({ length: 100 }, (_, minute) => ({
      ...{
        atMs: 60_000 * minute,
        site,
        oldest: steady,
        all: steady,
        problems: [],
        repairedBytes: 0,
      },
      ...{ bricks: [steady], backups: steady, heapBytes: 300, bufferBytes: 200 },
      ...{ capacityBytes: 1000, usedBytes: 750, folderBytes: 900, dataBytes: 600 },
      ...change(minute),
    })),
  );
  return { startMs: 0, endMs: 6_000_000, transactions, samples, faultsMs: [60_000] };
}

test("pgbench's log gives each transaction's end and latency, and nothing else may be in it", () => {
  assert.deepEqual(transactions[0], { client: 0, endMs: 7000.5, latencyMs: 8 });
  assert.throws(() => parseTransactions("0 1 failed 0 7 500 1000\n"), /has logged/);
});

test("a copy fails if it lacks a client's last transaction, an earlier one, or all of them", () => {
  const other = { client: 1, count: 1, last: 1 };
  const holds = (count: number, last: number) =>
    judgeHistory(transactions, [{ client: 0, count, last }, other]).holds;
  assert.deepEqual(
    [holds(2, 2), holds(3, 3), holds(1, 1), holds(2, 3)],
    [true, true, false, false],
  );
  assert.equal(judgeHistory(transactions, [other]).holds, false);
  assert.equal(judgeHistory([], []).holds, false);
});

test("each kind of leak fails a run, but growing data and a warm-up do not", () => {
  const failuresWith = (change: (minute: number) => Partial<SiteSample>) =>
    judgeGrowth(runWith(change)).filter(({ holds }) => !holds).length / siteNames.length;
  const leaking = (minute: number) => ({
    ...steady,
    memoryBytes: 1000 + 3 * minute,
    openFiles: 100 + minute,
  });
  assert.equal(
    failuresWith((minute) => ({ oldest: leaking(minute) })),
    2,
  );
  assert.equal(
    failuresWith((minute) => ({ all: leaking(minute) })),
    2,
  );
  assert.equal(
    failuresWith((minute) => ({ usedBytes: minute, folderBytes: minute })),
    2,
  );
  assert.equal(
    failuresWith((minute) => ({ usedBytes: minute, dataBytes: minute })),
    0,
  );
  assert.equal(
    failuresWith((minute) => ({ all: leaking(Math.min(minute, 50)) })),
    0,
  );
});

test("more open segments fail a run only in the brick that is never restarted", () => {
  const holdsIn = (part: "oldest" | "all") => {
    const use = (minute: number) => ({ ...steady, openFiles: 100 + minute, openSegments: minute });
    return judgeGrowth(runWith((minute) => ({ [part]: use(minute) }))).every(({ holds }) => holds);
  };
  assert.deepEqual([holdsIn("oldest"), holdsIn("all")], [false, true]);
});

test("a run fails if used space stays above the data once the snapshots are deleted", () => {
  const holdsWith = (lowMinute: number, usedBytes: number) =>
    judgeSpaceLeft(
      runWith((minute) => (minute === lowMinute ? { usedBytes } : {})),
      95 * 60_000,
    ).holds;
  assert.deepEqual(
    [holdsWith(97, 610), holdsWith(97, 630), holdsWith(94, 610)],
    [true, false, false],
  );
  assert.equal(judgeSpaceLeft({ ...runWith(() => ({})), samples: [] }, 0).holds, false);
});

test("a run fails without samples, or on bricks that were half empty", () => {
  const run = runWith(() => ({}));
  assert.ok(judgeGrowth({ ...run, samples: [] }).every(({ holds }) => !holds));
  assert.equal(judgeFullness(run).holds, true);
  assert.equal(judgeFullness(runWith(() => ({ usedBytes: 500 }))).holds, false);
});

test("a run fails by a long pause, a repair, and a problem that is unexpected or stays", () => {
  const run = runWith(() => ({}));
  assert.equal(judgePauses(run).holds, false);
  assert.equal(judgePauses({ ...run, transactions: transactions.slice(0, 2) }).holds, true);
  const holdsWith = (minutes: number, change: Partial<SiteSample>) =>
    judgeHealth(runWith((minute) => (minute < minutes ? change : {}))).every(({ holds }) => holds);
  const showing = (code: string) => ({ problems: [{ code, what: "" }] });
  assert.equal(holdsWith(1, showing("mirror_unprotected")), true);
  assert.equal(holdsWith(50, showing("mirror_unprotected")), false);
  assert.equal(holdsWith(1, showing("data_lost")), false);
  assert.equal(holdsWith(1, { repairedBytes: 512 }), false);
});

test("a run can be drawn, also with pauses and if it has ended at once", () => {
  const run = runWith(() => ({}));
  for (const record of [run, { ...run, samples: [], transactions: [] }]) {
    assert.doesNotMatch(drawRun(record), /NaN|Infinity|undefined/);
  }
});
