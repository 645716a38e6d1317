import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { writeHealthFile } from "../../tools/endisk/disk-health/health-file-io.ts";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import { endProcess } from "../harness/end-process-io.ts";
import { freePort } from "../harness/free-port-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { root } from "../testing/source-files.ts";

/** Debian's Prometheus finds and scrapes real bricks, and answers the queries of the dashboard. */

const folder = mkdtempSync(join(tmpdir(), "endisk-prometheus-"));
process.env.ENDISK_DISK_HEALTH_FILE = join(folder, "disks.json");
const cluster = new RealCluster({ bricks: 3, restart: false, capacity: "512MiB" });
const address = `127.0.0.1:${await freePort()}`;
const waitMsMax = 90_000;
const writtenBytes = 4 * 2 ** 20;
let prometheus: ChildProcess | undefined;
let label = "";

interface Dashboard {
  templating: { list: { name: string; query: string }[] };
  panels: { title: string; targets: { expr: string }[] }[];
}

async function query(expr: string): Promise<{ metric: Record<string, string>; value: number }[]> {
  const url = `http://${address}/api/v1/query?${new URLSearchParams({ query: expr })}`;
  const reply = await fetch(url).catch(() => null);
  // Prometheus is still starting.
  if (reply === null || reply.status === 503) return [];
  const { error, data } = JSON.parse(await reply.text());
  assert.equal(error, undefined, expr);
  return data.result.map(({ metric, value }: { metric: object; value: [number, string] }) => {
    return { metric, value: Number(value[1]) };
  });
}

function untilData(expr: string): Promise<void> {
  return cluster.waitFor(
    expr,
    async () => (await query(expr)).some(({ value }) => Number.isFinite(value)),
    { limitMs: waitMsMax },
  );
}

async function writeAndRead(): Promise<void> {
  const commands = ["write -P 7", "read -P 7"].flatMap((verb) => [
    "-c",
    `${verb} 0 ${writtenBytes}`,
  ]);
  await outputOf(runProgram, "qemu-io", ["-f", "raw", ...commands, cluster.url(1)]);
}

before(async () => {
  await cluster.start();
  const disk = { device: "/dev/sda", model: "", health: "ok", why: "", wearPercent: 93 } as const;
  const bricks = { [realpathSync(cluster.brickFolder(2))]: [disk] };
  writeHealthFile({ checkedMs: Date.now(), bricks });
  label = (await cluster.status()).clusterId.slice(0, 8);
  await cluster.callApi("POST /v1/certificate/make", { names: ["127.0.0.1"] });
  writeFileSync(join(folder, "endisk.pem"), await cluster.endisk("certificate", "show", "--pem"));
  const { token } = await cluster.callApi("POST /v1/api-tokens", { name: "p", role: "viewer" });
  writeFileSync(join(folder, "endisk.token"), token);
  writeFileSync(
    join(folder, "alerts.yml"),
    readFileSync(join(root, "tools/packaging/chart/alerts.yml")),
  );
  // The configuration is that of the guide.
  const guide = readFileSync(join(root, "docs/guides/monitoring.md"), "utf8");
  const config = /```yaml\n(.*?)```/s.exec(guide)![1]!.replace("10.0.0.1:3280", cluster.api(1));
  const fast = "global: { scrape_interval: 2s, evaluation_interval: 2s }";
  writeFileSync(join(folder, "prometheus.yml"), `${fast}\n${config}`);
  const args = ["--config.file=prometheus.yml", "--storage.tsdb.path=data"];
  args.push(`--web.listen-address=${address}`, "--log.level=warn");
  prometheus = spawn("prometheus", args, { cwd: folder, stdio: ["ignore", "ignore", "inherit"] });
});
after(async () => {
  if (prometheus) await endProcess(prometheus, "SIGKILL");
  await cluster.dispose();
  rmSync(folder, { recursive: true });
});

test("Prometheus discovers every brick, and every metric names its cluster", async () => {
  await untilData("sum(up) == 3");
  const names = await query('group by (cluster) ({__name__=~"(endisk|process)_.*"})');
  assert.deepEqual(names, [{ metric: { cluster: label }, value: 1 }]);
});

test("a volume's traffic and space are counted once, and are not shown to strangers", async () => {
  await writeAndRead();
  await untilData(`sum(endisk_volume_written_bytes_total{volume="disk0"}) == ${writtenBytes}`);
  await untilData(`sum(endisk_volume_used_bytes{volume="disk0"}) == ${writtenBytes}`);
  for (const brick of [1, 2, 3]) assert.doesNotMatch(await cluster.metricsText(brick), /disk0/);
});

test("a worn disk becomes a problem of the status, a metric and an alert", async () => {
  await untilData('sum(endisk_problem{code="disk_worn",severity="warning"}) == 1');
  await untilData('endisk_disk_wear_ratio{brick="2",device="/dev/sda"} == 0.93');
  await untilData('ALERTS{alertname="EndiskProblem",problem="disk_worn",severity="warning"}');
  assert.match(await cluster.endisk("status"), /disk \/dev\/sda of brick 2 has used 93 %/);
});

test("every query of the Grafana dashboard returns data", async () => {
  await writeAndRead();
  const dashboard: Dashboard = JSON.parse(readFileSync(join(root, "docs/grafana.json"), "utf8"));
  const variable = dashboard.templating.list.find(({ name }) => name === "cluster")!;
  const [, metric, name] = /^label_values\((\w+), (\w+)\)$/.exec(variable.query)!;
  const chosen = (await query(metric!))[0]!.metric[name!]!;
  for (const { title, targets } of dashboard.panels) {
    for (const { expr } of targets) {
      const timed = expr.replaceAll("$__rate_interval", "5m");
      await untilData(timed.replaceAll("$cluster", chosen));
      assert.deepEqual(await query(timed.replaceAll("$cluster", "another")), [], title);
    }
  }
});
