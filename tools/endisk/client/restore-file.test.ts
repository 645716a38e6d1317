import assert from "node:assert/strict";
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { checkTarget } from "./restore-file-io.ts";

test("a restore overwrites a file only if told to, and never the recovery file", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-target-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const at = (name: string) => join(folder, name);
  for (const name of ["key", "old.img"]) writeFileSync(at(name), "");
  symlinkSync(at("key"), at("link"));
  const check = (name: string, overwrite: boolean, address = at("old")) =>
    checkTarget({ file: at(name), format: "raw", overwrite }, at("key"), address);
  await check("new.img", false);
  await check("old.img", true);
  await assert.rejects(check("old.img", false), /give --overwrite/);
  await assert.rejects(check("link", true), /is the recovery file/);
  await assert.rejects(check("old.img", true, folder), /is a part of the repository/);
});
