import assert from "node:assert/strict";
import { test } from "node:test";
import { problemsOf } from "../../../control/health/problems.ts";
import { healthyInput, withStats } from "../../../control/health/testing/healthy-input.ts";
import { diskReports } from "../../../control/node/disk-report.ts";
import { diskReportOf } from "./smart.ts";

const passed = { model_name: "Acme", serial_number: "S1", smart_status: { passed: true } };
const nvme = (critical_warning: number, percentage_used: number) => ({
  ...passed,
  nvme_smart_health_information_log: { critical_warning, percentage_used },
});
const ata = (name: string, value: number, raw: number, in_smartctl_database = true) => ({
  ...{ ...passed, in_smartctl_database },
  ata_smart_attributes: { table: [{ name, value, raw: { value: raw } }] },
});

const reportOf = (json: unknown, exit: number | null = 0) =>
  diskReportOf("/dev/sda", { exit, stdout: JSON.stringify(json), stderr: "" });

function problemsWith(json: unknown, exit?: number | null): string {
  const facts = withStats(healthyInput(), 2, { disks: diskReports.parse([reportOf(json, exit)]) });
  return problemsOf(facts)
    .map(({ code, what }) => `${code}${what.replace("disk /dev/sda (Acme, S1) of brick 2", ":")}`)
    .join();
}

test("a disk is failing if its own data say so, or if it hangs", () => {
  const failed = { ...passed, smart_status: { passed: false } };
  assert.match(problemsWith(failed, 8), /^disk_failing: is failing: its SMART self-assessment/);
  assert.match(
    problemsWith(nvme(0b1001, 95)),
    /spare blocks run out, and it has become read-only$/,
  );
  assert.match(problemsWith(ata("Current_Pending_Sector", 100, 8)), /cannot read 8 of its sectors/);
  assert.match(problemsWith("", null), /^disk_failing.* does not answer/);
  assert.match(problemsWith({ ...failed, model_name: "x".repeat(999) }), /^disk_failing/);
});

test("an SSD is worn from 90 % of its endurance", () => {
  const scsi = { ...passed, scsi_percentage_used_endurance_indicator: 90 };
  for (const json of [nvme(0, 90), scsi, ata("Wear_Leveling_Count", 10, 2900)]) {
    assert.equal(problemsWith(json), "disk_worn: has used 90 % of its rated endurance");
  }
  const guessed = ata("Wear_Leveling_Count", 1, 0, false);
  for (const json of [nvme(0, 89), guessed, ata("SSD_Life_Left", 253, 0)]) {
    assert.equal(problemsWith(json), "");
  }
});

test("an old error, a disk without SMART and a missing smartctl are no problems", () => {
  const virtual = { smartctl: { messages: [{ string: "Unable to detect device type" }] } };
  const cases = [
    [ata("Current_Pending_Sector", 100, 0), 64, "ok "],
    [virtual, 1, "unknown Unable to detect device type"],
    ["", 127, "unknown smartmontools is not installed"],
  ] as const;
  for (const [json, exit, expected] of cases) {
    const { health, why } = reportOf(json, exit);
    assert.deepEqual([`${health} ${why}`, problemsWith(json, exit)], [expected, ""]);
  }
});
