import type { RebalanceMode } from "../../brick/cluster/cluster-state.ts";
import type { ChapAlgorithm } from "../../brick/cluster/initiator-records.ts";
import type { Progress } from "../../brick/metrics/progress.ts";
import type { Severity } from "../state/events.ts";
import { volumeName, wrongCopies, wrongText, wrongVolumeSize } from "../state/values.ts";

/** The administration interface as plain values, which the command line gets as they are. */

export type AdminFaultCode =
  /** The request itself is wrong: it is of no use to repeat it. */
  | "invalid"
  /** No leader, or a brick that is needed is away: try again. */
  | "unavailable"
  | "not_found"
  | "exists"
  /** The present state forbids it. */
  | "conflict"
  | "no_space"
  /** The secret or the token is wrong, used up or expired. */
  | "refused"
  | "failed";

export interface AdminFault {
  code: AdminFaultCode;
  /** For people: what was asked, why not, what would help. */
  message: string;
  /** This brick cannot take calls now, and has done nothing. Another brick may do better. */
  askAnother?: true;
}

export type AdminReply<T> = { ok: true; value: T } | { ok: false; fault: AdminFault };

export interface BrickSummary {
  number: number;
  uuid: string;
  status: string;
  reachable: boolean;
  voter: boolean;
  leader: boolean;
  peerAddress: string;
  portalAddress: string;
  apiAddress: string;
  /** "": not known yet. */
  machine: string;
  domain: string;
  capacityBytes: number;
  usedBytes: number;
  full: boolean;
  boot: number;
  /** It takes no data until another brick is lost. */
  spare: boolean;
  /** It is being filled until it has its share of the data. */
  growing: boolean;
  /** Memory that its process may use (0: no limit) and uses; both 0 when it does not answer. */
  memoryBytes: number;
  residentBytes: number;
  /** Its build, and the newest feature level that it knows; "" and 0 when it does not answer. */
  build: string;
  levelNewest: number;
}

export interface BrickDetail {
  brick: BrickSummary;
  shardsLed: number;
  shardsMember: number;
  shardsCandidate: number;
  chunkCount: number;
  chunkBytes: number;
  dedupHits: number;
  dedupBytes: number;
}

export interface VolumeSummary {
  name: string;
  /** Its name before it was last renamed; absent: it never was. */
  formerName?: string;
  uuid: string;
  /** iqn of its iSCSI target. */
  target: string;
  /** Worldwide name of its logical unit: 0x, then 32 hex digits. */
  wwn: string;
  sizeBytes: number;
  /** How many bricks are to have a copy of its data. */
  copies: number;
  /** As many copies do all its data have; fewer than `copies` while more are being made. */
  copiesMade: number;
  /** The brick that keeps a full copy of it; null: none does. */
  pin: PinSummary | null;
  /** Mapped bytes, before copies and deduplication. */
  usedBytes: number;
  /** false: they are still being counted, as after a start of the cluster, or cannot be now. */
  usedKnown: boolean;
  /** What can still be written, by the volume's size and by the bricks' free space. */
  freeBytes: number;
  /** 0 when no gateway serves it now. */
  attachedBrick: number;
  /** Every initiator may use it, without proof. */
  open: boolean;
  encrypted: boolean;
  /** Initiators that may use it. */
  access: AccessSummary[];
  /** No initiator was ever named for it, so portals on loopback let all of them in. */
  loopback: boolean;
}

/** The full copy of a volume, with its snapshots, on one brick. */
export interface PinSummary {
  brick: number;
  /** With the disk of that brick alone, everything would be there. */
  complete: boolean;
  progress: Progress;
  /** Why it does not become complete now, and what would help; "": nothing is in the way. */
  waitsFor: string;
}

/** A volume that was deleted and can still be restored. */
export interface DeletedVolumeSummary {
  name: string;
  uuid: string;
  sizeBytes: number;
  copies: number;
  /** Mapped bytes, before copies and deduplication. */
  usedBytes: number;
  /**
   * Wall clock, milliseconds since 1970: when it was deleted, and until when it can be restored.
   */
  deletedMs: number;
  untilMs: number;
}

export interface AccessSummary {
  initiator: string;
  /** Its LUN in the cluster's common target; -1: none. */
  lun: number;
}

/** An initiator, without its secrets. */
export interface InitiatorSummary {
  name: string;
  /** CHAP_N; empty: known by its name alone. */
  user: string;
  /** The weakest algorithm that is accepted; empty without CHAP. */
  weakest: ChapAlgorithm | "";
  /** CHAP_N by which the target proves itself in return; empty: it does not. */
  mutualUser: string;
  volumes: { name: string; lun: number }[];
}

export interface ShardsSummary {
  total: number;
  whole: number;
  short: number;
  unavailable: number;
}

