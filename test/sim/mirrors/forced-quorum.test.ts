import assert from "node:assert/strict";
import { test } from "node:test";
import { presentLosses } from "../../../brick/cluster/losses.ts";
import type { MirrorMode } from "../../../brick/cluster/records/mirrors.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { mirrorViews } from "../../../control/health/mirrors/mirror-status.ts";
import { spaceHolders } from "../../../control/health/space-holders.ts";
import { healthyInput } from "../../../control/health/testing/healthy-input.ts";
import { proofOf } from "../../../control/site/site-fence.ts";
import { siteRefusalMessage } from "../../../control/site/site-messages.ts";
import { apply } from "../../../control/state/cluster-machine.ts";
import { checkState } from "../../../control/state/testing/check-state.ts";
import { rot } from "../testing/bit-flips.ts";
import { grainOf, keptAt } from "./testing/losses.ts";
import { MirrorScene, name, small } from "./testing/mirror-scene.ts";
import type { SimSite } from "./testing/two-sites.ts";

/** After a forced quorum, a site may lack changes that the bookmarks have passed. */

/** One grain each is overwritten, trimmed and first written. The last is far from the others. */
const grains = [0, 2, (128 * MiB) / grainBytes];
const zeros = Buffer.alloc(grainBytes);
const older = Buffer.concat([grainOf("first"), grainOf("second"), zeros]);
const newer = Buffer.concat([grainOf("overwritten"), zeros, grainOf("added")]);

/** Brick 2 of the site misses changes, and is then all that is left of it. */
async function leaveOutdatedBrick(mode: MirrorMode, where: "bern" | "oslo") {
  const settings = mode === "remote-sync" ? { strict: true } : {};
  const scene = await MirrorScene.begin(mode, settings, { bricks: 2, volumeBytes: 256 * MiB });
  const { bern } = scene;
  const { cluster } = scene[where];
  await bern.write("data", 0, grainOf("first"));
  await bern.write("data", 2 * grainBytes, grainOf("second"));
  await passBookmark(scene);
  await cluster.takeDown(2);
  await bern.write("data", 0, grainOf("overwritten"));
  await bern.unmap("data", 2 * grainBytes, grainBytes);
  await bern.write("data", grains[2]! * grainBytes, grainOf("added"));
  await passBookmark(scene);
  cluster.dismiss(1);
  cluster.start(2);
  await cluster.run(15_000);
  return scene;
}

/** Brick 2 of oslo misses planned failovers to these sites, and is then all that is left of it. */
async function missFailovers(...targets: ("bern" | "oslo")[]) {
  const scene = await MirrorScene.begin("async", {}, { bricks: 2, volumeBytes: 256 * MiB });
  const { cluster } = scene.oslo;
  await passBookmark(scene);
  await cluster.takeDown(2);
  for (const target of targets) {
    const site = scene[target];
    await site.call("POST /v1/mirrors/{name}/failover", { name });
    await scene.until(() => scene.record(site)!.role === "primary");
    await site.write("data", 0, grainOf("overwritten"));
    await site.write("data", grains[2]! * grainBytes, grainOf("added"));
    await passBookmark(scene, site);
  }
  cluster.dismiss(1);
  cluster.start(2);
  await cluster.run(15_000);
  return scene;
}

const atLevel1 = { levelsOf: () => ({ ...ownLevels, newest: 1 }) };

/** The site's quorum is forced without brick 1. Unless `isHeard`, the other site learns nothing. */
async function loseBrick(scene: MirrorScene, site: SimSite, isHeard = true) {
  const { cluster } = site;
  cluster.world.isBug = ({ reason, cause }) =>
    cause !== "power" && !String(reason).includes("was given up by");
  await passBookmark(scene);
  cluster.crash(1);
  await scene.sites.run(15_000);
  scene.dials.isCut = !isHeard;
  await forceQuorum(site);
  if (isHeard) await passBookmark(scene);
}

/** The lost brick runs again, while the survivor is off. */
function swapSides(scene: MirrorScene, site: SimSite) {
  site.cluster.crash(2);
  scene.dials.isCut = false;
  forgetLostTime(site);
  site.cluster.start(1);
}

