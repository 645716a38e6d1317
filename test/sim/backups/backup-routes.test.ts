import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryIdentity } from "../../../brick/backup/worker/testing/memory-worker.ts";
import type { RouteName } from "../../../control/api/client/api-call.ts";
import { beginOperating } from "../verbs/operator.ts";

/** Tests defaults, limits and pagination of the API routes for backups and snapshots. */

const usb = { name: "usb", address: "/srv/backup" };
const begin = () => beginOperating(1, "another brick");

test("a repository is encrypted and unthrottled by default; its key is case-insensitive", async () => {
  const { order } = await begin();
  const { repository } = await order("POST /v1/repositories", usb);
  assert.deepEqual(repository, { ...usb, encrypted: true, confirmed: false });
  const typed = { name: "usb", key: ` ${memoryIdentity.toLowerCase()}\n` };
  assert.equal((await order("POST /v1/repositories/{name}/confirm", typed)).confirmed, true);
});

test("an error about a secret names the field, but does not show its value", async () => {
  const { refusal } = await begin();
  const secrets = { secretAccessKey: ["hunter2"], key: "hunter3" };
  const message = await refusal("POST /v1/repositories", { ...usb, ...secrets });
  assert.match(message, /^invalid: secretAccessKey must .*key must be/);
  assert.doesNotMatch(message, /hunter/i);
});

test("backups are listed newest first and in pages, even if their digests are equal", async () => {
  const { store, order } = await begin();
  await order("POST /v1/repositories", usb);
  const same = { digest: "60".repeat(32), volume: "old", sizeBytes: 1, uuid: "6".repeat(32) };
  const rest = { clusterId: "", snapshot: "", lockedUntilMs: 0, content: new Map() };
  for (const [at, hour] of [3, 9, 6, 6].entries()) {
    const backup = { backup: `${at}`, takenMs: hour * 3_600_000, ...same, ...rest };
    store.repositories.backups.get(usb.address)!.push(backup);
  }
  const page = (after?: string) => order("GET /v1/backups", { repository: "usb", limit: 2, after });
  const first = await page();
  const last = await page(first.next);
  const hours = [first, last].map(({ items }) => items.map(({ takenAt }) => takenAt.slice(11, 13)));
  assert.deepEqual([hours.join(" "), last.next], ["09,06 06,03", undefined]);
});

test("many listings, at once or in a row, are all answered and hold up no restore", async () => {
  const { world, operator, order } = await begin();
  const { repository, backup } = await world.complete(operator.backup());
  const list = () => operator.order("GET /v1/backups", { repository });
  for (let count = 0; count < 40; count += 1) await world.complete(list());
  const restore = operator.order("POST /v1/backups/{backup}/restore", {
    repository,
    backup,
    as: "old",
  });
  await world.complete(Promise.all([...Array.from({ length: 40 }, list), restore]));
  await order("GET /v1/volumes/{name}", { name: "old" });
});

test("a backup schedule is daily by default, and a request without retention removes it", async () => {
  const { order } = await begin();
  await order("POST /v1/repositories", usb);
  const what = { volumes: ["disk0"], repository: "usb" };
  const set = async (rule: object) =>
    (await order("POST /v1/backup-schedules", { ...what, ...rule })).items.map(
      ({ nextRunAt: _, ...rest }) => rest,
    );
  const keep = { daily: 7 };
  assert.deepEqual(await set({ keep }), [{ ...what, keep, everySeconds: 86_400 }]);
  assert.deepEqual(await set({ keep, everySeconds: 300 }), [{ ...what, keep, everySeconds: 300 }]);
  assert.deepEqual(await set({}), []);
});

test("a value out of range is refused with the field's name and the allowed values", async () => {
  const { refusal } = await begin();
  const volumes = ["disk0"];
  const schedule = { volumes, repository: "usb", keep: { daily: 7 } };
  const cases: [RouteName, object, RegExp][] = [
    ["POST /v1/repositories", { ...usb, address: "backup" }, /address "backup" is not/],
    [
      "POST /v1/repositories",
      { ...usb, address: "s3://x" },
      /write an absolute path such as \/srv/,
    ],
    ["POST /v1/repositories", { ...usb, endpoint: "s3.example" }, /as in https:\/\/s3/],
    ["POST /v1/backups/{backup}/delete", { backup: "60c", repository: "usb" }, /first 6 digits/],
    ["POST /v1/backup-schedules", { ...schedule, everySeconds: 299 }, /299 must be from 300, five/],
    ["POST /v1/backup-schedules", { ...schedule, everySeconds: 2_678_401 }, /to 2678400, 31 days/],
    ["POST /v1/snapshots", { id: "x", name: "s", volumes }, /id "x" is not 32 lower-case hex/],
    ["POST /v1/snapshots", { name: "-", volumes }, /name "-" is not a snapshot name/],
    ["POST /v1/snapshots", { name: "s", volumes: [] }, /name at least one volume/],
    ["POST /v1/snapshots", { name: "s", volumes: ["A"] }, /is not a volume name/],
    ["POST /v1/schedules", { volumes, keep: { hourly: 100_000 } }, /hourly/],
    ["POST /v1/volumes/{name}/rollback", { name: "disk0" }, /either `snapshot` or `at`/],
  ];
  for (const [route, fields, expected] of cases) {
    const message = await refusal(route, fields);
    assert.match(message, /^invalid: /);
    assert.match(message, expected);
  }
});

test("a restored volume gets the code and compression of its original, but no more", async () => {
  const { cluster, world, operator, order } = await begin();
  const made = await world.complete(operator.backup());
  const { name } = Object.values(cluster.state.volumes).at(-1)!;
  await order("POST /v1/volumes/{name}/set", { name, code: "2+1", compress: true });
  await order("POST /v1/volumes/{name}/limit", { name, iops: 100 });
  await order("POST /v1/volumes/{name}/move", {
    name,
    project: await world.complete(operator.project()),
  });
  const { code, compress, limits, project } = await order("POST /v1/backups/{backup}/restore", {
    ...made,
    as: "old",
  });
  assert.deepEqual([code, compress, limits, project], ["2+1", true, undefined, undefined]);
});

test("a project that takes a destroyed volume's uuid cannot weaken its restore", async () => {
  const { cluster, world, operator, order } = await begin();
  const made = await world.complete(operator.backup());
  const { name, uuid, sizeBytes } = Object.values(cluster.state.volumes).at(-1)!;
  await order("POST /v1/volumes/{name}/delete", { name, now: true });
  const project = await world.complete(operator.project());
  await order("POST /v1/volumes", {
    name: "bait",
    uuid,
    sizeBytes,
    project,
    copies: 1,
    compress: true,
  });
  const { encrypted, copies, compress } = await order("POST /v1/backups/{backup}/restore", {
    ...made,
    as: "old",
  });
  assert.deepEqual([encrypted, copies, compress], [true, 2, undefined]);
});
