import type { UnitRecord } from "../logical-unit/unit-record.ts";
import type { BrickNumber } from "../sizes.ts";
import type { BrickCondition, BrickHealth, SpacePressure } from "./brick-reports.ts";
import type { Flattening } from "./flattening.ts";
import type { SessionTables } from "./holders.ts";
import type { Accounts, CertificateRecord, JoinTokenRecord } from "./records/accounts.ts";
import type {
  BackedUpRecord,
  BackupRunRecord,
  BackupScheduleRecord,
  GivenUpRecord,
  RepositoryRecord,
} from "./records/backups.ts";
import type { WithCalendar } from "./records/calendar.ts";
import type { ClassPreference } from "./records/class-preference.ts";
import type { FallbackFields } from "./records/fallback.ts";
import type { GcRecord, SpaceFreedRecord } from "./records/gc-records.ts";
import type {
  AccessRecord,
  AttachTokenRecord,
  ChapRecord,
  InitiatorRecord,
} from "./records/initiator-records.ts";
import type { IoLimits } from "./records/io-limits.ts";
import type { Aged, KeepRule, WithGrace } from "./records/keep-rule.ts";
import type { Labels } from "./records/labels.ts";
import type { LossChecksRecord } from "./records/loss-records.ts";
import type { MachineRecord } from "./records/machine-record.ts";
import type { MirrorRecord } from "./records/mirrors.ts";
import type { Owned, ProjectRecord } from "./records/projects.ts";
import type { ReceiverRecord } from "./records/receivers.ts";
import type { RestoreRecord } from "./records/restore.ts";
import type { SecretRecord } from "./records/secret-record.ts";
import type { SelectorSchedule } from "./records/selectors.ts";
import type { ClusterSettings, RebalanceMode } from "./records/settings.ts";
import type { ShrinkRecord } from "./records/shrinks.ts";
import type { SiteRecord, SiteTokenRecord } from "./records/sites.ts";

/**
 * Bricks must agree on which bricks, volumes and shards exist, and which brick is responsible for
 * what. Raft replicates that state to every brick, as plain JSON. It is immutable: each command
 * (control/state/cluster-machine.ts) makes a new value that shares the unchanged parts.
 */
