import type { UnitRecord } from "../logical-unit/unit-record.ts";
import type { BrickNumber } from "../sizes.ts";
import type { Accounts, CertificateRecord } from "./accounts.ts";
import type {
  BackedUpRecord,
  BackupRunRecord,
  BackupScheduleRecord,
  GivenUpRecord,
  RepositoryRecord,
} from "./backups.ts";
import type { ChapRecord, InitiatorRecord } from "./initiator-records.ts";
import type { KeepRule } from "./keep-rule.ts";
import type { AuditRecord } from "./loss-records.ts";
import type { MachineRecord } from "./machine-record.ts";
import type { OrphanedSession } from "./orphans.ts";
import type { RestoreRecord } from "./restore.ts";

/**
 * The state that Raft replicates to every brick: which bricks, volumes and shards there are, and
 * which brick is responsible for what. It is plain JSON. Only commands change it
 * (control/state/cluster-machine.ts), and each one makes a new value that shares what did not
 * change.
 */
export interface ClusterState {
  /** 32 hex digits, made by `endisk init`. */
  readonly clusterId: string;
  /** Counts applied commands; a larger version is newer. */
  readonly version: number;
  /** The commands and messages that all bricks know (feature-level.ts). */
  readonly level: number;
  /** The cluster's own monotonic time. Commands advance it. */
  readonly clusterTimeMs: number;
  /** The leader's wall clock at that time, in ms since 1970; 0: not known. */
  readonly wallTimeMs: number;
  readonly bricks: { readonly [number: string]: BrickRecord };
  readonly brickNumberNext: BrickNumber;
  /** The shards of the address map, by number. How many there are is fixed at init. */
  readonly shards: readonly ShardRecord[];
  /** The consecutive shards that a family of branches uses, near its gateway. Fixed at init. */
  readonly shardSpan: number;
  /** Volumes by name. */
  readonly volumes: { readonly [name: string]: VolumeRecord };
  /** Deleted volumes that can still be restored, by uuid. */
  readonly deleted: { readonly [uuid: string]: DeletedVolume };
  /**
   * Oldest first. They exist only as long as their volumes can be used or restored. There may be
   * many thousands: a list is copied more quickly than a table.
   */
  readonly snapshots: readonly SnapshotRecord[];
  /** Snapshots that are being taken, by id. They can't be read yet, and may come to nothing. */
  readonly cuts: { readonly [id: string]: CutRecord };
  /** Snapshots that the leader takes and deletes by itself. No volume has two schedules. */
  readonly schedules: readonly ScheduleRecord[];
  /** Recovery points that are kept of volumes besides their snapshots, by volume uuid. */
  readonly journals: { readonly [uuid: string]: JournalRecord };
  /** Where snapshots are backed up outside the cluster, by name. */
  readonly repositories: { readonly [name: string]: RepositoryRecord };
  /** Backups that the leader begins by itself. No volume has two of them for one repository. */
  readonly backupSchedules: readonly BackupScheduleRecord[];
  /** Runs that are not finished, by id. No volume is in two of them for one repository. */
  readonly backupRuns: { readonly [id: string]: BackupRunRecord };
  /** The newest backup of each volume in each repository. */
  readonly backedUp: readonly BackedUpRecord[];
  /** Backups that were given up since then; absent: none. */
  readonly backupsGivenUp?: readonly GivenUpRecord[];
  /** What is known of lost data; absent: nothing was ever suspected. */
  readonly audit?: AuditRecord;
  /** Sessions whose volume was deleted or renamed under them, the oldest first. */
  readonly orphans: readonly OrphanedSession[];
  readonly branchNext: number;
  /** Attachments by volume uuid. */
  readonly attachments: { readonly [uuid: string]: AttachmentRecord };
  readonly attachmentEpochNext: number;
  /** SCSI state by volume uuid. A volume that is not listed has the state of `newUnit`. */
  readonly units: { readonly [uuid: string]: UnitRecord };
  /** Known initiators, by iSCSI name in lower case. */
  readonly initiators: { readonly [name: string]: InitiatorRecord };
  /** The credentials for all discovery sessions; null: each initiator uses its own. */
  readonly discoveryChap: ChapRecord | null;
  /** The number of the next key domain. No number is used twice (crypt/key-domains.ts). */
  readonly keyDomainNext: number;
  /** Keys that bricks keep for volumes that do not exist yet, by key domain. */
  readonly pendingKeys: { readonly [domain: string]: PendingKey };
  /** The present epoch of garbage collection. Every new chunk is stored under it. */
  readonly gcEpoch: number;
  /** The progress of garbage collection. */
  readonly gc: GcRecord;
  /** The newest destruction of a deleted volume for want of space; absent: there was none. */
  readonly spaceFreed?: SpaceFreedRecord;
  /** The same for the last time that journals were shortened for want of space. */
  readonly journalSpaceFreed?: SpaceFreedRecord;
  /** When chunks are moved to growing bricks. */
  readonly rebalance: RebalanceMode;
  /** Who may administer the cluster by its HTTP API. */
  readonly accounts: Accounts;
  /** null: browsers can only be used on the machines of bricks. */
  readonly certificate: CertificateRecord | null;
  /** One-time join tokens, by id: the token's SHA-256 hash, and the cluster time when it ends. */
  readonly joinTokens: {
    /** `usedBy` is the uuid of the brick that joined with it, and may retry. */
    readonly [id: string]: {
      readonly hash: string;
      readonly endsMs: number;
      readonly usedBy?: string;
    };
  };
}

