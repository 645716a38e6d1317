import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { identifyBrick } from "./identify-brick-io.ts";
import { openNetwork } from "./network-io.ts";

const identity = {
  clusterId: "cluster",
  secret: Buffer.alloc(32, "s"),
  encrypt: true,
};

function open(self: number) {
  return openNetwork({ ...identity, self, boot: 1, listen: "127.0.0.1:0", log: () => {} });
}

test("identifyBrick distinguishes a peer, this brick itself and another cluster's brick", async () => {
  const network = await open(7);
  const { address } = network;
  const asker = { ...identity, self: 1 };
  assert.deepEqual(await identifyBrick(asker, address), { type: "brick", number: 7 });
  assert.deepEqual(await identifyBrick({ ...identity, self: 7 }, address), { type: "self" });
  const stranger = await identifyBrick({ ...asker, clusterId: "another" }, address);
  assert.deepEqual(stranger, { type: "none", why: "it refuses: another cluster" });
  assert.equal(network.stats.connections, 0);
  await network.close();
  assert.equal((await identifyBrick(asker, address)).type, "none");
});

test("a connection made by a peer survives a change of the peer's address", async () => {
  const here = await open(1);
  const moved = await open(2);
  moved.setPeers(new Map([[1, here.address]]));
  moved.send(1, { type: 1, request: 1, reply: false, boot: 0, body: [Buffer.from("hello")] });
  while (here.stats.connections === 0) await sleep(5);
  here.setPeers(new Map([[2, moved.address]]));
  await sleep(100);
  assert.deepEqual([here.stats.dials, moved.stats.dials], [0, 1]);
  assert.equal(here.stats.connections, 1);
  await here.close();
  await moved.close();
});
