import { collectDefaultMetrics, type Metric, Registry } from "@prometheus-io/client";
import type { LatencyHistogram } from "../../../../brick/metrics/latency-histogram.ts";
import { type StageTimes, stageTable } from "../../../../brick/metrics/stage-times.ts";

/**
 * A brick's metrics. Its parts keep plain numbers that are read at each scrape, so the hot path
 * pays only for an addition.
 */

/** Every counter and gauge, by name; docs/guides/monitoring.md explains the important ones. */
export const metricTable = {
  endisk_repair_bytes_total: [
    "counter",
    "Chunk bytes copied to make copies that were lost or never made",
  ],
  endisk_rebalance_bytes_total: ["counter", "Chunk bytes moved to empty or fill bricks"],
  endisk_pin_bytes_total: ["counter", "Chunk bytes copied to the pinned bricks of volumes"],
  endisk_settle_bytes_total: [
    "counter",
    "Chunk bytes copied for writes in flight when a brick died",
  ],
  endisk_heal_bytes_total: ["counter", "Chunk bytes fetched to replace damaged ones on this brick"],
  endisk_healed_chunks_total: ["counter", "Damaged chunks restored from another brick"],
  endisk_lost_chunks: ["gauge", "Chunks that a volume or snapshot needs, and that no brick has"],
  endisk_map_transfer_bytes_total: ["counter", "Map bytes sent to replicas that are catching up"],
  endisk_chunk_written_bytes_total: ["counter", "Chunk bytes written to the log"],
  endisk_chunk_corrupt_total: ["counter", "Chunks whose content does not match their key"],
  endisk_dedup_hits_total: ["counter", "Chunks not written because they were already stored"],
  endisk_dedup_bytes_total: ["counter", "Bytes of those chunks"],
  endisk_log_written_bytes_total: ["counter", "All bytes written to the log"],
  endisk_flushes_total: ["counter", "Flushes of the log"],
  endisk_checkpoints_total: ["counter", "Checkpoints of the index"],
  endisk_read_bytes_total: ["counter", "Bytes read by initiators of the volumes attached here"],
  endisk_written_bytes_total: [
    "counter",
    "Bytes written by initiators of the volumes attached here",
  ],
  endisk_unmapped_bytes_total: [
    "counter",
    "Bytes unmapped by initiators of the volumes attached here",
  ],
  endisk_volume_faults_total: ["counter", "Volume operations that ended with a fault"],
  endisk_degraded_writes_total: ["counter", "Writes acknowledged with fewer copies than wanted"],
  endisk_forwarded_total: ["counter", "Operations forwarded to another brick's gateway"],
  endisk_map_lookups_total: ["counter", "Look-ups in the address map"],
  endisk_read_ahead_bytes_total: ["counter", "Chunk bytes read ahead"],
  endisk_read_ahead_used_bytes_total: ["counter", "Bytes read ahead and then used"],
  endisk_read_ahead_dropped_bytes_total: ["counter", "Bytes read ahead and never used"],
  endisk_read_ahead_held_bytes: ["gauge", "Bytes read ahead and waiting to be used"],
  endisk_sent_bytes_total: ["counter", "Bytes sent to other bricks"],
  endisk_received_bytes_total: ["counter", "Bytes received from other bricks"],
  endisk_brick_connections: ["gauge", "Connections with other bricks"],
  endisk_brick_connections_encrypted: ["gauge", "Encrypted connections with other bricks"],
  endisk_links_broken: ["gauge", "Bricks that are up, but that this one does not reach directly"],
  endisk_relayed_messages_total: ["counter", "Messages passed on between two other bricks"],
  endisk_starved: ["gauge", "1 while this brick gets too little processor time"],
  endisk_timer_delay_seconds_total: ["counter", "How late a timer of 0.5 s has fired, in all"],
  endisk_capacity_bytes: ["gauge", "Space offered to the cluster"],
  endisk_used_bytes: ["gauge", "Space taken of it by data that can be read"],
  endisk_chunks: ["gauge", "Chunks stored"],
  endisk_chunk_bytes: ["gauge", "Bytes of those chunks"],
  endisk_free_bytes: ["gauge", "Space left for new data"],
  endisk_reclaimable_bytes: ["gauge", "Garbage in the log, which makes way for new data"],
  endisk_hidden_bytes: ["gauge", "The part of that in chunks that are partly overwritten"],
  endisk_throttle_wait_seconds_total: ["counter", "Time that hosts' chunks waited for space"],
  endisk_gc_epoch: ["gauge", "Current epoch of garbage collection"],
  endisk_gc_swept_epoch: ["gauge", "Last epoch of garbage collection that this brick has swept"],
  endisk_gc_marks_total: ["counter", "Chunk keys marked only at the bricks that the map names"],
  endisk_gc_broadcasts_total: [
    "counter",
    "Chunk keys marked at every brick, because the map names none",
  ],
  endisk_gc_corrections_total: [
    "counter",
    "Map records updated with the bricks that hold their chunks",
  ],
  endisk_defrag_grains_total: ["counter", "Fragmented grains that were rewritten as one chunk"],
  endisk_defrag_bytes_total: ["counter", "Bytes of chunks written by defragmentation"],
  endisk_defrag_refused_total: [
    "counter",
    "Grains not defragmented because they changed meanwhile",
  ],
  endisk_defrag_failed_total: ["counter", "Grains not defragmented because a read or write failed"],
  endisk_split_grains_total: ["counter", "Grains whose chunks were split to free hidden bytes"],
  endisk_split_bytes_total: ["counter", "Bytes of chunks written by splits"],
  endisk_split_failed_total: ["counter", "Splits that were given up, to be tried again later"],
  endisk_gc_trims_total: ["counter", "Map records that named more bricks than copies are wanted"],
  endisk_gc_dropped_runs_total: ["counter", "Runs of grains of deleted volumes dropped"],
  endisk_gc_dropped_records_total: ["counter", "Map records of deleted snapshots dropped"],
  endisk_gc_swept_chunks_total: ["counter", "Unreferenced chunks dropped"],
  endisk_gc_swept_bytes_total: ["counter", "Bytes of those chunks"],
  endisk_gc_cleaner_copied_bytes_total: [
    "counter",
    "Chunk bytes copied out of segments to free them",
  ],
  endisk_gc_recycled_segments_total: ["counter", "Segments given back"],
  endisk_gc_stamp_memory_bytes: ["gauge", "Memory used by the stamps of chunks"],
  endisk_repair_pending_shards: [
    "gauge",
    "Shards led here that may lack copies from lost or drained bricks",
  ],
  endisk_repair_left_bytes: ["gauge", "Bytes still to be copied that repair has found"],
  endisk_repair_short_extents: [
    "gauge",
    "Extents short of copies in the shards led here, found by the last repair",
  ],
  endisk_log_damaged_ranges: ["gauge", "Damaged places found in the log at the start"],
  endisk_keys_lacking: ["gauge", "Encrypted volumes whose keys are missing on this brick"],
  endisk_full: ["gauge", "1 when this brick is full and takes no new data"],
  endisk_lease_valid: ["gauge", "1 while this brick has a lease and may serve"],
  endisk_bricks_down: ["gauge", "Bricks of the cluster that are down"],
  endisk_bricks_failed: ["gauge", "Bricks that count as lost but are not removed"],
  endisk_shards_unavailable: [
    "gauge",
    "Map shards of the cluster without a running complete replica",
  ],
  endisk_shards_unled: ["gauge", "Map shards of the cluster without a primary"],
  endisk_shards_short: ["gauge", "Map shards served by fewer complete replicas than wanted"],
  endisk_replicas_damaged: ["gauge", "Damaged replicas of map shards"],
  endisk_backups_old: [
    "gauge",
    "Scheduled volumes whose last good backup is older than twice the time between two",
  ],
  endisk_sessions: ["gauge", "iSCSI sessions"],
  endisk_shards_led: ["gauge", "Map shards led by this brick"],
  endisk_raft_leader: ["gauge", "1 when this brick leads the control plane"],
  endisk_boot: ["gauge", "Boot number of the store"],
} as const satisfies Record<string, readonly ["counter" | "gauge", string]>;

