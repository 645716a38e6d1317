import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { after, test } from "node:test";
import { GiB, MiB } from "../../brick/sizes.ts";
import { readSecret } from "../../control/api/api-secret-io.ts";
import { runClient } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { succeeds } from "../harness/wait-io.ts";

/** `endisk up` applies its options at every start, or reports why it cannot. */

const cluster = new RealCluster({ bricks: 2, volumes: ["disk0:1GiB"], capacity: "512MiB" });

after(() => cluster.dispose());

test("a second `endisk up` adds bricks and grows volumes, but never removes or shrinks", async () => {
  await cluster.start();
  await cluster.stop();
  await cluster.start({ bricks: 3, volumes: ["disk0:2GiB", "disk1:10GB"], capacity: "768MiB" });
  const { bricks, volumes } = await cluster.status();
  assert.deepEqual(
    bricks.map(({ capacityBytes }) => capacityBytes),
    [768 * MiB, 768 * MiB, 768 * MiB],
  );
  assert.deepEqual(
    volumes.map(({ name, sizeBytes }) => [name, sizeBytes]),
    [
      ["disk0", 2 * GiB],
      ["disk1", 9537 * MiB],
    ],
  );
  await cluster.stop();

  await assert.rejects(cluster.start({ bricks: 2 }), /--bricks 2: .* has 3 bricks/);
  await cluster.start({ bricks: 3, volumes: ["disk0:1GiB"] });
  assert.ok(cluster.lines.some((line) => /volume disk0 stays at 2GiB: .*--shrink/.test(line)));
  assert.equal((await cluster.status()).volumes[0]!.sizeBytes, 2 * GiB);
  await cluster.stop();
});

test("only a new cluster gets the default volume, and a deleted volume is not replaced", async (t) => {
  const cluster = new RealCluster({ bricks: 1, volumes: [], capacity: "512MiB" });
  t.after(() => cluster.dispose());
  const names = async () => (await cluster.status()).volumes.map(({ name }) => name);
  await cluster.start();
  assert.deepEqual(await names(), ["disk0"]);
  await cluster.endisk("volume", "delete", "disk0");
  await cluster.stop();

  await cluster.start();
  assert.deepEqual(await names(), []);
  assert.match(cluster.lines.at(-1)!, /^endisk ready: no volume at /);
  await cluster.stop();

  await cluster.start({ volumes: ["disk0:1GiB", "disk1:1GiB"] });
  assert.deepEqual(await names(), ["disk1"]);
  assert.ok(cluster.lines.some((line) => /disk0 is not created: .*volume undelete/.test(line)));
  await cluster.endisk("volume", "destroy", "disk0");
  await cluster.stop();

  await cluster.start();
  assert.deepEqual(await names(), ["disk1"]);
  assert.match(cluster.lines.at(-1)!, /^endisk ready: disk1 at /);
  await cluster.stop();

  await cluster.start({ volumes: ["disk0:1GiB"] });
  assert.deepEqual(await names(), ["disk0", "disk1"]);
  await cluster.stop();
});

test("`endisk up` warns if a brick's folder is missing and a new brick replaces it", async (t) => {
  const cluster = new RealCluster({ bricks: 3, volumes: ["disk0:1GiB"], capacity: "512MiB" });
  t.after(() => cluster.dispose());
  await cluster.start();
  await cluster.stop();
  rmSync(cluster.brickFolder(3), { recursive: true });
  await cluster.start();
  const told = cluster.lines.filter((line) => line.startsWith("brick 4 joined"));
  assert.equal(told.length, 1);
  assert.match(
    told[0]!,
    /brick-3, which was empty, but brick 3 had its data there: if .* --lost`$/,
  );
  await cluster.stop();
});

test("`endisk up` skips a removed brick, and reports that its folder can be deleted", async (t) => {
  const cluster = new RealCluster({ bricks: 3, volumes: ["disk0:1GiB"], capacity: "512MiB" });
  t.after(() => cluster.dispose());
  await cluster.start();
  await cluster.endisk("brick", "drain", "3");
  await cluster.waitFor("brick 3 removed", () =>
    succeeds(cluster.callApi("POST /v1/bricks/{number}/remove", { number: 3 })),
  );
  const folder = cluster.brickFolder(3);
  await cluster.waitFor("its keys are gone", () => readSecret(folder) === null);
  const asAdmin = await runClient(["volume", "list", "--data", folder]);
  assert.match(asAdmin.output, /was removed from its cluster, and has destroyed its keys/);
  await cluster.stop();

  cluster.lines.length = 0;
  await cluster.start();
  const line = `brick 3 was removed from the cluster: its folder ${folder} can be deleted`;
  assert.equal(cluster.lines.filter((printed) => printed === line).length, 1);
  assert.ok(!cluster.lines.some((printed) => /waiting for|NOT ready/.test(printed)));
  await cluster.waitGone(3);
  assert.ok(cluster.isRunning(1) && cluster.isRunning(2));
  await cluster.stop();
});
