import {
  type BrickRecord,
  type ClusterState,
  type DeletedVolume as DeletedRecord,
  isHeld,
  keptVolumes,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { copiesLeft } from "../../../brick/cluster/losses.ts";
import { leavesHostsToFlash } from "../../../brick/cluster/placement/flash.ts";
import { machineName } from "../../../brick/cluster/placement/machines.ts";
import { portalAddressOf } from "../../../brick/cluster/portal-address.ts";
import { guestOf } from "../../../brick/cluster/records/guests.ts";
import type { AccessRecord } from "../../../brick/cluster/records/initiator-records.ts";
import { claimOf } from "../../../brick/cluster/records/labels.ts";
import { mirrorOf } from "../../../brick/cluster/records/mirrors.ts";
import { offeredCodeOf } from "../../../brick/cluster/volume-codes.ts";
import { targetNameOf } from "../../../brick/logical-unit/target-name.ts";
import { quotaPoolOf } from "../../../brick/volume/attach/space.ts";
import { brickConditionOf } from "../../health/bricks/disk-problems.ts";
import { classPlacementOf } from "../../health/volumes/class-placement.ts";
import { codingOf } from "../../health/volumes/coding.ts";
import { pinnedCopyOf } from "../../health/volumes/pinned-copy.ts";
import { conditionFinder } from "../../health/volumes/volume-conditions.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import {
  type BrickStats,
  copiesWritable,
  isMappedKnown,
  mappedBytes,
  writableBytesBy,
} from "../../node/brick-stats.ts";
import { isInternal } from "../../state/event-kinds.ts";
import { type EventLog, eventText } from "../../state/events.ts";
import type {
  Brick,
  DeletedVolume,
  Event,
  Host,
  Job,
  Traffic,
  Volume,
} from "../resources/cluster-resources.ts";
import { knownTime, timeOf } from "../resources/fields.ts";
import { stateAt, type Viewpoint } from "./project-view.ts";

/** Builds the API's resources from the cluster state and the bricks' reports. */

/** The reports of the bricks that answered, by brick number. */
export type AllStats = ReadonlyMap<number, BrickStats>;

/** The traffic and the connected hosts of each volume, by volume uuid. */
export interface Activity {
  readonly traffic: ReadonlyMap<string, Traffic>;
  readonly connected: ReadonlyMap<string, Volume["connected"]>;
}

export interface Reports extends Viewpoint {
  readonly stats: AllStats;
  readonly activity: Activity;
}

const idle: Traffic = {
  readBytesPerSecond: 0,
  writeBytesPerSecond: 0,
  readsPerSecond: 0,
  writesPerSecond: 0,
};

export function byName(a: { name: string }, b: { name: string }): number {
  return a.name < b.name ? -1 : 1;
}

