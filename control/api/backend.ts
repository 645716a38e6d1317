import type { RebalanceMode } from "../../brick/cluster/cluster-state.ts";
import type { ChapRecord } from "../../brick/cluster/initiator-records.ts";
import type {
  AdminReply,
  BrickDetail,
  BrickSummary,
  ClusterStatus,
  DeletedVolumeSummary,
  EventSummary,
  InitiatorSummary,
  JoinDetails,
  JoinGrant,
  VolumeSummary,
} from "./api.ts";
import type { BackupBackend } from "./backup-api.ts";
import type { SnapshotBackend } from "./snapshot-api.ts";

/** The brick behind the api port. Every method may be called on any brick of the cluster. */
export interface AdminBackend {
  readonly snapshots: SnapshotBackend;
  readonly backups: BackupBackend;
  /** Fails if this brick hears of no leader, and so can change nothing. */
  ready(): Promise<AdminReply<null>>;
  status(): Promise<AdminReply<ClusterStatus>>;
  /** Events with a larger sequence, oldest first. */
  events(since: number): Promise<AdminReply<{ events: EventSummary[] }>>;
  brickShow(number: number): Promise<AdminReply<BrickDetail>>;
  /** `cancel`: the brick keeps what it still has, and takes new data again. */
  brickDrain(number: number, cancel: boolean): Promise<AdminReply<BrickSummary>>;
  /** Makes a spare take data from now on. */
  brickUse(number: number): Promise<AdminReply<BrickSummary>>;
  rebalance(mode: RebalanceMode): Promise<AdminReply<null>>;
  /**
   * Lets the running bricks go on after most voters were lost for good. `lost`: all other bricks.
   * Without `acceptLoss` it is refused, and the message says what it would risk.
   */
  forceQuorum(lost: readonly number[], acceptLoss: boolean): Promise<AdminReply<null>>;
  /** `lost`: without draining it first. `acceptLoss`: even if it has the last copy of something. */
  brickRemove(
    number: number,
    lost: boolean,
    acceptLoss: boolean,
  ): Promise<AdminReply<BrickSummary>>;
  volumeCreate(
    name: string,
    sizeBytes: number,
    copies: number,
    encrypt: boolean,
    /** 32 hex digits for its identity; absent: random ones. */
    uuid?: string,
  ): Promise<AdminReply<VolumeSummary>>;
  volumeShow(name: string): Promise<AdminReply<VolumeSummary>>;
  /**
   * `shrink`: the size may be a smaller one, and what lies beyond it is given up. `force`: even
   * while initiators use the volume.
   */
  volumeResize(
    name: string,
    sizeBytes: number,
    shrink: boolean,
    force: boolean,
  ): Promise<AdminReply<VolumeSummary>>;
  /**
   * Its target gets the new name, too; its WWN stays. `force`: even while initiators use it. A call
   * that is repeated answers as the first one did.
   */
  volumeRename(name: string, to: string, force: boolean): Promise<AdminReply<VolumeSummary>>;
  /** Changes how many bricks keep a copy of its data. It takes effect in the background. */
  volumeProtect(name: string, copies: number): Promise<AdminReply<VolumeSummary>>;
  /** That brick keeps a full copy of the volume from now on; null: none does. */
  volumePin(name: string, brick: number | null): Promise<AdminReply<VolumeSummary>>;
  /**
   * `force`: even while initiators use it. `now`: it cannot be restored; this also takes the name
   * or uuid of a volume that is deleted already. `deleted` is null when the volume is gone.
   */
  volumeDelete(
    name: string,
    force: boolean,
    now: boolean,
  ): Promise<AdminReply<{ deleted: DeletedVolumeSummary | null }>>;
  /** `name`: the deleted volume's name or uuid; `as`: its new name, "" for the one that it had. */
  volumeUndelete(name: string, as: string): Promise<AdminReply<VolumeSummary>>;
  initiatorList(): Promise<AdminReply<{ initiators: InitiatorSummary[] }>>;
  initiatorShow(name: string): Promise<AdminReply<InitiatorSummary>>;
  /** The secrets come sealed (secret-seal.ts). `replace`: the initiator may exist already. */
  initiatorSet(
    name: string,
    chap: ChapRecord | null,
    replace: boolean,
  ): Promise<AdminReply<InitiatorSummary>>;
  initiatorRemove(name: string): Promise<AdminReply<null>>;
  /** `lun`: -1 for none of the common target. */
  volumeAllow(name: string, initiator: string, lun: number): Promise<AdminReply<VolumeSummary>>;
  volumeDeny(name: string, initiator: string): Promise<AdminReply<VolumeSummary>>;
  volumeOpen(name: string, open: boolean): Promise<AdminReply<VolumeSummary>>;
  /** Lets every initiator in at loopback portals, as when the volume was new. */
  volumeLoopback(name: string): Promise<AdminReply<VolumeSummary>>;
  discoveryChap(chap: ChapRecord | null): Promise<AdminReply<null>>;
  /** Commits a token by its id; `hash` is 64 hex digits (SHA-256 of the token's secret part). */
  tokenAdd(id: string, hash: string, validMs: number): Promise<AdminReply<null>>;
  /** The hash of that token, if it is still valid. Sees a token that was made just before. */
  tokenHash(id: string): Promise<AdminReply<string>>;
  /**
   * Commits the new brick and uses up the token in one step. The caller adds the cluster secret.
   */
  join(tokenId: string, details: JoinDetails): Promise<AdminReply<Omit<JoinGrant, "secret">>>;
}