/**
 *     joining ──first keepalive──▶ up ◀──keepalive── down ──permanentAfter──▶ failed ──▶ (removed)
 *                                  up ──lease ended──▶ down
 *                                  up ──drain──▶ draining ──nothing left──▶ removed
 *
 * `down` is committed after the brick's lease has ended, so other bricks may take over at once.
 */
export type BrickStatus = "joining" | "up" | "down" | "draining" | "failed" | "removed";

export interface BrickRecord {
  readonly number: BrickNumber;
  /** 32 hex digits, random, from the superblock. */
  readonly uuid: string;
  readonly status: BrickStatus;
  /** Whether the leader hears from it. Always true while it is `up`. */
  readonly reachable: boolean;
  /** Its newest boot number. Messages and leases of older boots are void. */
  readonly boot: number;
  /** Random for each start, so that two copies of one brick are noticed; "": none yet. */
  readonly incarnation: string;
  /** The listeners' addresses, each as HOST:PORT. */
  readonly peerAddress: string;
  readonly portalAddress: string;
  readonly apiAddress: string;
  /** The failure domain that the operator has named, such as a rack; "": it is its machine. */
  readonly domain: string;
  /** Absent: not known yet. It then counts as a machine of its own. */
  readonly machine?: MachineRecord;
  readonly capacityBytes: number;
  /** Data that can be read, without garbage. Updated in steps of 1/64 of the capacity. */
  readonly usedBytes: number;
  /** The threshold of used space, in percent, that an event has warned of; absent: none. */
  readonly warnedPercent?: number;
  /** It takes no new data, only overwrites. */
  readonly full: boolean;
  /** Absent until its first report. */
  readonly pressure?: SpacePressure;
  /** A Raft voter; the other bricks are learners. */
  readonly voter: boolean;
  /** It holds no data until it takes the place of a lost brick. */
  readonly spare: boolean;
  /**
   * It was added with much more free space than the others have, and balancing moves chunks to it.
   */
  readonly growing: boolean;
  /**
   * It drains or was lost, and not all of its data have their copies on other bricks yet. A lost
   * brick may be removed before that.
   */
  readonly moving: boolean;
  /** Its last report under this boot. */
  readonly health: BrickHealth;
  /** The cluster time when it became `down`; 0: it is not. */
  readonly downSinceMs: number;
  /**
   * How often it has become `down`. A gateway refuses commands that the brick's portal forwarded
   * before the last time, however long the network has held them.
   */
  readonly absences: number;
  /**
   * It has started, and no brick that was running before has been heard since. There may have been
   * a power cut of the whole cluster.
   */
  readonly unwitnessed: boolean;
  /** Its last start from an older copy of its folder. It may lack chunks until it is refilled. */
  readonly setBack?: { readonly boot: number; readonly isRefilled: boolean };
}

