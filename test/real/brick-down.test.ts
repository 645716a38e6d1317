import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { RealCluster } from "../harness/real-cluster-io.ts";

/** Tests the command line while the first brick that it contacts is frozen, dead or starting. */

const cluster = new RealCluster({ bricks: 3, restart: false, capacity: "256MiB" });

before(() => cluster.start());
after(() => cluster.dispose());

test("commands fail over from a frozen brick, and can delete a volume without it", async () => {
  cluster.signal(1, "SIGSTOP");
  try {
    await cluster.endisk("volume", "create", "unused", "--size", "1GiB");
    assert.match(await cluster.endisk("volume", "delete", "unused"), /unused is deleted/);
  } finally {
    cluster.kill(1);
  }
  await cluster.waitGone(1);
});

test("a command waits for a local brick that is still starting", async () => {
  cluster.restartBrick(1);
  await cluster.waitFor("brick 1 holds its folder", () => cluster.isRunning(1));
  // Simulate a slow start: freeze the brick as soon as its pid file names the new process.
  await cluster.waitFor("its id", () => isAlive(cluster.pidOrNull(1)));
  cluster.signal(1, "SIGSTOP");
  const token = cluster.endisk("join-token", "--api", cluster.api(1));
  await Promise.race([token, sleep(4000)]).finally(() => cluster.signal(1, "SIGCONT"));
  assert.doesNotMatch(await token, /nothing listens/);
});

function isAlive(pid: number | null): boolean {
  try {
    return pid !== null && process.kill(pid, 0);
  } catch {
    return false;
  }
}
