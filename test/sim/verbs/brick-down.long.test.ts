import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { MiB } from "../../../brick/sizes.ts";
import type { RouteName } from "../../../control/api/client/api-call.ts";
import type { SimCluster } from "../sim-cluster.ts";
import {
  type Example,
  exampleSites,
  examplesOf,
  independentRoutes,
  orderedRoutes,
} from "./every-verb.ts";
import { beginOperating, type Operator, roles } from "./operator.ts";

/** The failure of one brick must not stop the operator, so every route is tried during one. */

/** A request that is in flight during the failure waits for the failover, in simulated time. */
const failoverMsMax = 25_000;
/** Time limit for requests after the failover. Waiting for the failed brick would exceed it. */
const atOnceMs = 900;

/** Sends all requests at once, and describes those that fail or take longer than `limitMs`. */
async function faultsOf(
  { cluster: { world }, operator }: { cluster: SimCluster; operator: Operator },
  requests: readonly Example[],
  limitMs: number,
): Promise<string[]> {
  const sinceMs = world.clock.nowMs;
  const answers = requests.map(async ({ route, fields }) => {
    // The example names the brick that has failed, whose upgrade must be refused.
    const isUpgrade = route === "POST /v1/bricks/{number}/upgrade";
    const running = { number: (operator.absent % 3) + 1 };
    const reply = await operator.ask(route, isUpgrade ? running : fields);
    const tookMs = Math.round(world.clock.nowMs - sinceMs);
    if (!reply.ok) return [`${route}: ${reply.fault.message}`];
    return tookMs > limitMs ? [`${route} took ${tookMs} ms`] : [];
  });
  return (await world.complete(Promise.all(answers))).flat();
}

/** Passwords are hashed on a real thread, which simulated time does not wait for. */
async function inRealTime<Reply>({ world }: SimCluster, asked: Promise<Reply>): Promise<Reply> {
  for (;;) {
    const reply = await Promise.race([asked, sleep(5, null)]);
    if (reply !== null) return reply;
    await world.runFor(10);
  }
}

for (const role of roles) {
  for (const fate of ["killed", "frozen"]) {
    test(`every route works while ${role} is ${fate}`, async () => {
      const scene = await beginOperating(1 + roles.indexOf(role), role, 2 * exampleSites);
      const { cluster, operator } = scene;
      const { world } = cluster;
      const first = await world.complete(examplesOf(operator, independentRoutes));
      const later = await world.complete(examplesOf(operator, independentRoutes));
      const last = await world.complete(examplesOf(operator, orderedRoutes));
      await cluster.settled();
      if (fate === "killed") cluster.crash(operator.absent);
      else world.machine(operator.absent).freeze(3_600_000);
      assert.deepEqual(await faultsOf(scene, first, failoverMsMax), []);
      await world.runFor(10_000);
      assert.deepEqual(await faultsOf(scene, later, atOnceMs), []);
      for (const { route, fields } of last) {
        const reply = await inRealTime(cluster, operator.ask(route, fields));
        assert.ok(reply.ok, `${route}: ${JSON.stringify(reply)}`);
      }
    });
  }
}

test("a request that needs a brick which is down is refused at once, naming the brick", async () => {
  const scene = await beginOperating(3, "another brick");
  const { cluster, operator } = scene;
  const { world } = cluster;
  const { absent } = operator;
  const repository = await world.complete(operator.repository(absent));
  cluster.crash(absent);
  await world.runFor(5000);
  const name = repository;
  const backup = { repository, backup: "abcdef" };
  const requests: [RouteName, object][] = [
    ["POST /v1/repositories", { ...operator.newRepository(), brick: absent }],
    ["POST /v1/repositories/{name}/test", { name }],
    ["POST /v1/repositories/{name}/prune", { name }],
    ["POST /v1/repositories/{name}/verify", { name }],
    ["GET /v1/backups", { repository }],
    ["POST /v1/backups/{backup}/delete", backup],
    ["POST /v1/backups/{backup}/lock", { ...backup, until: "2100-01-01T00:00:00Z" }],
    ["POST /v1/backups/{backup}/restore", { ...backup, as: "old" }],
    ["POST /v1/volumes", { name: "secret", sizeBytes: MiB, copies: 3, encrypt: true }],
  ];
  for (const [route, fields] of requests) {
    const reply = await world.complete(operator.ask(route, fields), atOnceMs);
    assert.match(
      reply.ok ? "" : reply.fault.message,
      new RegExp(`brick ${absent}\\b.* down`),
      route,
    );
  }
  const upgrade = operator.ask("POST /v1/bricks/{number}/upgrade", { number: absent });
  const reply = await world.complete(upgrade, atOnceMs);
  assert.equal(reply.ok || reply.fault.message, `no answer from brick ${absent}`);
});
