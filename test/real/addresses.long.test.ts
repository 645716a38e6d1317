import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Initiator } from "../harness/load/initiator-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";

/** Bricks find each other again after their network addresses have changed. */

const bricks = [1, 2, 3];
const cluster = new RealCluster({
  volumes: ["disk0:1GiB"],
  capacity: "1GiB",
  portalHost: "0.0.0.0",
});

after(() => cluster.dispose());

async function peerAddresses(): Promise<string[]> {
  const { bricks: known } = await cluster.status();
  return known.map(({ peerAddress }) => peerAddress);
}

test("`endisk up` restarts its cluster after all addresses have changed", async () => {
  await cluster.start();
  await cluster.stop();
  await cluster.changeAddresses();
  await cluster.start();
  assert.deepEqual(
    await peerAddresses(),
    bricks.map((number) => cluster.listen(number)),
  );
});

test("discovery reports wildcard portals with the address that the host connected to", async () => {
  await cluster.endisk("volume", "allow", "disk0", "--no-auth");
  for (const host of ["127.0.0.1", "127.0.0.2"]) {
    const ports = bricks.map((number) => Number(cluster.portal(number).split(":")[1]));
    const initiator = await Initiator.connect({ host, port: ports[1]!, target: null });
    const addresses = ports.map((port, at) => `${host}:${port},${at + 1}`);
    assert.deepEqual(await initiator.sendTargets(), [{ target: targetOf("disk0"), addresses }]);
    initiator.destroy();
  }
  await cluster.stop();
});

test("bricks with new addresses find each other through one --peer address", async () => {
  await cluster.changeAddresses();
  cluster.startAtNewAddresses(1, []);
  for (const number of [2, 3]) cluster.startAtNewAddresses(number, [cluster.listen(1)]);
  await cluster.waitFullyReplicated();
  assert.deepEqual(
    await peerAddresses(),
    bricks.map((number) => cluster.listen(number)),
  );
  await cluster.stop();
});

test("bricks that cannot find their peers report it, and suggest --peer", async () => {
  await cluster.changeAddresses();
  for (const number of bricks) cluster.startAtNewAddresses(number, []);
  const isUp = async (number: number) => (await cluster.healthStatus(number)) !== null;
  await cluster.waitFor("the bricks answer", () => isUp(1));
  // The brick that answers names the other two as unreachable.
  await assert.rejects(cluster.status(), /(?:brick \d \(127\.0\.0\.1:\d+\).*){2}--peer HOST:PORT/s);
  await cluster.waitForLine(/no quorum.*--peer HOST:PORT/);
  await cluster.stop();
});
