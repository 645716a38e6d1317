import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { RaftNode } from "../../../control/raft/raft-driver.ts";
import { type Command, encodeEnvelope } from "../../../control/state/commands.ts";
import { messageType } from "../../formats/message-table.ts";
import { SimCluster } from "../sim-cluster.ts";
import { healthAt, untilProblems } from "../testing/status.ts";

/** Invalid commands, which a current leader would refuse to propose. */
const volume = {
  type: "createVolume",
  uuid: "1".repeat(32),
  copies: 2,
  degradedWrites: true,
} as const;
const unchecked: readonly Command[] = [
  { ...volume, name: "big", sizeBytes: 2 ** 53 },
  { type: "resizeVolume", name: "disk0", sizeBytes: 2 ** 53, shrink: false },
  { type: "drainBrick", number: 0, drain: true },
];

/** Commits the invalid commands by running bare Raft on every brick, without validation. */
async function commitUnchecked({ world, bricks }: SimCluster): Promise<void> {
  const nodes: RaftNode[] = [];
  for (const self of bricks) {
    const platform = world.platform(self);
    // Use a boot number newer than the peers have seen. The next start uses a higher one.
    platform.network.setBoot(world.machine(self).bootCount);
    platform.network.setPeers(new Map(bricks.map((brick) => [brick, `10.0.0.${brick}:3270`])));
    const opening = RaftNode.open({
      platform,
      self,
      messageType: messageType.raft,
      apply: () => {},
      snapshot: () => Buffer.alloc(0),
      restore: () => {},
    });
    const node = await world.complete(opening);
    platform.network.onMessage((from, { body }) => node.receive(from, Buffer.concat(body)));
    nodes.push(node);
  }
  const leader = () => nodes.find((node) => node.status().role === "leader");
  await world.runUntil(() => leader() !== undefined);
  const id = { brick: 1, boot: 1, sequence: 1, settled: 1 };
  for (const command of unchecked) {
    const entry = encodeEnvelope({ id, timeMs: 0, wallMs: 1000, leader: 1, command });
    const proposed = await world.complete(leader()!.propose(entry));
    assert.ok(proposed.ok);
  }
  world.crashAll();
}

test("bricks start with unreadable commands in the Raft log, and report them", async () => {
  const cluster = await SimCluster.start({ volumeBytes: 64 * MiB });
  const { world } = cluster;
  for (const brick of [1, 2, 3]) cluster.crash(brick);
  await commitUnchecked(cluster);
  for (const brick of [1, 2, 3]) cluster.start(brick);
  await cluster.settled();
  // A joining brick receives the same log.
  await cluster.join();
  await cluster.settled();
  for (const node of cluster.nodes.values()) {
    assert.ok(await world.complete(node.control.refresh()));
    const { items: events } = await cluster
      .at(node.number)
      .api("GET /v1/events", { internal: true });
    assert.equal(events.filter(({ kind }) => kind === "command_skipped").length, 3);
  }
  // A brick that had no lease yet ignores the new one until it has checked it (lineage-guard.ts).
  await untilProblems(cluster, cluster.anyNode()!.number, ["command_skipped"], 5000);
  const { problems } = await healthAt(cluster);
  assert.deepEqual(
    problems.map(({ code }) => code),
    ["command_skipped"],
  );
  assert.match(
    problems[0]!.what,
    /drainBrick: number 0 is wrong: bricks are numbered from 1 to 65535/,
  );
});
