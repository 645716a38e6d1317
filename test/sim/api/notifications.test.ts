import assert from "node:assert/strict";
import { test } from "node:test";
import { isRotating, secretOf } from "../../../brick/cluster/records/secret-record.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { InputOf } from "../../../control/api/client/api-call.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import type { Deliver, Message } from "../../../control/notify/message.ts";
import { Notifier } from "../../../control/notify/sending/notifier.ts";
import { SimCluster } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";
import { untilProblems } from "../testing/status.ts";

/** Which notifications a simulated cluster sends while bricks and leaders come and go. */

const url = "https://example.org/planted";
const afterSeconds = 20;

async function begin(bricks: number) {
  const cluster = await SimCluster.start({ bricks });
  await cluster.disk.fill(4);
  const got: (Message & { to: string })[] = [];
  const faults = { refuses: "", onMessage: (_message: Message) => {} };
  const deliver: Deliver = async ({ name }, secret, message) => {
    assert.equal(secret, url);
    if (name === faults.refuses) return "it answered HTTP 500";
    got.push({ ...message, to: name });
    faults.onMessage(message);
    return null;
  };
  const notifying = new WeakSet<BrickNode>();
  const run = async (seconds: number) => {
    for (let second = 0; second < seconds; second += 1) {
      for (const node of cluster.nodes.values()) {
        if (notifying.has(node)) continue;
        notifying.add(node);
        new Notifier(node, deliver);
      }
      await cluster.run(1000);
    }
  };
  const add = (fields: InputOf<"POST /v1/receivers">) => cluster.api("POST /v1/receivers", fields);
  await add({ name: "ops", kind: "json", url, afterSeconds });
  const leader = () => cluster.anyNode()!.control.leader();
  /** The titles of the messages since the last call. */
  const titles = () => got.splice(0).map(({ title }) => title.replace(/^END \w+ /, ""));
  const restart = async (brick: BrickNumber) => {
    cluster.crash(brick);
    await run(3);
    cluster.start(brick);
  };
  return { cluster, got, faults, run, add, leader, titles, restart };
}

test("a lost brick causes one message and its return another, whichever brick leads", async () => {
  const { cluster, run, leader, titles, restart } = await begin(5);
  // A rotation must seal the URL anew.
  await cluster.api("POST /v1/secret/rotate");
  await cluster.until(
    () => secretOf(cluster.state).id !== "" && !isRotating(secretOf(cluster.state)),
  );
  await run(11);
  const lost = leader();
  cluster.crash(lost);
  await run(35);
  assert.deepEqual(titles(), [`warning: brick ${lost} is down`]);
  await restart(leader());
  await run(35);
  assert.deepEqual(titles(), []);
  cluster.start(lost);
  await run(40);
  assert.deepEqual(titles(), [`resolved: brick ${lost} is down`]);
  assert.ok(
    !JSON.stringify([cluster.state, cluster.anyNode()!.control.events()]).includes("planted"),
  );
});

test("a leader that dies before it records a message causes a repeat with the same id", async () => {
  const { cluster, got, faults, run } = await begin(5);
  cluster.crash(cluster.otherThan(cluster.raftLeader));
  faults.onMessage = ({ brick }) => {
    faults.onMessage = () => {};
    cluster.isolate(brick);
  };
  while (got.length === 0) await run(1);
  await run(2);
  cluster.crash(got[0]!.brick);
  await run(40);
  assert.equal(got[1]?.id, got[0]!.id);
  assert.notEqual(got[1].brick, got[0]!.brick);
});

test("of the bricks without a leader one reports that, also after a restart", async () => {
  const { cluster, run, titles } = await begin(5);
  await run(1);
  cluster.crash(...cluster.bricks);
  await run(1);
  for (const brick of [2, 4]) cluster.start(brick);
  await run(60);
  assert.deepEqual(titles(), ["critical: brick 2 cannot reach a leader, so it serves nothing"]);
  for (const brick of [1, 3, 5]) cluster.start(brick);
  await run(40);
  assert.deepEqual(titles(), ["resolved: brick 2 cannot reach a leader, so it serves nothing"]);
});

test("a receiver that keeps failing is a problem, which the others are told of", async () => {
  const { cluster, got, faults, run, add } = await begin(3);
  await add({ name: "alive", kind: "heartbeat", url });
  faults.refuses = "alive";
  await run(45);
  const what = "notifications to alive fail: it answered HTTP 500";
  assert.deepEqual(
    got.splice(0).map(({ to, began }) => [to, began[0]?.what]),
    [["ops", what]],
  );
  faults.refuses = "";
  await run(90);
  const seen = got.map(({ to, status }) => (to === "ops" ? status : to));
  assert.deepEqual(seen, ["alive", "resolved", "alive"]);
  await untilProblems(cluster, 1, []);

  const deliver = async () => `it answered HTTP 404 (there is no ${url})`;
  const api = apiAt(cluster.anyNode()!, { deliver });
  await cluster.world.complete(api("POST /v1/receivers/{name}/test", { name: "ops" }), 10_000);
  const failing = async () => {
    const { items } = await cluster.api("GET /v1/receivers");
    return items.flatMap(({ problems = [] }) => problems.map(({ what }) => what));
  };
  assert.deepEqual(await failing(), ["notifications to ops fail: it answered HTTP 404"]);
  await cluster.api("POST /v1/receivers/{name}/test", { name: "ops" });
  assert.deepEqual(await failing(), []);
});
