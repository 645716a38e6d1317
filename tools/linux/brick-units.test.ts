import assert from "node:assert/strict";
import { test } from "node:test";
import { folderOfUnit, unitOf } from "./brick-units.ts";

test("a folder and its unit give each other, as with systemd-escape --path", () => {
  for (const [folder, instance] of [
    ["/srv/disk1", "srv-disk1"],
    ["/mnt/my-disk/é 1", "mnt-my\\x2ddisk-\\xc3\\xa9\\x201"],
    ["/.a/.b", "\\x2ea-.b"],
  ] as const) {
    assert.equal(unitOf(folder), `endisk-brick@${instance}.service`);
    assert.equal(folderOfUnit(unitOf(folder)), folder);
  }
  assert.equal(folderOfUnit("ssh.service"), null);
});
