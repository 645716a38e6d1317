import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { parseAddress } from "../../brick/rpc/address.ts";
import { MiB } from "../../brick/sizes.ts";
import { textAt } from "../../tools/linux/optional-files-io.ts";
import { endProcess } from "../harness/end-process-io.ts";
import { TimedWrites } from "../harness/load/timed-writes-io.ts";
import { openBackupServerProcess } from "../harness/open-backup-server-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { RealSites } from "../harness/real-sites-io.ts";

/** SIGTERM arrives while requests hang. */

const small = { capacity: "256MiB", volumes: ["db:4MiB"], restart: false };
const sites = new RealSites({ ...small, bricks: 1, delayMs: 1, lossChance: 0 });
const three = new RealCluster(small);
after(() => Promise.all([sites.dispose(), three.dispose()]));

/** Stops brick 1 while the writes of a host hang. It must end cleanly, and lose none. */
async function stopDuring(cluster: RealCluster, setHanging: (hangs: boolean) => void) {
  const load = new TimedWrites(["db"], 4 * MiB);
  await load.write(cluster.portal(1), { count: load.placeCount });
  const writing = load.write(cluster.portal(1), { bytesPerSecond: MiB });
  await load.progress(10);
  setHanging(true);
  await sleep(500);
  const stoppedMs = Date.now();
  cluster.signal(1, "SIGTERM");
  await cluster.waitForLine(/brick 1 died/);
  setHanging(false);
  await writing;
  assert.match(cluster.lines.join("\n"), /brick 1 died \(exit code 0\)/);
  cluster.restartBrick(1);
  await cluster.waitHealthy(1);
  const { writes, missing } = await load.survey(cluster.portal(1));
  assert.ok(writes.some(({ sentMs, answeredMs }) => sentMs < stoppedMs && answeredMs === null));
  assert.deepEqual(
    missing.filter(({ answeredMs }) => answeredMs !== null),
    [],
  );
}

test("a brick stops while writes wait for a strict mirror's frozen secondary", async () => {
  await sites.start();
  await sites.pair();
  const mirror = "mirror create db --volume db --to oslo --mode remote-sync --strict --wait";
  await sites.bern.endisk(...mirror.split(" "));
  await stopDuring(sites.bern, (hangs) => sites.oslo.signal(1, hangs ? "SIGSTOP" : "SIGCONT"));
});

test("a brick stops while writes wait for a quorum", async () => {
  await three.start();
  await stopDuring(three, (hangs) => {
    for (const brick of [2, 3]) three.signal(brick, hangs ? "SIGSTOP" : "SIGCONT");
  });
});

test("a backup server stops while a client is silent", async () => {
  const { process: server } = await openBackupServerProcess("a", join(three.folder, "a"));
  const client = connect(parseAddress(server.spawnargs.at(-1)!)).on("error", () => {});
  await once(client, "connect");
  assert.equal(await endProcess(server, "SIGTERM"), 0);
});

test("a backup worker that is stuck ends with its brick", async () => {
  const place = ["--at", mkdtempSync(join(three.folder, "backups-")), "--brick", "1"];
  await three.endisk(
    "repository",
    "create",
    "usb",
    ...place,
    "--recovery-file",
    join(three.folder, "key"),
  );
  const pid = three.pid(1);
  const worker = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"));
  assert.ok(worker > 0);
  process.kill(worker, "SIGSTOP");
  three.kill(1);
  await three.waitFor("the worker has ended", () => textAt(`/proc/${worker}/cmdline`) === "");
});