async function writeTwoGrains(scene: MirrorScene) {
  const { bern } = scene;
  await bern.write("data", 0, grainOf("overwritten"));
  await bern.write("data", grains[2]! * grainBytes, grainOf("added"));
  const writtenMs = bern.node.platform.clock.wallMs();
  await scene.until(() => scene.record(bern)!.syncedMs > writtenMs);
}

const twoBricks = { bricks: 2, volumeBytes: 256 * MiB };

/** Oslo's lost brick takes writes after the forced quorum, because bern is too old to fence it. */
async function writeToExpelledBrick(mode: MirrorMode) {
  const oslo = { levelsOf: () => ownLevels };
  const scene = await MirrorScene.begin(mode, {}, { ...twoBricks, ...atLevel1, oslo });
  await loseBrick(scene, scene.oslo);
  swapSides(scene, scene.oslo);
  await writeTwoGrains(scene);
  return scene;
}

async function untilExpelledStops(scene: MirrorScene) {
  await scene.until(() => !scene.oslo.cluster.nodes.has(1));
  forgetLostTime(scene.oslo);
  await scene.sites.run(15_000);
}

async function passBookmark(scene: MirrorScene, primary = scene.bern) {
  await scene.untilInSync(primary);
  await scene.sites.run(15_000);
}

/** `site.state` is the one with the highest version, which may be from the lost time. */
function forgetLostTime(site: SimSite) {
  site.state = { ...site.state, version: 0 };
}

async function forceQuorum(site: SimSite) {
  forgetLostTime(site);
  await site.cluster.at(2).api("POST /v1/force-quorum", { lost: [1], acceptLoss: true });
  await site.cluster.until(() => site.state.bricks[1]!.status === "removed");
  checkState(site.state);
}

async function assertBothHave(scene: MirrorScene, expected: Buffer, primary = scene.bern) {
  await scene.untilInSync(primary);
  for (const site of [scene.bern, scene.oslo]) {
    const found = await site.readSnapshot(await scene.snapshot(site), "data", grains);
    assert.ok(found.equals(expected), `${site.name} has other data`);
    assert.equal(scene.record(site)!.mayHaveReverted, undefined);
    assert.equal((await site.call("GET /v1/mirrors/{name}", { name })).state, "ok");
  }
}

const modes = ["async", "remote-sync"] as const;
const sites = ["bern", "oslo"] as const;
const expelledHeard = { type: "noteExpelled", number: 9 } as const;

test("a secondary that has reverted gets again what it had acknowledged", async () => {
  for (const mode of modes) {
    const scene = await leaveOutdatedBrick(mode, "oslo");
    await forceQuorum(scene.oslo);
    await assertBothHave(scene, newer);
    assert.deepEqual(keptAt(scene.oslo), []);
  }
});

test("the secondary follows a primary that has reverted, and keeps the lost writes", async () => {
  for (const mode of modes) {
    const scene = await leaveOutdatedBrick(mode, "bern");
    const { bern, oslo } = scene;
    await forceQuorum(bern);
    await assertBothHave(scene, older);
    const [kept] = keptAt(oslo);
    assert.ok(newer.equals(await oslo.readSnapshot(kept!.id, "data", grains)));
    const mapped = new Map([[oslo.state.volumes.data!.branch, grainBytes]]);
    const { advice } = spaceHolders({ ...healthyInput(), state: oslo.state }, mapped);
    assert.match(advice, new RegExp(`${kept!.name} may have the only copy`));
  }
});

test("a primary that has reverted after a forced failover gets the lost writes back", async () => {
  const scene = await leaveOutdatedBrick("async", "bern");
  const { bern, oslo } = scene;
  const risks = await bern.cluster.at(2).ask("POST /v1/force-quorum", { lost: [1] });
  assert.match(risks.ok ? "" : risks.fault.message, /primary of mirror db.*failover --force/);
  await oslo.call("POST /v1/mirrors/{name}/failover", { name, force: true });
  await forceQuorum(bern);
  await scene.until(() => scene.record(bern)!.role === "fenced");
  await scene.demote(bern);
  await assertBothHave(scene, newer, oslo);
});

