import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { runTool } from "../harness/run-tool-io.ts";

const cluster = new RealCluster({ bricks: 3, volumes: ["films:64MiB", "beside:64MiB"] });
after(() => cluster.dispose());
const besideCount = 100_000;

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
  await iopsOf(1, "beside", besideCount);
  const alone = await iopsOf(1, "beside", besideCount);
  assert.equal(await total("endisk_throttled_total"), 0);
  // The other volume is read once the limited one has used up its burst.
  const later = sleep(5000).then(() => iopsOf(1, "beside", besideCount));
  const [limited, beside] = await Promise.all([iopsOf(2, "films", 15_000), later]);
  const again = await iopsOf(1, "beside", besideCount);
  // How fast a machine is cannot be asserted, so the other figures are only reported.
  context.diagnostic(`IOPS: ${limited} limited; ${beside} beside it, and ${alone}, ${again} alone`);
  assert.ok(limited <= 1100, `${limited} IOPS`);
  assert.equal(await total("endisk_throttled_busy_total"), 0);
  assert.match(await cluster.endisk("volume", "limit", "films", "--iops", "none"), /has no limits/);
});

test("a real initiator is refused at its project's quota, and can trim its way out", async () => {
  const set = (...options: string[]) => cluster.endisk("project", "set", "lab", ...options);
  const io = (command: string) =>
    runTool("qemu-io", ["-f", "raw", "-d", "unmap", "-c", command, cluster.url(2, "films")]);
  const isAtQuota = async () => (await total("endisk_projects_at_quota")) === 3;
  await cluster.endisk("project", "create", "lab", "--quota", "8MiB");
  await cluster.endisk("volume", "move", "films", "--project", "lab");
  assert.equal((await io("write -P 7 0 4M")).code, 0);
  await cluster.waitFor("the quota", isAtQuota);
  assert.match(await cluster.endisk("project", "list"), /lab +8MiB of 8MiB/);
  assert.match((await io("write -P 8 0 4k")).output, /No space left on device/);
  assert.equal((await io("discard 0 2M")).code, 0);
  await cluster.waitFor("space", async () => (await total("endisk_projects_at_quota")) === 0);
  assert.equal((await io("write -P 8 0 4k")).code, 0);
  const earning = [
    "--brick",
    "2",
    "--brick",
    "3",
    "--credit",
    "0.9",
    "--bandwidth-per-tib",
    "1MiB",
  ];
  assert.match(await set(...earning, "--iops", "500"), /500 IOPS and 8MiB\/s .*\(bricks 2, 3\)/);
  const nothing = ["--brick", "--credit", "--bandwidth-per-tib", "--iops"].flatMap((option) => [
    option,
    "none",
  ]);
  assert.match(await set(...nothing), /of 8MiB .* - +-$/m);
});