/** What a brick reports about its garbage and how short of space it is. Sizes are in bytes. */
export interface SpacePressure {
  /** The part of the capacity that new data cannot use. */
  readonly reserveBytes: number;
  /** All its chunks with their headers, garbage included. */
  readonly storedBytes: number;
  /** Overwritten or unmapped in its map replicas, and not swept yet. */
  readonly releasedBytes: number;
  /** Overwritten parts of chunks, in all copies, as counted in the shards that it leads. */
  readonly hiddenBytes: number;
  /** What its last sweep has freed. */
  readonly lastSweptBytes: number;
  /** It may have to hold chunks back at any recovery point. */
  readonly short: boolean;
  /** It has held chunks back in the last seconds. */
  readonly throttled: boolean;
  /** It is full, but garbage collection may be about to change that. */
  readonly reclaiming: boolean;
  /** It is full, and so is its file system. */
  readonly outOfSpace: boolean;
  /** It has started, or taken shards over, and does not know all their garbage yet. */
  readonly counting?: boolean | undefined;
}

/** Never, while initiators are quiet, or always. The bandwidth is the same. */
export const rebalanceModes = ["off", "idle", "on"] as const;
export type RebalanceMode = (typeof rebalanceModes)[number];

export interface BrickHealth {
  /** Damaged chunks that it has found since its start. */
  readonly corruptChunks: number;
  /** Shards that it leads and whose repair is not finished. */
  readonly repairPending: number;
  /** Encrypted volumes whose keys it lacks. */
  readonly keysLacking: number;
  /** Bricks that are up, but that it does not reach directly (rpc/relay.ts). Sorted. */
  readonly brokenLinks: readonly BrickNumber[];
  /** It gets too little processor time (metrics/loop-delay.ts). */
  readonly isStarved: boolean;
}

/** The progress of garbage collection (docs/garbage.md). */
export interface GcRecord {
  /** The newest epoch in which every shard has marked its chunks. */
  readonly marked: number;
  /** The cluster time when the present epoch began. */
  readonly begunMs: number;
  /** Bricks that have been up without a break since the epoch `since` began. */
  readonly steady: { readonly [number: string]: SteadyBrick };
}

/** Tells when the space of a destroyed volume, or of old recovery points, should be free. */
export interface SpaceFreedRecord {
  /** The cluster time of the destruction. */
  readonly atMs: number;
  /** Once this epoch is marked, bricks drop what nobody reads any more. */
  readonly epoch: number;
  /** The cluster time when that epoch was marked; 0: it is not. */
  readonly markedMs: number;
  /** How many deleted volumes were destroyed in this shortage. */
  readonly count?: number;
}

export interface SteadyBrick {
  readonly boot: number;
  readonly absences: number;
  readonly since: number;
}

/**
 * One view of a shard: the bricks that replicate it for a time. Members have complete replicas.
 * Candidates log new entries, but still lack older ones.
 */
export interface ShardView {
  readonly view: number;
  readonly primary: BrickNumber;
  /** If the primary restarts, it no longer leads this view. */
  readonly primaryBoot: number;
  /** Includes the primary. Sorted. */
  readonly members: readonly BrickNumber[];
  /** Sorted; disjoint from members. */
  readonly candidates: readonly BrickNumber[];
}

/** Every brick that takes part in the view. */
export function replicasOf(view: Pick<ShardView, "members" | "candidates">): BrickNumber[] {
  return [...view.members, ...view.candidates];
}

