import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { runProgram } from "../../tools/linux/run-program-io.ts";
import { root } from "../testing/source-files.ts";

/** Runs alerts.yml in `promtool`, on made-up clusters of two bricks. */

const rulesFile = join(root, "tools/packaging/chart/alerts.yml");
const folder = mkdtempSync(join(tmpdir(), "endisk-rules-"));
after(() => rmSync(folder, { recursive: true }));

const minutes = 90;
/** A constant, or a value that grows by the same amount each minute. */
type Value = number | { readonly perMinute: number };
/** For each series, its value in an ill cluster and in one that is well. */
type Case = Readonly<Record<string, readonly [ill: Value, well: Value]>>;

const grows = (perMinute: number) => ({ perMinute });
const gauge = (name: string): Case => ({ [`endisk_${name}`]: [1, 0] });
const space = (ill: number, well: number): Case => ({
  endisk_used_bytes: [ill, well],
  endisk_free_bytes: [100 - ill, 100 - well],
});
const flushes = (le: string) => `endisk_latency_seconds_bucket{kind="flush",le="${le}"}`;

const cases: Readonly<Record<string, Case | Case[]>> = {
  BrickNotScraped: { 'up{job="endisk"}': [0, 1] },
  BrickDown: gauge("bricks_down"),
  BrickFailed: gauge("bricks_failed"),
  NoLease: { endisk_lease_valid: [0, 1] },
  NoLeader: { endisk_raft_leader: [0, 1] },
  LinkBroken: gauge("links_broken"),
  Starved: gauge("starved"),
  MemorySmall: { endisk_memory_needed_bytes: [9, 8], endisk_memory_budget_bytes: [8, 8] },
  ShardsUnavailable: gauge("shards_unavailable"),
  ShardsWithoutPrimary: gauge("shards_unled"),
  ReducedRedundancy: [gauge("shards_degraded"), gauge("repair_short_extents")],
  ReplicasDamaged: gauge("replicas_damaged"),
  Corruption: [{ endisk_chunk_corrupt_total: [grows(1), 5] }, gauge("log_damaged_ranges")],
  DataLost: gauge("lost_chunks"),
  KeyMissing: gauge("keys_lacking"),
  RepairStalled: {
    endisk_repair_pending_shards: [1, 1],
    endisk_repair_bytes_total: [7, grows(1)],
    endisk_rebalance_bytes_total: [0, 0],
  },
  Space80: space(81, 79),
  Space90: space(91, 89),
  Full: gauge("full"),
  BrickFull: gauge("full"),
  BackupOld: gauge("backups_old"),
  MirrorSplitBrain: gauge("mirrors_split_brain"),
  MirrorStopped: gauge("mirrors_stopped"),
  MirrorFailing: gauge("mirrors_failing"),
  MirrorUnprotected: gauge("mirrors_unprotected"),
  MirrorBehind: gauge("mirrors_behind"),
  QuotaNear: gauge("projects_near_quota"),
  QuotaReached: gauge("projects_at_quota"),
  FlushSlow: {
    [flushes("0.5")]: [grows(9), grows(1000)],
    [flushes("1")]: [grows(10), grows(1000)],
    [flushes("+Inf")]: [grows(10), grows(1000)],
  },
  Restarts: { endisk_boot: [grows(1), 9] },
  DiskCheckOld: { endisk_disk_checked_seconds: [0, grows(60)] },
  Problem: [
    { 'endisk_problem{code="disk_worn",severity="warning"}': [1, Number.NaN] },
    // A note causes no alert, and neither does a problem whose own rule has noticed it.
    {
      'endisk_problem{code="one_machine",severity="info"}': [1, 1],
      'endisk_problem{code="brick_down",severity="warning"}': [1, 1],
      endisk_bricks_down: [0, 1],
    },
  ],
};

function seriesOf(given: Case, cluster: string) {
  return Object.entries(given).flatMap(([selector, [ill, well]]) => {
    const value = cluster.startsWith("ill") ? ill : well;
    if (Number.isNaN(value)) return [];
    const [name, labels] = selector.split(/[{}]/);
    const values = `${typeof value === "number" ? `${value}+0` : `0+${value.perMinute}`}x${minutes}`;
    return [1, 2].map((brick) => {
      const all = [`cluster="${cluster}"`, `brick="${brick}"`, labels].filter(Boolean);
      return { series: `${name}{${all.join()}}`, values };
    });
  });
}

function scenarioOf(alert: string, given: Case, clusters: readonly string[]) {
  const firing = `group by (cluster) (ALERTS{alertname="Endisk${alert}",alertstate="firing"})`;
  const exp_samples = clusters
    .filter((cluster) => cluster.startsWith("ill"))
    .map((cluster) => ({ labels: `{cluster="${cluster}"}`, value: 1 }));
  return {
    interval: "1m",
    input_series: clusters.flatMap((cluster) => seriesOf(given, cluster)),
    promql_expr_test: [{ expr: firing, eval_time: `${minutes}m`, exp_samples }],
  };
}

async function promtool(...args: string[]): Promise<void> {
  const { exit, stdout, stderr } = await runProgram("promtool", args, { timeoutMs: 300_000 });
  assert.equal(exit, 0, `${stdout}${stderr}`);
}

test("promtool accepts the rules, and every rule has a case here", async () => {
  await promtool("check", "rules", rulesFile);
  const alerts = readFileSync(rulesFile, "utf8").match(/(?<=- alert: Endisk)\w+/g);
  assert.deepEqual(Object.keys(cases), alerts);
});

test("every rule fires for each ill cluster, and for no cluster that is well", async () => {
  const tests = Object.entries(cases).flatMap(([alert, given]) =>
    [given]
      .flat()
      .flatMap((series) => [
        scenarioOf(alert, series, ["well"]),
        scenarioOf(alert, series, ["ill1", "well", "ill2"]),
      ]),
  );
  const file = join(folder, "tests.json");
  writeFileSync(
    file,
    JSON.stringify({ rule_files: [rulesFile], evaluation_interval: "5m", tests }),
  );
  await promtool("test", "rules", file);
});
