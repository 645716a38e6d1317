import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskError } from "../../../brick/platform/platform.ts";
import { statusText } from "../../../tools/endisk/commands/status.ts";
import { SimCluster } from "../sim-cluster.ts";
import { statusAt } from "../testing/status.ts";

test("status accounts for the whole capacity while a brick is down", async () => {
  const cluster = await SimCluster.start({ copies: 2 });
  const leader = cluster.raftLeader;
  assert.doesNotMatch(statusText(await statusAt(cluster, leader), 0, false), /unused/);
  cluster.crash(cluster.otherThan(leader));
  await cluster.run(10_000);
  const text = statusText(await statusAt(cluster, leader), 0, false);
  assert.match(text, /\d\w+ unused on bricks that do not answer/);
});

test("with a thousand volumes, status lists only the 20 with the most data", async () => {
  const cluster = await SimCluster.start({ copies: 2 });
  const status = await statusAt(cluster, cluster.raftLeader);
  const volumes = Array.from({ length: 1000 }, (_, at) => ({
    ...status.volumes[0]!,
    name: `v${at}`,
    usedBytes: at,
  }));
  const names = (all: boolean) => statusText({ ...status, volumes }, 0, all).match(/^v\d+/gm);
  const every = volumes.map(({ name }) => name);
  assert.deepEqual(names(true), every);
  assert.deepEqual(names(false), every.slice(-20));
  assert.match(statusText({ ...status, volumes }, 0, false), /and 980 more volumes, see /);
});

test("status --all shows the workers of every brick, and the error that stops a scrub", async () => {
  const cluster = await SimCluster.start({ copies: 2 });
  cluster.node(2).store.upkeep.scrubStep = () => Promise.reject(new DiskError("EIO", "bad cable"));
  await cluster.run(5000);
  const status = await statusAt(cluster, cluster.raftLeader);
  const text = statusText(status, 0, true);
  assert.match(text, /^worker .*\nscrub +2 +failing +\d s ago +\d s ago: bad cable$/m);
  assert.match(text, /^scrub +1, 3.* working .* -$/m);
  assert.match(text, /^backups +1, 2, 3.* idle +- +-$/m);
  assert.doesNotMatch(statusText(status, 0, false), /scrub/);
});
