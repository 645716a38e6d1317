import {
  type ClusterState,
  keptVolume,
  type SnapshotRecord,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { backupPrefix } from "../../../brick/cluster/records/backups.ts";
import type { Owned } from "../../../brick/cluster/records/projects.ts";
import { mirrorPrefix } from "../values.ts";

/**
 * Says who takes how much of each table of the cluster state. Counters would drift, so it is
 * counted from the records. Tables and records are immutable, and each is measured only once.
 */

/** Amounts by tenant: "project NAME", "site ID", `looseHosts`, or "" for the cluster's own. */
export type Usage = ReadonlyMap<string, number>;

/** The tenant that pays for the SCSI state and the holders of volumes without a project. */
export const looseHosts = "hosts without a project";

export function tenantOf({ project }: Owned = {}): string {
  return project === undefined ? "" : `project ${project}`;
}

/** The tenant that pays for a volume and its snapshots. Schedules also cover those of a site. */
export function creatorOf(volume?: VolumeRecord): string {
  return tenantOf(volume) || (volume?.createdBySite ? `site ${volume.createdBySite}` : "");
}

export type TableName = {
  [Name in keyof ClusterState]-?: NonNullable<ClusterState[Name]> extends object ? Name : never;
}[keyof ClusterState];
type RecordIn<Table> = Table extends readonly (infer Item)[] ? Item : Table[keyof Table];
/** Tenants, or the uuids of volumes whose projects pay. If there is none, the cluster does. */
type PayersOf<Item> = (record: Item, key: string) => readonly string[];

const byOwner = (record: Owned) => [tenantOf(record)];
const byKey = (_record: object, uuid: string) => [uuid];
const byCreator = (volume: VolumeRecord) => [creatorOf(volume)];
const byVolumes = (snapshot: Pick<SnapshotRecord, "name" | "volumes">) =>
  isInternal(snapshot) ? [] : Object.keys(snapshot.volumes);

/** Whether END keeps the snapshot for itself, and deletes it. One that was locked outlives that. */
export function isInternal(snapshot: { name: string; lockedUntilMs?: number }): boolean {
  const { name, lockedUntilMs = 0 } = snapshot;
  const isOwn = name === "" || name.startsWith(backupPrefix) || name.startsWith(mirrorPrefix);
  return isOwn && lockedUntilMs === 0;
}

/**
 * Every table, with who pays for its records, or with the reason why no tenant can fill it:
 *
 * - closed: only admins, operators without a project and the bricks add to it.
 * - bounded: it has a few records for each volume, user or site, or is a queue of END's own work.
 */
export const payers: {
  readonly [Name in TableName]:
    | PayersOf<RecordIn<NonNullable<ClusterState[Name]>>>
    | "closed"
    | "bounded";
} = {
  volumes: byCreator,
  deleted: byCreator,
  destroyed: byCreator,
  snapshots: byVolumes,
  pendingSnapshots: byVolumes,
  schedules: ({ uuids }) => uuids,
  selectorSchedules: ({ isProjectOwned, selector }) => [isProjectOwned ? tenantOf(selector) : ""],
  journals: byKey,
  units: byKey,
  holders: ({ uuid }) => [uuid],
  orphans: (orphan) => (orphan.expiresMs === undefined ? [tenantOf(orphan) || looseHosts] : []),
  initiators: byOwner,
  attachTokens: byOwner,
  pendingKeys: byOwner,
  accounts: "bounded",
  attachments: "bounded",
  backedUp: "bounded",
  backupRuns: "bounded",
  backupsGivenUp: "bounded",
  flattenings: "bounded",
  mirrors: "bounded",
  shards: "bounded",
  shrinks: "bounded",
  backupSchedules: "closed",
  bricks: "closed",
  certificate: "closed",
  discoveryChap: "closed",
  gc: "closed",
  joinTokens: "closed",
  journalSpaceFreed: "closed",
  lossChecks: "closed",
  projects: "closed",
  receivers: "closed",
  repositories: "closed",
  secret: "closed",
  settings: "closed",
  siteTokens: "closed",
  sites: "closed",
  spaceFreed: "closed",
};

type Tally = Record<"records" | "bytes", Map<string, number>>;
const tallies = new WeakMap<object, Tally>();
const sizes = new WeakMap<object, number>();

/** The record's size in a Raft snapshot, which has the state as a JSON string inside JSON. */
export function bytesOf(record: unknown): number {
  if (typeof record !== "object" || record === null) return 0;
  let bytes = sizes.get(record);
  if (bytes === undefined) {
    bytes = Buffer.byteLength(JSON.stringify(JSON.stringify(record)));
    sizes.set(record, bytes);
  }
  return bytes;
}

/** A table's records and bytes by payer. A record counts once for each, and they split its size. */
export function tallyOf(state: ClusterState, name: TableName): Tally {
  const table = state[name];
  const known = table && tallies.get(table);
  if (known) return known;
  const tally: Tally = { records: new Map(), bytes: new Map() };
  if (!table) return tally;
  const payersOf = payers[name] as PayersOf<unknown> | string;
  for (const [key, record] of Object.entries(table)) {
    if (record === undefined) continue;
    const all = typeof payersOf === "string" ? [""] : payersOf(record, key);
    const bytes = bytesOf(record) + (Array.isArray(table) ? 0 : key.length);
    if (all.length === 0) add(tally.bytes, "", bytes);
    for (const payer of all) {
      add(tally.records, payer, 1);
      // Whole numbers add up alike on all bricks, in whatever order.
      add(tally.bytes, payer, Math.ceil(bytes / all.length));
    }
  }
  tallies.set(table, tally);
  return tally;
}

export function usageOf(
  state: ClusterState,
  unit: keyof Tally,
  tables: readonly TableName[],
): Usage {
  const usage = new Map<string, number>();
  for (const name of tables) {
    const unowned = name === "units" || name === "holders" ? looseHosts : "";
    const ownerOf = payers[name] === byVolumes ? creatorOf : tenantOf;
    for (const [payer, amount] of tallyOf(state, name)[unit]) {
      const isTenant = payer === "" || payer.includes(" ");
      add(usage, isTenant ? payer : ownerOf(keptVolume(state, payer)) || unowned, amount);
    }
  }
  return usage;
}

function add(amounts: Map<string, number>, key: string, amount: number): void {
  amounts.set(key, (amounts.get(key) ?? 0) + amount);
}
