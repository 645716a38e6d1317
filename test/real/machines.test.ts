import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Status } from "../../control/api/resources/cluster-resources.ts";
import { ownMachine } from "../../tools/endisk/runtime/machine-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { runTool } from "../harness/run-tool-io.ts";

const cluster = new RealCluster({ restart: false, capacity: "256MiB", volumes: ["disk0:64MiB"] });
after(() => cluster.dispose());

async function until(holds: (status: Status) => boolean): Promise<void> {
  for (let attempt = 0; attempt < 240; attempt += 1) {
    if (holds(await cluster.status())) return;
    await sleep(250);
  }
  assert.fail(await cluster.endisk("status"));
}

test("bricks detect their machine, and a brick on a second machine gets a copy of all data", async () => {
  await cluster.start();
  await cluster.waitFullyReplicated();
  const { name } = ownMachine("");
  const first = await cluster.status();
  assert.deepEqual(
    [first.bricks.map(({ machine }) => machine), first.health.problems],
    [[name, name, name], []],
  );
  const writes = Array.from({ length: 24 }, (_, at) => ["-c", `write -P ${at + 1} ${at}M 64K`]);
  const { code, output } = await runTool("qemu-io", [
    "-f",
    "raw",
    ...writes.flat(),
    cluster.url(1),
  ]);
  assert.equal(code, 0, output);

  cluster.kill(3);
  await cluster.waitGone(3);
  await until(({ health }) => health.problems.some(({ what }) => what === "brick 3 is down"));
  cluster.restartBrick(3, ["--machine", "other"]);
  await until(
    ({ health }) => health.problems.map((problem) => problem.code).join() === "domain_decides",
  );
  assert.match(await cluster.endisk("status"), /machine \S+ has 2 of 3 voters/);
  assert.match(await cluster.endisk("events"), /brick 3 on other is back/);
  const chunkCount = async () => cluster.metric(3, "endisk_chunks");
  for (let attempt = 0; attempt < 240 && (await chunkCount()) < 24; attempt += 1) await sleep(250);
  assert.ok((await chunkCount()) >= 24, "the other machine has a copy of every chunk");
});
