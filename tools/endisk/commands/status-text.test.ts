import assert from "node:assert/strict";
import { test } from "node:test";
import type { Brick } from "../../../control/api/resources/cluster-resources.ts";
import { bricksText, levelText, reclaimableLine } from "./status.ts";
import { deletionText } from "./volumes/volume.ts";

const brick = (number: number, level: number) => ({ number, level: level || undefined }) as Brick;

test("status lists the bricks whose older software holds back the feature level", () => {
  const text = (level: number, ...newest: number[]) =>
    levelText({ level, bricks: newest.map((one, at) => brick(at + 1, one)) });
  assert.equal(text(2, 2, 2, 2), "2, the newest");
  assert.equal(text(2, 2, 0, 2), "2, the newest");
  assert.equal(text(1, 2, 1, 2), "1, until every brick supports 2: older builds on brick 2");
  assert.equal(
    text(1, 2, 0, 1),
    "1, until every brick supports 2: older builds on brick 3; no answer from brick 2",
  );
  assert.equal(text(1, 2, 2), "1; `endisk upgrade --finish` raises it to 2");
});

test("status says that garbage is counted as free only if free space is at least as large", () => {
  const space = { reclaimableBytes: 20, hiddenBytes: 0, capacityBytes: 1000 };
  assert.match(reclaimableLine({ ...space, freeBytes: 20 })[0]!, /counted as free$/);
  assert.match(reclaimableLine({ ...space, freeBytes: 0 })[0]!, /counted as free or reserve$/);
});

test("deleting a volume explains why a nearly full cluster destroyed it at once", () => {
  assert.equal(deletionText("db", undefined, true), "volume db is destroyed");
  assert.match(deletionText("db", undefined, false), /nearly full; it cannot be restored$/);
});

test("a removed brick is no longer listed as full", () => {
  const full = { ...brick(1, 1), usedBytes: 0, capacityBytes: 0, full: true };
  assert.match(bricksText([{ ...full, status: "up" }]), /up, full/);
  assert.doesNotMatch(bricksText([{ ...full, status: "removed" }]), /full/);
});

test("the list of bricks shows the condition, device class and volume count of each", () => {
  const usual = { ...brick(1, 1), usedBytes: 0, capacityBytes: 0, servedVolumes: 12 };
  const text = bricksText([
    { ...usual, status: "up", deviceClass: "hdd", condition: "disk_slow", bypassed: true },
    { ...usual, status: "down", condition: "stopped" },
  ]);
  assert.match(
    text,
    /class +serves .*\n.* up, disk slow, bypassed .* hdd +12 .*\n.* down, stopped /,
  );
});
