import assert from "node:assert/strict";
import { test } from "node:test";
import type { AdminReply } from "./api.ts";
import type { AdminBackend } from "./backend.ts";
import { callBackend } from "./member-calls.ts";
import type { SnapshotBackend } from "./snapshot-api.ts";
import type { snapshotCalls } from "./snapshot-calls.ts";

type SnapshotCallName = keyof typeof snapshotCalls;

async function echo(method: string, asked: readonly unknown[]): Promise<AdminReply<never>> {
  return { ok: false, fault: { code: "conflict", message: JSON.stringify([method, ...asked]) } };
}

/** Each answers with what it was asked. */
const snapshots: SnapshotBackend = {
  create: (...asked) => echo("create", asked),
  list: (...asked) => echo("list", asked),
  delete: (...asked) => echo("delete", asked),
  lock: (...asked) => echo("lock", asked),
  digests: (...asked) => echo("digests", asked),
  schedule: (...asked) => echo("schedule", asked),
  clone: (...asked) => echo("clone", asked),
  rollback: (...asked) => echo("rollback", asked),
  journal: (...asked) => echo("journal", asked),
  changes: (...asked) => echo("changes", asked),
  read: (...asked) => echo("read", asked),
};

async function answerTo(method: SnapshotCallName, request: object): Promise<unknown> {
  const backend = { snapshots, ready: async () => ({ ok: true }) } as unknown as AdminBackend;
  const reply = await callBackend(backend, method, request, (bytes) => Buffer.alloc(bytes));
  if (reply.ok) throw new Error("nothing was done");
  const { code, message } = reply.fault;
  return code === "conflict" ? JSON.parse(message) : { [code]: message };
}

const id = "ab".repeat(16);
const choice = { name: "before", volume: "disk0" };
const past = { snapshot: "", atMs: 1_800_000_000_000 };

test("calls about snapshots reach the cluster with their values", async () => {
  const created = await answerTo("SnapshotCreate", { id, name: "before", volumes: ["a", "b"] });
  assert.deepEqual(created, ["create", id, "before", ["a", "b"]]);
  assert.deepEqual(await answerTo("SnapshotList", { volume: "" }), ["list", ""]);
  assert.deepEqual(await answerTo("SnapshotDelete", choice), ["delete", choice]);
  assert.deepEqual(await answerTo("SnapshotDigests", choice), ["digests", choice]);
  const locked = await answerTo("SnapshotLock", { choice, untilMs: past.atMs });
  assert.deepEqual(locked, ["lock", choice, past.atMs]);
  const cloned = await answerTo("VolumeClone", {
    source: "a",
    name: "b",
    from: past,
    readOnly: false,
  });
  assert.deepEqual(cloned, ["clone", "a", "b", past, false]);
  const rolledBack = await answerTo("VolumeRollback", { name: "a", to: past, force: true });
  assert.deepEqual(rolledBack, ["rollback", "a", past, true]);
});

test("a schedule or a journal without a rule ends", async () => {
  const keep = { hourly: 48, weekly: 8 };
  for (const one of [keep, null]) {
    const kept = await answerTo("SnapshotSchedule", { volumes: ["a"], keep: one });
    assert.deepEqual(kept, ["schedule", ["a"], one]);
  }
  const rule = { windowMs: 86_400_000, everyMs: 10_000 };
  for (const one of [rule, null]) {
    const journal = await answerTo("VolumeJournal", { name: "a", rule: one });
    assert.deepEqual(journal, ["journal", "a", one]);
  }
});

test("wrong values are named and reach nothing", async () => {
  const wrong: [SnapshotCallName, object, RegExp][] = [
    [
      "SnapshotCreate",
      { id: "x", name: "before", volumes: ["a"] },
      /^id "x" is not 32 lower-case hex/,
    ],
    ["SnapshotCreate", { id, name: "-", volumes: ["a"] }, /^name "-" is not a snapshot name/],
    ["SnapshotCreate", { id, name: "before", volumes: [] }, /name at least one volume/],
    ["SnapshotCreate", { id, name: "before", volumes: ["A"] }, /is not a volume name/],
    ["SnapshotSchedule", { volumes: ["a"], keep: { hourly: 100_000 } }, /hourly/],
    [
      "VolumeClone",
      { source: "a", name: "b", from: { snapshot: "", atMs: 0 }, readOnly: false },
      /either a snapshot or a time/,
    ],
    ["VolumeJournal", { name: "a", rule: { windowMs: 1, everyMs: 1 } }, /windowMs/],
  ];
  for (const [method, request, message] of wrong) {
    const answer = (await answerTo(method, request)) as { invalid?: string };
    assert.match(answer.invalid ?? "", message, method);
  }
});
