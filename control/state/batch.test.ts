import assert from "node:assert/strict";
import { test } from "node:test";
import { ownLevels } from "../../brick/rpc/feature-level.ts";
import { GiB } from "../../brick/sizes.ts";
import { levelTooLow } from "./bricks/levels.ts";
import { type CommandOf, decodeEnvelope } from "./commands.ts";
import { said } from "./testing/said.ts";
import { TestCluster, uuid } from "./testing/test-cluster.ts";

const batch = (...steps: CommandOf<"batch">["steps"]) => ({ type: "batch", steps }) as const;
const form = { sizeBytes: GiB, copies: 2, degradedWrites: true };
const create = (name: string, number: number) =>
  ({ type: "createVolume", name, uuid: uuid(number), ...form }) as const;
const schedule = (number: number, keep: { daily: number } | null) =>
  ({ type: "setSchedule", uuids: [uuid(number)], keep }) as const;

test("a batch whose last step is refused leaves the state as it was", () => {
  const cluster = new TestCluster(3);
  assert.equal(cluster.refused(batch(create("db", 1), schedule(2, { daily: 7 }))), "unknown");
  cluster.ok(batch(create("db", 1), schedule(1, { daily: 7 })));
  assert.deepEqual(cluster.state.schedules[0]?.uuids, [cluster.state.volumes.db?.uuid]);
});

test("a batch passes over steps that change nothing", () => {
  const cluster = new TestCluster(3);
  cluster.ok(batch(create("db", 1), schedule(1, null)));
  assert.equal(cluster.refused(batch(schedule(1, null), schedule(1, null))), "no_change");
});

test("a project's scope and quotas hold for each step of a batch", () => {
  const cluster = new TestCluster(3);
  const scope = "lab";
  cluster.ok({ type: "createProject", name: scope, snapshotsMax: 10 });
  cluster.ok(create("theirs", 2));
  const refusalOf = (step: CommandOf<"batch">["steps"][number]) =>
    cluster.refused({ ...batch(create("db", 1), step), scope });
  assert.equal(refusalOf(schedule(1, { daily: 11 })), "quota_exceeded");
  assert.equal(refusalOf(schedule(2, { daily: 1 })), "unknown");
  assert.equal(refusalOf({ type: "changeProject", name: scope, snapshotsMax: 99 }), "forbidden");
  cluster.ok({ ...batch(create("db", 1), schedule(1, { daily: 10 })), scope });
  assert.equal(cluster.state.volumes.db?.project, scope);
});

test("a batch logs the events of its steps, and only the safeguards that it ends as a whole", () => {
  const cluster = new TestCluster(3);
  const kindsOf = (...steps: CommandOf<"batch">["steps"]) =>
    said(cluster, batch(...steps)).map((event) => event.split("/")[0]);
  assert.ok(kindsOf(create("db", 1), schedule(1, { daily: 7 })).includes("volume_created"));
  const forAll = { type: "setSelectorSchedule", selector: {}, keep: { daily: 7 } } as const;
  assert.ok(!kindsOf(schedule(1, null), forAll).includes("protection_ended"));
  assert.ok(kindsOf({ ...forAll, keep: null }, create("web", 2)).includes("protection_ended"));
});

test("a batch cannot carry what may not be submitted alone, or what a brick does not know", () => {
  const faultOf = (step: object) => {
    const command = { type: "batch", steps: [step] };
    const entry = JSON.stringify({ version: 1, id: null, timeMs: 1, command });
    const decoded = decodeEnvelope(Buffer.from(entry));
    return decoded.ok ? null : decoded.fault.code;
  };
  assert.equal(faultOf(create("db", 1)), null);
  assert.equal(faultOf({ type: "advanceTime", toMs: 5 }), "malformed");
  assert.equal(faultOf({ type: "raiseLevel", expect: 2 }), "malformed");
  assert.equal(faultOf(batch(create("db", 1))), "malformed");
  assert.equal(faultOf({ type: "laterCommand" }), "newer_version");
  assert.equal(faultOf({ ...create("db", 1), laterField: 1 }), "newer_version");
  const later = new Map([...ownLevels.commands, ["createVolume", ownLevels.newest + 1]]);
  assert.match(levelTooLow(new TestCluster(1).state, batch(create("db", 1)), later)!, /needs/);
});