/** Builds many volume resources at once, so that shared values are computed once for thousands. */
export function volumeViews(reports: Reports, volumes: readonly VolumeRecord[]): Volume[] {
  const { node, stats, activity } = reports;
  const state = node.control.state();
  const mapped = mappedBytes(stats);
  const writableByCopies: number[] = [];
  const facts = { state, stats };
  const conditionOf = conditionFinder(facts);
  const hasSources = volumes.some(({ origins }) => origins.length > 0);
  const sourceOf = hasSources ? sourceFinder(stateAt(reports)) : () => undefined;
  return volumes.map((volume) => {
    const { name, formerName, uuid, sizeBytes, copies, readOnly } = volume;
    const usedBytes = mapped.get(volume.branch) ?? 0;
    writableByCopies[copies] ??= writableBytesBy(
      state,
      stats,
      copiesWritable(state, stats, copies),
    );
    const allowed = Object.entries(volume.access)
      .map(([host, grant]) => ({ host, ...grantView(grant) }))
      .sort((a, b) => (a.host < b.host ? -1 : 1));
    const quotaFreeBytes = quotaPoolOf(state, volume)?.freeBytes ?? sizeBytes;
    const mirror = mirrorOf(state, uuid);
    const attachment = state.attachments[uuid];
    const named = allowed.length === 0 ? "nobody" : "named";
    return {
      name,
      formerName,
      project: volume.project,
      uuid,
      labels: volume.labels,
      claim: claimOf(volume),
      guest: guestOf(volume),
      condition: conditionOf(volume),
      target: targetNameOf(name),
      wwn: `0x${volume.wwn}`,
      sizeBytes,
      usedBytes,
      usedKnown: isMappedKnown(state, stats, volume.branch),
      freeBytes: Math.max(
        0,
        Math.min(sizeBytes - usedBytes, writableByCopies[copies], quotaFreeBytes),
      ),
      copies,
      copiesMade: copiesLeft(state, volume),
      code: offeredCodeOf(volume),
      compress: volume.compress,
      deviceClass: volume.deviceClass,
      placement: classPlacementOf(facts, volume),
      coding: codingOf(facts, volume),
      pin: pinnedCopyOf(facts, volume),
      limits: volume.limits,
      mirror: mirror && { name: mirror.name, role: mirror.role },
      encrypted: volume.keyDomain !== undefined,
      readOnly,
      source: sourceOf(volume),
      servedBy: attachment && isHeld(state, attachment) ? attachment.brick : undefined,
      access: volume.open ? "everyone" : volume.loopback ? "loopback" : named,
      allowed,
      accessVersion: volume.accessVersion ?? 0,
      connected: activity.connected.get(uuid) ?? [],
      traffic: activity.traffic.get(uuid) ?? idle,
    };
  });
}

/**
 * Returns a function that finds what a volume was cloned or restored from. A clone records only its
 * origin's branch number, so the source is the volume that owns that branch.
 */
function sourceFinder(state: ClusterState): (volume: VolumeRecord) => Volume["source"] {
  const names = new Map(keptVolumes(state).map(({ uuid, name }) => [uuid, name]));
  const owners = new Map(keptVolumes(state).map(({ branch, uuid }) => [branch, uuid]));
  const snapshots = new Map<string, string>();
  for (const { name, volumes } of state.snapshots) {
    for (const [uuid, { branch, generation }] of Object.entries(volumes)) {
      owners.set(branch, uuid);
      snapshots.set(`${branch} ${generation}`, name);
    }
  }
  return ({ uuid, origins, restore }) => {
    if (restore !== undefined) return { backup: restore.digest };
    // Skip origins that are the volume's own history, which a rollback puts first in the list.
    const origin = origins.find(({ branch }) => owners.get(branch) !== uuid);
    const volume = origin && names.get(owners.get(origin.branch) ?? "");
    if (origin === undefined || volume === undefined) return undefined;
    return { volume, snapshot: snapshots.get(`${origin.branch} ${origin.generation}`) };
  };
}

/** Lists the deleted volumes, newest first. */
export function deletedVolumeViews(reports: Omit<Reports, "activity">): DeletedVolume[] {
  const { node, stats } = reports;
  const { deleted, clusterTimeMs } = stateAt(reports);
  const mapped = mappedBytes(stats);
  const wallMs = node.platform.clock.wallMs();
  const wallOf = (ms: number) => timeOf(Math.max(0, wallMs + ms - clusterTimeMs));
  const viewOf = (record: DeletedRecord) => {
    const { name, project, uuid, sizeBytes, copies, branch, deletedMs, expiresMs } = record;
    const times = { deletedAt: wallOf(deletedMs), restorableUntil: wallOf(expiresMs) };
    const [usedBytes, { labels, keepSnapshots }] = [mapped.get(branch) ?? 0, record];
    return { name, project, uuid, labels, sizeBytes, usedBytes, copies, ...times, keepSnapshots };
  };
  return Object.values(deleted)
    .sort((a, b) => b.deletedMs - a.deletedMs)
    .map(viewOf);
}

