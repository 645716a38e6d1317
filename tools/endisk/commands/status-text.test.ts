import assert from "node:assert/strict";
import { test } from "node:test";
import type { Brick } from "../../../control/api/resources/cluster-resources.ts";
import { levelText, reclaimableLine } from "./status.ts";
import { deletionText } from "./volume.ts";

const brick = (number: number, level: number) => ({ number, level: level || undefined }) as Brick;

test("the status names the bricks that keep the feature level from rising", () => {
  const text = (level: number, ...newest: number[]) =>
    levelText({ level, bricks: newest.map((one, at) => brick(at + 1, one)) });
  assert.equal(text(2, 2, 2, 2), "2, the newest");
  assert.equal(text(2, 2, 0, 2), "2, the newest");
  assert.equal(text(1, 2, 1, 2), "1, until every brick supports 2: older builds on brick 2");
  assert.equal(
    text(1, 2, 0, 1),
    "1, until every brick supports 2: older builds on brick 3; no answer from brick 2",
  );
  assert.equal(text(1, 2, 2), "1, until every brick supports 2");
});

test("garbage is said to count as free only if that much is free", () => {
  const space = { reclaimableBytes: 20, hiddenBytes: 0, capacityBytes: 1000 };
  assert.match(reclaimableLine({ ...space, freeBytes: 20 })[0]!, /counted as free$/);
  assert.match(reclaimableLine({ ...space, freeBytes: 0 })[0]!, /counted as free or reserve$/);
});

test("a deletion that a full cluster made final says why", () => {
  assert.equal(deletionText("db", undefined, true), "volume db is destroyed");
  assert.match(deletionText("db", undefined, false), /nearly full; it cannot be restored$/);
});
