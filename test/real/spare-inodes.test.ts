import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { runEndisk } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

test("a start that fails leaves the spare inodes for the next one", async (t) => {
  const cluster = new RealCluster({ bricks: 1, capacity: "256MiB", volumes: ["disk0:1MiB"] });
  t.after(() => cluster.dispose());
  await cluster.start();
  await cluster.stop();
  const folder = cluster.brickFolder(1);
  const spares = () => readdirSync(join(folder, "spare-inodes")).sort();
  const before = spares();
  assert.ok(before.length > 0);

  for (const copy of ["a", "b"]) writeFileSync(join(folder, `store/superblock-${copy}`), "damaged");
  const env = { ...process.env, XDG_STATE_HOME: join(cluster.folder, "state") };
  const { output } = await runEndisk(["brick", "--data", folder], { env });
  assert.match(output, /the store cannot be opened/);
  assert.deepEqual(spares(), before);
});
