import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import type { InitiatorRecord } from "../../../brick/cluster/initiator-records.ts";
import { copiesLeft } from "../../../brick/cluster/losses.ts";
import { machineName } from "../../../brick/cluster/machines.ts";
import { portalAddressOf } from "../../../brick/cluster/portal-address.ts";
import { targetNameOf } from "../../../brick/logical-unit/target-name.ts";
import type { HealthInput } from "../../health/facts.ts";
import { jobsOf } from "../../health/jobs.ts";
import { pinnedCopyOf } from "../../health/pinned-copy.ts";
import { problemsOf } from "../../health/problems.ts";
import { isDataSafe } from "../../health/safety.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import {
  type BrickStats,
  isMappedKnown,
  mappedBytes,
  writableBytesBy,
} from "../../node/brick-stats.ts";
import { commonName } from "../../state/access.ts";
import { isInternal } from "../../state/event-kinds.ts";
import { type EventLog, eventsSince, eventText } from "../../state/events.ts";
import { usualCopies } from "../../state/free-space.ts";
import { replicasNow } from "../../state/shard-commands.ts";
import type {
  AccessSummary,
  BrickSummary,
  ClusterStatus,
  DeletedVolumeSummary,
  EventSummary,
  InitiatorSummary,
  ShardsSummary,
  VolumeSummary,
} from "../api.ts";
import { deletedSummary } from "../volumes/volume-deletion.ts";

/** Turns the cluster state and the bricks' reports into what the administration interface shows. */

/** The reports of the bricks that answered, by brick. */
export type AllStats = ReadonlyMap<number, BrickStats>;

export function clusterStatus(node: BrickNode, stats: AllStats): ClusterStatus {
  const state = node.control.state();
  const facts = healthInput(node, stats);
  const problems = problemsOf(facts);
  const mapped = mappedBytes(stats);
  // Computed once for each number of copies, because there may be thousands of volumes.
  const spaces: number[] = [];
  const spaceFor = (copies: number) => (spaces[copies] ??= writableBytesBy(state, stats, copies));
  const total = (pick: (one: BrickStats) => number) =>
    [...stats]
      // The space of spares does not count yet.
      .filter(([number]) => brickOf(state, number)?.spare !== true)
      .reduce((sum, [, one]) => sum + pick(one), 0);
  // Bricks that do not answer still have their data, and count as they last reported.
  const absent = (pick: (brick: BrickRecord) => number) =>
    Object.values(state.bricks)
      .filter(({ number, spare }) => !spare && !stats.has(number))
      .filter(({ status }) => status === "up" || status === "down" || status === "draining")
      .reduce((sum, brick) => sum + pick(brick), 0);
  return {
    clusterId: state.clusterId,
    version: state.version,
    leader: node.control.leader(),
    commonTarget: targetNameOf(commonName(state.clusterId)),
    discoveryUser: state.discoveryChap?.user ?? "",
    bricks: Object.values(state.bricks)
      .filter(({ status, moving }) => status !== "removed" || moving)
      .map((brick) => brickSummary(node, brick, stats.get(brick.number))),
    volumes: Object.values(state.volumes)
      .sort((a, b) => (a.name < b.name ? -1 : 1))
      .map((volume) => volumeSummary(state, volume, { stats, mapped }, spaceFor(volume.copies))),
    deleted: deletedVolumes(node, mapped),
    shards: shardsSummary(state),
    capacityBytes: total((one) => one.capacityBytes) + absent((one) => one.capacityBytes),
    usedBytes: total((one) => one.usedBytes) + absent((one) => one.usedBytes),
    freeBytes: total((one) => one.freeBytes),
    writableBytes: spaceFor(usualCopies(Object.values(state.volumes))),
    chunkCount: total((one) => one.chunkCount),
    chunkBytes: total((one) => one.chunkBytes),
    writtenBytes: total((one) => one.mapped.reduce((sum, [, bytes]) => sum + bytes, 0)),
    reserveBytes: total((one) => one.reserveBytes),
    overheadBytes: total((one) => one.overheadBytes),
    reclaimableBytes: total((one) => one.reclaimableBytes),
    hiddenBytes: total((one) => one.hiddenBytes),
    gcEpoch: state.gcEpoch,
    gcMarked: state.gc.marked,
    level: state.level,
    rebalance: state.rebalance,
    dedupHits: total((one) => one.dedupHits),
    dedupBytes: total((one) => one.dedupBytes),
    dataIsSafe: isDataSafe(facts, problems),
    problems,
    jobs: jobsOf(facts),
  };
}

function healthInput({ control, host, build }: BrickNode, stats: AllStats): HealthInput {
  return {
    state: control.state(),
    events: control.events(),
    stats,
    wallMs: host.clock.wallMs(),
    build,
    permanentAfterMs: control.timing.permanentAfterMs,
    transferAfterMs: control.timing.transferAfterMs,
  };
}

