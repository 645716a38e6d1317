import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { encodeRecoveryPoints } from "../../../brick/cluster/recovery-points.ts";
import type { RouteName } from "../../../control/api/client/api-call.ts";
import { routes } from "../../../control/api/http/routes.ts";
import { stats, wallMs, wellState } from "../../../control/health/testing/healthy-input.ts";
import { defaultTiming } from "../../../control/membership/membership.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { type BrickStats, brickStatsMessage } from "../../../control/node/brick-stats.ts";
import { emptyEventLog } from "../../../control/state/events.ts";
import { uuid } from "../../../control/state/testing/test-cluster.ts";
import { apiAt } from "./sim-api.ts";

/** A large cluster state and the routes that list it, without running bricks. */

const snapshotsPerVolume = 5;
const repository = uuid(1);
const host = "iqn.2026-11.example:host";
const keep = { daily: 7 };

/**
 * A cluster state in which each volume has a pinned copy, a host, snapshots, a journal, snapshot
 * and backup schedules, a finished backup and a running one.
 */
export function manyThings(volumeCount: number): ClusterState {
  const state = wellState();
  const volumes = Array.from({ length: volumeCount }, (_, at) => {
    const names = { name: `v${at}`, uuid: uuid(1000 + at), branch: at + 1, family: at + 1 };
    return { ...state.volumes.disk0!, ...names, pin: 1, access: { [host]: { lun: null } } };
  });
  const byUuid = <Value>(make: (volume: (typeof volumes)[number]) => Value) =>
    Object.fromEntries(volumes.map((volume) => [volume.uuid, make(volume)]));
  const snapshots = volumes.flatMap(({ uuid: volume, branch, sizeBytes }) =>
    Array.from({ length: snapshotsPerVolume }, (_, at) => ({
      id: uuid(1e6 + branch * snapshotsPerVolume + at),
      name: `s${at}`,
      scheduled: true,
      takenMs: wallMs - at,
      lockedUntilMs: 0,
      volumes: { [volume]: { branch, generation: at + 2, origins: [], sizeBytes } },
    })),
  );
  const recoveryPoints = encodeRecoveryPoints([{ generation: 9, clusterS: 1, wallS: 1 }]);
  const place = { name: "away", id: repository, address: "/srv", endpoint: "", region: "" };
  const key = { isEncrypted: false, isConfirmed: true, keyDomain: 1, keyCheck: "", sealed: "" };
  const times = { setMs: 1, begunMs: 1, takenMs: 1, everyMs: 60_000 };
  return {
    ...state,
    volumes: Object.fromEntries(volumes.map((volume) => [volume.name, volume])),
    initiators: { [host]: { name: host, chap: null } },
    snapshots,
    schedules: volumes.map(({ uuid }) => ({ uuids: [uuid], keep, ...times })),
    journals: byUuid(({ branch, sizeBytes }) => {
      const lines = [{ branch, origins: [], sizeBytes, recoveryPoints }];
      return { windowMs: 3_600_000, everyMs: 10_000, lines };
    }),
    repositories: {
      away: { ...place, ...key, rateBytes: 0, brick: 0, tendedMs: 1, damagedCount: 0 },
    },
    backupSchedules: volumes.map(({ uuid }) => ({ uuids: [uuid], repository, keep, ...times })),
    backedUp: volumes.map(({ uuid }) => ({ uuid, repository, snapshot: "", digest: "", ...times })),
    backupRuns: byUuid(({ uuid }) => {
      const run = { id: uuid, repository, snapshot: "", uuids: [uuid], scheduled: true };
      return { ...run, ...times, fault: "", faultSinceMs: 0 };
    }),
  };
}

/** The report of a brick that is the primary of all shards. */
function statsOf({ volumes, shards }: ClusterState): BrickStats {
  const all = Object.values(volumes);
  const counted = [...shards.keys()];
  return {
    ...stats,
    mapped: all.map(({ branch }) => [branch, 1]),
    pins: all.map(({ uuid }) => {
      return { volume: uuid, doneBytes: 1, leftBytes: 1, counted, complete: [] };
    }),
    past: {
      shards: counted,
      branches: all.map(({ branch }) => ({
        branch,
        bytes: 1,
        recoveryPointBytes: 1,
        snapshotBytes: [],
      })),
    },
  };
}

function nodeWith(state: ClusterState): BrickNode {
  const reports = [statsOf(state), stats].map((report) => Buffer.from(JSON.stringify(report)));
  const request = async (to: number, row: object) =>
    row === brickStatsMessage ? brickStatsMessage.reply.decode(reports[to === 1 ? 0 : 1]!) : null;
  const control = {
    state: () => state,
    loggedState: () => state,
    refresh: async () => true,
    events: () => emptyEventLog,
    leader: () => 1,
    leaseValid: () => true,
    dateMs: () => wallMs,
    timing: defaultTiming,
  };
  const clock = { nowMs: () => 0, wallMs: () => wallMs };
  return {
    number: 1,
    control,
    calls: { request },
    platform: { clock },
    secrets: { withId: () => Buffer.alloc(32) },
    rotation: { onState: () => {} },
  } as unknown as BrickNode;
}

type Listing = () => Promise<{ readonly ok: boolean }>;

/** The GET routes that have no required parameter. */
export function listings(state: ClusterState): Map<string, Listing> {
  const node = nodeWith(state);
  const found = new Map<string, Listing>();
  for (const [name, { input }] of Object.entries(routes)) {
    if (!name.startsWith("GET") || !input.safeParse({}).success) continue;
    // These read files or traces, and nothing that grows with the cluster state.
    if (["GET /v1/certificate", "GET /v1/audit", "GET /v1/traces"].includes(name)) continue;
    // Scale the page size with the cluster, so that the cost per listed item is measured too.
    const fields = "limit" in input.shape ? { limit: 2 * Object.keys(state.volumes).length } : {};
    found.set(name, () => apiAt(node)(name as RouteName, fields as never));
  }
  return found;
}
