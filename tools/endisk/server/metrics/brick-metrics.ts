import { type ClusterState, isLed } from "../../../../brick/cluster/cluster-state.ts";
import { shardLosses } from "../../../../brick/cluster/losses.ts";
import { quotaPercents, reachedPercent } from "../../../../brick/cluster/records/projects.ts";
import { memoryBytesFor } from "../../../../brick/memory/memory-budget.ts";
import type { LatencyHistogram } from "../../../../brick/metrics/latency-histogram.ts";
import type { RealNetwork } from "../../../../brick/rpc/network-io.ts";
import { backlogOf } from "../../../../brick/upkeep/copies/copy-report.ts";
import { projectViews } from "../../../../control/api/projects/project-routes.ts";
import {
  backupStatusesOf,
  oldBackups,
  unsavedVolumes,
} from "../../../../control/health/backups/backup-status.ts";
import type { BrickNode } from "../../../../control/node/brick-node.ts";
import { liveMembers, replicasNow } from "../../../../control/state/shards/shard-commands.ts";
import type { CommandCounters } from "./command-counters.ts";
import type { BackupFigures, MetricName, MetricSources } from "./metrics.ts";
import { mirrorFigures, mirrorGauges } from "./mirror-metrics.ts";
import { statusFigures } from "./status-metrics.ts";

/** Metrics of the whole cluster, from this brick's copy of the cluster state. */
export function clusterGauges(state: ClusterState) {
  const bricks = Object.values(state.bricks);
  const wanted = replicasNow(state);
  let unavailable = 0;
  let unled = 0;
  let short = 0;
  for (const [number, shard] of state.shards.entries()) {
    const live = liveMembers(state, shard).length;
    if (live === 0) unavailable += 1;
    else if (live < wanted(number) || shard.candidates.length > 0) short += 1;
    if (live === 0 || !isLed(state, shard)) unled += 1;
  }
  return {
    endisk_bricks_down: bricks.filter(({ downSinceMs }) => downSinceMs > 0).length,
    endisk_bricks_failed: bricks.filter(({ status }) => status === "failed").length,
    endisk_lost_chunks: shardLosses(state).reduce((sum, { chunks }) => sum + chunks, 0),
    endisk_shards_unavailable: unavailable,
    endisk_shards_unled: unled,
    endisk_shards_degraded: short,
    endisk_replicas_damaged: state.shards.reduce((sum, { damaged }) => sum + damaged.length, 0),
  };
}

function backupFigures({ control, backups }: BrickNode): BackupFigures[] {
  const state = control.state();
  return backupStatusesOf(state, new Map()).map(({ volume, repository, lastGoodAt }) => {
    const [{ uuid }, { id }] = [state.volumes[volume]!, state.repositories[repository]!];
    const sentBytes = backups.sentBytes.get(`${uuid} ${id}`) ?? 0;
    return { volume, repository, lastGoodMs: lastGoodAt ? Date.parse(lastGoodAt) : 0, sentBytes };
  });
}

