import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { type Pairing, siteSilenceMsMax } from "../../../brick/platform/site-network.ts";
import { testSiteNetwork } from "../../../brick/site/testing/site-network-suite.ts";
import { SimWorld } from "./sim-platform.ts";
import { SimSiteNetwork } from "./sim-site-network.ts";

const pairing: Pairing = { id: "1".repeat(32), secret: Buffer.alloc(32, 7), side: 1 };

/** Machine 1 is connected to machine 2, which notes what it gets. */
async function begin() {
  const world = new SimWorld(1);
  const link = new SimSiteNetwork(world.clock, new Prng(1));
  const plug = (brick: number) => {
    world.platform(brick);
    return link.plug(`site${brick}`, world.network.ownerOf(brick)!, `host${brick}:1`);
  };
  const [near, far] = [plug(1), plug(2)];
  const heard: (number | "closed")[] = [];
  const handlers = {
    message: (type: number) => heard.push(type),
    closed: () => heard.push("closed"),
  };
  far.listen(
    () => [{ ...pairing, side: 2 }],
    (connection) => connection.handle(handlers),
  );
  const connection = await world.complete(near.dial("host2:1", pairing));
  return { world, link, near, far, heard, connection };
}

test("a connection needs the pairing's secret, and the other side of it", async () => {
  const { world, near } = await begin();
  for (const wrong of [{ secret: Buffer.alloc(32) }, { side: 2 as const }]) {
    await assert.rejects(world.complete(near.dial("host2:1", { ...pairing, ...wrong })), /pairing/);
  }
});

test("messages keep their order through losses and a short cut, and precede the close", async () => {
  const { world, link, heard, connection } = await begin();
  await world.runFor(3 * siteSilenceMsMax);
  Object.assign(link.dials, { isCut: true, lossChance: 0.5 });
  for (const type of [1, 2, 3, 4]) connection.send(type, [Buffer.alloc(10)]);
  connection.close();
  await world.runFor(1000);
  assert.equal(heard.length, 0);
  link.dials.isCut = false;
  await world.runFor(1000);
  assert.deepEqual(heard, [1, 2, 3, 4, "closed"]);
});

test("what has left a site arrives after the sender's death, and the rest does not", async () => {
  const { world, link, heard, connection } = await begin();
  Object.assign(link.dials, { delayMs: 100, bytesPerSecond: 100_000 });
  for (const type of [1, 2, 3]) connection.send(type, [Buffer.alloc(1000)]);
  await world.runFor(25);
  world.machine(1).crash();
  await world.runFor(siteSilenceMsMax);
  assert.deepEqual(heard, [1, 2]);
  await world.runFor(200);
  assert.deepEqual(heard, [1, 2, "closed"]);
});

test("UDP packets are lost if they exceed the MTU or UDP is blocked", async () => {
  const { world, link, near, far } = await begin();
  const lengths: number[] = [];
  far.onPacket(({ length }) => lengths.push(length));
  for (const length of [1472, 1473]) near.sendPacket("host2:1", Buffer.alloc(length));
  await world.runFor(100);
  link.dials.isUdpBlocked = true;
  near.sendPacket("host2:1", Buffer.alloc(1));
  await world.runFor(100);
  assert.deepEqual(lengths, [1472]);
});

testSiteNetwork("simulated", async () => {
  const world = new SimWorld(1);
  const link = new SimSiteNetwork(world.clock, new Prng(1));
  const plug = (brick: number, address: string | null) => {
    world.platform(brick);
    return link.plug(`site${brick}`, world.network.ownerOf(brick)!, address);
  };
  return {
    near: plug(1, null),
    far: plug(2, "host2:1"),
    nowhere: "host3:1",
    until: (holds) => world.runUntil(holds),
    run: (durationMs) => world.runFor(durationMs),
    cut: () => Object.assign(link.dials, { isCut: true }),
  };
});
