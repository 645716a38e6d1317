import assert from "node:assert/strict";
import { test } from "node:test";
import { closedPortsOf } from "../../../brick/cluster/closed-ports.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { decodeRaftMessage } from "../../../control/raft/raft-messages.ts";
import { redirectBrick } from "../../../control/state/hosts/access.ts";
import { messageType } from "../../formats/message-table.ts";
import { assertBelow, useFor } from "../handover/scene.ts";
import { SimCluster } from "../sim-cluster.ts";
import { spoilLinks } from "../testing/bad-links.ts";
import { eventTexts, problemsAt, untilProblems } from "../testing/status.ts";

/** Who is blamed for links that lose packets, and for addresses that nobody reaches. */

const mtu = { losesLarge: true };

/** Two machines, of which the first serves the volume and leads, and a witness. */
async function withWitness(): Promise<SimCluster> {
  const cluster = await SimCluster.start({ bricks: 2, shardCount: 1 });
  await cluster.join({ witness: true });
  await cluster.until(() => Object.values(cluster.state.bricks).every(({ voter }) => voter));
  await cluster.disk.open(1);
  if (cluster.raftLeader !== 1) await cluster.handOver(1);
  return cluster;
}

const absencesOf = ({ state }: SimCluster) => Object.values(state.bricks).map((it) => it.absences);

test("a single bad link is relayed and named, and takes no brick down for long", async () => {
  const cluster = await withWitness();
  spoilLinks(cluster, 2, mtu, 25_000, { peers: [1] });
  assertBelow(await useFor(cluster, 1, 12_000, true), 6000);
  assertBelow(await useFor(cluster, 2, 8000), 100);
  const [problem] = await untilProblems(cluster, 1, ["link_broken"], 2000);
  assert.match(problem!.what, /between 1 and 2 loses large packets.*MTU/);
  await untilProblems(cluster, 1, []);
  assert.deepEqual(eventTexts(cluster, "network_faulty"), []);
});

test("a leader with bad links hands over, and marks no sound brick down", async () => {
  for (const ways of ["both", "in", "out"] as const) {
    const cluster = await withWitness();
    await cluster.run(10_000);
    const before = absencesOf(cluster);
    spoilLinks(cluster, 1, mtu, 60_000, { ways });
    assertBelow(await useFor(cluster, 2, 12_000, true), 15_000, ways);
    await cluster.until(() => cluster.raftLeader !== 1 && cluster.isDown(1), 3000);
    assert.deepEqual(absencesOf(cluster).slice(1), before.slice(1), ways);
  }
});

test("a leader with lossy links is replaced although every handover fails", async () => {
  for (const bricks of [3, 5]) {
    const cluster = await SimCluster.start({ bricks, shardCount: 1 });
    const sick = cluster.raftLeader;
    const sound = cluster.otherThan(sick);
    // Heartbeats still pass. A successor that never catches up is never told to campaign.
    spoilLinks(cluster, sick, { packetLoss: 0.05 }, 60_000);
    cluster.world.network.filter = (_from, _to, { type, body }) => {
      if (type !== messageType.raft) return true;
      const decoded = decodeRaftMessage(Buffer.concat(body as Buffer[]));
      return !decoded.ok || decoded.message.type !== "timeoutNow";
    };
    const { control } = cluster.node(sound);
    await cluster.until(() => ![0, sick].includes(control.leader()), 10_000);
    await untilProblems(cluster, sound, ["network_faulty"], 5000);
    assertBelow(await useFor(cluster, sound, 1000, true), 5000);
  }
});

test("a restart brings a brick back early, but only once large messages pass", async () => {
  const cluster = await withWitness();
  spoilLinks(cluster, 2, mtu, 25_000);
  await useFor(cluster, 1, 8000, true);
  cluster.kill(2);
  await cluster.boot(2);
  assertBelow(await useFor(cluster, 1, 5000), 100);
  await cluster.run(15_000);
  assert.ok(cluster.isDown(2));
  await cluster.until(() => !cluster.isDown(2), 12_000);
  assert.equal(eventTexts(cluster, "network_recovered").length, 1);
});

test("if all links are bad, a quorum of bricks stays up", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  for (const brick of [1, 2]) spoilLinks(cluster, brick, { packetLoss: 0.1 }, 30_000);
  await cluster.run(15_000);
  assert.ok(cluster.bricks.every((brick) => cluster.node(brick).links.badLinks().length === 2));
  await cluster.until(() => cluster.bricks.filter((it) => cluster.isLeased(it)).length >= 2, 5000);
  await cluster.disk.write(0, 4096, { through: cluster.raftLeader, retry: true });
  await cluster.run(15_000);
  await untilProblems(cluster, 1, []);
});

test("a brick with bad links returns when the quorum needs it", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const sick = cluster.otherThan(cluster.raftLeader);
  spoilLinks(cluster, sick, { packetLoss: 0.1 }, 60_000);
  await cluster.until(() => cluster.isDown(sick) && !!cluster.state.bricks[sick]!.impairment);
  await cluster.takeDown(cluster.otherThan(sick, cluster.raftLeader));
  await cluster.until(() => !cluster.isDown(sick), 10_000);
});

test("sound bricks keep their sessions through a gap in their leases", async () => {
  const cluster = await SimCluster.start({ bricks: 4, machines: ["a", "b", "c", "c"] });
  for (const brick of [3, 4])
    spoilLinks(cluster, brick, { packetLoss: 0.3 }, 60_000, { peers: [1, 2] });
  await cluster.until(() => cluster.node(1).links.badLinks().length === 2);
  cluster.crash(3, 4);
  cluster.isolate(1);
  await cluster.run(6000);
  assert.ok(!cluster.isLeased(1) && !cluster.node(1).control.isOutOfService);
});

test("before feature level 2, links and addresses leave nothing new in the state", async () => {
  const cluster = await SimCluster.start({ levelsOf: () => ({ ...ownLevels, newest: 1 }) });
  spoilLinks(cluster, 3, { packetLoss: 0.1 }, 20_000);
  cluster.world.network.closedAddresses.add(cluster.addressesOf(2).apiAddress);
  await cluster.run(20_000);
  assert.doesNotMatch(JSON.stringify(cluster.state), /badLinks|closedPorts|lossy/);
});

test("status names each address that nobody reaches, and hosts are not held up", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const { closedAddresses } = cluster.world.network;
  const addresses = Object.values(cluster.addressesOf(3));
  for (const address of addresses) closedAddresses.add(address);
  await cluster.reboot(1, 3);
  const [problem] = await untilProblems(cluster, 1, ["address_unreachable"], 25_000);
  assert.equal(problem!.subject, "brick 3");
  for (const address of addresses) assert.ok(problem!.what.includes(address), problem!.what);
  assertBelow(await useFor(cluster, 1, 1000), 100);
  await cluster.api("POST /v1/bricks/{number}/drain", { number: 1 });
  const hosts = Array.from({ length: 20 }, (_, at) => `host ${at}`);
  assert.deepEqual(new Set(hosts.map((it) => redirectBrick(cluster.state, 1, it))), new Set([2]));
  closedAddresses.clear();
  await cluster.until(() => closedPortsOf(cluster.state, 3).length === 0, 12_000);
});

test("portals on a network that no brick reaches are no problem", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const { closedAddresses } = cluster.world.network;
  for (const brick of cluster.bricks) closedAddresses.add(cluster.addressesOf(brick).portalAddress);
  await cluster.run(25_000);
  assert.deepEqual(await problemsAt(cluster, 1), []);
});
