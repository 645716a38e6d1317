import assert from "node:assert/strict";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { ownLevels } from "../../brick/rpc/feature-level.ts";
import { MiB } from "../../brick/sizes.ts";
import { endiskPath } from "../harness/endisk-io.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { succeeds } from "../harness/wait-io.ts";
import { previousRelease } from "../operators/other-builds-io.ts";

/**
 * Bricks of the last release and of this build serve side by side, and fail, while a host writes
 * and checks what it reads. Each test goes on where the last one ended.
 */

const folder = mkdtempSync(join(tmpdir(), "endisk-upgrade-"));
const released = join(await previousRelease(folder), "tools/bin/endisk");
const program = join(folder, "endisk");
const cluster = new RealCluster({ program, peerEncryption: "on" });
const bricks = [1, 2, 3];
const host = new VerifiedLoad({
  portals: [],
  target: targetOf("disk0"),
  areaBytes: 16 * MiB,
  strideBytes: 64 * MiB,
  depth: 8,
  commandsPerSecond: 100,
  repeatsBusy: true,
  seed: Number(process.env.SEED ?? 1),
});
after(async () => {
  await cluster.stop();
  await host.stop();
  await cluster.dispose();
  rmSync(folder, { recursive: true });
});

function install(build: string): void {
  rmSync(program, { force: true });
  symlinkSync(build, program);
}

async function assertServed(): Promise<void> {
  assert.ok(await host.progress(200), JSON.stringify(host.report));
  assert.deepEqual([host.report.violations, host.report.refusals], [[], {}]);
}

async function restart(number: number, build: string, signal: NodeJS.Signals = "SIGTERM") {
  cluster.signal(number, signal);
  await cluster.waitGone(number);
  await assertServed();
  install(build);
  cluster.restartBrick(number);
  await cluster.waitHealthy(number);
  await cluster.waitFullyReplicated();
  await assertServed();
  const { problems } = (await cluster.status()).health;
  assert.ok(!problems.some(({ code }) => /states_differ|command_skipped/.test(code)));
}

test("a mixed cluster serves while each of its bricks crashes", async () => {
  install(released);
  await cluster.startSeparately();
  host.usePortals(bricks.map((number) => cluster.portal(number)));
  host.start();
  await assertServed();
  await cluster.endisk("snapshot", "create", "before", "--volume", "disk0");
  await restart(1, endiskPath);
  await restart(2, released, "SIGKILL");
  await restart(3, endiskPath, "SIGKILL");
  await restart(1, endiskPath, "SIGKILL");
});

test("until the level has risen, a brick goes back to the release, also after a crash", async () => {
  await restart(2, endiskPath);
  await restart(3, released, "SIGKILL");
  await restart(3, endiskPath);
});

test("the level rises while the host writes, and all its data are there", async () => {
  await cluster.waitFor("the finish", () => succeeds(cluster.callApi("POST /v1/upgrade/finish")));
  assert.equal((await cluster.status()).level, ownLevels.newest);
  await restart(2, endiskPath, "SIGKILL");
  await cluster.endisk("volume", "clone", "disk0", "copy", "--from", "before");
  await host.stop();
  assert.deepEqual(await host.verify(cluster.portal(2)), []);
  for (const number of bricks) {
    assert.equal(await cluster.metric(number, "endisk_repair_bytes_total"), 0);
  }
});