test("the comparison after a forced quorum outlasts a power cut of both sites", async () => {
  for (const where of sites) {
    const scene = await leaveOutdatedBrick("remote-sync", where);
    await forceQuorum(scene[where]);
    await scene.until(() => scene.report(scene.bern)?.resync != null);
    for (const site of [scene.bern, scene.oslo]) {
      const bricks = [...site.cluster.nodes.keys()];
      site.crash(bricks);
      for (const brick of bricks) site.cluster.start(brick);
    }
    await scene.sites.run(30_000);
    await assertBothHave(scene, where === "bern" ? older : newer);
  }
});

test("after a forced quorum, the secondary marks what the primary cannot read", async () => {
  for (const where of sites) {
    const scene = await leaveOutdatedBrick("async", where);
    const { bern, oslo } = scene;
    const [lost, kept] = where === "bern" ? ["first", "overwritten"] : ["overwritten", "first"];
    await rot(bern.cluster, lost, [...bern.cluster.nodes.keys()]);
    await forceQuorum(scene[where]);
    await scene.untilInSync();
    await scene.until(() => presentLosses(oslo.state, oslo.state.volumes.data!).length > 0);
    assert.ok(grainOf(kept).equals(await oslo.readSnapshot(keptAt(oslo)[0]!.id, "data", [0])));
  }
});

test("a site that has heard from the survivors refuses the lost bricks, and stops them", async () => {
  for (const where of sites) {
    const scene = await MirrorScene.begin("async", {}, twoBricks);
    const [site, other] = [scene[where], scene.sites.otherThan(scene[where])];
    await loseBrick(scene, site);
    await writeTwoGrains(scene);
    other.crash();
    await other.restart();
    const { session, syncedMs } = scene.record(other)!;
    swapSides(scene, site);
    await scene.sites.run(20_000);
    assert.ok(!site.cluster.nodes.has(1), "the lost brick still runs");
    assert.deepEqual(scene.record(other)!.session, session);
    assert.ok(scene.record(other)!.syncedMs < syncedMs + 10_000);
    forgetLostTime(site);
    site.cluster.start(2);
    await scene.sites.run(15_000);
    await assertBothHave(scene, newer);
  }
});

test("a lost brick that misses the order to stop gets no session and no failover", async () => {
  const scene = await MirrorScene.begin("async", {}, twoBricks);
  const { bern, oslo } = scene;
  await loseBrick(scene, oslo);
  await writeTwoGrains(scene);
  scene.sites.link.tamper = (_from, sent) => (sent.type === siteRefusalMessage.type ? [] : [sent]);
  swapSides(scene, oslo);
  await scene.sites.run(20_000);
  await oslo.refusal("POST /v1/mirrors/{name}/failover", { name });
  assert.equal(scene.record(bern)!.role, "primary");
  assert.equal((await bern.call("GET /v1/mirrors/{name}", { name })).state, "failing");
});

test("if both sides have forced a quorum, the later one is told why it is refused, and runs on", async () => {
  const scene = await MirrorScene.begin("async", {}, { bricks: 3, oslo: small });
  const { cluster } = scene.bern;
  cluster.crash(3);
  cluster.isolate(1);
  await scene.sites.run(5000);
  for (const [brick, other] of [
    [1, 2],
    [2, 1],
  ] as const) {
    await cluster.at(brick).api("POST /v1/force-quorum", { lost: [other, 3], acceptLoss: true });
    await scene.sites.run(10_000);
  }
  const { site } = scene.record(scene.oslo)!;
  const greet = (brick: number) => scene.sites.complete(cluster.node(brick).sites.greet(site));
  assert.equal(await greet(1), null);
  assert.match(String(await greet(2)), /other bricks have forced a quorum/);
  await scene.sites.run(2000);
  assert.ok(cluster.nodes.has(2));
});

