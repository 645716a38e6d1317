import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { labelsMax } from "../../../control/state/values.ts";
import { idOf, sizeBytes, startWithProjects, writeGrains } from "../testing/projects.ts";

/** What a program that provisions volumes for a project notes on them, and learns about them. */

const label = "POST /v1/volumes/{name}/label";
const uuid = idOf(0xa);

test("labels are given, changed and searched for, within their bounds and their project", async () => {
  const { cluster, red, blue } = await startWithProjects();
  // Every object inherits properties with some of these names.
  const odd = { pin: "a", toJSON: "b", valueOf: "c", 7: "d", constructor: "" };
  const labels = { ...odd, "csi/name": `a=b\n${"é".repeat(126)}` };
  const asked = { name: `pvc-${"0".repeat(36)}`, uuid, sizeBytes, labels, limits: { iops: 500 } };
  for (let call = 0; call < 2; call += 1) {
    const made = await red.api("POST /v1/volumes", asked);
    assert.deepEqual([made.labels, made.limits], [labels, asked.limits]);
  }
  for (const other of [{ labels: { pin: "c" } }, { limits: {} }]) {
    assert.match(await red.refusal("POST /v1/volumes", { ...asked, ...other }), /^exists/);
  }
  const found = async (label: string, project = "red") =>
    (await cluster.operatorOf(project).api("GET /v1/volumes", { label })).items.length;
  const filters = ["pin", "pin=a", "constructor=", `csi/name=${labels["csi/name"]}`];
  for (const filter of filters) assert.equal(await found(filter), 1, filter);
  for (const filter of ["pin=", "pin=b", "toString"]) assert.equal(await found(filter), 0, filter);
  assert.equal(await found("pin", "blue"), 0);

  const refused = (set: Record<string, string>) => red.refusal(label, { name: uuid, set });
  const many = (count: number) =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [`k${at}`, ""]));
  assert.match(await refused({ "a b": "" }), /^invalid.*is not a label's key/);
  assert.match(await refused({ a: "é".repeat(129) }), /^invalid.*at most 256 bytes/);
  assert.match(await refused({ a: "\ud800" }), /^invalid.*UTF-8/);
  assert.match(await refused(many(labelsMax + 1)), /^invalid.*at most 16 labels/);
  assert.match(await refused(many(labelsMax)), /^conflict.*would have 22 labels/);
  assert.match(await blue.refusal(label, { name: uuid, remove: ["pin"] }), /^not_found/);
  const change = { name: uuid, set: { pin: "c" }, remove: ["csi/name", "absent"] };
  assert.deepEqual((await red.api(label, change)).labels, { ...odd, pin: "c" });
  assert.equal((await red.api(label, { name: uuid, remove: Object.keys(odd) })).labels, undefined);
});

test("a repeated snapshot needs the same labels, and no name can be taken for an id", async () => {
  const { cluster, red } = await startWithProjects();
  await red.api("POST /v1/volumes", { name: "db", uuid, sizeBytes });
  await red.api("POST /v1/snapshots", { name: "plain", volumes: [uuid] });
  const asked = { id: idOf(5), name: "monday", volumes: [uuid], labels: { b: "2", a: "1" } };
  const calls = [1, 2, 3].map((brick) =>
    cluster.operatorOf("red", brick).send("POST /v1/snapshots", asked),
  );
  for (const call of calls) {
    const reply = await cluster.world.complete(call);
    assert.deepEqual(reply.ok && reply.value.labels, asked.labels);
  }
  await red.api("POST /v1/snapshots", { ...asked, labels: { a: "1", b: "2" } });
  assert.match(await red.refusal("POST /v1/snapshots", { ...asked, labels: {} }), /^exists/);
  const { items } = await red.api("GET /v1/snapshots", { label: "a=1" });
  assert.deepEqual(
    items.map(({ id }) => id),
    [asked.id],
  );
  assert.match(
    await red.refusal("POST /v1/snapshots", { name: asked.id, volumes: [uuid] }),
    /^invalid.*could be taken for an id/,
  );
});

test("a project learns what a new volume could hold, and the condition of its volumes", async () => {
  const { cluster, red } = await startWithProjects();
  const quota = (set: object) => cluster.submit({ type: "changeProject", name: "red", ...set });
  const available = async () => {
    const { items } = await red.api("GET /v1/codes");
    const forms = items.filter(({ copies, code }) => (code ? code === "2+1" : copies % 2 === 0));
    return forms.map(({ availableBytes }) => availableBytes / MiB);
  };
  const condition = async (name: string) =>
    (await red.api("GET /v1/volumes/{name}", { name })).condition;
  assert.ok((await available())[0]! > 100);
  await quota({ usedBytesMax: 60 * MiB });
  assert.deepEqual(await available(), [30, 0, 40]);
  await red.api("POST /v1/volumes", { name: "db", sizeBytes });
  await red.api("POST /v1/volumes", { name: "thin", sizeBytes, copies: 1 });
  await quota({ provisionedBytesMax: 2 * sizeBytes + 35 * MiB });
  assert.deepEqual(await available(), [30, 0, 35]);
  await quota({ volumesMax: 2 });
  assert.deepEqual(await available(), [0, 0, 0]);

  await writeGrains(cluster, "db", 0, 16, 1);
  assert.deepEqual([await condition("db"), await condition("thin")], ["ok", "ok"]);
  await quota({ usedBytesMax: MiB });
  await cluster.poll(() => (cluster.state.projects.red!.usedBytes ?? 0) > MiB, 300_000);
  assert.equal(await condition("db"), "out_of_space");
  await quota({ usedBytesMax: null });
  await cluster.takeDown(3);
  await cluster.run(10_000);
  const conditions = [await condition("db"), await condition("thin")];
  assert.deepEqual(conditions, ["under_replicated", "unavailable"]);
});