export interface ClusterState extends SessionTables {
  /** 32 hex digits, made by `endisk init`. */
  readonly clusterId: string;
  /** Counts applied commands; a larger version is newer. */
  readonly version: number;
  /** The feature level: which commands and messages all bricks support (feature-level.ts). */
  readonly level: number;
  /** The cluster's own monotonic time. Commands advance it. */
  readonly clusterTimeMs: number;
  /** The leader's wall clock at `clusterTimeMs`, in ms since 1970, or 0 if unknown. */
  readonly wallTimeMs: number;
  readonly bricks: { readonly [number: string]: BrickRecord };
  readonly brickNumberNext: BrickNumber;
  /** The shards of the address map, by number. They are only ever appended. */
  readonly shards: readonly ShardRecord[];
  /** How many consecutive shards hold the map of one volume and its clones. Fixed at init. */
  readonly shardSpan: number;
  /** How many shards there may be for each brick before volumes share them. 0: none are added. */
  readonly shardsPerBrick: number;
  /** Projects (tenants) by name. */
  readonly projects: { readonly [name: string]: ProjectRecord };
  /** Volumes by name. */
  readonly volumes: { readonly [name: string]: VolumeRecord };
  /** Deleted volumes that can still be restored, by uuid. */
  readonly deleted: { readonly [uuid: string]: DeletedVolume };
  /** Destroyed volumes whose snapshots were kept, by uuid. Each is on an empty branch. */
  readonly destroyed?: { readonly [uuid: string]: VolumeRecord };
  /** Oldest first. An array, as thousands copy faster in one. */
  readonly snapshots: readonly SnapshotRecord[];
  /** Pending snapshots, by id. They cannot be read yet, and may still fail. */
  readonly pendingSnapshots: { readonly [id: string]: PendingSnapshot };
  /** Snapshot schedules that name their volumes. A volume is in at most one. */
  readonly schedules: readonly ScheduleRecord[];
  /** Schedules of snapshots and backups by project or label. Absent until one is set. */
  readonly selectorSchedules?: readonly SelectorSchedule[];
  /** The journals of recovery points for point-in-time recovery, by volume uuid. */
  readonly journals: { readonly [uuid: string]: JournalRecord };
  /** The backup repositories, by name. */
  readonly repositories: { readonly [name: string]: RepositoryRecord };
  /** Backup schedules that name their volumes. A volume is in at most one per repository. */
  readonly backupSchedules: readonly BackupScheduleRecord[];
  /** Unfinished backup runs, by id. A volume is in at most one per repository. */
  readonly backupRuns: { readonly [id: string]: BackupRunRecord };
  /** The newest backup of each volume in each repository. */
  readonly backedUp: readonly BackedUpRecord[];
  /** Backups that have failed since the last successful one. Absent if there are none. */
  readonly backupsGivenUp?: readonly GivenUpRecord[];
  /** The paired sites and the mirrors to and from them, by id. */
  readonly sites: { readonly [id: string]: SiteRecord };
  readonly mirrors: { readonly [id: string]: MirrorRecord };
  /** One-time tokens for pairing, by the id that the pairing will have. */
  readonly siteTokens: { readonly [id: string]: SiteTokenRecord };
  readonly attachTokens: { readonly [id: string]: AttachTokenRecord };
  /** The results of checks for lost data. Absent if no loss was ever suspected. */
  readonly lossChecks?: LossChecksRecord;
  readonly shrinks?: { readonly [uuid: string]: ShrinkRecord };
  readonly branchNext: number;
  /** The merges that shorten long chains of clones. Absent if none is in progress. */
  readonly flattenings?: readonly Flattening[];
  /** Attachments by volume uuid. */
  readonly attachments: { readonly [uuid: string]: AttachmentRecord };
  readonly attachmentEpochNext: number;
  /** Each volume's SCSI state, such as reservations, by uuid. The default is `newUnit`. */
  readonly units: { readonly [uuid: string]: UnitRecord };
  /** Known initiators, by iSCSI name in lower case. */
  readonly initiators: { readonly [name: string]: InitiatorRecord };
  /** The CHAP credentials for discovery sessions. If null, each initiator uses its own. */
  readonly discoveryChap: ChapRecord | null;
  /** The number that the next encryption key gets. Numbers are never reused (key-domains.ts). */
  readonly keyDomainNext: number;
  /** Encryption keys made for volumes that are still being created, by key number (domain). */
  readonly pendingKeys: { readonly [domain: string]: PendingKey };
  /** The current garbage collection epoch. Every new chunk is tagged with it. */
  readonly gcEpoch: number;
  readonly gc: GcRecord;
  /** The last time a deleted volume was destroyed early to free space. Absent if never. */
  readonly spaceFreed?: SpaceFreedRecord;
  /** The last time journals were shortened to free space. Absent if never. */
  readonly journalSpaceFreed?: SpaceFreedRecord;
  /** When data is rebalanced onto newly added bricks. */
  readonly rebalance: RebalanceMode;
  /** These two are absent until an operator sets one. */
  readonly settings?: ClusterSettings;
  readonly receivers?: readonly ReceiverRecord[];
  /** The rotation of the cluster's secret. Absent until it matters: read it with `secretOf`. */
  readonly secret?: SecretRecord;
  /** Who may administer the cluster by its HTTP API. */
  readonly accounts: Accounts;
  /** The TLS certificate. If null, browsers can connect only from a brick's own machine. */
  readonly certificate: CertificateRecord | null;
  /** One-time join tokens by id. */
  readonly joinTokens: { readonly [id: string]: JoinTokenRecord };
}

