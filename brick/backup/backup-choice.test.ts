import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseBackup } from "./backup-choice.ts";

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
