import { collectDefaultMetrics, type Metric, Registry } from "@prometheus-io/client";
import type { LatencyHistogram } from "../../../../brick/metrics/latency-histogram.ts";
import { type StageTimes, stageTable } from "../../../../brick/metrics/stage-times.ts";
import type { Project } from "../../../../control/api/resources/project-resources.ts";
import { type Figures, labelledMetricTable } from "./labelled-metrics.ts";
import { type MirrorFigures, mirrorMetricTable } from "./mirror-metrics.ts";

/**
 * Exports a brick's metrics to Prometheus. The brick's parts keep plain numbers that are read at
 * each scrape, so the hot path pays only for an addition.
 */

/** Every counter and gauge, by name; docs/guides/monitoring.md explains the important ones. */
export const metricTable = {
  endisk_repair_bytes_total: ["counter", "Chunk bytes copied to restore redundancy"],
  endisk_rebalance_bytes_total: ["counter", "Chunk bytes moved by draining and rebalancing"],
  endisk_pin_bytes_total: ["counter", "Chunk bytes copied to keep pinned copies complete"],
  endisk_class_moved_bytes_total: ["counter", "Chunk bytes moved to another device class"],
  endisk_settle_bytes_total: ["counter", "Chunk bytes copied for writes in flight at failover"],
  endisk_heal_bytes_total: ["counter", "Chunk bytes fetched to replace damaged local chunks"],
  endisk_healed_chunks_total: ["counter", "Damaged chunks restored from another brick"],
  endisk_lost_chunks: ["gauge", "Chunks that volumes or snapshots need but no brick has"],
  endisk_map_scanned_records_total: ["counter", "Map records read in order, mostly by upkeep"],
  endisk_map_transfer_bytes_total: ["counter", "Map bytes sent to replicas that are catching up"],
  endisk_map_transfer_read_records_total: [
    "counter",
    "Map records read for replicas that are catching up",
  ],
  endisk_chunk_written_bytes_total: ["counter", "Chunk bytes written to the log"],
  endisk_chunk_corrupt_total: ["counter", "Chunks whose content does not match their key"],
  endisk_read_missing_copies_total: ["counter", "Chunk reads for which a holder lacked its copy"],
  endisk_read_damaged_copies_total: ["counter", "Chunk reads that found a damaged copy"],
  endisk_dedup_hits_total: ["counter", "Chunks not written because they were already stored"],
  endisk_dedup_bytes_total: ["counter", "Bytes not written because they were already stored"],
  endisk_log_written_bytes_total: ["counter", "All bytes written to the log and to slots"],
  endisk_slot_written_bytes_total: ["counter", "Bytes written to slots, in chunks of 64 KiB"],
  endisk_flushes_total: ["counter", "Flushes of the log"],
  endisk_flush_seconds: ["gauge", "Time of a flush of the log; from 1 ms on it counts as slow"],
  endisk_checkpoints_total: ["counter", "Checkpoints of the index"],
  endisk_read_bytes_total: ["counter", "Bytes that hosts read from volumes attached here"],
  endisk_written_bytes_total: ["counter", "Bytes that hosts wrote to volumes attached here"],
  endisk_unmapped_bytes_total: ["counter", "Bytes that hosts unmapped in volumes attached here"],
  endisk_volume_faults_total: ["counter", "Volume operations that failed"],
  endisk_degraded_writes_total: ["counter", "Writes acknowledged with too few copies"],
  endisk_forwarded_total: ["counter", "Operations forwarded to another brick's gateway"],
  endisk_write_rounds_total: ["counter", "Rounds in which small writes shared their flushes"],
  endisk_throttled_total: ["counter", "Operations that waited for a limit on IOPS or bandwidth"],
  endisk_throttled_seconds_total: ["counter", "Time that operations waited for a limit"],
  endisk_throttled_busy_total: ["counter", "Operations that got BUSY because of a limit"],
  endisk_map_lookups_total: ["counter", "Lookups in the address map"],
  endisk_read_ahead_bytes_total: ["counter", "Chunk bytes read ahead"],
  endisk_read_ahead_used_bytes_total: ["counter", "Bytes read ahead and then used"],
  endisk_read_ahead_dropped_bytes_total: ["counter", "Bytes read ahead and never used"],
  endisk_read_ahead_held_bytes: ["gauge", "Bytes read ahead and waiting to be used"],
  endisk_sent_bytes_total: ["counter", "Bytes sent to other bricks"],
  endisk_received_bytes_total: ["counter", "Bytes received from other bricks"],
  endisk_brick_connections: ["gauge", "Connections with other bricks"],
  endisk_brick_connections_encrypted: ["gauge", "Encrypted connections with other bricks"],
  endisk_links_broken: ["gauge", "Running bricks that this brick cannot reach directly"],
  endisk_relayed_messages_total: ["counter", "Messages relayed between two other bricks"],
  endisk_disk_probe_seconds: ["gauge", "Slowest recent flush of one page, in steps of 20 ms"],
  endisk_bricks_bypassed: ["gauge", "Bricks of the cluster that are up, but left out of writes"],
  endisk_starved: ["gauge", "1 while this brick gets too little CPU time"],
  endisk_timer_delay_seconds_total: ["counter", "Total delay of a timer that fires every 0.5 s"],
  endisk_memory_budget_bytes: ["gauge", "Memory budget of this brick (`--memory`)"],
  endisk_memory_needed_bytes: ["gauge", "Memory budget that this brick needs for its chunks"],
  endisk_capacity_bytes: ["gauge", "Space offered to the cluster"],
  endisk_used_bytes: ["gauge", "Space used by live data"],
  endisk_chunks: ["gauge", "Chunks stored"],
  endisk_chunk_bytes: ["gauge", "Bytes of the chunks stored"],
  endisk_free_bytes: ["gauge", "Free space for new data; 0 on a spare or a draining brick"],
  endisk_slot_free_bytes: ["gauge", "Free slots; they are part of the free space"],
  endisk_reclaimable_bytes: ["gauge", "Garbage on the disk that can be reclaimed"],
  endisk_hidden_bytes: ["gauge", "Reclaimable bytes in partly overwritten chunks"],
  endisk_throttle_wait_seconds_total: ["counter", "Time that writes waited for free space"],
  endisk_gc_epoch: ["gauge", "Current epoch of garbage collection"],
  endisk_gc_swept_epoch: ["gauge", "Last epoch of garbage collection that this brick has swept"],
  endisk_gc_marks_total: ["counter", "Chunk keys marked only at the bricks that the map names"],
  endisk_gc_broadcasts_total: ["counter", "Chunk keys without known holders, marked everywhere"],
  endisk_gc_corrections_total: ["counter", "Map records whose chunk holders were corrected"],
  endisk_compaction_debt_bytes: ["gauge", "Scattered or hidden bytes in the shards led here"],
  endisk_compaction_grains_total: ["counter", "Grains that were compacted"],
  endisk_compaction_bytes_total: ["counter", "Bytes of chunks written by compaction"],
  endisk_compaction_refused_total: ["counter", "Compactions dropped because the grain changed"],
  endisk_compaction_failed_total: ["counter", "Grains not compacted as a read or write failed"],
  endisk_flatten_records_total: ["counter", "Map records merged to shorten chains of clones"],
  endisk_code_bytes_total: ["counter", "Chunk bytes that were coded, compressed or turned back"],
  endisk_code_failed_total: ["counter", "Conversions of cold grains that failed and are retried"],
  endisk_code_coded_bytes: ["gauge", "Data in fragments, in the shards led here"],
  endisk_code_due_bytes: ["gauge", "Cold data that wait for conversion, in the shards led here"],
  endisk_gc_trims_total: ["counter", "Map records trimmed because they named surplus copies"],
  endisk_gc_dropped_runs_total: ["counter", "Grain ranges of deleted volumes that were dropped"],
  endisk_gc_dropped_records_total: [
    "counter",
    "Map records of deleted snapshots that were dropped",
  ],
  endisk_gc_released_chunks_total: ["counter", "Chunks dropped when their last reference went"],
  endisk_gc_released_bytes_total: ["counter", "Bytes of the chunks that were released"],
  endisk_gc_unreleased_bytes_total: ["counter", "Possible garbage that was left to a sweep"],
  endisk_gc_swept_chunks_total: ["counter", "Unreferenced chunks that were swept"],
  endisk_gc_swept_bytes_total: ["counter", "Bytes of unreferenced chunks that were swept"],
  endisk_gc_cleaner_copied_bytes_total: ["counter", "Chunk bytes copied to free log segments"],
  endisk_gc_recycled_segments_total: ["counter", "Log segments freed for reuse"],
  endisk_gc_mark_memory_bytes: ["gauge", "Memory used by the marks that this brick keeps"],
  endisk_gc_mark_look_ups_total: ["counter", "Marks that were looked up one by one in the index"],
  endisk_repair_pending_shards: ["gauge", "Shards led here that may have under-replicated data"],
  endisk_repair_left_bytes: ["gauge", "Bytes that repair has found and not yet copied"],
  endisk_repair_short_extents: ["gauge", "Under-replicated extents found by the last repair here"],
  endisk_log_damaged_ranges: ["gauge", "Damaged ranges found in the log at startup"],
  endisk_keys_lacking: ["gauge", "Encrypted volumes whose keys are missing on this brick"],
  endisk_full: ["gauge", "1 while this brick is full and refuses new data"],
  endisk_lease_valid: ["gauge", "1 while this brick has a lease and may serve"],
  endisk_bricks_down: ["gauge", "Bricks of the cluster that are down"],
  endisk_bricks_failed: ["gauge", "Bricks that are considered lost but not yet removed"],
  endisk_shards_unavailable: ["gauge", "Map shards with no complete replica running"],
  endisk_shards_unled: ["gauge", "Map shards of the cluster without a primary"],
  endisk_shards_degraded: ["gauge", "Map shards that are under-replicated"],
  endisk_replicas_damaged: ["gauge", "Damaged replicas of map shards"],
  endisk_backups_old: ["gauge", "Scheduled backups with no success for two intervals"],
  endisk_volumes_without_backup: ["gauge", "Volumes with no backup, or an old one and no schedule"],
  endisk_projects_near_quota: ["gauge", "Projects that use 80 % of their quota of space or more"],
  endisk_projects_at_quota: ["gauge", "Projects whose writes are refused because of their quota"],
  endisk_mirrors_split_brain: ["gauge", "Mirrors with a split brain"],
  endisk_mirrors_stopped: ["gauge", "Mirrors that lack a primary, or change roles, or are deleted"],
  endisk_mirrors_failing: ["gauge", "Mirrors whose last session failed"],
  endisk_mirrors_unprotected: ["gauge", "Synchronous mirrors that are unprotected"],
  endisk_mirrors_behind: ["gauge", "Mirrors whose lag is above their RPO"],
  endisk_sessions: ["gauge", "iSCSI sessions"],
  endisk_shards_led: ["gauge", "Map shards led by this brick"],
  endisk_raft_leader: ["gauge", "1 while this brick leads the control plane"],
  endisk_boot: ["gauge", "Boot number of the store"],
} as const satisfies Record<string, readonly ["counter" | "gauge", string]>;