/**
 *     joining ──first keepalive──▶ up ◀──keepalive── down ──rebuilt, a day──▶ failed ──▶ (removed)
 *                                  up ──lease ended──▶ down
 *                                  up ──drain──▶ draining ──nothing left──▶ removed
 *
 * `down` is committed after the brick's lease has ended, so other bricks may take over at once.
 */
export type BrickStatus = "joining" | "up" | "down" | "draining" | "failed" | "removed";

export interface BrickRecord extends BrickCondition {
  readonly number: BrickNumber;
  /** The brick's random id from its superblock, as 32 hex digits. */
  readonly uuid: string;
  readonly status: BrickStatus;
  /** Whether the leader receives the brick's keepalives. Always true while it is `up`. */
  readonly reachable: boolean;
  /** Increases each time the brick starts. Messages and leases from earlier boots are invalid. */
  readonly boot: number;
  /** Random for each start, to detect two running copies of one brick. Empty at first. */
  readonly incarnation: string;
  /** The addresses that the brick listens on, each as HOST:PORT. */
  readonly peerAddress: string;
  readonly portalAddress: string;
  readonly apiAddress: string;
  /** Where other sites reach the brick. Absent if its site port is closed. */
  readonly siteAddress?: string;
  /** The failure domain named by the operator, such as a rack. If empty, it is the machine. */
  readonly domain: string;
  /** The machine the brick runs on. Until it is reported, the brick counts as alone on one. */
  readonly machine?: MachineRecord;
  readonly capacityBytes: number;
  /** The bytes of live data, excluding garbage. Updated in steps of 1/64 of the capacity. */
  readonly usedBytes: number;
  /** The usage threshold, in percent, that the last space warning was for. Absent if none. */
  readonly warnedPercent?: number;
  /** A full brick accepts no new data, only overwrites. */
  readonly full: boolean;
  /** The brick's last report on free space and garbage. Absent until its first report. */
  readonly pressure?: SpacePressure;
  /** A Raft voter; the other bricks are learners. */
  readonly voter: boolean;
  /** A hot spare holds no data until it replaces a lost brick. */
  readonly spare: boolean;
  /** A witness only votes: it is a spare that is never used, and has no portal. */
  readonly witness?: true;
  /** The brick has far more free space than the others, and rebalancing fills it. */
  readonly rebalancing: boolean;
  /**
   * The brick is draining, being rebuilt or lost, and some of its data has not been copied
   * elsewhere yet. A lost brick may be removed before that is done.
   */
  readonly moving: boolean;
  /** The brick's last health report in this boot. */
  readonly health: BrickHealth;
  /** The cluster time when the brick went `down`, or 0 if it is not down. */
  readonly downSinceMs: number;
  /**
   * How often the brick has gone `down`. This fences delayed messages: a gateway refuses SCSI
   * commands that the brick forwarded before its last outage.
   */
  readonly absences: number;
  /**
   * True if this brick has restarted and no brick that stayed up has been heard from since, which
   * means that the whole cluster may have lost power.
   */
  readonly isPowerInDoubt: boolean;
  /** Set if the brick started from an old copy of its folder. It may lack chunks until refilled. */
  readonly rolledBack?: { readonly boot: number; readonly isRefilled: boolean };
}

/**
 * One view of a shard: the bricks that replicate it for a time. Members have complete replicas.
 * Candidates log new entries, but still lack older ones.
 */
export interface ShardView {
  readonly view: number;
  readonly primary: BrickNumber;
  /** The primary's boot number. If the primary restarts, it no longer leads this view. */
  readonly primaryBoot: number;
  /** The bricks with complete replicas, including the primary. Sorted. */
  readonly members: readonly BrickNumber[];
  /** The bricks whose replicas are still catching up. Sorted, and disjoint from `members`. */
  readonly candidates: readonly BrickNumber[];
}

/** Every brick that takes part in the view. */
export function replicasOf(view: Pick<ShardView, "members" | "candidates">): BrickNumber[] {
  return [...view.members, ...view.candidates];
}

