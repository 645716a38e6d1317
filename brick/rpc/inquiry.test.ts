import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { openNetwork } from "./network-io.ts";

async function open(context: TestContext, self: number, secret = Buffer.alloc(32, 1)) {
  const member = { self, clusterId: "cluster", secret, encrypt: false };
  const network = await openNetwork({ ...member, boot: 1, listen: "127.0.0.1:0", log: () => {} });
  context.after(() => network.close());
  return network;
}

const message = { type: 1, request: 0, reply: false, boot: 0, body: [Buffer.from("x")] };

test("a one-off request from a copy of a brick does not displace the original's connection", async (context) => {
  const [original, clone, peer] = [
    await open(context, 1),
    await open(context, 1),
    await open(context, 2),
  ];
  const arrived = Promise.withResolvers<void>();
  peer.onMessage(() => arrived.resolve());
  peer.onQuestion((from, question) => Buffer.from(`${question} from ${from}`));
  original.setPeers(new Map([[2, peer.address]]));
  original.send(2, { ...message });
  await arrived.promise;
  const answer = await clone.ask(2, peer.address, Buffer.from("asked"), 10_000);
  assert.equal(answer?.toString(), "asked from 1");
  const back = new Promise((resolve) => original.onMessage(resolve));
  peer.send(1, { ...message });
  assert.equal(await back, 2);
  assert.equal(original.stats.dials, 1);
});

test("a one-off request without the cluster's secret gets no answer", async (context) => {
  const [stranger, peer] = [await open(context, 1, Buffer.alloc(32, 2)), await open(context, 2)];
  peer.onQuestion(() => Buffer.from("told"));
  assert.equal(await stranger.ask(2, peer.address, Buffer.from("asked"), 10_000), null);
});