export interface ShardRecord extends ShardView {
  /** Whether the primary now sends older records to the candidates. */
  readonly transfer: boolean;
  /**
   * The views before the present one, oldest first, back to the last whole one: that had as many
   * members as wanted and no candidates. A recovery needs them. Empty while the present view is
   * whole.
   */
  readonly chain: readonly ShardView[];
  /** The cluster time since which too few members are up; 0: there are enough. */
  readonly shortSinceMs: number;
  /**
   * Bricks of the present view that may have lost entries that they acknowledged. They neither lead
   * nor count as complete until a newer view has them as candidates.
   */
  readonly damaged: readonly BrickNumber[];
  /**
   * The primary was down for a while, and other replicas may have promised a newer view meanwhile.
   * So it can lead again only in a new view.
   */
  readonly interrupted: boolean;
  /**
   * Pinned bricks of volumes that are away for so long that the chain has ended without them. They
   * keep the records that they have, and get only what has changed since; absent: none.
   */
  readonly awaited?: readonly AwaitedReplica[];
  /** The shard was lost, and began again empty in this view: older replicas are void. */
  readonly restartedIn?: number;
}

export interface AwaitedReplica {
  readonly brick: BrickNumber;
  /** If it has accepted this view or a later one, tombstones tell it of all that it has missed. */
  readonly view: number;
}

/**
 * Whether a brick that is away may return to the shard with its old records. Until then a grain
 * that is unmapped leaves a tombstone.
 */
export function isReturnAwaited({ chain, awaited = [] }: ShardRecord): boolean {
  return chain.length + awaited.length > 0;
}

/** The oldest view since which tombstones tell the brick of all that was unmapped without it. */
export function tombstonesSince(
  { view, chain, awaited = [] }: ShardRecord,
  brick: BrickNumber,
): number {
  return awaited.find((replica) => replica.brick === brick)?.view ?? chain[0]?.view ?? view;
}

export interface VolumeRecord {
  readonly name: string;
  /** The name that it had before it was last renamed; absent: it never was. */
  readonly formerName?: string;
  /** 32 hex digits, which the caller may choose. */
  readonly uuid: string;
  /** 32 hex digits; the volume's identity towards initiators (wwn.ts). */
  readonly wwn: string;
  readonly sizeBytes: number;
  /** How many bricks are to have a copy of its data. */
  readonly copies: number;
  /** As many copies do all its data have while more are being made; absent: all of them. */
  readonly copiesMade?: number;
  /** The brick that keeps a full copy of it (pins.ts); absent: none. */
  readonly pin?: BrickNumber;
  /** Whether writes may be acknowledged with fewer copies while fewer bricks are up. */
  readonly degradedWrites: boolean;
  /** The branch of its history that is written now. */
  readonly branch: number;
  /** The root branch of the family. Clones have the same one, and so use the same shards. */
  readonly family: number;
  /** Grows with each snapshot, from 1. */
  readonly generation: number;
  /**
   * Where the data lie that were never written in this branch, the nearest point first. Empty
   * unless the volume is a clone, was rolled back or was made from a backup.
   */
  readonly origins: readonly Point[];
  /** It is made from a backup that is not all here yet; absent: it lacks nothing. */
  readonly restore?: RestoreRecord;
  /** No initiator may write to it. */
  readonly readOnly: boolean;
  /** The domain of the key that encrypts its data, 1 to 65535; absent: they are not encrypted. */
  readonly keyDomain?: number;
  /** 32 hex digits that identify that key, together with `keyUuid`. */
  readonly keyCheck?: string;
  /** The volume that the key was made for. Its clones have the same key. */
  readonly keyUuid?: string;
  /** The initiators that may use it, by name. `open` and `loopback` let others in as well. */
  readonly access: { readonly [initiator: string]: AccessRecord };
  /** The operator lets any initiator use it, without credentials. */
  readonly open: boolean;
  /**
   * Portals on loopback let any initiator use it, without credentials. True for a new volume, and
   * false once an initiator was named, until the operator allows it again.
   */
  readonly loopback: boolean;
}

