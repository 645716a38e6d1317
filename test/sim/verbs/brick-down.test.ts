import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { MiB } from "../../../brick/sizes.ts";
import { routes } from "../../../control/api/http/routes.ts";
import { memberCalls } from "../../../control/api/member-calls.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { callFields, type Fields, inTurn, routeFields, withoutQuorum } from "./every-verb.ts";
import { beginOperating, type Operator, type Reply, roles, routeName } from "./operator.ts";

/** One brick that is down must not stop the operator: every verb is tried without it. */

const verbs: Readonly<Record<string, Fields>> = { ...callFields, ...routeFields };
const together = Object.keys(verbs).filter((verb) => !inTurn.includes(verb));
/** Times are simulated. A verb that meets the failure waits for the cluster to get over it. */
const failoverMsMax = 25_000;
/** Later none waits for the brick: the shortest timeout of a call to it is longer than this. */
const atOnceMs = 900;

interface Request {
  readonly verb: string;
  readonly fields: object;
}

function prepare(operator: Operator, names: readonly string[]): Promise<Request[]> {
  return Promise.all(names.map(async (verb) => ({ verb, fields: await verbs[verb]!(operator) })));
}

/** Sends all at once, and tells of those that fail or take longer than `limitMs`. */
async function faultsOf(
  { cluster: { world }, operator }: { cluster: SimCluster; operator: Operator },
  requests: readonly Request[],
  limitMs: number,
): Promise<string[]> {
  const sinceMs = world.clock.nowMs;
  const answers = requests.map(async ({ verb, fields }) => {
    const reply = await operator.ask(verb, fields);
    const tookMs = Math.round(world.clock.nowMs - sinceMs);
    if (!reply.ok) return [`${verb}: ${reply.fault.message}`];
    return tookMs > limitMs ? [`${verb} took ${tookMs} ms`] : [];
  });
  return (await world.complete(Promise.all(answers))).flat();
}

/** Passwords are hashed on a real thread, which simulated time does not wait for. */
async function inRealTime({ world }: SimCluster, asked: Promise<Reply>): Promise<Reply> {
  for (;;) {
    const reply = await Promise.race([asked, sleep(5, null)]);
    if (reply !== null) return reply;
    await world.runFor(10);
  }
}

test("the table has every call of the command line and every route", () => {
  const known = [...Object.keys(memberCalls), ...routes.map(routeName)];
  assert.deepEqual([...Object.keys(verbs), ...withoutQuorum].sort(), known.sort());
});

for (const role of roles) {
  for (const fate of ["killed", "frozen"]) {
    test(`every verb works while ${role} is ${fate}`, async () => {
      const scene = await beginOperating(1 + roles.indexOf(role), role);
      const { cluster, operator } = scene;
      const { world } = cluster;
      const first = await world.complete(prepare(operator, together));
      const later = await world.complete(prepare(operator, together));
      const last = await world.complete(prepare(operator, inTurn));
      await cluster.settled();
      if (fate === "killed") cluster.crash(operator.absent);
      else world.machine(operator.absent).freeze(3_600_000);
      assert.deepEqual(await faultsOf(scene, first, failoverMsMax), []);
      await world.runFor(10_000);
      assert.deepEqual(await faultsOf(scene, later, atOnceMs), []);
      for (const { verb, fields } of last) {
        const reply = await inRealTime(cluster, operator.ask(verb, fields));
        assert.ok(reply.ok, `${verb}: ${JSON.stringify(reply)}`);
      }
    });
  }
}

test("a verb that needs the brick that is down says so at once", async () => {
  const scene = await beginOperating(3, "another brick");
  const { cluster, operator } = scene;
  const { world } = cluster;
  const { absent } = operator;
  const repository = await world.complete(operator.repository(absent));
  cluster.crash(absent);
  await world.runFor(5000);
  const name = repository;
  const requests = {
    RepositoryCreate: { ...operator.newRepository(), brick: absent },
    RepositoryTest: { name },
    RepositoryPrune: { name },
    RepositoryVerify: { name, share: 1 },
    BackupList: { repository, volume: "" },
    BackupDelete: { repository, digest: "abcdef" },
    BackupLock: { repository, digest: "abcdef", untilMs: 2 ** 42 },
    BackupRestore: { repository, digest: "abcdef", volume: "old" },
    VolumeCreate: { name: "secret", sizeBytes: MiB, copies: 3, encrypt: true },
  };
  for (const [verb, fields] of Object.entries(requests)) {
    const reply = await world.complete(operator.ask(verb, fields), atOnceMs);
    assert.match(
      reply.ok ? "" : reply.fault.message,
      new RegExp(`brick ${absent}\\b.* down`),
      verb,
    );
  }
});