test("what lost bricks took or sent before the survivors were heard is compared again", async () => {
  for (const where of sites) {
    const scene = await MirrorScene.begin("remote-sync", {}, twoBricks);
    const site = scene[where];
    await loseBrick(scene, site, false);
    swapSides(scene, site);
    await passBookmark(scene);
    await writeTwoGrains(scene);
    // The two sides do not reach each other, and the lost one has a session.
    site.cluster.isolate(1);
    site.cluster.start(2);
    await scene.until(() => !site.cluster.nodes.has(1));
    forgetLostTime(site);
    await scene.sites.run(15_000);
    await assertBothHave(scene, where === "bern" ? Buffer.concat([zeros, zeros, zeros]) : newer);
  }
});

test("hearing of a forced quorum voids the bookmarks, and all commands of open sessions", async () => {
  const scene = await MirrorScene.begin("remote-sync", {}, small);
  const expelled = { bricks: [7], proof: "0".repeat(64) };
  for (const site of [scene.bern, scene.oslo]) {
    const { id, epoch, revision, session, syncedMs, site: siteId } = scene.record(site)!;
    const { state } = apply(site.state, { type: "fenceSiteBricks", id: siteId, expelled });
    const { members, isProtected } = state.mirrors[id]!;
    assert.ok(!isProtected && members.every(({ bookmark }) => bookmark?.branch === 0));
    assert.ok(!apply(state, { type: "endResync", id, epoch, session, syncedMs }).result.ok);
    assert.ok(!apply(state, { type: "unprotectMirror", id, epoch, revision }).result.ok);
    const rival = { ...expelled, bricks: [8] };
    assert.ok(!apply(state, { type: "fenceSiteBricks", id: siteId, expelled: rival }).result.ok);
  }
});

test("a site cannot stop the bricks of another with a notice of its own making", async () => {
  const scene = await MirrorScene.begin("async", {}, small);
  const { bern, oslo } = scene;
  const { connection } = await scene.sites.complete(
    oslo.node.sites.connect(scene.record(oslo)!.site),
  );
  const notice = { bricks: [1], proof: proofOf(Buffer.alloc(32, 9), [1]).toString("hex") };
  connection.send(siteRefusalMessage.type, siteRefusalMessage.request.encode(notice));
  await scene.sites.run(2000);
  assert.ok(bern.cluster.nodes.has(1));
});

test("a secondary gets the writes that the primary has sent to an expelled brick", async () => {
  for (const mode of modes) {
    const scene = await writeToExpelledBrick(mode);
    scene.oslo.cluster.start(2);
    await untilExpelledStops(scene);
    await assertBothHave(scene, newer);
  }
});

test("a site that has taken over without the writes of an expelled brick has them kept aside", async () => {
  const scene = await writeToExpelledBrick("async");
  const { bern, oslo } = scene;
  oslo.cluster.crash(1);
  oslo.cluster.start(2);
  forgetLostTime(oslo);
  await scene.sites.run(20_000);
  await oslo.call("POST /v1/mirrors/{name}/failover", { name });
  await passBookmark(scene, oslo);
  oslo.cluster.start(1);
  await untilExpelledStops(scene);
  await assertBothHave(scene, Buffer.concat([zeros, zeros, zeros]), oslo);
  assert.ok(newer.equals(await bern.readSnapshot(keptAt(bern)[0]!.id, "data", grains)));
});

test("a session that is open when an expelled brick is heard is followed by a comparison", async () => {
  const scene = await MirrorScene.begin("remote-sync", {}, { bricks: 2 });
  const { oslo } = scene;
  await scene.set({ compareAll: true });
  await scene.until(() => !scene.record(oslo)!.isConsistent);
  const { id, epoch, session, syncedMs } = scene.record(oslo)!;
  const noted = apply(oslo.state, expelledHeard).state;
  const ended = apply(noted, { type: "endResync", id, epoch, session, syncedMs }).state;
  assert.equal(ended.mirrors[id]!.mayHaveReverted, true);

  await scene.untilInSync();
  await oslo.run((node) => node.control.submit(expelledHeard));
  await scene.until(() => scene.record(oslo)!.mayHaveReverted === true);
  await scene.until(() => !scene.record(oslo)!.mayHaveReverted);
});

