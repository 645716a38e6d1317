import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { askActivity } from "../../../control/node/activity.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { redirectBrick } from "../../../control/state/hosts/access.ts";
import { releaseTest, sized } from "../../tiers/run-size.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";

const minuteMs = 60_000;

/** A host that uses all volumes at these portals, and may run on the machine of one. */
interface Host {
  portals: readonly BrickNumber[];
  on?: BrickNumber;
}

/** Brick 1 serves all volumes at first. `moves` gets the time of each handover. */
async function sceneWith(count: number, hosts: Host[], options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start(options);
  for (let at = 1; at < count; at += 1) await cluster.volume(`v${at}`);
  for (const disk of cluster.disks.values()) await disk.scatter({ through: 1 }, 4);
  const volumes = Object.keys(cluster.state.attachments);
  const logIn = (node: BrickNode) => {
    node.hosts = () =>
      hosts.flatMap(({ portals, on }, at) =>
        portals.includes(node.number)
          ? { name: `host ${at}`, alias: "", isLocal: on === node.number, volumes }
          : [],
      );
  };
  cluster.nodes.forEach(logIn);
  cluster.onStarted.push(logIn);
  const moves: number[] = [];
  cluster.world.traces.on("attachment.moving", {}, ({ atMs }) => moves.push(atMs));
  const held = () => Object.values(cluster.state.attachments);
  const counts = () =>
    cluster.bricks.map((at) => held().filter(({ brick }) => brick === at).length);
  return { cluster, moves, counts };
}

releaseTest(
  "30 volumes spread again after each brick has restarted, and no data are copied",
  async () => {
    const { cluster, moves, counts } = await sceneWith(30, [{ portals: [1, 2, 3] }]);
    for (const brick of cluster.bricks) {
      await cluster.stop(brick);
      assert.deepEqual(counts().toSorted(), [0, 15, 15]);
      await cluster.bringBack(brick);
    }
    moves.length = 0;
    await cluster.run(5 * minuteMs);
    assert.deepEqual([counts(), moves.length], [[10, 10, 10], 10]);
    assert.ok(
      moves.every((atMs, at) => at === 0 || atMs - moves[at - 1]! > 2000),
      "one at a time",
    );
    for (const disk of cluster.disks.values()) await disk.verify();
    assert.equal(cluster.copiedBytes, 0);
  },
);

releaseTest("a cluster with steady hosts makes no move", async () => {
  const { cluster, moves, counts } = await sceneWith(4, [{ portals: [1, 2, 3] }]);
  await cluster.run(3 * minuteMs);
  assert.deepEqual([counts(), moves.length], [[2, 1, 1], 2]);
  for (let minutes = 0; minutes < sized({ gate: 35, release: 24 * 60 }); minutes += 1) {
    await cluster.disk.write(0, 4096);
    await cluster.run(minuteMs);
  }
  assert.equal(moves.length, 2);
});

test("a volume follows its only host, or the only portal of its hosts", async () => {
  const all = [1, 2, 3];
  const cases: [Host[], BrickNumber][] = [
    [[{ portals: all, on: 3 }], 3],
    [[{ portals: [2] }, { portals: [2] }], 2],
    [[{ portals: all, on: 3 }, { portals: all }], 1],
  ];
  for (const [hosts, gateway] of cases) {
    const { cluster } = await sceneWith(1, hosts);
    await cluster.run(2 * minuteMs);
    assert.equal(cluster.volumeHolder(volumeName), gateway);
  }
});

releaseTest(
  "a volume does not go back and forth with its host, nor against the host's wish",
  async () => {
    const host = { portals: [1] };
    const { cluster, moves } = await sceneWith(1, [host]);
    const visit = async (portals: number[], forMs: number) => {
      for (const portal of portals) {
        host.portals = [portal];
        await cluster.run(forMs);
      }
    };
    await visit([2, 3, 2, 3], 30_000);
    assert.equal(moves.length, 0);
    await visit([2, 3, 1, 2], 2 * minuteMs);
    assert.equal(moves.length, 1);
    await cluster.world.complete(cluster.volumeAt(2)!.moveTo(3));
    await cluster.run(30 * minuteMs);
    assert.equal(cluster.volumeHolder(volumeName), 3);
  },
);