/** A branch as it was just before its generation became this one. It never changes. */
export interface Point {
  readonly branch: number;
  readonly generation: number;
}

/** One or several volumes as they were at one recovery point. */
export interface SnapshotRecord {
  /** 32 hex digits, chosen by the client, so that a command can be repeated. */
  readonly id: string;
  /** No two snapshots of a volume have the same name. */
  readonly name: string;
  /** A schedule took it, and may delete it. */
  readonly scheduled: boolean;
  /** The leader's wall clock once it could be read: nothing that was written later is in it. */
  readonly takenMs: number;
  /** The cluster time before which nobody can delete it; 0: it can be deleted. */
  readonly lockedUntilMs: number;
  /** The volumes by uuid. */
  readonly volumes: { readonly [uuid: string]: SnapshotVolume };
}

/** What a snapshot keeps of a volume. The rest is the same as in the volume's own record. */
export interface SnapshotVolume extends Point {
  readonly origins: readonly Point[];
  readonly sizeBytes: number;
}

/**
 * People name snapshots, schedules take them, journals keep recovery points without a name, and
 * runs read what they backup from snapshots of their own.
 */
export const snapshotKinds = ["named", "scheduled", "recoveryPoint", "backup"] as const;
export type SnapshotKind = (typeof snapshotKinds)[number];

/** A snapshot whose volumes' shards are being told of the new generation. */
export interface CutRecord extends Pick<SnapshotRecord, "id" | "name" | "volumes"> {
  readonly kind: SnapshotKind;
  /** The brick that takes it. If it restarts meanwhile, there is no snapshot. */
  readonly by: { readonly brick: BrickNumber; readonly boot: number };
  /** The cluster time when it began. */
  readonly begunMs: number;
}

export interface ScheduleRecord {
  /** The volumes, which are in one snapshot together. Some may be deleted at present. */
  readonly uuids: readonly string[];
  readonly keep: KeepRule;
  /** The leader's wall clock when it was set. */
  readonly setMs: number;
  /** As in its newest snapshot; 0: there was none yet. */
  readonly takenMs: number;
}

/** Keeps recovery points of a volume, so that people can return to almost any time. */
export interface JournalRecord {
  /** How far back it reaches, in cluster time. It gives way when space is short. */
  readonly windowMs: number;
  /** The least time between two recovery points. */
  readonly everyMs: number;
  /** Oldest first. */
  readonly lines: readonly JournalLine[];
}

/** Recovery points of one branch, of which the volume's size was the same. */
export interface JournalLine {
  readonly branch: number;
  readonly origins: readonly Point[];
  readonly sizeBytes: number;
  /** At least one, oldest first, encoded as in moments.ts. */
  readonly recoveryPoints: string;
}

/**
 * A volume as it was when it was deleted. No initiator can reach it, but its data and its key are
 * kept like those of any other volume until it is destroyed.
 */
export interface DeletedVolume extends VolumeRecord {
  /** Cluster times. After `endsMs` the leader has the volume destroyed. */
  readonly deletedMs: number;
  readonly endsMs: number;
  /** The attachment that it had; null: none. */
  readonly attachment: AttachmentRecord | null;
}

/** A key that was made for a volume that does not exist yet. */
export interface PendingKey {
  /** The future volume. */
  readonly uuid: string;
  readonly check: string;
  /** If there is no such volume at this cluster time, the key is retired. */
  readonly endsMs: number;
}

export interface AccessRecord {
  /**
   * The LUN under which this initiator sees the volume in the cluster's common target; null: it
   * does not. The volume is always LUN 0 of its own target as well.
   */
  readonly lun: number | null;
}

/** The right of one brick, under one boot number, to serve a volume. */
export interface AttachmentRecord {
  readonly brick: BrickNumber;
  readonly boot: number;
  /** Unique over all attachments of the cluster; larger is newer. */
  readonly epoch: number;
}

