import assert from "node:assert/strict";
import { test } from "node:test";
import { sessionMessage } from "../../../brick/mirror/mirror-session.ts";
import { grainBytes, KiB, MiB, sectorBytes } from "../../../brick/sizes.ts";
import { sized } from "../../tiers/run-size.ts";
import { valuesOf } from "./testing/mirror-load.ts";
import { logSector, MirrorScene, name, small } from "./testing/mirror-scene.ts";

/** What happens to a mirror when a part of it fails, or an operator acts. */

const timeoutSeconds = 3;
/** The timeout, and the time to commit "unprotected" and to carry out the commands behind it. */
const answerMsMax = 1000 * timeoutSeconds + 1000;

for (const role of ["primary", "secondary"] as const) {
  test(`when the ${role}'s brick dies, another takes all volumes, and protection lasts`, async () => {
    const scene = await MirrorScene.begin("remote-sync");
    const site = role === "primary" ? scene.bern : scene.oslo;
    const [load, dead] = [scene.startLoad(), scene.servingBrick(site)];
    await scene.sites.run(500);
    site.crash([dead]);
    const [diedMs, { revision }] = [scene.nowMs, scene.record(scene.bern)!];
    await scene.untilInSync();
    await scene.until(() => load.written.at(-1)!.issuedMs > diedMs + 100);
    const holders = Object.values(site.state.attachments).map(({ brick }) => brick);
    assert.ok(holders.length === 2 && holders[0] === holders[1] && holders[0] !== dead);
    assert.equal(scene.record(scene.bern)!.revision, revision, "it was never unprotected");
    await scene.checkSnapshot();
    await scene.checkEqual();
  });
}

test("the next resync finds a write that the dead brick had stored but not sent", async () => {
  const scene = await MirrorScene.begin("local-sync");
  const records = scene.holdBack(scene.bern, () => true);
  await scene.good("write", 0);
  await scene.sites.run(10);
  scene.bern.crash([scene.servingBrick(scene.bern)]);
  records.drop();
  await scene.checkEqual();
});

const troubles: Record<string, (scene: MirrorScene, isOn: boolean) => unknown> = {
  "cut off": ({ dials }, isOn) => Object.assign(dials, { isCut: isOn }),
  "behind a slow link": ({ dials }, isOn) =>
    Object.assign(dials, { bytesPerSecond: isOn ? 16 * KiB : 100 * MiB }),
  "on slow disks": ({ oslo }, isOn) =>
    Object.assign(oslo.cluster.world.machine(1).disk.dials, { slowness: isOn ? 2000 : 1 }),
  frozen: ({ oslo }, isOn) => isOn && oslo.cluster.world.machine(1).freeze(15_000),
  "without power": ({ oslo }, isOn) => (isOn ? oslo.crash() : oslo.restart()),
};

for (const [at, [trouble, turn]] of Object.entries(troubles).entries()) {
  test(`a secondary that is ${trouble} delays hosts by the timeout at most, and catches up`, async () => {
    const modes = ["local-sync", "network-sync", "remote-sync"] as const;
    for (const mode of sized({ gate: [modes[at % modes.length]!], release: [...modes] })) {
      const isLocal = mode === "local-sync";
      const scene = await MirrorScene.begin(mode, isLocal ? {} : { timeoutSeconds }, small);
      const load = scene.startLoad(scene.bern, { hosts: 3, pauseMsMax: 300 });
      await turn(scene, true);
      await scene.sites.run(15_000);
      await turn(scene, false);
      await scene.checkEqual();
      const { longestAnswerMs } = load;
      assert.ok(longestAnswerMs < (isLocal ? 200 : answerMsMax), `${mode}: ${longestAnswerMs} ms`);
    }
  });
}

