import assert from "node:assert/strict";
import { after, before, type TestContext, test } from "node:test";
import {
  isSynchronous,
  type MirrorMode,
  mirrorModes,
} from "../../brick/cluster/records/mirrors.ts";
import { KiB, MiB } from "../../brick/sizes.ts";
import type { Mirror } from "../../control/api/resources/mirror-resources.ts";
import { TimedWrites, writeBytes } from "../harness/load/timed-writes-io.ts";
import type { RealCluster } from "../harness/real-cluster-io.ts";
import { RealSites } from "../harness/real-sites-io.ts";
import { sized } from "../tiers/run-size.ts";

/** One mirror between two real clusters loses its primary site in each mode, and fails back. */

const volumeBytes = sized({ gate: 8, release: 16 }) * MiB;
const modes = sized<MirrorMode[]>({
  gate: ["async", "network-sync"],
  release: Object.keys(mirrorModes) as MirrorMode[],
});
/** What a resync may send besides the differences: hashes, headers and keepalives. */
const overheadBytesMax = MiB;
/** Repair packets, and the headers of packets. */
const fecFactor = 1.6;

const sites = new RealSites({
  bricks: sized({ gate: 1, release: 2 }),
  capacity: "1GiB",
  volumes: [`data:${volumeBytes}`, `log:${volumeBytes}`],
  delayMs: 25,
  lossChance: 0.01,
});
const { bern, oslo, link } = sites;
const load = new TimedWrites(["data", "log"], volumeBytes);

before(async () => {
  await sites.start();
  await sites.pair();
  await load.write(bern.portal(1), { count: load.placeCount });
  await bern.endisk("mirror", "create", "db", "--volume", "data", "log", "--to", "oslo", "--wait");
  await assertNothingMissing(bern);
});
after(() => sites.dispose());

async function waitUntil(site: RealCluster, holds: (mirror: Mirror) => boolean): Promise<Mirror> {
  let last: Mirror | undefined;
  const isSo = async () => {
    last = await site.callApi("GET /v1/mirrors/{name}", { name: "db" });
    return holds(last);
  };
  await site.waitFor(String(holds), isSo, { found: () => JSON.stringify(last) });
  return last!;
}

async function assertNothingMissing(site: RealCluster): Promise<void> {
  assert.deepEqual((await load.survey(site.portal(1))).missing, []);
}

function syncedMsOf({ syncedAt }: Mirror): number {
  return Date.parse(syncedAt ?? "1970");
}

/** Kills Bern under load. Returns the time before which a failover must lose no answered write. */
async function loseBern(mode: MirrorMode): Promise<number> {
  const options = mode === "async" ? ["--every", "5s"] : ["--rate", "20MiB"];
  await bern.endisk("mirror", "set", "db", "--mode", mode, ...options, "--wait");
  const writing = load.write(bern.portal(1), { bytesPerSecond: 2_000_000 });
  await load.progress(150);
  const halfwayMs = Date.now();
  await load.progress(150);
  // The promise of a mode that is not synchronous is the lag that status shows.
  const mirror = await waitUntil(bern, (now) =>
    isSynchronous(mode) ? now.protected === true : syncedMsOf(now) > halfwayMs,
  );
  await load.progress(12);
  await bern.killAll(sites.bricks);
  await writing;
  return isSynchronous(mode) ? Infinity : syncedMsOf(mirror);
}

/** Returns the bytes in which the sites now differ. */
async function failOver(context: TestContext, safeBeforeMs: number): Promise<number> {
  const beganMs = performance.now();
  await oslo.endisk("mirror", "failover", "db", "--force");
  const { writes, missing } = await load.survey(oslo.portal(1));
  // test/sim/mirrors/guarantees.test.ts limits this time.
  const tookMs = Math.round(performance.now() - beganMs);
  const lost = missing.filter(({ answeredMs }) => answeredMs !== null);
  context.diagnostic(`${lost.length} of ${writes.length} writes lost; all read after ${tookMs} ms`);
  assert.ok(writes.length > missing.length, "no write has arrived");
  assert.deepEqual(
    lost.filter(({ answeredMs }) => answeredMs! < safeBeforeMs),
    [],
  );
  const count = 32;
  await load.write(oslo.portal(sites.bricks.length), { count });
  return (missing.length + count) * writeBytes;
}

async function failBack(context: TestContext, differingBytes: number): Promise<void> {
  const carriedBytes = () => link.carried.tcpBytes + link.carried.udpBytes;
  const bytesBefore = carriedBytes();
  await bern.start();
  await waitUntil(bern, ({ role }) => role === "fenced");
  await bern.endisk("mirror", "demote", "db");
  // The load lost its sessions with the site, and the cluster cannot know that it has stopped.
  for (const volume of ["data", "log"]) {
    await bern.endisk("volume", "forget-host", volume, "iqn.2026-11.endisk.test:load");
  }
  await bern.endisk("mirror", "failover", "db");
  const sentBytes = carriedBytes() - bytesBefore;
  context.diagnostic(
    `failback sent ${Math.round(sentBytes / KiB)} KiB for ${differingBytes / KiB}`,
  );
  assert.ok(sentBytes <= fecFactor * differingBytes + overheadBytesMax, `${sentBytes} bytes`);
  await assertNothingMissing(bern);
  await waitUntil(oslo, ({ role }) => role === "secondary");
}

for (const mode of modes) {
  test(`${mode}: a lost site loses no more than promised, and gets only differences back`, async (context) => {
    const packetBytesBefore = link.carried.udpBytes;
    const safeBeforeMs = await loseBern(mode);
    assert.equal(link.carried.udpBytes - packetBytesBefore > MiB / 4, mirrorModes[mode].hasFec);
    await failBack(context, await failOver(context, safeBeforeMs));
  });
}