export type MetricName = keyof typeof metricTable;

export interface CommandCount {
  /** The command's name, as "READ(10)". */
  opcode: string;
  /** The SCSI status, as "GOOD". */
  status: string;
  count: number;
}

/** How a volume is backed up to a repository. */
export interface BackupFigures {
  volume: string;
  repository: string;
  /** When the newest snapshot that was backed up as a whole was taken; 0: there is none. */
  lastGoodMs: number;
  /** Bytes that this brick has sent for it. */
  sentBytes: number;
}

/** Sources of the metrics, read at each scrape. */
export interface MetricSources {
  /** Counters and gauges; missing ones are 0. */
  values(): Partial<Record<MetricName, number>>;
  commands(): Iterable<CommandCount>;
  /** By kind, as "read", "write", "unmap", "flush". */
  latencies: ReadonlyMap<string, LatencyHistogram>;
  stages: StageTimes;
  /** Absent: there are none. */
  backupStatuses?(): BackupFigures[];
}

interface Sample {
  metricName?: string;
  labels: Record<string, string | number>;
  value: number;
}

/**
 * How often the event loop's delay is measured. The default of 100 times a second causes half of an
 * idle brick's wake-ups.
 */
const loopDelayEveryMs = 100;
/** How often the event loop's utilization is sampled; the default is ten times a second. */
const loopBusyEveryMs = 10_000;

/** Returns a function that formats the metrics for Prometheus. */
export function metricsText(brick: number, sources: MetricSources): () => Promise<string> {
  const registry = new Registry();
  registry.setDefaultLabels({ brick: String(brick) });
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
  register(registry, "endisk_commands_total", "counter", "SCSI commands answered", () =>
    [...sources.commands()].map(({ opcode, status, count }) => ({
      labels: { opcode, status },
      value: count,
    })),
  );
  registerBackups(registry, () => sources.backupStatuses?.() ?? []);
  const latencyName = "endisk_latency_seconds";
  register(registry, latencyName, "histogram", "Time until the answer, by kind", () =>
    [...sources.latencies].flatMap(([kind, histogram]) =>
      histogramSamples(latencyName, { kind }, histogram),
    ),
  );
  const stageName = "endisk_stage_seconds";
  register(registry, stageName, "histogram", "Time of each step of reads and writes", () =>
    stageTable.flatMap(([op, stage], row) =>
      histogramSamples(stageName, { op, stage }, sources.stages.histograms[row]!),
    ),
  );
  return () => {
    values = sources.values();
    return registry.metrics();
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

/**
 * Registers a metric whose samples are computed at each scrape, which the client's own classes
 * cannot do.
 */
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