export type MetricName = keyof typeof metricTable;

export interface CommandCount {
  /** The command's name, such as "READ(10)". */
  opcode: string;
  /** The SCSI status, such as "GOOD". */
  status: string;
  count: number;
}

/** The backup statistics of one volume in one repository. */
export interface BackupFigures {
  volume: string;
  repository: string;
  /** When the snapshot of the last complete backup was taken, or 0 if there is none. */
  lastGoodMs: number;
  /** Backup bytes that this brick has sent for the volume. */
  sentBytes: number;
}

/** Sources of the metrics, read at each scrape. */
export interface MetricSources {
  /** Counters and gauges; missing ones are 0. */
  values(): Partial<Record<MetricName, number>>;
  commands(): Iterable<CommandCount>;
  /** Latencies by kind of operation, such as "read", "write", "unmap" and "flush". */
  latencies: ReadonlyMap<string, LatencyHistogram>;
  stages: StageTimes;
  /** If omitted, no backup metrics are exported. */
  backupStatuses?(): BackupFigures[];
  mirrors?(): MirrorFigures[];
  projects?(): Project[];
  /** If omitted, no metric has the label `cluster`. */
  identity?: { readonly clusterId: string; readonly build: string };
  status?(): Promise<Figures["status"]>;
  traffic?(): Figures["traffic"];
  diskHealth?(): Figures["diskHealth"];
}

