import assert from "node:assert/strict";
import { test } from "node:test";
import type {
  Brick,
  Problem,
  Status,
} from "../../../../control/api/resources/cluster-resources.ts";
import { nextToUpgrade, outcomeText, upgradeObstacle } from "./upgrade-plan.ts";

function brick(number: number, machine: string, build?: string, more: Partial<Brick> = {}) {
  return {
    number,
    machine,
    status: "up",
    build,
    installedBuild: "new",
    level: 1,
    ...more,
  } as Brick;
}
const problem = (code: string, severity: string) =>
  ({ code, severity, subject: "cluster", what: code }) as Problem;
const status = (bricks: Brick[], ...problems: Problem[]) =>
  ({ bricks, level: 1, health: { problems } }) as Status;

test("the leader's machine is upgraded last, and one that is up to date not at all", () => {
  const ofLeader = [brick(1, "a", "old"), brick(2, "a", "old", { leader: true })];
  assert.equal(nextToUpgrade(status([...ofLeader, brick(3, "b", "old")]))?.number, 3);
  assert.equal(nextToUpgrade(status([...ofLeader, brick(3, "b", "new")]))?.number, 1);
  assert.equal(nextToUpgrade(status([brick(3, "b", "new")])), undefined);
});

test("a silent brick, a critical problem and a new warning hold an upgrade up", () => {
  const known = new Set(["backup_old cluster", "data_lost cluster"]);
  const obstacle = (...problems: Problem[]) => upgradeObstacle(status([], ...problems), known);
  assert.equal(obstacle(problem("backup_old", "warning"), problem("one_machine", "info")), null);
  assert.equal(obstacle(problem("builds_differ", "warning")), null);
  assert.equal(obstacle(problem("log_damaged", "warning")), "log_damaged");
  assert.equal(obstacle(problem("data_lost", "critical")), "data_lost");
  const bricks = [brick(1, "a"), brick(2, "b", undefined, { status: "failed" })];
  assert.equal(upgradeObstacle(status(bricks), known), "there is no answer from brick 1");
  assert.match(upgradeObstacle(status([brick(1, "a", "old")]), known, 1)!, /still runs old/);
});

test("a cluster that was full before can be restarted, but one that fills meanwhile waits", () => {
  const facts = status([], problem("space_exhausted", "critical"));
  assert.equal(upgradeObstacle(facts, new Set(["space_exhausted cluster"])), null);
  assert.equal(upgradeObstacle(facts, new Set()), "space_exhausted");
});

test("the outcome names a machine that lacks the package, and offers --finish only after it", () => {
  const upgraded = brick(1, "a", "new", { level: 2 });
  const forgotten = brick(2, "b", "old", { installedBuild: "old" });
  assert.match(outcomeText(status([upgraded, forgotten]), [1]), /brick 2\ninstall the same .*$/);
  assert.match(outcomeText(status([upgraded]), [1]), /^new runs on brick 1\n.*--finish/);
});

test("what a tenant or a paired site can cause does not hold an upgrade up", () => {
  const split = { ...problem("mirror_split_brain", "critical"), subject: "mirror db" };
  const byNames = ["protection_moved", "schedule_missing", "mirror_names_differ"] as const;
  const byData = ["quota_reached", "backup_skipped", "copies_blocked", "code_blocked"] as const;
  const warnings = [...byNames, ...byData, "mirror_last_copy" as const].map((code) =>
    problem(code, "warning"),
  );
  const facts = status([], ...warnings, split);
  assert.equal(upgradeObstacle(facts, new Set(["mirror_split_brain mirror db"])), null);
  assert.equal(upgradeObstacle(facts, new Set()), "mirror_split_brain");
});
