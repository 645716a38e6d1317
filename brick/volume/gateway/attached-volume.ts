import { assert } from "../../assert.ts";
import type { ChunkCache } from "../../chunk/chunk-cache.ts";
import {
  type ClusterState,
  isReachable,
  shardOf,
  type VolumeRecord,
} from "../../cluster/cluster-state.ts";
import { isShardLost } from "../../cluster/losses.ts";
import { isClosedToHosts } from "../../cluster/records/mirrors.ts";
import type { VolumeCipher } from "../../crypt/volume-cipher.ts";
import type { UnitRecord } from "../../logical-unit/unit-record.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { ChunkReader } from "../chunks/chunk-reader.ts";
import type { ChunkWriter } from "../chunks/chunk-writer.ts";
import { healingLookUp, type MissingCopy } from "../chunks/missing-copies.ts";
import type { SliceReader } from "../chunks/slice-reader.ts";
import type { ProjectThrottles } from "../limits/project-throttles.ts";
import { Throttle } from "../limits/throttle.ts";
import type { VolumeOptions } from "../options.ts";
import type { WriteRounds } from "../rounds/write-rounds.ts";
import type { VolumeStats } from "../stats.ts";
import type { VolumeDone, VolumeFault, VolumeTask } from "../volume.ts";
import { AnswerHold } from "./answer-hold.ts";
import { CommandsInFlight, type InFlightDeps } from "./commands-in-flight.ts";
import { MapCache } from "./map-cache.ts";
import type { MirrorGate } from "./mirror-gate.ts";
import { type EndReason, type Operation, unavailable } from "./operation.ts";
import { RangeLock } from "./range-lock.ts";
import type { ReadAheadBudget } from "./read-ahead-budget.ts";
import type { Restoring } from "./restoring.ts";
import { Lookup, ShardLink, type ShardLinkDeps } from "./shard-link.ts";
import { type Access, isEnded, refusalUnder } from "./unit-check.ts";

/** What the gateways of one brick share. */
export interface GatewayDeps extends InFlightDeps {
  readonly chunks: ChunkCache;
  readonly readAheadBudget: ReadAheadBudget;
  readonly reader: ChunkReader;
  readonly slices: SliceReader;
  readonly writer: ChunkWriter;
  readonly projectThrottles: ProjectThrottles;
  readonly rounds: WriteRounds;
  /** Whether this brick's lease is valid, so that it may still answer commands for its volumes. */
  leaseValid(nowMs: number): boolean;
  /** The cipher for the volume's data, or null if it is not encrypted. */
  cipherOf(volume: VolumeRecord): VolumeCipher | null;
  /** Called when a shard rejects this attachment epoch because a newer attachment exists. */
  fenced(epoch: number): void;
  /** Starts restoring the backup that the volume's record names. */
  restore(attached: AttachedVolume): Restoring;
  mirrorGateOf(uuid: string): MirrorGate | null;
  /** Another volume, if this brick serves it. */
  attachedHere(uuid: string): AttachedVolume | undefined;
  /** Reads a range of another volume, to force its restore from a backup if one is running. */
  readElsewhere(uuid: string, offsetBytes: number, lengthBytes: number): Promise<VolumeDone>;
}

/**
 * The state that all commands of an attached volume share: its record, range locks and caches, its
 * links to the shards, and the commands in flight. `Reads` and `Writes` execute the commands.
 */
export class AttachedVolume implements ShardLinkDeps {
  readonly epoch: number;
  readonly branch: number;
  readonly platform: Platform;
  readonly calls: Calls;
  readonly options: VolumeOptions;
  readonly stats: VolumeStats;
  readonly ranges = new RangeLock();
  readonly commands: CommandsInFlight;
  readonly hold: AnswerHold;
  readonly rounds: WriteRounds;
  readonly throttle: Throttle;
  readonly map: MapCache;
  readonly chunks: ChunkCache;
  readonly readAheadBudget: ReadAheadBudget;
  readonly reader: ChunkReader;
  readonly slices: SliceReader;
  readonly writer: ChunkWriter;
  /** The volume as the cluster state has it; the last known record once it is deleted. */
  record: VolumeRecord;
  /** Null if the volume is not encrypted. */
  cipher: VolumeCipher | null;
  /** The running restore from a backup, or null if all data is in the cluster. */
  restoring: Restoring | null;
  /** The SCSI state shared by all portals. Null until an initiator first changes it. */
  unit: UnitRecord | null;
  /** Null if the volume is in no mirror. */
  mirror: MirrorGate | null;
  readonly #deps: GatewayDeps;
  readonly #links = new Map<number, ShardLink>();
  #ended: EndReason | null = null;
  #originSequence = 0;

  constructor(deps: GatewayDeps, record: VolumeRecord, epoch: number) {
    assert(!record.isNew, "an attachment fixes the volume's shards");
    const { platform, calls, options, stats } = deps.context;
    this.#deps = deps;
    this.epoch = epoch;
    this.branch = record.branch;
    this.platform = platform;
    this.calls = calls;
    this.options = options;
    this.stats = stats;
    this.hold = new AnswerHold(platform.clock);
    this.rounds = deps.rounds;
    this.commands = new CommandsInFlight(this, deps);
    this.throttle = new Throttle(platform.clock, stats, this.commands);
    this.map = new MapCache({
      grainsMax: options.mapCacheGrainsMax,
      cellsMax: options.mapCacheCellsMax,
    });
    this.chunks = deps.chunks;
    this.readAheadBudget = deps.readAheadBudget;
    this.reader = deps.reader;
    this.slices = deps.slices;
    this.writer = deps.writer;
    this.record = record;
    this.cipher = deps.cipherOf(record);
    this.unit = this.#unitNow();
    this.mirror = deps.mirrorGateOf(record.uuid);
    this.#followLimits();
    this.restoring = record.restore === undefined ? null : deps.restore(this);
  }