/** Each is a field of a project. A setting that is absent has no sample. */
const projectMetricTable = {
  used_bytes: ["usedBytes", "Space that a project uses, all copies counted"],
  quota_bytes: ["quotaBytes", "Quota for the used space of a project, with what it earns"],
  contributed_bytes: ["contributedBytes", "Average capacity of a project's bricks that are up"],
  provisioned_bytes: ["provisionedBytes", "Sum of the sizes of a project's volumes"],
  provisioned_quota_bytes: ["provisionedBytesMax", "Quota for the sizes of a project's volumes"],
  volumes: ["volumes", "Volumes of a project"],
  volumes_quota: ["volumesMax", "Quota for the volumes of a project"],
  snapshots: ["snapshots", "Snapshots that count towards a project's quota"],
  snapshots_quota: ["snapshotsMax", "Quota for the snapshots of a project"],
} as const satisfies Record<string, readonly [keyof Project, string]>;

interface Sample {
  metricName?: string;
  labels: Record<string, string | number>;
  value: number;
}

/**
 * How often the event loop's delay is sampled. The library's default, every 10 ms, would cause half
 * of an idle brick's wake-ups.
 */
const loopDelayEveryMs = 100;
/** How often the event loop's utilization is sampled; the default is ten times a second. */
const loopBusyEveryMs = 10_000;