export interface ShardRecord extends ShardView, FallbackFields {
  /** Whether the primary is copying existing records to the replicas that are catching up. */
  readonly transfer: boolean;
  /**
   * The earlier views that a failover must consult, oldest first, starting with the last one that
   * was fully replicated. Empty while the current view is fully replicated.
   */
  readonly chain: readonly ShardView[];
  /** The cluster time when the shard became under-replicated, or 0 if enough replicas are up. */
  readonly shortSinceMs: number;
  /**
   * Replicas that may have lost log entries that they acknowledged. They cannot become primary or
   * count as complete until a newer view rebuilds them.
   */
  readonly damaged: readonly BrickNumber[];
  /**
   * The primary was down for a while, so other replicas may have promised a newer view. It can lead
   * again only in a new view.
   */
  readonly interrupted: boolean;
  /**
   * Bricks that hold pinned copies and have been down for longer than `chain` reaches back. They
   * keep their map records, and get only the changes when they return. Absent if none.
   */
  readonly awaited?: readonly AwaitedReplica[];
  /** The view in which the shard was reset to empty after a loss. Older replicas are invalid. */
  readonly restartedIn?: number;
}

export interface AwaitedReplica {
  readonly brick: BrickNumber;
  /** The brick can catch up from tombstones only if it has accepted at least this view. */
  readonly view: number;
}

/** Whether unmaps must leave tombstones, because a down brick may return with stale records. */
export function isReturnAwaited({ chain, awaited = [] }: ShardRecord): boolean {
  return chain.length + awaited.length > 0;
}

/** The view from which the shard has kept tombstones for the unmaps that this brick missed. */
export function tombstonesSince(
  { view, chain, awaited = [] }: ShardRecord,
  brick: BrickNumber,
): number {
  return awaited.find((replica) => replica.brick === brick)?.view ?? chain[0]?.view ?? view;
}

export interface VolumeRecord extends Owned, ClassPreference {
  readonly name: string;
  /** The volume's name before its last rename. Absent if it was never renamed. */
  readonly formerName?: string;
  /** The volume's id, as 32 hex digits. The client that creates the volume may choose it. */
  readonly uuid: string;
  /** 32 hex digits; the volume's identity towards initiators (wwn.ts). */
  readonly wwn: string;
  readonly sizeBytes: number;
  /** The number of bricks that should each hold a copy of the volume's data. */
  readonly copies: number;
  /** Set only while `copies` is being raised: the number of copies that all data has so far. */
  readonly copiesMade?: number;
  /** The k of the erasure code for cold data (volume-codes.ts). Absent if they stay in copies. */
  readonly dataFragments?: 2 | 4;
  /** Set if cold data are compressed. */
  readonly compress?: true;
  /**
   * The cluster time at which an operator last asked that all data so far count as cold. It is set,
   * if only to 0, once a code or compression was turned off, because data may still have that form.
   */
  readonly coldAtMs?: number;
  /** The brick that holds the volume's pinned copy (pins.ts), if it has one. */
  readonly pin?: BrickNumber;
  /** Absent if the volume has no limit on IOPS or bandwidth. */
  readonly limits?: IoLimits;
  readonly labels?: Labels;
  /** A clone's source, by which a repeated request is known. Only `uuid` if it was the present. */
  readonly clonedFrom?: { readonly uuid: string } & Partial<Point>;
  /** Whether writes may be acknowledged with fewer copies while fewer bricks are up. */
  readonly degradedWrites: boolean;
  /** The branch of the volume's history that receives its writes. */
  readonly branch: number;
  /** The first branch of the original volume. Its clones share this. */
  readonly family: number;
  /** The shards that map the volume, its snapshots and its clones. Fixed unless `isNew`. */
  readonly shards: readonly number[];
  /** Set until the first attachment, snapshot or pin. No shard has a record of the volume yet. */
  readonly isNew?: true;
  /** Starts at 1 and increases with each snapshot. */
  readonly generation: number;
  /** After a clone, rollback or restore: the ancestors that supply other data, nearest first. */
  readonly origins: readonly Point[];
  /** Present while the volume is still being restored from a backup. */
  readonly restore?: RestoreRecord;
  /** The id of the site whose mirror created the volume. It counts towards that site's quota. */
  readonly createdBySite?: string;
  /** It has left its mirror before its first copy was complete. */
  readonly isIncomplete?: true;
  /** No initiator may write to it. */
  readonly readOnly: boolean;
  /** The number of the volume's encryption key. Absent if it is not encrypted. */
  readonly keyDomain?: number;
  /** A check value (32 hex digits) that identifies the encryption key, together with `keyUuid`. */
  readonly keyCheck?: string;
  /** The volume that the key was made for. Its clones have the same key. */
  readonly keyUuid?: string;
  /** The initiators allowed to use the volume, by name. `open` and `loopback` admit others too. */
  readonly access: { readonly [initiator: string]: AccessRecord };
  /** Rises with each allow and deny, so that either can be made conditional. Absent: 0. */
  readonly accessVersion?: number;
  /** If true, any initiator may use the volume without credentials. */
  readonly open: boolean;
  /**
   * If true, any initiator may use the volume without credentials through a loopback portal. True
   * for a new volume without a project. Granting access to a named initiator clears it; the
   * operator can set it again.
   */
  readonly loopback: boolean;
}