/** Runs of this many neighbouring grains (64 MiB) are in the same shard. */
export const grainsPerShardRun = 1024;

/** The number of the run that has the grain. */
export function runOf(grain: number): number {
  return Math.floor(grain / grainsPerShardRun);
}

/** The shard that holds a grain of a family of branches. */
export function shardOf(state: ClusterState, family: number, grain: number): number {
  return shardOfRun(state, family, runOf(grain));
}

/** Every shard that may hold grains of the family. */
export function shardsOfFamily(state: ClusterState, family: number): number[] {
  const span = Math.min(state.shardSpan, state.shards.length);
  return Array.from({ length: span }, (_, run) => shardOfRun(state, family, run));
}

/**
 * Consecutive runs go to consecutive shards of the family's span, and round again. The span of the
 * next family follows.
 */
function shardOfRun({ shards, shardSpan }: ClusterState, family: number, run: number): number {
  return ((family % shards.length) * shardSpan + (run % shardSpan)) % shards.length;
}

/** Every volume whose data are kept: those in use, and deleted ones that can still be restored. */
export function keptVolumes({
  volumes,
  deleted,
}: Pick<ClusterState, "volumes" | "deleted">): VolumeRecord[] {
  return [...Object.values(volumes), ...Object.values(deleted)];
}

/** Tables of a state are never changed in place. */
const widened = new WeakMap<ClusterState["volumes"], readonly VolumeRecord[]>();

/** Volumes that were given more copies, and do not have all of them yet. */
export function widenedVolumes({ volumes }: ClusterState): readonly VolumeRecord[] {
  let known = widened.get(volumes);
  if (known === undefined) {
    known = Object.values(volumes).filter(({ copiesMade }) => copiesMade !== undefined);
    widened.set(volumes, known);
  }
  return known;
}

/** How many replicas each shard should have: as many as any volume has copies, at least two. */
export function replicasWanted(state: ClusterState): number {
  let wanted = 2;
  for (const volume of keptVolumes(state)) wanted = Math.max(wanted, volume.copies);
  return wanted;
}

/** Safe for any name: every object has a property named "constructor". */
export function volumeNamed(state: ClusterState, name: string): VolumeRecord | undefined {
  return Object.hasOwn(state.volumes, name) ? state.volumes[name] : undefined;
}

/** States are never changed in place, so the index of a table of volumes stays valid. */
const indexes = new WeakMap<ClusterState["volumes"], ReadonlyMap<string, VolumeRecord>>();

export function volumeByUuid({ volumes }: ClusterState, uuid: string): VolumeRecord | undefined {
  let index = indexes.get(volumes);
  if (index === undefined) {
    index = new Map(Object.values(volumes).map((volume) => [volume.uuid, volume]));
    indexes.set(volumes, index);
  }
  return index.get(uuid);
}

/** The volume that an operator means: the one of that name, else the one with that uuid. */
export function volumeCalled(state: ClusterState, given: string): VolumeRecord | undefined {
  return volumeNamed(state, given) ?? volumeByUuid(state, given);
}

/** The volume in use, or the deleted one that can still be restored. */
export function keptVolume(state: ClusterState, uuid: string): VolumeRecord | undefined {
  return volumeByUuid(state, uuid) ?? state.deleted[uuid];
}

export function snapshotById({ snapshots }: ClusterState, id: string): SnapshotRecord | undefined {
  return snapshots.find((snapshot) => snapshot.id === id);
}

export function brickOf(state: ClusterState, number: BrickNumber): BrickRecord | undefined {
  return state.bricks[String(number)];
}

/** Whether the brick was removed. Old records are gone, but numbers are never used twice. */
export function isRemoved(state: ClusterState, number: BrickNumber): boolean {
  const brick = brickOf(state, number);
  return brick === undefined ? number < state.brickNumberNext : brick.status === "removed";
}

/** Whether the brick that holds an attachment, or takes a snapshot, is still up in that boot. */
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
