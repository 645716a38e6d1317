import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { SimCluster } from "../sim-cluster.ts";
import { spoilLinks } from "../testing/bad-links.ts";
import { problemsAt } from "../testing/status.ts";
import { assertBelow, useFor } from "./scene.ts";

/** What cannot do its job is down, and costs hosts no more than a dead brick. */

const pauseMsMax = 15_000;

const layouts = {
  "three machines and a deleted volume with three copies": async () => {
    const cluster = await SimCluster.start({ shardCount: 1 });
    await cluster.volume("wide", { copies: 3 });
    await cluster.api("POST /v1/volumes/{name}/delete", { name: "wide" });
    return cluster;
  },
  "two machines and a witness": async () => {
    const cluster = await SimCluster.start({ bricks: 2, shardCount: 1 });
    await cluster.join({ witness: true });
    await cluster.until(() => Object.values(cluster.state.bricks).every(({ voter }) => voter));
    return cluster;
  },
};

interface Fault {
  readonly code: string;
  readonly text: RegExp;
  set(cluster: SimCluster, brick: BrickNumber, forMs: number): void;
}

const faults = {
  "a hung disk": {
    code: "disk_hung",
    text: /hangs/,
    set: (cluster, brick, forMs) => cluster.sicken(brick, Infinity, forMs),
  },
  "a smaller MTU": {
    code: "network_faulty",
    text: /MTU/,
    set: (cluster, brick, forMs) => spoilLinks(cluster, brick, { losesLarge: true }, forMs),
  },
  "heavy packet loss": {
    code: "network_faulty",
    text: /loses many packets/,
    set: (cluster, brick, forMs) => spoilLinks(cluster, brick, { packetLoss: 0.25 }, forMs),
  },
} satisfies Record<string, Fault>;

/** The host is at brick 1, and brick 2 falls sick. */
const [portal, victim] = [1, 2];

async function inRole(layout: keyof typeof layouts, isInCharge: boolean) {
  const cluster = await layouts[layout]();
  const inCharge = isInCharge ? victim : portal;
  await cluster.disk.open(inCharge);
  if (cluster.raftLeader !== inCharge) await cluster.handOver(inCharge);
  await useFor(cluster, portal, 1000);
  await cluster.until(() => cluster.isWhole());
  assert.ok(cluster.state.shards.some(({ members }) => members.includes(victim)));
  return cluster;
}

for (const [name, { code, text, set }] of Object.entries(faults)) {
  for (const layout of Object.keys(layouts) as (keyof typeof layouts)[]) {
    test(`${name} pauses hosts once, is named, and its brick returns: ${layout}`, async () => {
      for (const isInCharge of [false, true]) {
        const cluster = await inRole(layout, isInCharge);
        const role = isInCharge ? "gateway and leader" : "replica";
        set(cluster, victim, 20_000);
        assertBelow(await useFor(cluster, portal, 12_000, true), pauseMsMax, role);
        assertBelow(await useFor(cluster, portal, 3000), 100, `later, ${role}`);
        const { absences } = cluster.state.bricks[victim]!;
        const [problem, ...others] = await problemsAt(cluster, portal);
        assert.deepEqual([problem!.code, problem!.subject, others], [code, `brick ${victim}`, []]);
        assert.match(problem!.what, text);
        assert.ok(cluster.isDown(victim) && cluster.node(victim).control.isOutOfService);
        await cluster.until(() => !cluster.state.bricks[victim]!.impairment && cluster.isWhole());
        assert.equal(cluster.state.bricks[victim]!.absences, absences);
        await cluster.disk.verify({ through: victim });
      }
    });
  }

  test(`${name} that comes and goes does not pause hosts again and again`, async () => {
    const cluster = await inRole("two machines and a witness", false);
    for (let at = 0; at < 5; at += 1) {
      cluster.world.after(at * 12_000, () => set(cluster, victim, 6000));
    }
    assertBelow(await useFor(cluster, portal, 20_000, true), pauseMsMax);
    await cluster.run(14_000);
    assertBelow(await useFor(cluster, portal, 8000), 100);
  });
}

test("a hung brick stays up while it has the last replica of a shard", async () => {
  const cluster = await inRole("two machines and a witness", true);
  await cluster.takeDown(portal);
  await useFor(cluster, victim, 1000);
  cluster.sicken(victim, Infinity, 20_000);
  cluster.lose(victim, messageType.mapReplica);
  await cluster.boot(portal);
  await cluster.run(19_000);
  assert.ok(!cluster.isDown(portal));
  assert.deepEqual(
    [cluster.state.bricks[victim]!.impairment, cluster.isDown(victim)],
    ["hung", false],
  );
});

test("a brick that is well again returns at once if it has the last copy of data", async () => {
  const cluster = await SimCluster.start({ bricks: 2, shardCount: 1, copyBytesPerSecondMax: 1024 });
  await cluster.join({ witness: true });
  await cluster.until(() => Object.values(cluster.state.bricks).every(({ voter }) => voter));
  await cluster.takeDown(portal);
  await useFor(cluster, victim, 100, true);
  await cluster.disk.fill(100, { through: victim });
  await cluster.bringBack(portal);
  cluster.sicken(victim, Infinity, 14_000);
  await cluster.run(13_900);
  assert.ok(cluster.isDown(victim));
  await cluster.until(() => !cluster.isDown(victim), 2000);
});

test("a brick that is well again returns at once when another one goes down", async () => {
  const cluster = await SimCluster.start({ bricks: 4 });
  const sick = cluster.nonVoter;
  cluster.sicken(sick, Infinity, 12_000);
  await cluster.run(16_000);
  assert.ok(cluster.isDown(sick));
  await cluster.takeDown(cluster.otherThan(sick, cluster.raftLeader));
  await cluster.until(() => !cluster.isDown(sick), 1000);
});
