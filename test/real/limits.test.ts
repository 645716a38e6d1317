import assert from "node:assert/strict";
import { after, test } from "node:test";
import { RealCluster } from "../../tools/harness/real-cluster-io.ts";
import { runTool } from "../../tools/harness/run-tool-io.ts";

const cluster = new RealCluster({ bricks: 3, volumes: ["films:64MiB", "beside:64MiB"] });
after(() => cluster.dispose());

/** Reads 4 KiB blocks with QEMU's initiator, 32 at a time, and returns the IOPS. */
async function iopsOf(portal: number, volume: string, count: number): Promise<number> {
  const load = ["-d", "32", "-s", "4k", "-c", `${count}`];
  const args = ["bench", "-f", "raw", ...load, cluster.url(portal, volume)];
  const { code, output } = await runTool("qemu-img", args, { timeoutMs: 120_000 });
  assert.equal(code, 0, output);
  assert.doesNotMatch(output, /busy|fail|error/i);
  return Math.round(count / Number(/completed in ([\d.]+) seconds/.exec(output)![1]));
}

async function total(metric: string): Promise<number> {
  const values = await Promise.all([1, 2, 3].map((number) => cluster.metric(number, metric)));
  return values.reduce((sum, value) => sum + value, 0);
}

test("a real initiator gets no more than its limit, and no errors", async (context) => {
  await cluster.start();
  await cluster.waitFullyReplicated();
  await iopsOf(1, "films", 5000);
  const said = await cluster.endisk("volume", "limit", "films", "--iops", "1000");
  assert.match(said, /volume films is limited to 1000 IOPS/);
  assert.match(await cluster.endisk("volume", "show", "films"), /limited to 1000 IOPS/);
  const alone = await iopsOf(1, "beside", 15_000);
  assert.equal(await total("endisk_throttled_total"), 0);
  const both = [iopsOf(2, "films", 15_000), iopsOf(1, "beside", 15_000)] as const;
  const [limited, beside] = await Promise.all(both);
  // How fast a machine is cannot be asserted, so the other figures are only reported.
  context.diagnostic(`IOPS: ${limited} limited; ${beside} beside it, and ${alone} alone`);
  assert.ok(limited <= 1100, `${limited} IOPS`);
  assert.equal(await total("endisk_throttled_busy_total"), 0);
  assert.match(await cluster.endisk("volume", "limit", "films", "--iops", "none"), /has no limits/);
});