/** Builds a brick's API resource. `stats` is absent if the brick did not answer. */
export function brickView(
  { control }: BrickNode,
  brick: BrickRecord,
  stats?: BrickStats,
  jobs: readonly Job[] = [],
): Brick {
  const { number, uuid, status, reachable, voter, boot, full, spare } = brick;
  return {
    ...{ number, uuid, status, reachable, voter, boot, full, spare },
    leader: control.leader() === number,
    rebalancing: brick.rebalancing,
    condition: brickConditionOf(brick),
    bypassed: brick.isBypassed,
    deviceClass: brick.deviceClass,
    servedVolumes: servedCount(control.state(), number),
    capacityBytes: (stats ?? brick).capacityBytes,
    usedBytes: (stats ?? brick).usedBytes,
    job: jobs.find((job) => job.brick === number),
    memoryBytes: stats?.residentBytes || undefined,
    memoryBytesMax: stats?.memoryBytes || undefined,
    build: stats?.build,
    installedBuild: stats?.installed?.build,
    level: stats?.levels.newest,
    shards: stats && {
      led: stats.shardsLed,
      replicas: stats.shardsMember,
      candidates: stats.shardsCandidate,
    },
    chunks: stats && chunksView((pick) => pick(stats)),
    machine: machineName(control.state(), brick) || undefined,
    domain: brick.domain || undefined,
    witness: brick.witness === true,
    portalAddress: brick.witness ? undefined : portalAddressOf(brick, undefined),
    ...(leavesHostsToFlash(control.state(), number) && { lastChoice: true }),
    apiAddress: brick.apiAddress,
    peerAddress: brick.peerAddress,
  };
}

/** A cache, because a list of bricks asks for each of them. */
const servedByBrick = new WeakMap<ClusterState, Map<number, unknown[]>>();

function servedCount(state: ClusterState, number: number): number {
  if (!servedByBrick.has(state)) {
    const held = Object.values(state.attachments).filter((it) => isHeld(state, it));
    servedByBrick.set(
      state,
      Map.groupBy(held, ({ brick }) => brick),
    );
  }
  return servedByBrick.get(state)!.get(number)?.length ?? 0;
}

/** Builds the chunk statistics. `sum` totals one counter over the bricks to be included. */
export function chunksView(sum: (pick: (stats: BrickStats) => number) => number) {
  return {
    count: sum((stats) => stats.chunkCount),
    bytes: sum((stats) => stats.chunkBytes),
    overheadBytes: sum((stats) => stats.overheadBytes),
    dedupHits: sum((stats) => stats.dedupHits),
    dedupBytes: sum((stats) => stats.dedupBytes),
  };
}

function grantView({ lun, exclusive, readOnly, secret, note }: AccessRecord) {
  return { lun: lun ?? undefined, exclusive, readOnly, ownSecret: secret && (true as const), note };
}

/** Lists the configured hosts, those that have only grants, and any others that are logged in. */
export function hostViews(state: ClusterState, activity: Activity): Host[] {
  const hosts = new Map<string, Host>();
  for (const { name, project, chap } of Object.values(state.initiators)) {
    const proof = { chapUser: chap?.user, weakest: chap?.weakest, mutualUser: chap?.mutual?.user };
    hosts.set(name, { name, project, ...proof, volumes: [], connected: [] });
  }
  for (const { name: volume, uuid, access } of Object.values(state.volumes).sort(byName)) {
    for (const [name, grant] of Object.entries(access)) {
      if (grant.secret && !hosts.has(name)) hosts.set(name, { name, volumes: [], connected: [] });
      hosts.get(name)?.volumes.push({ name: volume, ...grantView(grant) });
    }
    for (const { host: name, alias, brick } of activity.connected.get(uuid) ?? []) {
      const host = hosts.get(name) ?? { name, volumes: [], connected: [] };
      host.connected.push({ volume, brick });
      host.alias = alias ?? host.alias;
      hosts.set(name, host);
    }
  }
  return [...hosts.values()].sort(byName);
}

/** Lists the event log's entries, oldest first. */
export function eventViews({ records }: EventLog): Event[] {
  return records.map((record) => {
    const { sequence, wallMs, severity, kind, subject, gathered, by } = record;
    return {
      ...{ sequence, at: knownTime(wallMs), severity, kind, subject },
      text: eventText(record),
      count: gathered?.count ?? 1,
      by: by || undefined,
      internal: isInternal(record),
    };
  });
}
