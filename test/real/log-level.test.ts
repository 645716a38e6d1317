import assert from "node:assert/strict";
import { test } from "node:test";
import { RealCluster } from "../harness/real-cluster-io.ts";

test("SIGUSR1 switches a brick's debug log on and off, and opens no debugger", async (t) => {
  const cluster = new RealCluster({ bricks: 1, upArgs: ["--log-level", "warn"] });
  t.after(() => cluster.dispose());
  await cluster.start();
  assert.doesNotMatch(cluster.lines.join("\n"), /trace:/);
  cluster.signal(1, "SIGUSR1");
  await cluster.waitForLine(/the log level is debug now/);
  await cluster.endisk("snapshot", "create", "first", "--volume", "disk0");
  await cluster.waitForLine(/trace: snapshot.ended/);
  cluster.signal(1, "SIGUSR1");
  await cluster.waitForLine(/the log level is warn now/);
  assert.doesNotMatch(cluster.lines.join("\n"), /debugger|inspector/i);
});
