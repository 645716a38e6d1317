import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseBackup, findBackup } from "./backup-choice.ts";

const backups = [
  { backup: "a1", digest: "d1", uuid: "1", volume: "prod" },
  { backup: "a2", digest: "d1", uuid: "2", volume: "scratch" },
  { backup: "a3", digest: "d2", uuid: "1", volume: "prod" },
  { backup: "a4", digest: "d2", uuid: "1", volume: "prod" },
];

function chosen(digits: string, purpose: "restore" | "change"): string {
  const choice = chooseBackup(backups, digits, purpose);
  return choice.ok ? choice.backup.backup : choice.why;
}

test("a digest that several backups share is refused, with their ids", () => {
  assert.match(chosen("d1", "restore"), /give the id of one: a1 of prod, a2 of scratch$/);
  assert.match(chosen("d2", "change"), /a3 of prod, a4 of prod$/);
  assert.equal(chosen("a2", "change"), "a2");
  assert.equal(chosen("f0", "change"), "has no backup f0");
});

test("a restore accepts a digest that only backups of one volume share", () => {
  assert.equal(chosen("d2", "restore"), "a3");
});

test("a volume's name means its newest backup up to a time, and never one of two namesakes", () => {
  const made = (takenMs: number, volume: string, uuid: string, clusterId = "here") => {
    return { backup: `abcde${takenMs}`, digest: `${takenMs}`, volume, uuid, clusterId, takenMs };
  };
  const backups = [
    ...[made(1, "db", "gone"), made(2, "db", "gone"), made(3, "db", "live", "elsewhere")],
    ...[made(4, "former", "live"), made(5, "db", "live"), made(6, "abcde1", "other")],
  ];
  const found = (name: string, atMs?: number, uuid?: string) => {
    const present = uuid === undefined ? undefined : { clusterId: "here", uuid };
    const choice = findBackup(backups, { name, present }, atMs);
    return choice.ok ? choice.backup.takenMs : choice.code;
  };
  const times = [undefined, 5, 4, 3, 2, 1, 0];
  assert.deepEqual(
    times.map((atMs) => found("db", atMs, "live")),
    [5, 5, 4, "conflict", 2, 1, "not_found"],
  );
  assert.deepEqual([found("db"), found("gone"), found("abcde3")], ["conflict", 2, 3]);
  assert.deepEqual([found("abcde1"), found("abcde1", 9)], ["conflict", 6]);
});
