import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickNumber } from "../../brick/sizes.ts";
import { announcement, facts, TestCluster } from "../state/testing/test-cluster.ts";
import { type PeerAddress, peersOf } from "./peers.ts";

const addressOf = (number: BrickNumber) => facts(number, 1).peerAddress;
const numbers = (peers: ReadonlyMap<BrickNumber, PeerAddress>) => [...peers.keys()].sort();
const placesOf = (bricks: readonly BrickNumber[], address: string, boot: number) =>
  new Map(bricks.map((number) => [number, { address, boot }]));

test("a brick replaying old cluster states keeps the addresses of bricks that joined later", () => {
  const old = new TestCluster(3);
  const seeds = placesOf([8, 9], "elsewhere:1", 0);
  const peers = peersOf(10, old.state, seeds);
  assert.deepEqual(numbers(peers), [1, 2, 3, 8, 9]);
  assert.equal(peers.get(8)?.address, "elsewhere:1");
  // The next state is slightly newer, but still has neither brick 8 nor brick 9.
  old.join(4);
  assert.deepEqual(numbers(peersOf(10, old.state, peers)), [1, 2, 3, 4, 8, 9]);
});

test("a new cluster state removes departed peers and updates the others' addresses", () => {
  const cluster = new TestCluster(4);
  const elsewhere = placesOf([1, 2, 3, 4, 5], "elsewhere:1", 0);
  cluster.down(3);
  cluster.ok({ type: "removeBrick", number: 3, drained: false, force: true });
  const peers = peersOf(2, cluster.state, elsewhere);
  assert.deepEqual(numbers(peers), [1, 4, 5]);
  assert.equal(peers.get(1)?.address, addressOf(1));
  assert.equal(peers.get(5)?.address, "elsewhere:1");
  assert.equal(peersOf(5, cluster.state, elsewhere).has(5), false);
});

test("a peer address learned outside Raft is used until that peer's next restart", () => {
  const cluster = new TestCluster(3);
  const { boot } = cluster.state.bricks[2]!;
  const moved = placesOf([2], "elsewhere:1", boot);
  const peers = peersOf(1, cluster.state, moved);
  assert.equal(peers.get(2)?.address, "elsewhere:1");
  // The learned address survives unrelated changes of the state.
  cluster.join(4);
  assert.equal(peersOf(1, cluster.state, peers).get(2)?.address, "elsewhere:1");
  cluster.ok(announcement(2, boot + 1));
  assert.equal(peersOf(1, cluster.state, peers).get(2)?.address, addressOf(2));
});