test("a full secondary ends the session and says why, and catches up once it has space", async () => {
  const oslo = { capacityBytes: 48 * MiB, gcEveryMs: 5000 };
  const scene = await MirrorScene.begin("remote-sync", { timeoutSeconds }, { ...small, oslo });
  const { bern, sites } = scene;
  const block = sites.prng.fill(Buffer.alloc(MiB));
  const unique = (at: number) => {
    const bytes = Buffer.from(block);
    for (let grain = 0; grain < MiB; grain += grainBytes) bytes.writeUInt32BE(at, grain);
    return bytes;
  };
  await scene.oslo.createVolume("ballast");
  for (let at = 0; at < 24; at += 1) await scene.oslo.write("ballast", at * MiB, unique(at));
  for (let at = 0; at < 20; at += 1) {
    const startMs = scene.nowMs;
    await bern.write("data", at * MiB, unique(100 + at));
    assert.ok(scene.nowMs - startMs < answerMsMax);
  }
  await scene.fill();
  await scene.until(() => /no space;.* add a brick/.test(scene.report(bern)!.fault));
  assert.equal(scene.record(bern)!.isProtected, false);
  await scene.checkSnapshot();
  await scene.oslo.unmap("ballast", 0, 24 * MiB);
  await scene.checkEqual(bern, 400_000);
});

test("a volume grows, joins and leaves, and the mode changes, while hosts write", async () => {
  const scene = await MirrorScene.begin("remote-sync", { strict: true }, small);
  const { bern, oslo } = scene;
  const block = Buffer.alloc(grainBytes, 7);
  const arrives = async (volume: string, grain: number) => {
    await scene.untilInSync();
    const id = oslo.newId();
    await oslo.order((api) => api("POST /v1/snapshots", { id, name: volume, volumes: [volume] }));
    assert.ok(block.equals(await oslo.readSnapshot(id, volume, [grain])));
  };
  scene.startLoad();
  await bern.order((api) =>
    api("POST /v1/volumes/{name}/resize", { name: "log", sizeBytes: 9 * MiB }),
  );
  await bern.write("log", 8 * MiB, block);
  await arrives("log", (8 * MiB) / grainBytes);
  await bern.createVolume("third");
  await bern.write("third", 0, block);
  await scene.set({ add: ["third"] });
  assert.equal(scene.record(bern)!.isProtected, false);
  await arrives("third", 0);
  await scene.set({ remove: ["third"], mode: "local-sync+fec", bytesPerSecondMax: 10 * MiB });
  await scene.untilInSync();
  await bern.unmap("third", 0, grainBytes);
  await scene.checkEqual();
  assert.ok(block.equals(await oslo.read("third", 0, grainBytes)), "it is an ordinary volume now");
});

test("what would break a mirror is refused at both sites", async () => {
  const scene = await MirrorScene.begin("local-sync", {}, small);
  const { bern, oslo } = scene;
  for (const site of [bern, oslo]) {
    const smaller = { name: "log", sizeBytes: MiB, shrink: true };
    assert.match(await site.refusal("POST /v1/volumes/{name}/resize", smaller), /in mirror db/);
    const log = { name: "log", force: true };
    assert.match(await site.refusal("POST /v1/volumes/{name}/delete", log), /in mirror db/);
    const nexus = { initiatorPort: "iqn.2026-01.example:host,i,0x000000000001", targetPort: 1 };
    const erase = {
      type: "sanitizeStart",
      nexus,
      allowUnrestrictedExit: false,
      method: "block",
    } as const;
    const erased = await site.run(({ volumes }) => volumes.open("log")!.changeUnit(erase));
    assert.deepEqual(erased, { ok: true, outcome: "data_shared" });
  }
  const back = { name: "log", snapshot: `s${await scene.snapshot(oslo)}`, force: true };
  assert.match(await oslo.refusal("POST /v1/volumes/{name}/rollback", back), /not the primary/);
  assert.equal(oslo.state.snapshots.length, 1, "the refused rollback has taken no snapshot");
  const volume = oslo.node.volumes.open("log")!;
  const answers = [volume.read(0, sectorBytes), volume.write(0, [Buffer.alloc(sectorBytes, 1)])];
  for (const answer of await scene.sites.complete(Promise.all(answers))) {
    assert.deepEqual(answer, { ok: false, fault: { code: "not_primary" } });
  }
  const looks = scene.holdBack(bern, ({ type }) => type === sessionMessage.look);
  scene.resetConnections();
  await scene.good("write", 0);
  await scene.until(() => looks.count() > 0);
  for (const site of [bern, oslo]) {
    const { name } = site.state.snapshots.at(-1)!;
    assert.match(
      await site.refusal("POST /v1/snapshots/{name}/delete", { name }),
      /mirror db uses/,
    );
  }
});

