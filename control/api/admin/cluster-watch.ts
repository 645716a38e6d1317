import { isReachable, volumesIn } from "../../../brick/cluster/cluster-state.ts";
import { isRecovered } from "../../health/bricks/stopping.ts";
import { problemSeverity } from "../../health/problem-codes.ts";
import { ProblemIndex } from "../../health/problem-index.ts";
import { findingsOf } from "../../health/problems.ts";
import { noQuorumText } from "../../health/quorum.ts";
import { addTo, type Sums, tickMs } from "../../history/traffic-meter.ts";
import { askActivity, type BrickActivity } from "../../node/activity.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllStats } from "../../node/brick-stats.ts";
import { type Live, overview, type Problem, type Volume } from "../resources/cluster-resources.ts";
import { timeOf } from "../resources/fields.ts";
import { clusterStatus, healthInput, projectOverview } from "./cluster-status.ts";
import { trafficOf } from "./traffic-views.ts";
import type { Activity, AllStats } from "./views.ts";

/** How long the bricks' answers are reused, however many dashboards are open. */
const cacheMs = 1000;
/**
 * Finding the problems takes about 3 µs a volume or snapshot, on the thread that serves hosts.
 * So a large cluster reuses them for a while after a change, which keeps that near 3 % of the time.
 */
const reuseMsPerRecord = 0.1;
const noStats: AllStats = new Map();

/** Cached views of the whole cluster for the dashboard. They work without a quorum, too. */
export class ClusterWatch {
  readonly #node: BrickNode;
  #indexes = new WeakMap<AllStats, { state: object; atMs: number; index: ProblemIndex }>();

  constructor(node: BrickNode) {
    this.#node = node;
  }

  readonly activity = this.#cached(async () => {
    const answers = this.#reachable().map(async (number) => {
      return [number, await askActivity(this.#node.calls, number)] as const;
    });
    return activityOf(await Promise.all(answers));
  });

  readonly reports = this.#cached(async () => {
    const node = this.#node;
    const asked = askAllStats(node.calls, () => node.control.state());
    const [stats, activity] = await Promise.all([asked, this.activity()]);
    return { node, stats, activity, noLeader: await noLeaderProblem(node) };
  });

  /** The status that projects' views are made from. It is built once for all of them. */
  readonly #shared = this.#cached(async () => {
    const reports = await this.reports();
    return clusterStatus(reports, reports.noLeader);
  });

  /** Whether the cluster has recovered from every stop so far. */
  readonly isRecovered = this.#cached(async () => {
    const { stats, noLeader } = await this.reports();
    return noLeader === undefined && isRecovered({ state: this.#node.control.state(), stats });
  });

  /** The problems, by resource. Without `stats`, only those of the state. */
  problemIndex(stats: AllStats = noStats): ProblemIndex {
    const node = this.#node;
    const [state, atMs] = [node.control.state(), node.platform.clock.nowMs()];
    const last = this.#indexes.get(stats);
    const recordCount = volumesIn(state.volumes).length + state.snapshots.length;
    const reuseMs = last?.state === state ? cacheMs : Math.floor(recordCount * reuseMsPerRecord);
    if (last !== undefined && atMs - last.atMs < Math.min(cacheMs, reuseMs)) return last.index;
    const index = new ProblemIndex(findingsOf(healthInput({ node, stats })));
    this.#indexes.set(stats, { state, atMs, index });
    return index;
  }

  /** The whole cluster, or what a project may see of it. */
  async live(project?: string): Promise<Live> {
    const reports = await this.reports();
    // A page fetches its lists again when this has news, so they must not be older.
    this.#indexes = new WeakMap();
    const status =
      project === undefined
        ? clusterStatus(reports, reports.noLeader)
        : projectOverview(await this.#shared(), { ...reports, project });
    const fields = Object.entries(status).filter(([field]) => field in overview.shape);
    return {
      at: timeOf(this.#node.platform.clock.wallMs()),
      overview: Object.fromEntries(fields) as Live["overview"],
      bricks: Object.fromEntries(status.bricks.map((brick) => [brick.number, brick])),
      volumes: Object.fromEntries(status.volumes.map((volume) => [volume.name, volume])),
    };
  }

  #reachable(): number[] {
    const bricks = Object.values(this.#node.control.state().bricks);
    return bricks.filter(isReachable).map(({ number }) => number);
  }

  /** Values expire early when the reachable bricks change. Otherwise a new brick looks silent. */
  #cached<Value>(gather: () => Promise<Value>): () => Promise<Value> {
    let last: { askedMs: number; bricks: string; value: Promise<Value> } | null = null;
    return () => {
      const askedMs = this.#node.platform.clock.nowMs();
      const bricks = this.#reachable().join();
      if (last?.bricks !== bricks || askedMs - last.askedMs >= cacheMs) {
        last = { askedMs, bricks, value: gather() };
      }
      return last.value;
    };
  }
}

/** Returns a problem if this brick has no lease, since it may then be partitioned and stale. */
export async function noLeaderProblem(node: BrickNode): Promise<Problem | undefined> {
  if (node.control.leaseValid(node.platform.clock.nowMs())) return undefined;
  return {
    code: "no_leader",
    severity: problemSeverity.no_leader,
    subject: "cluster",
    what: `brick ${node.number} cannot reach a leader, so it serves nothing`,
    doing: "no data is lost; service resumes once enough bricks reach each other",
    advice: await noQuorumText(node),
    effects: [],
  };
}

/** Sums the bricks' activity. Two bricks report a volume if it has just moved between them. */
function activityOf(answers: readonly (readonly [number, BrickActivity | null])[]): Activity {
  const sums = new Map<string, Sums>();
  const connected = new Map<string, Volume["connected"]>();
  for (const [brick, answer] of answers) {
    for (const [volume, more] of answer?.traffic ?? []) addTo(sums, volume, more);
    for (const { name: host, alias, volumes } of answer?.hosts ?? []) {
      for (const volume of volumes) {
        const hosts = connected.get(volume) ?? [];
        hosts.push({ host, alias: alias || undefined, brick });
        connected.set(volume, hosts);
      }
    }
  }
  const traffic = new Map([...sums].map(([volume, sum]) => [volume, trafficOf(sum, tickMs)]));
  return { traffic, connected };
}
