import assert from "node:assert/strict";
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { checkTarget, writeFailure } from "./restore-file-io.ts";

test("a restore overwrites a file only if told to, and never the recovery file", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-target-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const at = (name: string) => join(folder, name);
  for (const name of ["key", "old.img"]) writeFileSync(at(name), "");
  symlinkSync(at("key"), at("link"));
  checkTarget(at("new.img"), at("key"), false);
  checkTarget(at("old.img"), at("key"), true);
  assert.throws(() => checkTarget(at("old.img"), at("key"), false), /give --overwrite/);
  assert.throws(() => checkTarget(at("link"), at("key"), true), /is the recovery file/);
});

test("a failed write names the target, and says that the restore is incomplete", () => {
  const said = (code: string, path: string) =>
    String(writeFailure(Object.assign(new Error(code), { code, syscall: "write" }), path));
  assert.match(said("ENOSPC", "a.img"), /a\.img is on a full .* incomplete; --overwrite resumes/);
  assert.match(said("EPIPE", "-"), /output was closed by its reader; the restore is incomplete$/);
  const other = new Error("the store is down");
  assert.equal(writeFailure(other, "a.img"), other);
});