test("a failover is refused before the first copy is complete", async () => {
  const scene = await MirrorScene.prepare(small);
  await scene.fill();
  const looks = scene.holdBack(scene.bern, ({ type }) => type === sessionMessage.look);
  await scene.create("async");
  await scene.until(() => looks.count() > 0);
  const forced = { name, force: true };
  assert.match(await scene.oslo.refusal("POST /v1/mirrors/{name}/failover", forced), /first copy/);
});

test("a clone at the secondary can be written while mirroring goes on", async () => {
  const scene = await MirrorScene.begin("remote-sync", {}, small);
  const { oslo } = scene;
  await scene.fill();
  const id = await scene.snapshot(oslo);
  const clone = { name: "log", snapshot: `s${id}`, as: "trial", uuid: oslo.newId() };
  await oslo.order((api) => api("POST /v1/volumes/{name}/clone", clone));
  await scene.fill();
  const taken = (await scene.imageIn(oslo, id)).slice(logSector);
  assert.deepEqual(valuesOf(await oslo.read("trial", 0, taken.length * sectorBytes)), taken);
  await oslo.write("trial", 0, Buffer.alloc(grainBytes, 9));
  await scene.checkEqual();
});

for (const mode of ["async", "network-sync"] as const) {
  test(`${mode}: planned failovers under load lose nothing, there and back`, async () => {
    const scene = await MirrorScene.begin(mode, {}, small);
    const { bern, oslo, sites } = scene;
    for (const [from, to] of [
      [bern, oslo],
      [oslo, bern],
    ] as const) {
      scene.startLoad(from);
      await sites.run(1000);
      await scene.failOver(to, false);
      assert.equal(scene.record(from)!.role, "secondary");
    }
    await scene.checkEqual();
  });
}

test("in a split brain the lower term is fenced, and nothing is overwritten until a demotion", async () => {
  const scene = await MirrorScene.begin("remote-sync", { timeoutSeconds: 1 }, small);
  const { bern, oslo } = scene;
  scene.dials.isCut = true;
  await scene.failOver(oslo, true);
  await scene.good("write", 0, 8, bern);
  await scene.good("write", logSector, 8, oslo);
  const images = [await scene.imageOf(bern), await scene.imageOf(oslo)];
  scene.dials.isCut = false;
  await scene.until(() => [bern, oslo].every((site) => scene.record(site)!.isSplitBrain));
  await scene.sites.run(10_000);
  assert.deepEqual([scene.record(bern)!.role, scene.record(oslo)!.role], ["fenced", "primary"]);
  assert.equal(await scene.outcomeOf(scene.issue("read", 0, 8, bern)), "not_primary");
  assert.deepEqual([await scene.imageOf(bern), await scene.imageOf(oslo)], images);
  await scene.demote(bern);
  await scene.checkEqual(oslo);
  const kept = bern.state.snapshots.find(({ name }) => name.startsWith("before-demotion-"))!;
  assert.deepEqual(await scene.imageIn(bern, kept.id), images[0]);
});

test("a strict primary answers no write after the other site has taken over", async () => {
  const scene = await MirrorScene.begin("remote-sync", { strict: true }, small);
  scene.dials.isCut = true;
  await scene.failOver(scene.oslo, true);
  const write = scene.issue("write", 0);
  await scene.sites.run(12_000);
  scene.dials.isCut = false;
  assert.notEqual(await scene.outcomeOf(write), "good");
});

test("a demoted site that takes over again before a resync still sends what it wrote alone", async () => {
  const scene = await MirrorScene.begin("async", {}, small);
  const { bern, oslo } = scene;
  scene.dials.isCut = true;
  await scene.good("write", 0);
  await scene.failOver(oslo, true);
  const greetings = scene.holdBack(oslo, ({ type }) => type === sessionMessage.greeting);
  scene.dials.isCut = false;
  await scene.demote(bern);
  await scene.failOver(bern, true);
  greetings.drop();
  scene.resetConnections();
  await scene.demote(oslo);
  await scene.checkEqual(bern);
});