/** A frozen version of a volume: the data written to `branch` before `generation` began. */
export interface Point {
  readonly branch: number;
  readonly generation: number;
}

/** A snapshot of one or several volumes at the same point in time. */
export interface SnapshotRecord extends Aged {
  /** 32 hex digits, chosen by the client so that the command is idempotent. */
  readonly id: string;
  /** No two snapshots of a volume have the same name. */
  readonly name: string;
  /** True if a schedule took the snapshot, so that its retention rule may delete it. */
  readonly scheduled: boolean;
  /** The selector schedule that took it, if one did, and the cluster time then. */
  readonly schedule?: { readonly id: string; readonly atMs: number };
  /** The cluster's date when the snapshot became readable. No later write is in it. */
  readonly takenMs: number;
  /** The cluster time until which the snapshot cannot be deleted, or 0 if it is not locked. */
  readonly lockedUntilMs: number;
  readonly labels?: Labels;
  /** The uuids of the volumes that left their mirror then, as its primary had lost their maps. */
  readonly lostAtPrimary?: readonly string[];
  readonly volumes: { readonly [uuid: string]: SnapshotVolume };
}

/** One volume's entry in a snapshot. All other properties come from the volume's own record. */
export interface SnapshotVolume extends Point {
  /** Present if its data are older than the snapshot, as at a secondary during a resync. */
  readonly takenMs?: number;
  readonly origins: readonly Point[];
  readonly sizeBytes: number;
}

/**
 * A snapshot is named by an operator, taken by a schedule, kept by a journal as an unnamed recovery
 * point, taken by a backup run or a mirror to read from, or pending until it becomes a clone.
 */
export const snapshotKinds = [
  "named",
  "scheduled",
  "recoveryPoint",
  "backup",
  "mirror",
  "clone",
] as const;
export type SnapshotKind = (typeof snapshotKinds)[number];

/** A snapshot in progress: not all shards of its volumes have frozen their data yet. */
export interface PendingSnapshot
  extends Pick<SnapshotRecord, "id" | "name" | "labels" | "volumes" | "schedule"> {
  readonly kind: SnapshotKind;
  /** The brick that is taking the snapshot. If that brick restarts, the snapshot fails. */
  readonly by: { readonly brick: BrickNumber; readonly boot: number };
  /** The cluster time when it began. */
  readonly begunMs: number;
}

export interface ScheduleRecord extends WithGrace, WithCalendar {
  /** The volumes that are snapshotted together. May include deleted volumes. */
  readonly uuids: readonly string[];
  readonly keep: KeepRule;
  /** The dates when the schedule was set, and of its newest snapshot or calendar (0: none). */
  readonly setMs: number;
  readonly takenMs: number;
}

