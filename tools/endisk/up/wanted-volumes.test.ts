import assert from "node:assert/strict";
import { test } from "node:test";
import { GiB } from "../../../brick/sizes.ts";
import { apiOver } from "../../../control/api/client/api-call.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { patiently, provideVolumes } from "./wanted-volumes-io.ts";

/** A fake API of a cluster with these volumes. `onChange` gets each POST's route and body. */
function apiWith(volumes: readonly Volume[], onChange: (request: string) => void = () => {}) {
  return apiOver(async ({ method, route, body }) => {
    if (method === "POST") onChange(`${route} ${body}`);
    const value =
      route === "GET /v1/volumes" ? { items: volumes } : { volumes, deletedVolumes: [] };
    return { ok: true, value };
  });
}

async function linesOf(
  there: Partial<Volume>,
  wanted: { isDefault?: boolean; encrypt?: boolean; sizeBytes: number },
): Promise<string[]> {
  const lines: string[] = [];
  const volume = { name: "disk0", encrypted: false, ...there } as Volume;
  const client = apiWith([volume]);
  const { isDefault = false, encrypt = false, sizeBytes } = wanted;
  await provideVolumes(client, {
    volumes: [{ name: "disk0", sizeBytes }],
    isDefault,
    isNewCluster: false,
    copies: 2,
    encrypt,
    waitMsMax: 0,
    say: (line) => lines.push(line),
  });
  return lines;
}

test("an existing volume grows to the requested size, but keeps its immutable settings", async () => {
  const there = { sizeBytes: 2 * GiB };
  assert.deepEqual(await linesOf(there, { sizeBytes: 2 * GiB }), []);
  assert.deepEqual(await linesOf(there, { sizeBytes: 3 * GiB }), [
    "volume disk0 resized from 2GiB to 3GiB",
  ]);
  assert.match((await linesOf(there, { sizeBytes: GiB }))[0]!, /stays at 2GiB: only .*--shrink/);
  const encrypt = { sizeBytes: 2 * GiB, encrypt: true };
  assert.match((await linesOf(there, encrypt))[0]!, /disk0 stays unencrypted/);
  assert.deepEqual(await linesOf({ ...there, encrypted: true }, encrypt), []);
});

test("a volume that was renamed is not made again under its old name", async () => {
  assert.deepEqual(await linesOf({ name: "db", formerName: "disk0" }, { sizeBytes: GiB }), [
    "volume disk0 is not created: it was renamed to db; `endisk volume create disk0` makes a new one",
  ]);
});

test("an existing default volume may have any size", async () => {
  const there = { sizeBytes: 2 * GiB };
  assert.deepEqual(await linesOf(there, { sizeBytes: 3 * GiB, isDefault: true }), []);
});

test("the default volume is created only in a new cluster without volumes", async () => {
  for (const [isNewCluster, volumes, expected] of [
    [true, [], [`POST /v1/volumes {"name":"disk0","sizeBytes":${GiB},"copies":2,"encrypt":false}`]],
    [false, [], []],
    [true, [{ name: "db" } as Volume], []],
  ] as const) {
    const created: string[] = [];
    const client = apiWith(volumes, (request) => created.push(request));
    await provideVolumes(client, {
      volumes: [{ name: "disk0", sizeBytes: GiB }],
      isDefault: true,
      isNewCluster,
      copies: 2,
      encrypt: false,
      waitMsMax: 0,
      say: () => {},
    });
    assert.deepEqual(created, expected);
  }
});

test("the timeout for the first Raft election starts only once a slow brick has answered", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const noLeader = { ok: false, fault: { code: "unavailable", message: "no leader" } } as const;
  const answerAfter70s = async () => {
    if (nowMs > 0) return { ok: true as const, value: "led" };
    nowMs = 70_000;
    return noLeader;
  };
  assert.equal(await patiently({ waitMsMax: 60_000 }, answerAfter70s), "led");
});

test("the timeout does not run while a brick is still starting", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  const noAnswer = async () => {
    nowMs += 50_000;
    return { ok: false, fault: { code: "unavailable", message: "no answer in time" } } as const;
  };
  const isStarting = async () => nowMs <= 200_000;
  await assert.rejects(patiently({ waitMsMax: 60_000, isStarting }, noAnswer), /no answer/);
  assert.equal(nowMs, 300_000);
});