releaseTest(
  "a drain shares its volumes out, and they spread to a new brick unless that is off",
  async () => {
    const { cluster, counts } = await sceneWith(6, []);
    await cluster.join({ witness: true });
    await cluster.submit({ type: "setSettings", balanceVolumes: false });
    await cluster.submit({ type: "drainBrick", number: 1, drain: true });
    await cluster.run(1000);
    await cluster.join();
    await cluster.run(2 * minuteMs);
    assert.deepEqual(counts(), [0, 3, 3, 0, 0]);
    await cluster.submit({ type: "setSettings", balanceVolumes: true });
    await cluster.run(2 * minuteMs);
    assert.deepEqual(counts(), [0, 2, 2, 0, 2]);
  },
);

test("a drain sends each host and its volumes to the same brick, in one move", async () => {
  const { cluster, moves, counts } = await sceneWith(8, []);
  const uuids = Object.keys(cluster.state.attachments);
  let portalOf = (_host: string): BrickNumber | null => 1;
  for (const node of cluster.nodes.values()) {
    node.hosts = () =>
      uuids
        .map((uuid, at) => ({ name: `host ${at}`, alias: "", isLocal: false, volumes: [uuid] }))
        .filter(({ name }) => portalOf(name) === node.number);
  }
  await cluster.submit({ type: "drainBrick", number: 1, drain: true });
  await cluster.run(1000);
  portalOf = (host) => redirectBrick(cluster.state, 1, host);
  await cluster.run(3 * minuteMs);
  assert.equal(moves.length, 8);
  assert.ok(counts()[0] === 0 && counts()[1]! > 0 && counts()[2]! > 0, `${counts()}`);
});

releaseTest(
  "a slow brick keeps a volume whose host has no other path, and gets none back soon",
  async () => {
    const cases: [Host, number][] = [
      [{ portals: [1] }, 0],
      [{ portals: [1, 2, 3], on: 1 }, 1],
    ];
    for (const [host, moveCount] of cases) {
      const { cluster, moves } = await sceneWith(1, [host]);
      cluster.sicken(1, 250, 2 * minuteMs);
      await cluster.until(() => cluster.state.bricks[1]!.isBypassed === true);
      await cluster.run(5 * minuteMs);
      assert.deepEqual([moves.length, cluster.state.bricks[1]!.impairment], [moveCount, undefined]);
    }
  },
);

releaseTest(
  "a host that takes its volumes back at once keeps no other volume waiting",
  async () => {
    const { cluster, moves } = await sceneWith(25, [{ portals: [2] }]);
    cluster.world.traces.on("attachment.moving", { to: 2 }, ({ fields }) => {
      cluster.world.after(500, () => void cluster.volumeAt(2, String(fields.volume))!.moveTo(1));
    });
    await cluster.run(4 * minuteMs);
    assert.equal(moves.length, 2 * 25);
  },
);

test("thousands of sessions crash no brick, and only a cut list of hosts stops moves", async () => {
  for (const hostCount of [1, 4000]) {
    const { cluster } = await sceneWith(1, []);
    const [volumes, alias] = [Object.keys(cluster.state.attachments), "€".repeat(63)];
    const sessions = Array.from({ length: 4000 }, (_, at) => {
      return { name: String(at % hostCount).padStart(223, "x"), alias, isLocal: false, volumes };
    });
    cluster.node(2).hosts = () => sessions;
    await cluster.run(2 * minuteMs);
    const activity = await cluster.world.complete(askActivity(cluster.node(1).calls, 2));
    const expected = hostCount === 1 ? [false, 2] : [true, 1];
    assert.deepEqual([activity?.isPartial, cluster.volumeHolder(volumeName)], expected);
  }
});

test("a write succeeds although the news of a move overtakes the old gateway's answer", async () => {
  const { cluster } = await sceneWith(1, []);
  await cluster.disk.write(0, 4096, { through: 2 });
  if (cluster.raftLeader !== 3) await cluster.handOver(3);
  const [uuid] = Object.keys(cluster.state.attachments);
  cluster.hold(1, 2);
  void cluster.node(1).volumes.attachments.handOver(uuid!, 3);
  const written = cluster.disk.askWrite(2, 20, "new");
  await cluster.until(() => cluster.node(2).control.state().attachments[uuid!]!.brick === 3);
  cluster.heal();
  assert.equal(await cluster.answerTo(written), "good");
  assert.equal(await cluster.disk.readText(2, 20), "new");
});
