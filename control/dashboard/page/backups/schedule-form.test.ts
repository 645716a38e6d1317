import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupSchedule } from "../../../api/resources/backup-resources.ts";
import { type ScheduleEdits, scheduleForm } from "./schedule-form.ts";

const rule = { everySeconds: 86_400, keep: { monthly: 60 } };
const both = { volumes: ["db", "web"], repository: "usb", ...rule } as BackupSchedule;
const forAll = { ...both, repository: "nas", selector: { exceptLabel: "scratch" } };
const planned = [both, forAll];

function requestOf(edits: Partial<ScheduleEdits>, opened?: BackupSchedule) {
  const start = { volumes: [], selector: undefined, repository: "usb" };
  const { volumes, selector, repository } = { ...start, ...opened };
  const { request } = scheduleForm({ volumes, selector, repository, ...edits }, opened, planned);
  return JSON.parse(JSON.stringify(request));
}

test("a new schedule starts from the values of the one that it would replace", () => {
  const { volumes: _covered, ...present } = forAll;
  assert.deepEqual(requestOf({ selector: {}, repository: "nas" }), present);
  assert.deepEqual(requestOf({ volumes: ["db"] }).keep, rule.keep);
  assert.equal(requestOf({ selector: { label: "gold" }, repository: "nas" }).keep.monthly, 12);
});

test("a schedule with another repository or fewer volumes replaces the one that was opened", () => {
  const replaces = { volumes: ["db", "web"], repository: "usb" };
  assert.deepEqual(requestOf({ repository: "nas" }, both), {
    ...both,
    repository: "nas",
    replaces,
  });
  assert.deepEqual(requestOf({ volumes: ["db"] }, both), { ...both, volumes: ["db"], replaces });
});

test("Never removes only from the schedule that was opened", () => {
  const edits = { everySeconds: 0, repository: "nas", volumes: ["db", "mail"] };
  assert.deepEqual(requestOf(edits, both), { volumes: ["db"], repository: "usb" });
  assert.deepEqual(requestOf(edits, forAll), { selector: {}, repository: "nas" });
});

test("backups that are made every hour are kept for a day, unless the user says otherwise", () => {
  assert.deepEqual(requestOf({ everySeconds: 3600 }, both).keep, { hourly: 24, monthly: 60 });
  assert.deepEqual(requestOf({ everySeconds: 3600, keep: { daily: 1 } }, both).keep, { daily: 1 });
});

test("a calendar stays while the retention is edited, and ends when an interval is chosen", () => {
  const timing = { calendar: "Sunday at 03:30", timeZone: "Asia/Tokyo" };
  const timingOf = (edits: Partial<ScheduleEdits>) => {
    const { calendar, timeZone, everySeconds } = requestOf(edits, { ...both, ...timing });
    return [calendar, timeZone, everySeconds];
  };
  assert.deepEqual(timingOf({ keep: { weekly: 4 } }), [...Object.values(timing), undefined]);
  assert.deepEqual(timingOf({ everySeconds: 3600, timing: null }), [undefined, undefined, 3600]);
});