export interface ClusterStatus {
  clusterId: string;
  version: number;
  /** 0 when none is known. */
  leader: number;
  /** iqn of the target in which initiators see several volumes as LUNs. */
  commonTarget: string;
  /** CHAP_N that every discovery session must prove; empty: its own initiator's. */
  discoveryUser: string;
  bricks: BrickSummary[];
  volumes: VolumeSummary[];
  /** Deleted volumes that can still be restored, newest first. */
  deleted: DeletedVolumeSummary[];
  shards: ShardsSummary;
  capacityBytes: number;
  usedBytes: number;
  freeBytes: number;
  /** What hosts can still write, in as many copies as most volumes have. */
  writableBytes: number;
  /** capacity = used + free + reserve + what is unused on bricks that do not answer. */
  reserveBytes: number;
  chunkCount: number;
  /** All chunks, garbage included, and their headers. */
  chunkBytes: number;
  overheadBytes: number;
  /** Garbage, which counts as free; and its part in chunks that are partly overwritten. */
  reclaimableBytes: number;
  hiddenBytes: number;
  /** Mapped by all volumes, before copies and deduplication. */
  writtenBytes: number;
  /** Garbage collection: the present epoch, and the last one that every shard has marked. */
  gcEpoch: number;
  gcMarked: number;
  /** The feature level that every brick knows, and the cluster uses. */
  level: number;
  /** When data is moved to bricks that grow. */
  rebalance: RebalanceMode;
  dedupHits: number;
  dedupBytes: number;
  /** Every byte is known to have a good copy on a running brick. */
  dataIsSafe: boolean;
  /** What is wrong, the worst first. */
  problems: ProblemSummary[];
  /** Long jobs that go on now, or wait. */
  jobs: JobSummary[];
}

/** Something that is wrong, for people and programs. One cause is one problem. */
export interface ProblemSummary {
  /** For programs. */
  code: string;
  severity: Severity;
  subject: string;
  what: string;
  /** Wall clock, milliseconds since 1970; 0: not known. */
  sinceMs: number;
  /** What END does about it, and what the operator should do. */
  doing: string;
  advice: string;
  /** What else is wrong because of it. */
  effects: ProblemEffect[];
}

/** A further problem that follows from another one, and ends with it. */
export interface ProblemEffect {
  code: string;
  what: string;
}

/**
 * `repair`: missing copies are made; `drain`: a brick is emptied; `fill`: a new brick gets data;
 * `erase`: an initiator has a volume sanitized; `protect`: a volume gets more copies; `pin`: the
 * pinned brick of a volume gets what it lacks; `backup`: volumes are backed up to a repository;
 * `restore`: a new volume gets a backup's data.
 */
export type JobKind =
  | "repair"
  | "drain"
  | "fill"
  | "erase"
  | "protect"
  | "pin"
  | "backup"
  | "restore";

/** A long job. All of them are reported in this shape. */
export interface JobSummary {
  kind: JobKind;
  /** The brick that it is about; 0: none. */
  brick: number;
  /** The volume that it is about, if it is one. */
  volume?: string;
  /** "moving the data of brick 2 to other bricks". */
  what: string;
  progress: Progress;
  /** Why it stands still, and what would help; "": it goes on. */
  waitsFor: string;
}

export interface EventSummary {
  /** Larger is newer. An event that absorbs a similar one gets a new number. */
  sequence: number;
  /**
   * The leader's wall clock, milliseconds since 1970 (0: not known), and the cluster's own time.
   */
  wallMs: number;
  clusterMs: number;
  severity: Severity;
  kind: string;
  subject: string;
  text: string;
  /** The number of similar events that it stands for. */
  count: number;
  /** It is about END's inner workings alone. */
  internal: boolean;
  /** Who did it, and from where; "": END itself, or a host. */
  by: string;
}

/** A new brick's addresses and capacity. */
export interface JoinDetails {
  uuid: string;
  peerAddress: string;
  portalAddress: string;
  apiAddress: string;
  domain: string;
  capacityBytes: number;
  spare: boolean;
}

/** What makes a brick a member. */
export interface JoinGrant {
  clusterId: string;
  number: number;
  secret: Buffer;
  peers: { number: number; peerAddress: string; apiAddress: string }[];
}

/** Default validity of a join token. */
export const tokenValidMsDefault = 3_600_000;

/** Checks a volume's values before the cluster is asked; null when they are right. */
export function checkVolume(
  name: string,
  sizeBytes: number,
  copies: number | null,
): AdminFault | null {
  const wrong =
    wrongText(name, volumeName) ??
    wrongVolumeSize(sizeBytes) ??
    (copies === null ? null : wrongCopies(copies));
  return wrong === null ? null : invalid(wrong);
}

export function invalid(message: string): AdminFault {
  return { code: "invalid", message };
}