/** Keeps frequent recovery points of a volume, for point-in-time recovery. */
export interface JournalRecord {
  /** The retention in cluster time, or 0 if off. A longer `former` one holds until `untilMs`. */
  readonly windowMs: number;
  readonly grace?: { readonly former: number; readonly untilMs: number };
  /** The least time between two recovery points. */
  readonly everyMs: number;
  /** The recovery points, oldest first, grouped by branch and volume size. */
  readonly lines: readonly JournalLine[];
}

/** Consecutive recovery points with the same branch and volume size. */
export interface JournalLine {
  readonly branch: number;
  readonly origins: readonly Point[];
  readonly sizeBytes: number;
  /** One or more recovery points, oldest first, encoded as in recovery-points.ts. */
  readonly recoveryPoints: string;
}

/** A volume as it was at its deletion. No host can reach it, but it keeps its data and its key. */
export interface DeletedVolume extends VolumeRecord {
  /** When the volume was deleted, and when the leader will destroy it. Both in cluster time. */
  readonly deletedMs: number;
  readonly expiresMs: number;
  /** The volume's attachment when it was deleted, or null if it had none. */
  readonly attachment: AttachmentRecord | null;
  readonly keepSnapshots?: true;
  /** A program has deleted it, so the snapshots of selector schedules expire by age. */
  readonly unattended?: true;
}

/** A key that was made for a volume that does not exist yet. */
export interface PendingKey extends Owned {
  /** The uuid of the volume that will use the key. */
  readonly uuid: string;
  readonly check: string;
  /** The cluster time at which the key is destroyed if its volume has not been created by then. */
  readonly expiresMs: number;
}

/** The right of one brick, under one boot number, to serve a volume. */
export interface AttachmentRecord {
  readonly brick: BrickNumber;
  readonly boot: number;
  /** A fencing number, unique across the cluster. A newer attachment has a larger one. */
  readonly epoch: number;
}

/** The map is striped over shards in "runs" of this many consecutive grains (64 MiB). */
export const grainsPerShardRun = 1024;

/** The index of the 64 MiB run (the unit of striping over shards) that contains the grain. */
export function runOf(grain: number): number {
  return Math.floor(grain / grainsPerShardRun);
}

/** The most shards that a cluster can have. */
export const shardsMax = 8192;

/** The shard that maps a grain. A volume's shards take its runs in turn. */
export function shardOf({ shards }: Pick<VolumeRecord, "shards">, grain: number): number {
  return shards[runOf(grain) % shards.length]!;
}

/** The numbers of `shardSpan` consecutive shards. */
export function shardSetFrom(first: number, shardSpan: number): number[] {
  return Array.from({ length: shardSpan }, (_, at) => first + at);
}

/** Every volume whose data are kept: in use, deleted, or destroyed except for its snapshots. */
export function keptVolumes(
  state: Pick<ClusterState, "volumes" | "deleted" | "destroyed">,
): VolumeRecord[] {
  const { volumes, deleted, destroyed } = state;
  return volumesIn(volumes).concat(volumesIn(deleted), destroyed ? volumesIn(destroyed) : []);
}

/** Cached for each immutable table: with 1,000 volumes, listing them was a fifth of a create. */
const lists = new WeakMap<ClusterState["volumes"], readonly VolumeRecord[]>();

export function volumesIn(table: ClusterState["volumes"]): readonly VolumeRecord[] {
  if (!lists.has(table)) lists.set(table, Object.values(table));
  return lists.get(table)!;
}

/** Caches the result of `widenedVolumes` for each immutable table of volumes. */
const widened = new WeakMap<ClusterState["volumes"], readonly VolumeRecord[]>();

/** The volumes whose copy count was raised and whose extra copies are not complete yet. */
export function widenedVolumes({ volumes }: ClusterState): readonly VolumeRecord[] {
  let known = widened.get(volumes);
  if (known === undefined) {
    known = volumesIn(volumes).filter(({ copiesMade }) => copiesMade !== undefined);
    widened.set(volumes, known);
  }
  return known;
}