/** Formats the metrics for Prometheus. Only a caller with a token gets those that have names. */
export type MetricsText = (shown?: { withNames: boolean }) => Promise<string>;

export function metricsText(brick: number, sources: MetricSources): MetricsText {
  const registry = new Registry();
  // The cluster's label is the short id that its common target and its notifications have.
  const cluster = sources.identity?.clusterId.slice(0, 8);
  const ownLabels = { brick: String(brick), ...(cluster && { cluster }) };
  registry.setDefaultLabels(ownLabels);
  collectDefaultMetrics({
    register: registry,
    eventLoopMonitoringPrecision: loopDelayEveryMs,
    eventLoopUtilizationTimeout: loopBusyEveryMs,
  });
  let values: Partial<Record<MetricName, number>> = {};
  for (const [name, [type, help]] of Object.entries(metricTable)) {
    register(registry, name, type, help, () => [
      { labels: {}, value: values[name as MetricName] ?? 0 },
    ]);
  }
  register(registry, "endisk_commands_total", "counter", "SCSI commands completed", () =>
    [...sources.commands()].map(({ opcode, status, count }) => ({
      labels: { opcode, status },
      value: count,
    })),
  );
  const named = new Registry();
  named.setDefaultLabels(ownLabels);
  let figures: Figures;
  for (const [name, [help, samples]] of Object.entries(labelledMetricTable)) {
    const type = name.endsWith("_total") ? "counter" : "gauge";
    const isNamed = name.startsWith("endisk_volume_");
    register(isNamed ? named : registry, name, type, help, () => samples(figures));
  }
  registerBackups(named, () => sources.backupStatuses?.() ?? []);
  let mirrors: MirrorFigures[] = [];
  for (const [name, [help, pick]] of Object.entries(mirrorMetricTable)) {
    const type = name.endsWith("_total") ? "counter" : "gauge";
    register(named, `endisk_mirror_${name}`, type, help, () =>
      mirrors
        .filter((mirror) => pick(mirror) !== undefined)
        .map((mirror) => ({ labels: { mirror: mirror.name }, value: Number(pick(mirror)) })),
    );
  }
  let projects: Project[] = [];
  for (const [name, [field, help]] of Object.entries(projectMetricTable)) {
    register(named, `endisk_project_${name}`, "gauge", help, () =>
      projects
        .filter((project) => project[field] !== undefined)
        .map((project) => ({ labels: { project: project.name }, value: project[field]! })),
    );
  }
  const latencyName = "endisk_latency_seconds";
  register(registry, latencyName, "histogram", "Latency of operations, by kind", () =>
    [...sources.latencies].flatMap(([kind, histogram]) =>
      histogramSamples(latencyName, { kind }, histogram),
    ),
  );
  const stageName = "endisk_stage_seconds";
  register(registry, stageName, "histogram", "Latency of each stage of reads and writes", () =>
    stageTable.flatMap(([op, stage], row) =>
      histogramSamples(stageName, { op, stage }, sources.stages.histograms[row]!),
    ),
  );
  return async (shown) => {
    figures = await figuresOf(sources);
    values = sources.values();
    mirrors = sources.mirrors?.() ?? [];
    // A scrape without names may run at the same time, and must not empty this list.
    if (shown?.withNames) projects = sources.projects?.() ?? [];
    const text = await registry.metrics();
    return shown?.withNames ? `${text}\n${await named.metrics()}` : text;
  };
}

