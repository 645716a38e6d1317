import assert from "node:assert/strict";
import { test } from "node:test";
import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import { MiB } from "../../../brick/sizes.ts";
import { labelsMax } from "../../../control/state/values.ts";
import { ApiScene, idOf, sizeBytes } from "../testing/api-scene.ts";

/** What a program that provisions volumes for a project notes on them, and learns about them. */

const label = "POST /v1/volumes/{name}/label";
const uuid = idOf(0xa);

test("labels are given, changed and searched for, within their bounds and their project", async () => {
  const scene = await ApiScene.begin();
  const { done, refusal } = scene;
  const api = scene.api();
  // Every object inherits properties with some of these names.
  const odd = { pin: "a", toJSON: "b", valueOf: "c", 7: "d", constructor: "" };
  const labels = { ...odd, "csi/name": `a=b\n${"é".repeat(126)}` };
  const asked = { name: `pvc-${"0".repeat(36)}`, uuid, sizeBytes, labels, limits: { iops: 500 } };
  for (let call = 0; call < 2; call += 1) {
    const made = await done(api("POST /v1/volumes", asked));
    assert.deepEqual([made.labels, made.limits], [labels, asked.limits]);
  }
  for (const other of [{ labels: { pin: "c" } }, { limits: {} }]) {
    assert.match(await refusal(api("POST /v1/volumes", { ...asked, ...other })), /^exists/);
  }
  const found = async (label: string, project = "red") =>
    (await done(scene.api(project)("GET /v1/volumes", { label }))).items.length;
  const filters = ["pin", "pin=a", "constructor=", `csi/name=${labels["csi/name"]}`];
  for (const filter of filters) assert.equal(await found(filter), 1, filter);
  for (const filter of ["pin=", "pin=b", "toString"]) assert.equal(await found(filter), 0, filter);
  assert.equal(await found("pin", "blue"), 0);

  const refused = (set: Record<string, string>) => refusal(api(label, { name: uuid, set }));
  const many = (count: number) =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [`k${at}`, ""]));
  assert.match(await refused({ "a b": "" }), /^invalid.*is not a label's key/);
  assert.match(await refused({ a: "é".repeat(129) }), /^invalid.*at most 256 bytes/);
  assert.match(await refused({ a: "\ud800" }), /^invalid.*UTF-8/);
  assert.match(await refused(many(labelsMax + 1)), /^invalid.*at most 16 labels/);
  assert.match(await refused(many(labelsMax)), /^conflict.*would have 22 labels/);
  const stranger = scene.api("blue")(label, { name: uuid, remove: ["pin"] });
  assert.match(await refusal(stranger), /^not_found/);
  const change = { name: uuid, set: { pin: "c" }, remove: ["csi/name", "absent"] };
  assert.deepEqual((await done(api(label, change))).labels, { ...odd, pin: "c" });
  assert.equal(
    (await done(api(label, { name: uuid, remove: Object.keys(odd) }))).labels,
    undefined,
  );
});

test("a repeated snapshot needs the same labels, and no name can be taken for an id", async () => {
  const scene = await ApiScene.begin();
  const { done, refusal } = scene;
  const api = scene.api();
  await done(api("POST /v1/volumes", { name: "db", uuid, sizeBytes }));
  await done(api("POST /v1/snapshots", { name: "plain", volumes: [uuid] }));
  const asked = { id: idOf(5), name: "monday", volumes: [uuid], labels: { b: "2", a: "1" } };
  const calls = [1, 2, 3].map((brick) => scene.api("red", brick)("POST /v1/snapshots", asked));
  for (const call of calls) assert.deepEqual((await done(call)).labels, asked.labels);
  await done(api("POST /v1/snapshots", { ...asked, labels: { a: "1", b: "2" } }));
  assert.match(await refusal(api("POST /v1/snapshots", { ...asked, labels: {} })), /^exists/);
  const { items } = await done(api("GET /v1/snapshots", { label: "a=1" }));
  assert.deepEqual(
    items.map(({ id }) => id),
    [asked.id],
  );
  const twin = api("POST /v1/snapshots", { name: asked.id, volumes: [uuid] });
  assert.match(await refusal(twin), /^invalid.*could be taken for an id/);
});

test("a project learns what a new volume could hold, and the condition of its volumes", async () => {
  const scene = await ApiScene.begin();
  const { done, cluster } = scene;
  const quota = (set: object) => cluster.submit({ type: "changeProject", name: "red", ...set });
  const available = async () => {
    const { items } = await done(scene.api()("GET /v1/codes"));
    const forms = items.filter(({ copies, code }) => (code ? code === "2+1" : copies % 2 === 0));
    return forms.map(({ availableBytes }) => availableBytes / MiB);
  };
  const condition = async (name: string) =>
    (await done(scene.api()("GET /v1/volumes/{name}", { name }))).condition;
  assert.ok((await available())[0]! > 100);
  await quota({ usedBytesMax: 60 * MiB });
  assert.deepEqual(await available(), [30, 0, 40]);
  await done(scene.api()("POST /v1/volumes", { name: "db", sizeBytes }));
  await done(scene.api()("POST /v1/volumes", { name: "thin", sizeBytes, copies: 1 }));
  await quota({ provisionedBytesMax: 2 * sizeBytes + 35 * MiB });
  assert.deepEqual(await available(), [30, 0, 35]);
  await quota({ volumesMax: 2 });
  assert.deepEqual(await available(), [0, 0, 0]);

  await scene.write("db", 0, 16, 1);
  assert.deepEqual([await condition("db"), await condition("thin")], ["ok", "ok"]);
  await quota({ usedBytesMax: MiB });
  await scene.until(() => (scene.state.projects.red!.usedBytes ?? 0) > MiB);
  assert.equal(await condition("db"), "out_of_space");
  await quota({ usedBytesMax: null });
  cluster.crash(3);
  await scene.until(() => !isReachable(scene.state.bricks[3]));
  await cluster.world.runFor(10_000);
  const conditions = [await condition("db"), await condition("thin")];
  assert.deepEqual(conditions, ["under_replicated", "unavailable"]);
});
