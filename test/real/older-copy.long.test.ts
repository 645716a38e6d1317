import assert from "node:assert/strict";
import { cpSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { decodeSuperblock, superblockPaths } from "../../brick/store/superblock.ts";
import { runEndisk } from "../harness/endisk-io.ts";
import { freePort } from "../harness/free-port-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo } from "../harness/run-tool-io.ts";

const cluster = new RealCluster({
  restart: false,
  capacity: "256MiB",
  volumes: ["disk0:64MiB"],
  peerEncryption: "on",
});
after(() => cluster.dispose());

const events = () => cluster.endisk("events");

function progressIn(brickFolder: string): number {
  const copies = superblockPaths.map((name) => readFileSync(join(brickFolder, "store", name)));
  return Math.max(
    ...copies.map((bytes) => decodeSuperblock(bytes)?.superblock.lineage.progress ?? 0),
  );
}

/** How far brick 1 has seen the store of brick 3. */
function progressSeen(): number {
  const path = join(cluster.brickFolder(1), "store/control/sightings.json");
  const { body } = JSON.parse(readFileSync(path, "utf8"));
  return new Map<number, { progress: number }>(JSON.parse(body).peers).get(3)?.progress ?? 0;
}

test("a clone of a running brick is refused, and a brick restored from an old copy is repaired", async () => {
  await cluster.start();
  await cluster.waitFullyReplicated();
  await qemuIo(cluster.url(3), "write -P 1 0 1M");
  const older = join(cluster.folder, "older");
  const clone = join(cluster.folder, "clone");
  cluster.signal(3, "SIGSTOP");
  cpSync(cluster.brickFolder(3), older, { recursive: true });
  cluster.signal(3, "SIGCONT");
  cpSync(older, clone, { recursive: true });
  for (let grain = 0; grain < 4; grain += 1)
    await qemuIo(cluster.url(3), `write -P ${2 + grain} ${grain * 64}k 64k`);
  await cluster.waitFullyReplicated();
  await cluster.waitFor("a report of brick 3's progress", () => progressSeen() > progressIn(older));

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
    await qemuIo(cluster.url(3), `read -P ${2 + grain} ${grain * 64}k 64k`);
});
