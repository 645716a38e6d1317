import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import type { Mirror } from "../../control/api/resources/mirror-resources.ts";
import { TimedWrites } from "../harness/load/timed-writes-io.ts";
import type { RealCluster } from "../harness/real-cluster-io.ts";
import { RealSites, type RealSitesOptions } from "../harness/real-sites-io.ts";

/** Mirrors between real bricks, on a link that loses packets and with a secondary that is full. */

const mirror = (site: RealCluster, line: string) => site.endisk("mirror", ...line.split(" "));

async function begin(
  context: TestContext,
  sizeBytes: number,
  mode: string,
  more: Partial<RealSitesOptions> = {},
) {
  const volumes = [`data:${sizeBytes}`];
  const sites = new RealSites({
    bricks: 1,
    capacity: "1GiB",
    volumes,
    delayMs: 10,
    lossChance: 0.03,
    ...more,
  });
  context.after(() => sites.dispose());
  await sites.start();
  await sites.pair();
  await mirror(sites.bern, `create db --volume data --to oslo --mode ${mode} --wait`);
  const { bern, oslo, link } = sites;
  return { bern, oslo, link, load: new TimedWrites(["data"], sizeBytes) };
}

async function waitUntil(site: RealCluster, holds: (mirror: Mirror) => boolean): Promise<void> {
  let last: Mirror | undefined;
  const isSo = async () => {
    last = await site.callApi("GET /v1/mirrors/{name}", { name: "db" });
    return holds(last);
  };
  await site.waitFor(String(holds), isSo, { found: () => JSON.stringify(last) });
}

async function assertHasAnswered(site: RealCluster, load: TimedWrites, beforeMs = Infinity) {
  const { missing } = await load.survey(site.portal(1));
  assert.deepEqual(
    missing.filter(({ answeredMs }) => (answeredMs ?? Infinity) < beforeMs),
    [],
  );
}

test("local-sync+fec: with packet loss, a lost site loses no more than its lag", async (context) => {
  const { bern, oslo, link, load } = await begin(context, 16 * MiB, "local-sync+fec --rate 20MiB");
  const writing = load.write(bern.portal(1), { bytesPerSecond: 2_000_000 });
  await load.progress(300);
  const safeBeforeMs = Date.now();
  await waitUntil(bern, ({ syncedAt }) => Date.parse(syncedAt!) > safeBeforeMs);
  await bern.killAll([1]);
  await writing;
  assert.ok(link.carried.droppedPackets > 0);
  await mirror(oslo, "failover db --force");
  await assertHasAnswered(oslo, load, safeBeforeMs);
});

test("remote-sync+fec: with packet loss, a strict primary that is taken over by force has answered nothing alone", async (context) => {
  const { bern, oslo, link, load } = await begin(
    context,
    16 * MiB,
    "remote-sync+fec --rate 20MiB --strict",
  );
  const writing = load.write(bern.portal(1), { bytesPerSecond: 1_000_000 });
  // A portal tells of its hosts only once they have had the time to return after its start.
  await assert.rejects(mirror(oslo, "failover db"), /at site bern, volume data: it is used by iqn/);
  await load.progress(100);
  await mirror(oslo, "failover db --force --disconnect");
  await waitUntil(bern, ({ role }) => role === "fenced");
  await bern.killAll([1]);
  await writing;
  assert.ok(link.carried.droppedPackets > 0);
  await assertHasAnswered(oslo, load);
});

test("a full secondary stops no host, says why, and catches up once it has space", async (context) => {
  const sizeBytes = 140 * MiB;
  const small = { capacity: "256MiB", volumes: [`ballast:${sizeBytes}`] };
  const { bern, oslo, load } = await begin(context, sizeBytes, "remote-sync --timeout 2s", {
    delayMs: 0,
    oslo: small,
  });
  // Another size gives other contents, which the secondary cannot share with the mirror's.
  const ballast = new TimedWrites(["ballast"], sizeBytes - MiB);
  await ballast.write(oslo.portal(1), { count: ballast.placeCount });
  await load.write(bern.portal(1), { count: load.placeCount });
  await waitUntil(bern, (now) => !now.protected && /no space;.* add a brick/.test(now.fault ?? ""));
  await oslo.endisk("volume", "delete", "ballast", "--now");
  await waitUntil(bern, (now) => now.protected === true);
  await mirror(oslo, "failover db");
  await assertHasAnswered(oslo, load);
});