/** Reads every metric of a brick from its source at each scrape. */
export function brickMetrics(parts: {
  node: BrickNode;
  wire: () => RealNetwork | null;
  commands: CommandCounters;
  latencies: ReadonlyMap<string, LatencyHistogram>;
}): MetricSources {
  const { node, wire, commands, latencies } = parts;
  const { store, map, volumes, repair, heal, control, gc, compactor, coder } = node;
  return {
    // This return type makes the compiler reject a missing metric.
    values: (): Record<MetricName, number> => {
      const space = store.gauge.shownSpace();
      const { stats } = volumes;
      const { counters } = map;
      const network = wire()?.stats;
      const { shards, bricks } = control.state();
      const own = bricks[node.number];
      const takesData = own === undefined || !(own.spare || own.status === "draining");
      const { branches } = coder.progress();
      return {
        endisk_repair_bytes_total: repair.counters.repairBytes,
        endisk_rebalance_bytes_total: repair.counters.rebalanceBytes,
        endisk_pin_bytes_total: repair.counters.pinBytes,
        endisk_class_moved_bytes_total: repair.counters.classBytes,
        endisk_heal_bytes_total: heal.counters.healBytes,
        endisk_healed_chunks_total: heal.counters.healedChunks,
        endisk_settle_bytes_total: counters.settleBytes,
        endisk_map_scanned_records_total: map.table.scannedCount,
        endisk_map_transfer_bytes_total: counters.transferBytes,
        endisk_map_transfer_read_records_total: counters.transferReadRecords,
        endisk_chunk_written_bytes_total: store.counters.chunkBytesWritten,
        endisk_chunk_corrupt_total: store.counters.corruptChunks,
        endisk_read_missing_copies_total: stats.missingCopyReads,
        endisk_read_damaged_copies_total: stats.damagedCopyReads,
        endisk_dedup_hits_total: store.counters.dedupHits + counters.inlineDedupHits,
        endisk_dedup_bytes_total: store.counters.dedupBytes + counters.inlineDedupBytes,
        endisk_log_written_bytes_total: store.counters.logBytesWritten,
        endisk_slot_written_bytes_total: store.counters.slotBytesWritten,
        endisk_flushes_total: store.counters.flushes,
        endisk_flush_seconds: store.pace.flushMs / 1000,
        endisk_checkpoints_total: store.counters.checkpoints,
        endisk_read_bytes_total: stats.readBytes,
        endisk_written_bytes_total: stats.writeBytes,
        endisk_unmapped_bytes_total: stats.unmapBytes,
        endisk_volume_faults_total: stats.faults,
        endisk_degraded_writes_total: stats.degradedWrites,
        endisk_forwarded_total: stats.forwarded,
        endisk_write_rounds_total: stats.writeRounds,
        endisk_throttled_total: stats.throttled,
        endisk_throttled_seconds_total: stats.throttledMs / 1000,
        endisk_throttled_busy_total: stats.throttledBusy,
        endisk_map_lookups_total: stats.lookups,
        endisk_read_ahead_bytes_total: stats.aheadBytes,
        endisk_read_ahead_used_bytes_total: stats.aheadUsedBytes,
        endisk_read_ahead_dropped_bytes_total: stats.aheadDroppedBytes,
        endisk_read_ahead_held_bytes: volumes.aheadBytes,
        endisk_sent_bytes_total: network?.sentBytes ?? 0,
        endisk_received_bytes_total: network?.receivedBytes ?? 0,
        endisk_brick_connections: network?.connections ?? 0,
        endisk_brick_connections_encrypted: network?.encryptedConnections ?? 0,
        endisk_links_broken: node.relay.brokenLinks().length,
        endisk_relayed_messages_total: node.relay.relayedCount,
        endisk_disk_probe_seconds: node.diskProbe.latency().worstMs / 1000,
        endisk_bricks_bypassed: Object.values(bricks).filter((brick) => brick.isBypassed).length,
        endisk_starved: node.loopDelay.isStarved ? 1 : 0,
        endisk_timer_delay_seconds_total: node.loopDelay.totalMs / 1000,
        endisk_memory_budget_bytes: node.memory.budgetBytes,
        endisk_memory_needed_bytes: memoryBytesFor(space.chunkCount),
        endisk_capacity_bytes: space.capacityBytes,
        endisk_used_bytes: space.usedBytes,
        endisk_chunks: space.chunkCount,
        endisk_chunk_bytes: space.chunkBytes,
        endisk_free_bytes: takesData ? space.freeBytes : 0,
        endisk_slot_free_bytes: store.gauge.freeSlotBytes(),
        endisk_reclaimable_bytes: space.reclaimableBytes,
        endisk_hidden_bytes: space.hiddenBytes,
        endisk_throttle_wait_seconds_total: store.throttle.waitedMs / 1000,
        endisk_gc_epoch: control.state().gcEpoch,
        endisk_gc_swept_epoch: gc.sweptEpoch,
        endisk_gc_marks_total: gc.counters.marks,
        endisk_gc_broadcasts_total: gc.counters.broadcasts,
        endisk_gc_corrections_total: gc.counters.corrections,
        endisk_gc_trims_total: gc.counters.trims,
        endisk_compaction_debt_bytes: compactor.totals.debtBytes,
        endisk_compaction_grains_total: compactor.counters.grains,
        endisk_compaction_bytes_total: compactor.counters.bytes,
        endisk_compaction_refused_total: compactor.counters.refused,
        endisk_compaction_failed_total: compactor.counters.failed,
        endisk_flatten_records_total: map.counters.mergedRecords,
        endisk_code_bytes_total: coder.counters.bytes,
        endisk_code_failed_total: coder.counters.failed + coder.counters.refused,
        endisk_code_coded_bytes: branches.reduce((sum, { codedBytes }) => sum + codedBytes, 0),
        endisk_code_due_bytes: branches.reduce((sum, { dueBytes }) => sum + dueBytes, 0),
        endisk_gc_dropped_runs_total: gc.counters.droppedRuns,
        endisk_gc_dropped_records_total: gc.counters.droppedRecords,
        endisk_gc_released_chunks_total: store.counters.releasedChunks,
        endisk_gc_released_bytes_total: store.counters.releasedBytes,
        endisk_gc_unreleased_bytes_total: store.counters.unreleasedBytes,
        endisk_gc_swept_chunks_total: store.counters.sweptChunks,
        endisk_gc_swept_bytes_total: store.counters.sweptBytes,
        endisk_gc_cleaner_copied_bytes_total: store.counters.cleanerCopiedBytes,
        endisk_gc_recycled_segments_total: store.counters.recycledSegments,
        endisk_gc_mark_memory_bytes: store.marks.memoryBytes,
        endisk_gc_mark_look_ups_total: store.counters.markLookUps,
        endisk_repair_pending_shards: repair.restoringShards(),
        endisk_repair_short_extents: backlogOf(repair, "repair").count("due", "missed", "stuck"),
        endisk_repair_left_bytes: backlogOf(repair, "repair", "raise").bytes("due"),
        endisk_log_damaged_ranges: store.counters.damagedRanges,
        endisk_keys_lacking: node.keys.lackingVolumes.length,
        endisk_full: space.full ? 1 : 0,
        endisk_lease_valid: control.leaseValid(node.platform.clock.nowMs()) ? 1 : 0,
        ...clusterGauges(control.state()),
        endisk_projects_near_quota: projectsAt(control.state(), quotaPercents.warning),
        endisk_projects_at_quota: projectsAt(control.state(), quotaPercents.full),
        ...mirrorGauges(mirrorFigures(node)),
        endisk_sessions: commands.sessionCount,
        endisk_backups_old: oldBackups(control.state(), node.platform.clock.wallMs()).length,
        endisk_volumes_without_backup: unsavedVolumes(control.state()).length,
        endisk_shards_led: shards.filter((shard) => shard.primary === node.number).length,
        endisk_raft_leader: control.leader() === node.number ? 1 : 0,
        endisk_boot: store.superblock.boot,
      };
    },
    identity: { clusterId: store.superblock.clusterId, build: node.build },
    status: statusFigures(node),
    traffic: () => {
      const { volumes, attachments } = control.state();
      return Object.values(volumes)
        .map(({ name, uuid }) => ({ name, uuid, ...node.history.meter.total(uuid) }))
        .filter((of) => of.reads + of.writes > 0 || attachments[of.uuid]?.brick === node.number);
    },
    backupStatuses: () => backupFigures(node),
    mirrors: () => mirrorFigures(node),
    projects: () => projectViews(control.state()),
    commands: () => commands,
    latencies: new Map([...latencies, ["flush", store.flushLatency]]),
    stages: store.stages,
  };
}

function projectsAt({ projects }: ClusterState, percent: number): number {
  return Object.values(projects).filter((project) => reachedPercent(project) >= percent).length;
}
