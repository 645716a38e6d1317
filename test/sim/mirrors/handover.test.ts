import assert from "node:assert/strict";
import { test } from "node:test";
import { sessionMessage } from "../../../brick/mirror/mirror-session.ts";
import { MirrorScene, name, small } from "./testing/mirror-scene.ts";

/** No command takes the volumes from hosts that use them, or leaves them with neither site. */

const failover = "POST /v1/mirrors/{name}/failover";
const demote = "POST /v1/mirrors/{name}/demote";

/** From now on every resync with changes fails, although the sites can talk. */
function spoilResyncs({ sites }: MirrorScene): void {
  sites.link.tamper = (_from, { type, body }) => [
    { type, body: type === sessionMessage.look ? Buffer.alloc(0) : body },
  ];
}

/** A strict mirror whose primary has stopped serving, and cannot send what is left. */
async function beginStuck(): Promise<MirrorScene> {
  const scene = await MirrorScene.begin("remote-sync", { strict: true }, small);
  await scene.good("write", 0);
  spoilResyncs(scene);
  await scene.oslo.call(failover, { name });
  await scene.until(() => scene.record(scene.bern)!.role === "fenced");
  return scene;
}

async function assertServesAgain(scene: MirrorScene): Promise<void> {
  const { role, isProtected, epoch } = scene.record(scene.bern)!;
  assert.deepEqual([role, isProtected], ["primary", true]);
  scene.sites.link.tamper = null;
  scene.dials.isCut = false;
  await scene.until(() => scene.record(scene.oslo)!.task === null, 20_000);
  await scene.good("write", 0);
  await scene.checkEqual();
  assert.equal(scene.record(scene.bern)!.epoch, epoch, "no further handover has begun");
}

test("a planned failover of a failing mirror is refused", async () => {
  const scene = await MirrorScene.begin("async", {}, small);
  spoilResyncs(scene);
  await scene.good("write", 0);
  await scene.until(() => scene.report(scene.bern)!.fault !== "");
  assert.match(await scene.oslo.refusal(failover, { name }), /it is failing.*malformed.*--force/);
  await scene.good("write", 0);
});

test("the primary serves again when a planned failover is cancelled", async () => {
  const scene = await beginStuck();
  // The session hangs, so no later greeting can bring the news.
  const looks = scene.holdBack(scene.bern, ({ type }) => type === sessionMessage.look);
  await scene.until(() => looks.count() > 0);
  assert.match((await scene.oslo.call(demote, { name })).cancellation!, /bern serves its hosts/);
  looks.drop();
  scene.resetConnections();
  await assertServesAgain(scene);
});

test("a cancellation without a link says so, and outlasts power cuts", async () => {
  const scene = await beginStuck();
  const { bern, oslo } = scene;
  scene.dials.isCut = true;
  assert.match((await oslo.call(demote, { name })).cancellation!, /if no site does, run /);
  for (const site of [bern, oslo]) site.crash();
  scene.sites.link.tamper = null;
  scene.dials.isCut = false;
  for (const site of [oslo, bern]) await site.restart();
  await scene.until(() => scene.record(bern)!.task === null, 20_000);
  await assertServesAgain(scene);
});

test("a handover that cannot end is given up, with or without a link", async () => {
  for (const isCut of [false, true]) {
    const scene = await beginStuck();
    scene.dials.isCut = isCut;
    await scene.until(() => scene.record(scene.bern)!.task === null, 80_000);
    await assertServesAgain(scene);
    for (const site of [scene.bern, scene.oslo])
      assert.match(JSON.stringify(await site.call("GET /v1/events")), /mirror_failover_abandoned/);
  }
});

test("each command that stops the primary names the hosts that use it, unless told to disconnect", async () => {
  const commands = [
    ["oslo", failover, {}],
    ["oslo", failover, { force: true }],
    ["bern", demote, {}],
  ] as const;
  for (const [at, route, fields] of commands) {
    const scene = await MirrorScene.begin("async", {}, small);
    await scene.bern.logIn("log");
    const why = await scene[at].refusal(route, { name, ...fields });
    assert.match(why, /volume log: it is used by iqn.2026-11.example:sql .* use --disconnect$/);
    await scene.good("write", 0);
    await scene[at].call(route, { name, ...fields, disconnect: true });
    await scene.until(() => scene.record(scene.bern)!.role !== "primary");
  }
});

test("a pending failover is given up for a host that has logged in since, unless told to disconnect", async () => {
  const scene = await MirrorScene.begin("async", {}, small);
  const { bern, oslo } = scene;
  for (const disconnect of [false, true]) {
    await bern.logIn();
    const asks = scene.holdBack(oslo, ({ body }) => body.includes("handOver"));
    await oslo.call(failover, { name });
    await scene.until(() => asks.count() > 0);
    await bern.logIn("log");
    await oslo.call(failover, { name, disconnect });
    oslo.crash();
    asks.drop();
    await oslo.restart();
    await scene.until(() => scene.record(oslo)!.task === null, 20_000);
    assert.equal(scene.record(bern)!.role, disconnect ? "secondary" : "primary");
  }
  assert.match(JSON.stringify(await oslo.call("GET /v1/events")), /given up[^"]*used by iqn/);
});
