import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../../../brick/sizes.ts";
import { startedJobsMax } from "../../../control/node/started-jobs.ts";
import { beginOperating } from "../verbs/operator.ts";

/** Jobs that a caller starts: prune, verify and the digests of a snapshot. */

const verify = "POST /v1/repositories/{name}/verify";
const prune = "POST /v1/repositories/{name}/prune";
const verifyMs = 10_000;

/** A repository with one backup. `other` is the API of a brick that does not run the jobs. */
async function begin() {
  const scene = await beginOperating(1, "the leader");
  const { cluster, world, operator, store, gateway } = scene;
  const backup = await world.complete(operator.backup());
  store.pauseMs = verifyMs;
  const other = operator.api(cluster.node(gateway));
  const show = async (id: string) => {
    const reply = await world.complete(other("GET /v1/jobs/{id}", { id }));
    assert.ok(reply.ok, JSON.stringify(reply));
    return reply.value;
  };
  return { ...scene, name: backup.repository, other, show, id: operator.id() };
}

test("every brick shows a job while it runs, and its result afterwards", async () => {
  const { world, order, other, show, name, id } = await begin();
  const started = await order(verify, { name, id });
  assert.deepEqual([started.id, started.kind, started.state], [id, "verify", "running"]);
  assert.deepEqual(await show(id), started);
  const status = await world.complete(other("GET /v1/status"));
  assert.deepEqual(status.ok && status.value.jobs, [started]);
  await world.runFor(2 * verifyMs);
  const result = { readBytes: grainBytes, damagedCount: 0, damaged: [] };
  const ended = { ...started, state: "done", result };
  assert.deepEqual(await world.complete(other("GET /v1/jobs")), {
    ok: true,
    value: { items: [ended] },
  });
  assert.deepEqual((await order("GET /v1/status")).jobs, []);
});

test("a repeated job id returns the same job at any brick, unless the request differs", async () => {
  const { world, order, refusal, other, name, id } = await begin();
  const started = await order(verify, { name, id });
  assert.deepEqual(await world.complete(other(verify, { name, id })), { ok: true, value: started });
  assert.deepEqual((await order("GET /v1/jobs")).items, [started]);
  assert.match(await refusal(prune, { name, id }), /^exists: job \w+ is verifying repository/);
  assert.match(await refusal(verify, { name, id, share: 0.01 }), /^exists: /);
});

test("a failed job still shows its error afterwards", async () => {
  const { world, store, order, show, name, id } = await begin();
  await order(verify, { name, id });
  store.repositories.fault = "denied";
  await world.runFor(2 * verifyMs);
  const { state, error, result } = await show(id);
  assert.deepEqual([state, result], ["failed", undefined]);
  assert.match(error!.message, /the store is denied/);
});

test("a brick runs at most 8 jobs of a kind, and a new one displaces the oldest result", async () => {
  const { world, store, order, refusal, name, id } = await begin();
  store.pauseMs = 3 * verifyMs;
  await order(verify, { name, id });
  for (let count = 1; count < startedJobsMax; count += 1) await order(verify, { name });
  assert.match(await refusal(verify, { name }), /^too_many: this brick runs 8 verify jobs/);
  assert.equal((await order(prune, { name })).kind, "prune", "another kind has its own limit");
  store.pauseMs = 0;
  await world.runFor(4 * verifyMs);
  assert.equal((await order(verify, { name })).state, "done");
  assert.equal((await order("GET /v1/jobs")).items.length, startedJobsMax + 1);
  assert.match(await refusal("GET /v1/jobs/{id}", { id }), /^not_found: /);
});

test("a job whose brick is killed is reported as gone, and can be started again", async () => {
  const { cluster, world, order, other, show, asked, name, id } = await begin();
  await order(verify, { name, id });
  cluster.crash(asked);
  await world.runFor(10_000);
  const gone = await world.complete(other("GET /v1/jobs/{id}", { id }));
  assert.match(
    gone.ok ? "" : gone.fault.message,
    /the brick that ran it has stopped; start it again/,
  );
  assert.ok((await world.complete(other(verify, { name, id }))).ok);
  await world.runFor(2 * verifyMs);
  assert.equal((await show(id)).state, "done");
});

test("snapshots get the same digest only if their content is the same", async () => {
  const { world, operator, order } = await beginOperating(1, "another brick");
  const { name, volume } = await world.complete(operator.snapshot());
  await order("POST /v1/volumes/{name}/clone", { name: volume, snapshot: name, as: "copy" });
  const volumes = [volume, "copy", await world.complete(operator.volume())];
  await order("POST /v1/snapshots", { name: "all", volumes });
  const { id, kind } = await order("POST /v1/snapshots/{name}/digests", { name: "all" });
  await world.runFor(5000);
  const { result } = await order("GET /v1/jobs/{id}", { id: id! });
  const digests = volumes.map(
    (name) => result!.digests!.find(({ volume }) => volume === name)!.digest,
  );
  assert.deepEqual(
    [kind, digests[1] === digests[0], digests[2] === digests[0]],
    ["digest", true, false],
  );
});