/** How many replicas each shard should have: as many as any volume has copies, at least two. */
export function replicasWanted({ volumes, deleted, destroyed = deleted }: ClusterState): number {
  return Math.max(2, mostCopiesIn(volumes), mostCopiesIn(deleted), mostCopiesIn(destroyed));
}

/** Cached for each immutable table of volumes, because every command needs it. */
const mostCopies = new WeakMap<ClusterState["volumes"], number>();

function mostCopiesIn(table: ClusterState["volumes"]): number {
  let most = mostCopies.get(table);
  if (most === undefined) {
    most = volumesIn(table).reduce((found, { copies }) => Math.max(found, copies), 0);
    mostCopies.set(table, most);
  }
  return most;
}

/** Looks up a volume, ignoring inherited properties such as "constructor". */
export function volumeNamed(state: ClusterState, name: string): VolumeRecord | undefined {
  return Object.hasOwn(state.volumes, name) ? state.volumes[name] : undefined;
}

/** Caches a uuid index for each table of volumes. The tables are immutable, so it stays valid. */
const indexes = new WeakMap<ClusterState["volumes"], ReadonlyMap<string, VolumeRecord>>();

export function volumeByUuid({ volumes }: ClusterState, uuid: string): VolumeRecord | undefined {
  let index = indexes.get(volumes);
  if (index === undefined) {
    index = new Map(volumesIn(volumes).map((volume) => [volume.uuid, volume]));
    indexes.set(volumes, index);
  }
  return index.get(uuid);
}

/** Finds a volume by name or, failing that, by uuid. */
export function volumeCalled(state: ClusterState, given: string): VolumeRecord | undefined {
  return volumeNamed(state, given) ?? volumeByUuid(state, given);
}

/** Finds a volume by uuid among all of `keptVolumes`. */
export function keptVolume(state: ClusterState, uuid: string): VolumeRecord | undefined {
  return volumeByUuid(state, uuid) ?? state.deleted[uuid] ?? state.destroyed?.[uuid];
}

export function snapshotById({ snapshots }: ClusterState, id: string): SnapshotRecord | undefined {
  return snapshots.find((snapshot) => snapshot.id === id);
}

export function brickOf(state: ClusterState, number: BrickNumber): BrickRecord | undefined {
  return state.bricks[number];
}

/** Whether the brick was removed. Its record may be gone, but its number is never reused. */
export function isRemoved(state: ClusterState, number: BrickNumber): boolean {
  const brick = brickOf(state, number);
  return brick === undefined ? number < state.brickNumberNext : brick.status === "removed";
}

/** Whether the brick that holds an attachment or takes a snapshot is up and has not restarted. */
export function isHeld(
  state: ClusterState,
  { brick, boot }: Pick<AttachmentRecord, "brick" | "boot">,
): boolean {
  const holder = brickOf(state, brick);
  return isReachable(holder) && holder!.boot === boot;
}

/** Whether the shard's primary is still up under the same boot number. */
export function isLed(state: ClusterState, { primary, primaryBoot }: ShardRecord): boolean {
  const leader = brickOf(state, primary);
  return isReachable(leader) && leader!.boot === primaryBoot;
}

/** Whether the brick is up, or draining and still heard from. */
export function isReachable(brick: BrickRecord | undefined): boolean {
  return (
    brick !== undefined && (brick.status === "up" || brick.status === "draining") && brick.reachable
  );
}

/** The used share of the bricks' total capacity, 0 to 1. */
export function usedShareOf(bricks: readonly BrickRecord[]): number {
  const used = bricks.reduce((sum, { usedBytes }) => sum + usedBytes, 0);
  const capacity = bricks.reduce((sum, { capacityBytes }) => sum + capacityBytes, 0);
  return capacity === 0 ? 0 : used / capacity;
}