test("hearing of an expelled brick drops no write that the secondary has yet to store", async () => {
  const scene = await MirrorScene.begin("network-sync", {}, { bricks: 2 });
  const { bern, oslo } = scene;
  for (const brick of [1, 2]) oslo.cluster.world.machine(brick).disk.dials.slowness = 50;
  const places = Array.from({ length: 80 }, (_, at) => 8 * at);
  for (const place of places) await scene.good("write", place);
  bern.crash();
  assert.ok(scene.report(oslo)!.queuedBytes > 0);
  await oslo.run((node) => node.control.submit(expelledHeard));
  await scene.failOver(oslo, true);
  const image = await scene.imageOf(oslo);
  assert.equal(places.filter((place) => image[place]).length, places.length);
});

test("a forced quorum cancels a failover that may have ended in the lost time", async () => {
  const scene = await MirrorScene.begin("async", {}, { bricks: 2 });
  const { id } = scene.record(scene.oslo)!;
  for (const task of ["failover", "forcedFailover"] as const) {
    const asked = apply(scene.oslo.state, { type: "setMirrorTask", id, task }).state;
    assert.equal(asked.mirrors[id]!.task, task);
    assert.equal(apply(asked, { type: "expelBricks", bricks: [1] }).state.mirrors[id]!.task, null);
  }
});

test("a reverted site that takes over outranks a primary whose term it has missed", async () => {
  const scene = await missFailovers("oslo", "bern");
  const { bern, oslo } = scene;
  bern.crash([1, 2]);
  await forceQuorum(oslo);
  await oslo.call("POST /v1/mirrors/{name}/failover", { name, force: true });
  await scene.until(() => scene.record(oslo)!.role === "primary");
  await bern.restart();
  await scene.until(() => [bern, oslo].some((site) => scene.record(site)!.role === "fenced"));
  assert.equal(scene.record(oslo)!.role, "primary");
});

test("a site that has lost its own failover is told to fail over at the other one", async () => {
  const scene = await missFailovers("oslo");
  const { bern, oslo } = scene;
  await forceQuorum(oslo);
  const refused = await oslo.cluster.at(2).ask("POST /v1/mirrors/{name}/failover", { name });
  assert.match(refused.ok ? "" : refused.fault.message, /the other site may have newer data/);
  await bern.call("POST /v1/mirrors/{name}/failover", { name });
  await assertBothHave(scene, newer);
});

test("a resync that began before a forced quorum does not count as the comparison", async () => {
  const scene = await MirrorScene.begin("async", {}, { bricks: 2 });
  await scene.set({ compareAll: true });
  await scene.until(() => !scene.record(scene.oslo)!.isConsistent);
  const { id, epoch, session, syncedMs } = scene.record(scene.oslo)!;
  const forced = apply(scene.oslo.state, { type: "expelBricks", bricks: [1] }).state;
  const ended = { id, epoch, session, syncedMs, isCompared: true };
  const late = apply(forced, { type: "endResync", ...ended }).state;
  assert.equal(late.mirrors[id]!.mayHaveReverted, true);
});

test("a mirror is not ok after a forced quorum, and has an epoch beyond the lost time", async () => {
  const scene = await MirrorScene.begin("async", {}, { bricks: 2 });
  const { id, epoch, syncedMs } = scene.record(scene.bern)!;
  const { state } = apply(scene.bern.state, { type: "expelBricks", bricks: [1] });
  assert.equal(mirrorViews({ state, stats: new Map(), wallMs: syncedMs })[0]!.state, "resyncing");
  assert.ok(state.mirrors[id]!.epoch > epoch + 1_000_000);
});

test("a primary that has reverted does not say that the secondary has lost data", async () => {
  const scene = await leaveOutdatedBrick("async", "bern");
  await forceQuorum(scene.bern);
  await scene.until(() => scene.record(scene.bern)!.isRefilling === true);
  const [view] = mirrorViews({ state: scene.bern.state, stats: new Map(), wallMs: 0 });
  assert.match(view!.atRisk, /^the writes of the last [^,]*$/);
});