  state(): ClusterState {
    return this.#deps.context.state();
  }

  nowMs(): number {
    return this.platform.clock.nowMs();
  }

  cipherOf(volume: VolumeRecord): VolumeCipher | null {
    return this.#deps.cipherOf(volume);
  }

  onState(record: VolumeRecord): void {
    // Only a sanitize changes the key, while nobody reads or writes.
    if (record.keyDomain !== this.record.keyDomain) this.cipher = this.cipherOf(record);
    this.record = record;
    this.mirror = this.#deps.mirrorGateOf(record.uuid);
    const unit = this.#unitNow();
    if (unit !== this.unit) {
      this.unit = unit;
      if (unit !== null) this.#endTasks(unit);
    }
    for (const link of this.#links.values()) link.onState();
    if (record.restore === undefined) this.#endRestoring();
    else this.restoring?.onState(record);
    this.#followLimits();
  }

  #followLimits(): void {
    const { record } = this;
    this.throttle.setLimits(record.limits, this.#deps.projectThrottles.groupOf(record));
  }

  #endRestoring(): void {
    const { restoring } = this;
    this.restoring = null;
    restoring?.end();
  }

  readElsewhere(uuid: string, offsetBytes: number, lengthBytes: number): Promise<VolumeDone> {
    return this.#deps.readElsewhere(uuid, offsetBytes, lengthBytes);
  }

  /** The range lock of a volume, if it is in the same mirror as this one. */
  lockInSameMirror(uuid: string): RangeLock | undefined {
    const other = this.mirror === null ? undefined : this.#deps.attachedHere(uuid);
    return other?.mirror === this.mirror ? other.ranges : undefined;
  }

  #unitNow(): UnitRecord | null {
    return this.state().units[this.record.uuid] ?? null;
  }

  #endTasks(unit: UnitRecord): void {
    const isAborted = ({ nexus, noticeNext }: VolumeTask) => isEnded(unit, nexus!, noticeNext);
    this.throttle.fail({ code: "cancelled" }, isAborted);
    this.commands.fail({ code: "cancelled" }, ({ task }) => task?.nexus != null && isAborted(task));
  }

  // Ending the attachment.

  isEnded(): boolean {
    return this.#ended !== null;
  }

  endFault(): VolumeFault {
    if (this.#ended === "deleted") return { code: "deleted" };
    return unavailable("the volume is moving to another gateway, or a shard is away");
  }

  /** From now on nothing is sent to the shards, and no command begins. */
  endLinks(reason: EndReason): void {
    this.#ended = reason;
    for (const link of this.#links.values()) link.end();
    this.#links.clear();
  }

  /** Answers every command in flight, and forgets what is cached. */
  endOperations(): void {
    this.hold.letGo();
    this.throttle.fail(this.endFault(), () => true);
    this.commands.fail(this.endFault(), () => true);
    this.#endRestoring();
    this.commands.end();
    this.map.clear();
  }

  /** Called when a shard rejects this attachment's epoch because a newer attachment exists. */
  fenced(): void {
    this.#deps.fenced(this.epoch);
  }

  // Access to map shards and chunks.

  linkOf(grain: number): ShardLink {
    return this.linkTo(shardOf(this.record, grain));
  }

  /** Whether the grain's map shard is permanently lost, so that a look-up would never return. */
  isMapLostAt(grain: number): boolean {
    const state = this.state();
    return isShardLost(state, state.shards[shardOf(this.record, grain)]!);
  }

  /** Reports that a read has failed because no brick has this chunk. */
  noteLost(key: Buffer): void {
    this.#deps.context.hooks.chunkLost?.(key);
  }

  /** Has holders heal the copies that a read of this grain has missed, if they are still listed. */
  healMissing(grain: number, missing: readonly MissingCopy[]): void {
    const { wanted, done } = healingLookUp(this.calls, this.platform.clock, missing);
    this.linkOf(grain).lookup(new Lookup(grain, 1, wanted, done));
  }

  linkTo(shard: number): ShardLink {
    let link = this.#links.get(shard);
    if (link === undefined) {
      link = new ShardLink(this, shard);
      if (this.#ended === null) this.#links.set(shard, link);
      else link.end();
    }
    return link;
  }

  /** Sends the chunk requests that reads have queued. */
  flushReads(): void {
    this.slices.flush();
    this.reader.flush();
  }

  /** Returns the next sequence number for a chunk that this attachment stores. */
  nextOriginSequence(): number {
    this.#originSequence += 1;
    return this.#originSequence;
  }

  // Whether a command may take effect.

  leaseValid(): boolean {
    return this.#ended === null && this.#deps.leaseValid(this.nowMs());
  }

  /**
   * Returns the reason to refuse the command, or null. This is the only check of reservations, task
   * aborts and portal outages, for local and forwarded commands alike. Call it right before the
   * command takes effect.
   */
  refusalNow(command: Pick<Operation, "task" | "portal">, access: Access): VolumeFault | null {
    const { task, portal } = command;
    if (portal !== null) {
      const brick = this.state().bricks[portal.brick];
      // A drained and removed portal was never counted as down, so check its reachability too.
      const isGone = !isReachable(brick) || brick!.absences > portal.absences;
      // The initiator may since have failed over to another portal and written there.
      if (isGone || brick!.boot > portal.boot) {
        return unavailable("its portal was away since it began");
      }
      if (this.mirror !== null && isClosedToHosts(this.state(), this.record.uuid)) {
        return { code: "not_primary" };
      }
    }
    return this.unit === null ? null : refusalUnder(this.unit, task, access);
  }
}
