import assert from "node:assert/strict";
import { cpSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { runEndisk } from "../harness/endisk-io.ts";
import { freePort } from "../harness/free-port-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { runTool } from "../harness/run-tool-io.ts";

const cluster = new RealCluster({
  restart: false,
  capacity: "256MiB",
  volumes: ["disk0:64MiB"],
  peerEncryption: "on",
});
after(() => cluster.dispose());

async function qemuIo(command: string): Promise<void> {
  const { code, output } = await runTool("qemu-io", ["-f", "raw", "-c", command, cluster.url(3)]);
  assert.equal(code, 0, output);
}

const events = () => cluster.endisk("events");

test("a clone of a running brick is refused, and a brick restored from an old copy is repaired", async () => {
  await cluster.start();
  await cluster.waitFullyReplicated();
  await qemuIo("write -P 1 0 1M");
  const older = join(cluster.folder, "older");
  const clone = join(cluster.folder, "clone");
  cluster.signal(3, "SIGSTOP");
  cpSync(cluster.brickFolder(3), older, { recursive: true });
  cluster.signal(3, "SIGCONT");
  cpSync(older, clone, { recursive: true });
  for (let grain = 0; grain < 4; grain += 1)
    await qemuIo(`write -P ${2 + grain} ${grain * 64}k 64k`);
  await cluster.waitFullyReplicated();
  // Give brick 3 time to report its progress to the other bricks.
  await sleep(2000);

  const args = ["brick", "--data", clone];
  for (const option of ["--listen", "--portal", "--api"])
    args.push(option, `127.0.0.1:${await freePort()}`);
  const refused = await runEndisk(args);
  assert.equal(refused.code, 6, refused.output);
  assert.match(refused.output, /brick 3 is running at .*, and this folder is a copy of it/);
  await cluster.waitFor("an event", async () => /a copy of brick 3\b/.test(await events()));

  cluster.kill(3);
  await cluster.waitGone(3);
  rmSync(cluster.brickFolder(3), { recursive: true });
  renameSync(older, cluster.brickFolder(3));
  cluster.restartBrick(3);
  await cluster.waitFor("its repair", async () => {
    const { items } = await cluster.callApi("GET /v1/events");
    return items.some(({ kind }) => kind === "brick_refilled");
  });
  assert.match(await events(), /brick 3\b.* was started from an older copy/);
  await cluster.waitFullyReplicated();
  cluster.kill(1);
  for (let grain = 0; grain < 4; grain += 1)
    await qemuIo(`read -P ${2 + grain} ${grain * 64}k 64k`);
});