async function figuresOf(sources: MetricSources): Promise<Figures> {
  return {
    status: (await sources.status?.()) ?? { problems: [], volumes: [] },
    build: sources.identity?.build ?? "",
    traffic: sources.traffic?.() ?? [],
    diskHealth: sources.diskHealth?.() ?? null,
  };
}

function registerBackups(registry: Registry, backupStatuses: () => BackupFigures[]): void {
  const lastGood = "When the last good backup was taken, in seconds since 1970";
  register(registry, "endisk_backup_last_good_seconds", "gauge", lastGood, () =>
    backupStatuses()
      .filter(({ lastGoodMs }) => lastGoodMs > 0)
      .map(({ volume, repository, lastGoodMs }) => {
        return { labels: { volume, repository }, value: lastGoodMs / 1000 };
      }),
  );
  const sent = "Bytes sent to repositories by this brick";
  register(registry, "endisk_backup_sent_bytes_total", "counter", sent, () =>
    backupStatuses().map(({ volume, repository, sentBytes }) => {
      return { labels: { volume, repository }, value: sentBytes };
    }),
  );
}

/** Registers a metric that is computed at each scrape, which the library's classes cannot do. */
function register(
  registry: Registry,
  name: string,
  type: "counter" | "gauge" | "histogram",
  help: string,
  samples: () => Sample[],
): void {
  const metric = {
    name,
    help,
    type,
    aggregator: "sum",
    async get() {
      return { name, help, type, aggregator: "sum", values: samples() };
    },
  };
  registry.registerMetric(metric as unknown as Metric<string>);
}

function histogramSamples(
  name: string,
  labels: Record<string, string>,
  { boundsMs, counts, sumMs }: LatencyHistogram,
): Sample[] {
  let total = 0;
  const samples: Sample[] = boundsMs.map((boundMs, bucket) => {
    total += counts[bucket]!;
    const le = boundMs / 1000;
    return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: total };
  });
  total += counts[boundsMs.length]!;
  samples.push({ metricName: `${name}_bucket`, labels: { ...labels, le: "+Inf" }, value: total });
  samples.push({ metricName: `${name}_sum`, labels, value: sumMs / 1000 });
  samples.push({ metricName: `${name}_count`, labels, value: total });
  return samples;
}