/** Oldest first. */
export function eventSummaries(log: EventLog, since: number): EventSummary[] {
  return eventsSince(log, since).map((record) => {
    const { sequence, wallMs, clusterMs, severity, kind, subject, gathered, by = "" } = record;
    const text = eventText(record);
    const count = gathered?.count ?? 1;
    const internal = isInternal(record);
    return { sequence, wallMs, clusterMs, severity, kind, subject, text, count, internal, by };
  });
}

export function brickSummary(
  { control }: BrickNode,
  brick: BrickRecord,
  stats?: BrickStats,
): BrickSummary {
  const { number, uuid, status, reachable, voter, peerAddress } = brick;
  return {
    number,
    uuid,
    status,
    reachable,
    voter,
    leader: control.leader() === number,
    peerAddress,
    portalAddress: portalAddressOf(brick, undefined),
    apiAddress: brick.apiAddress,
    machine: machineName(control.state(), brick),
    domain: brick.domain,
    capacityBytes: stats?.capacityBytes ?? brick.capacityBytes,
    usedBytes: stats?.usedBytes ?? brick.usedBytes,
    full: brick.full,
    boot: brick.boot,
    spare: brick.spare,
    growing: brick.growing,
    memoryBytes: stats?.memoryBytes ?? 0,
    residentBytes: stats?.residentBytes ?? 0,
    build: stats?.build ?? "",
    levelNewest: stats?.levels.newest ?? 0,
  };
}

export function volumeSummary(
  state: ClusterState,
  volume: VolumeRecord,
  { stats, mapped }: { stats: AllStats; mapped: ReadonlyMap<number, number> },
  writableBytes = writableBytesBy(state, stats, volume.copies),
): VolumeSummary {
  const { name, formerName, uuid, sizeBytes, copies } = volume;
  const usedBytes = mapped.get(volume.branch) ?? 0;
  return {
    name,
    ...(formerName !== undefined && { formerName }),
    uuid,
    target: targetNameOf(name),
    wwn: `0x${volume.wwn}`,
    sizeBytes,
    copies,
    copiesMade: copiesLeft(state, volume),
    pin: pinnedCopyOf({ state, stats }, volume),
    usedBytes,
    usedKnown: isMappedKnown(state, stats, volume.branch),
    freeBytes: Math.max(0, Math.min(sizeBytes - usedBytes, writableBytes)),
    attachedBrick: state.attachments[uuid]?.brick ?? 0,
    open: volume.open,
    encrypted: volume.keyDomain !== undefined,
    access: accessSummary(volume),
    loopback: volume.loopback,
  };
}

/** Newest first. */
export function deletedVolumes(
  { control, host }: BrickNode,
  mapped: ReadonlyMap<number, number>,
): DeletedVolumeSummary[] {
  const { deleted, clusterTimeMs } = control.state();
  const now = { clusterMs: clusterTimeMs, wallMs: host.clock.wallMs() };
  return Object.values(deleted)
    .sort((a, b) => b.deletedMs - a.deletedMs)
    .map((one) => deletedSummary(one, { usedBytes: mapped.get(one.branch) ?? 0, ...now }));
}

function shardsSummary(state: ClusterState): ShardsSummary {
  const wanted = replicasNow(state);
  const summary: ShardsSummary = { total: state.shards.length, whole: 0, short: 0, unavailable: 0 };
  for (const [number, shard] of state.shards.entries()) {
    const live = shard.members.filter((one) => isReachable(brickOf(state, one)));
    if (live.length === 0) summary.unavailable += 1;
    else if (live.length < wanted(number) || shard.candidates.length > 0) summary.short += 1;
    else summary.whole += 1;
  }
  return summary;
}

function accessSummary(volume: VolumeRecord): AccessSummary[] {
  return Object.entries(volume.access)
    .map(([initiator, { lun }]) => ({ initiator, lun: lun ?? -1 }))
    .sort((one, other) => (one.initiator < other.initiator ? -1 : 1));
}

export function initiatorSummaries(state: ClusterState): InitiatorSummary[] {
  const volumesByInitiator = new Map<string, InitiatorSummary["volumes"]>();
  const volumes = Object.values(state.volumes).sort((a, b) => (a.name < b.name ? -1 : 1));
  for (const { name, access } of volumes) {
    for (const [initiator, { lun }] of Object.entries(access)) {
      const allowed = volumesByInitiator.get(initiator) ?? [];
      allowed.push({ name, lun: lun ?? -1 });
      volumesByInitiator.set(initiator, allowed);
    }
  }
  return Object.values(state.initiators)
    .sort((one, other) => (one.name < other.name ? -1 : 1))
    .map((record) => initiatorSummary(record, volumesByInitiator.get(record.name) ?? []));
}

function initiatorSummary(
  { name, chap }: InitiatorRecord,
  volumes: InitiatorSummary["volumes"],
): InitiatorSummary {
  return {
    name,
    user: chap?.user ?? "",
    weakest: chap?.weakest ?? "",
    mutualUser: chap?.mutual?.user ?? "",
    volumes,
  };
}
