import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import type { Finding } from "./backlog.ts";
import { CopyWalk, retryMs, stuckScanMs } from "./copy-walk.ts";

function dueWith(living: number, subject = 9, bytes = 4096): Finding {
  const chunk = { owner: noOwner, key: Buffer.alloc(32), chunkBytes: 4096 };
  const move = { ...chunk, living, kept: [], sources: [1], targets: [2], full: true };
  return { is: "due", subject, bytes, move };
}

const stuck: Finding = { is: "stuck", subject: 0 };
const missed: Finding = { is: "missed", subject: 0 };
const blocked: Finding = { is: "blocked", subject: 1, bytes: 4096 };
const waiting: Finding = { is: "waiting", subject: 1 };

/** Runs one pass, in which all moves succeed or all fail. Returns those that were to be made. */
function pass(walk: CopyWalk, findings: Finding[], { atMs = 0, isDone = true } = {}): Finding[] {
  walk.begin(atMs);
  const moved = findings.filter((finding) => walk.note(finding));
  for (const finding of moved) walk.noteMoved(finding, isDone);
  walk.finish(atMs);
  return moved;
}

function scanned(findings: Finding[], atMs = 0): CopyWalk {
  const walk = new CopyWalk();
  assert.deepEqual(pass(walk, findings, { atMs }), [], "a scan only counts");
  return walk;
}

/** Walks a shard until its goal is reached. Returns the copies that each moved chunk had. */
function walkThrough(walk: CopyWalk, findings: Finding[]): number[] {
  const moved: Finding[] = [];
  for (let passes = 0; !walk.isClean; passes += 1) {
    assert.ok(passes < 20 && walk.isDue(0));
    const left = findings.filter((it) => !moved.includes(it));
    moved.push(...pass(walk, left));
  }
  return moved.map(({ move }) => move!.living!);
}

function assertDueAt(walk: CopyWalk, atMs: number): void {
  assert.deepEqual([walk.isDue(atMs - 1), walk.isDue(atMs)], [false, true]);
}

test("the chunks with the fewest copies left are moved first", () => {
  const walk = new CopyWalk();
  const findings = [2, 1, 3, 1, 2, 1].map((living) => dueWith(living));
  assert.deepEqual(walkThrough(walk, findings), [1, 1, 1, 2, 2, 3]);
  assert.equal(walk.backlog.has("due"), false);
});

test("a scan counts the backlog by subject, and completed moves reduce it", () => {
  const findings = [dueWith(1, 9, 8192), dueWith(2, 8), stuck];
  const walk = scanned(findings);
  const left = () => [9, 8].map((subject) => walk.backlog.sum("bytes", ["due"], subject));
  assert.deepEqual([left(), walk.rank], [[8192, 4096], 1]);
  pass(walk, findings);
  assert.deepEqual(left(), [0, 4096]);
  assert.equal(walk.backlog.sum("bytes", ["done"], 9), 8192);
  assert.equal(walk.backlog.sum("count", ["due", "stuck"]), 2);
});

test("a shard that needs no move is not scanned again until the goal changes", () => {
  const walk = scanned([]);
  assert.ok(walk.isClean && walk.isOver);
  walk.setGoal("b");
  assert.ok(!walk.isClean && walk.isDue(0));
});

test("a goal that comes back needs a new scan", () => {
  const walk = new CopyWalk();
  walk.setGoal("draining");
  walkThrough(walk, []);
  walk.setGoal("cancelled");
  walk.begin(0);
  walk.setGoal("draining");
  assert.equal(walk.isScanned, false);
  assert.deepEqual(walkThrough(walk, [dueWith(1)]), [1]);
});

test("a write that misses a copy counts until a scan that began later has ended", () => {
  const walk = new CopyWalk();
  walk.begin(0);
  walk.noteCommitted(missed, 0);
  walk.finish(0);
  assertDueAt(walk, retryMs);
  walk.begin(retryMs);
  assert.ok(!walk.isClean && walk.backlog.has("missed"));
  walk.finish(retryMs);
  assert.ok(walk.isClean && !walk.backlog.has("missed"));
  walk.noteCommitted(missed, 50_000);
  assert.ok(!walk.isClean && walk.backlog.has("missed"));
  assertDueAt(walk, 50_000 + retryMs);
});

test("a failed move is retried soon, and one that cannot be attempted yet much later", () => {
  const walk = scanned([dueWith(1)]);
  assert.ok(walk.isActing && walk.isDue(0));
  pass(walk, [dueWith(1)], { isDone: false });
  assertDueAt(walk, retryMs);
  pass(walk, [stuck]);
  assertDueAt(walk, stuckScanMs);
});

test("writes that skip a brick that is down bring the next scan no nearer", () => {
  const walk = new CopyWalk({ stuckScanMs: 300_000 });
  pass(walk, [stuck]);
  walk.noteCommitted({ is: "stuck", subject: "disk" }, 1000);
  walk.noteChanges(1);
  assert.deepEqual(walk.backlog.subjects("stuck"), [0, "disk"]);
  assertDueAt(walk, 300_000);
});

test("a row without scans acts at once, and again only if work is left", () => {
  const walk = new CopyWalk({ skipsScans: true, retryMs: 30_000 });
  assert.equal(pass(walk, [dueWith(0)], { isDone: false }).length, 1);
  assertDueAt(walk, 30_000);
  assert.equal(pass(walk, [dueWith(0), waiting]).length, 1);
  assertDueAt(walk, 30_000);
  assert.equal(pass(walk, [dueWith(0)]).length, 1);
  assert.ok(walk.isOver);
});

test("stuck and deferred work backs off, until something changes", () => {
  for (const finding of [stuck, blocked]) {
    const walk = new CopyWalk();
    for (let scan = 0; scan < 20; scan += 1) {
      pass(walk, [finding]);
      walk.noteChanges(0);
    }
    assertDueAt(walk, 3_600_000);
    walk.noteChanges(1);
    assertDueAt(walk, stuckScanMs);
  }
});

test("a shard that waits for the coder is scanned again soon after a change", () => {
  const walk = scanned([waiting]);
  pass(walk, [waiting]);
  assert.ok(!walk.isDue(retryMs));
  walk.noteChanges(1);
  assert.ok(walk.isDue(retryMs));
});

test("shards with deferred moves take turns with each other and with stuck ones", () => {
  const ranks = [blocked, stuck, blocked].map((finding, atMs) => scanned([finding], atMs).rank);
  assert.ok(ranks[0]! < ranks[1]! && ranks[1]! < ranks[2]!);
});

test("the rescans of stuck shards take turns after all moves, until the view changes", () => {
  const [first, second, acting] = [stuck, stuck, dueWith(3)].map((finding, atMs) => {
    const walk = scanned([finding], atMs);
    walk.noteCommitted(missed, atMs);
    return walk;
  });
  assert.ok(acting!.rank < first!.rank && first!.rank < second!.rank);
  second!.noteView(7);
  assert.ok(second!.rank < acting!.rank);
});
