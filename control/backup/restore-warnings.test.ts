import assert from "node:assert/strict";
import { test } from "node:test";
import { findBackup } from "../../brick/backup/backup-choice.ts";
import type { FoundBackup } from "../../brick/backup/found-backup.ts";
import { restoreWarnings } from "./restore-warnings.ts";

const dayMs = 86_400_000;

/** A backup by a selector schedule, whose run has one snapshot for all volumes of that day. */
function backup(volume: string, day: number, more: Partial<FoundBackup> = {}): FoundBackup {
  const ids = { backup: `${day}`.padEnd(32, "a"), uuid: `uuid of ${volume}`, snapshot: `${day}` };
  const rest = { digest: "d", clusterId: "c", sizeBytes: 1, lockedUntilMs: 0 };
  return { ...ids, ...rest, volume, project: "pve", schedule: "s", takenMs: day * dayMs, ...more };
}

function warnings(backups: FoundBackup[], name: string, day?: number): string {
  const atMs = day && day * dayMs;
  const found = findBackup(backups, { name }, atMs);
  assert.ok(found.ok);
  return restoreWarnings(backups, found.backup, { name }, atMs).join();
}

const groups: [first: string, second: string, more: Partial<FoundBackup>][] = [
  ["pve.vm-100-disk-0", "pve.vm-100-disk-1", {}],
  ["data", "wal", { labels: { "kubernetes/namespace": "shop" } }],
  ["data", "wal", { labels: { "schedule/group": "db" } }],
  ["data", "wal", { schedule: undefined }],
];

test("no kind of group is restored from different moments without a warning", () => {
  for (const [first, second, more] of groups) {
    const all = [backup(first, 1, more), backup(second, 1, more), backup(first, 2, more)];
    const advice = "give --at 1970-01-02T00:00:00.000Z for each";
    assert.match(warnings(all, second, 3), new RegExp(`older than that of ${first}.*${advice}`));
    // A run may end between the two restores.
    assert.match(warnings(all.slice(0, 2), first), new RegExp(`taken with ${second};.*${advice}`));
    assert.doesNotMatch(warnings(all, second, 1), /different moments/);
  }
});

test("volumes that only share a run, or a label across projects, are no group", () => {
  const labels = { "schedule/group": "db" };
  const all = [
    ...[1, 2].map((day) => backup("web", day, { project: "other", labels })),
    ...[1, 2].map((day) => backup("pve.vm-101-disk-0", day)),
    backup("pve.vm-100-disk-0", 1),
    backup("db", 1, { labels }),
  ];
  assert.deepEqual([warnings(all, "pve.vm-100-disk-0"), warnings(all, "db")], ["", ""]);
});

test("a restore by name warns that an unreadable backup may be newer, and one by id does not", () => {
  const all = [backup("db", 1), backup("(damaged)", 0, { digest: "", uuid: "" })];
  assert.match(warnings(all, "db"), /1 unreadable backup, which may be newer/);
  assert.equal(warnings(all, "1aaaaaaa"), "");
});
