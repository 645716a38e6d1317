import { ChunkCache } from "../../chunk/chunk-cache.ts";
import {
  brickOf,
  type ClusterState,
  isReachable,
  keptVolume,
  type VolumeRecord,
  volumeByUuid,
  volumeNamed,
} from "../../cluster/cluster-state.ts";
import { portalAddressOf } from "../../cluster/portal-address.ts";
import { isClosedToHosts } from "../../cluster/records/mirrors.ts";
import { type CipherSource, noKeys } from "../../crypt/volume-cipher.ts";
import type { UnitChange } from "../../logical-unit/unit-changes.ts";
import { decodeMapForget, mapForgetMessage } from "../../map/messages/forget-messages.ts";
import { StageTimes } from "../../metrics/stage-times.ts";
import { ChangeWaits } from "../../platform/change-waits.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Workers } from "../../platform/workers.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import { type AttachCommand, Attachments, attachAgainMs } from "../attach/attachments.ts";
import { Sanitizer } from "../attach/sanitizer.ts";
import { type SnapshotCommand, SnapshotTaker } from "../attach/snapshot-taker.ts";
import { MappedBytes, spaceOf } from "../attach/space.ts";
import { type Submitted, UnitCoordinator } from "../attach/unit-coordinator.ts";
import { BrickLatency } from "../chunks/brick-latency.ts";
import type { ChunkContext } from "../chunks/chunk-context.ts";
import { ChunkReader } from "../chunks/chunk-reader.ts";
import { ChunkWriter } from "../chunks/chunk-writer.ts";
import { type OwnChunks, SliceReader } from "../chunks/slice-reader.ts";
import { ForwardClient } from "../forward/forward-client.ts";
import { ForwardService } from "../forward/forward-service.ts";
import type { GatewayDeps } from "../gateway/attached-volume.ts";
import { Gateway } from "../gateway/gateway.ts";
import type { MirrorGate } from "../gateway/mirror-gate.ts";
import type { PortalStamp } from "../gateway/operation.ts";
import { ReadAheadBudget } from "../gateway/read-ahead-budget.ts";
import { ProjectThrottles } from "../limits/project-throttles.ts";
import { type VolumeOptions, volumeOptionsDefault } from "../options.ts";
import {
  type BackupSource,
  type RestoreCommand,
  VolumeRestore,
} from "../restore/volume-restore.ts";
import { WriteRounds } from "../rounds/write-rounds.ts";
import { SlowCommands } from "../slow-commands.ts";
import {
  type SnapshotChoice,
  SnapshotReader,
  type SnapshotReaderDeps,
} from "../snapshot/snapshot-reader.ts";
import { noHooks, stalledAfterMs, type VolumeHooks, VolumeStats } from "../stats.ts";
import type { Volume, VolumeDirectory, VolumeDone, VolumeInfo, VolumeSpace } from "../volume.ts";
import { awaitedBricksText, waitTexts } from "../wait-texts.ts";
import { VolumeHandle, type VolumeHandleDeps } from "./volume-handle.ts";

/** The commands that volumes send to the control plane. */
export type VolumeControlCommand =
  | AttachCommand
  | SnapshotCommand
  | RestoreCommand
  | {
      readonly type: "changeUnit";
      readonly uuid: string;
      readonly change: UnitChange;
      readonly noticeNext?: number | undefined;
    };

export interface VolumesDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly share: TimeShare;
  boot(): number;
  state(): ClusterState;
  submit(command: VolumeControlCommand): Promise<Submitted>;
  /** Brings `state` up to date. Resolves false if the control plane is unreachable. */
  refresh(): Promise<boolean>;
  /** Whether this brick's lease from the control plane is valid right now. */
  leaseValid(): boolean;
  /** The chunks that this brick stores itself. */
  readonly own: OwnChunks;
  /** Mapped bytes by branch in the shards that a brick leads. Null if it does not answer. */
  mappedBytes(brick: BrickNumber): Promise<ReadonlyMap<number, number> | null>;
  /** If absent, this brick has no keys and serves only unencrypted volumes. */
  readonly keys?: CipherSource;
  /** If absent, this brick cannot read backups and serves only data that is already restored. */
  readonly backups?: BackupSource;
  /** The gate of the volume's mirror, or null if it is in none. Asked only at the serving brick. */
  mirrorGateOf?(uuid: string): MirrorGate | null;
  /** See `GatewayDeps.lateReplicas`. */
  lateReplicas?(shard: number): readonly BrickNumber[];
  /** See `RoundsDeps.slowFlushMs`. */
  slowFlushMs?(): number;
  /** See `WriteRounds.noteForeignWrite`. */
  onForeignWrite?(action: () => void): void;
  readonly options?: Partial<VolumeOptions>;
  readonly hooks?: VolumeHooks;
  readonly stages?: StageTimes;
}

/** A forwarded command times out this long after its gateway's own deadline. */
const forwardSlackMs = 2000;

const noBackups: BackupSource = {
  open: () => Promise.reject(new Error("this brick cannot read backups")),
};
/** The interval for retrying the attachment of a volume that must be served without a host. */
const serveAgainMs = 1000;

/**
 * Lets every brick's portal offer every volume, so that hosts may log in anywhere. A volume is
 * served locally if this brick holds its attachment, and otherwise its commands are forwarded.
 */
export class Volumes implements VolumeDirectory, VolumeHandleDeps {
  readonly stats: VolumeStats;
  readonly forward: ForwardClient;
  readonly attachments: Attachments;
  readonly units: UnitCoordinator;
  readonly snapshots: SnapshotTaker;
  readonly #deps: VolumesDeps;
  readonly #options: VolumeOptions;
  readonly #readAheadBudget: ReadAheadBudget;
  readonly #projectThrottles: ProjectThrottles;
  readonly #slow: SlowCommands;
  readonly #forwarded: ForwardService;
  readonly #sanitizer: Sanitizer;
  readonly #mapped: MappedBytes;
  readonly #past: Omit<SnapshotReaderDeps, "share">;
  readonly #handles = new Map<string, VolumeHandle>();
  #portal: PortalStamp;
  readonly #changes: ChangeWaits;
  #isServingLater = false;
  #closed = false;

  constructor(deps: VolumesDeps) {
    const { platform, calls, self, keys = noKeys } = deps;
    const state = () => deps.state();
    this.#deps = deps;
    this.#slow = new SlowCommands(platform);
    this.#changes = new ChangeWaits(platform.clock);
    this.stats = new VolumeStats(deps.stages ?? new StageTimes(platform.clock));
    this.#portal = portalOf(deps);
    this.#options = { ...volumeOptionsDefault, ...deps.options };
    this.#readAheadBudget = new ReadAheadBudget(this.#options.readAheadBytes);
    this.#projectThrottles = new ProjectThrottles(platform.clock, self);
    const gatewayDeps = this.#gatewayDeps();
    this.#past = { ...gatewayDeps, keys, refresh: () => deps.refresh() };
    this.attachments = new Attachments({
      platform,
      calls,
      self,
      state,
      boot: () => deps.boot(),
      submit: (command) => deps.submit(command),
      leaseValid: () => deps.leaseValid(),
      isReady: (volume) => keys.isReady(volume),
      hasKey: (volume) => keys.hasKey(volume),
      makeGateway: (volume, epoch) => new Gateway(gatewayDeps, volume, epoch),
      wake: () => this.#changes.changed(),
    });
    this.forward = new ForwardClient({
      platform,
      calls,
      timeoutMs: this.#options.operationDeadlineMs + forwardSlackMs,
      waiting: (uuid, sinceMs) => this.noteWaitForGateway(uuid, sinceMs),
      stands: (uuid, epoch) => this.attachments.stands(uuid, epoch),
      isUp: (at) => this.attachments.answers(at),
    });
    this.#forwarded = new ForwardService(platform, calls, (uuid, epoch) =>
      this.attachments.serving(uuid, epoch),
    );
    const submitChange = (uuid: string, change: UnitChange, noticeNext?: number) =>
      deps.submit({ type: "changeUnit", uuid, change, noticeNext });
    this.units = new UnitCoordinator({
      platform,
      calls,
      state,
      submit: submitChange,
      slow: this.#slow,
      gateway: (uuid) => this.attachments.existing(uuid),
      changed: (deadlineMs) => this.changed(deadlineMs),
    });
    const { attachments } = this;
    calls.serve(mapForgetMessage, (_from, body) => {
      const forget = decodeMapForget(body);
      if (forget !== null) attachments.ofBranch(forget.branch)?.attached.map.forget(forget.grain);
    });
    this.snapshots = new SnapshotTaker({
      platform,
      calls,
      self,
      attachments,
      boot: () => deps.boot(),
      state,
      submit: (command) => deps.submit(command),
      changed: (deadlineMs) => this.changed(deadlineMs),
    });
    this.#sanitizer = new Sanitizer({ platform, attachments, state, keys, submit: submitChange });
    this.#mapped = new MappedBytes({ ...deps, ask: (brick) => deps.mappedBytes(brick) });
  }

  // The `VolumeDirectory` interface.

  list(): VolumeInfo[] {
    return Object.values(this.#deps.state().volumes).sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  open(name: string): Volume | undefined {
    const volume = volumeNamed(this.#deps.state(), name);
    if (volume === undefined || this.#closed) return undefined;
    let handle = this.#handles.get(volume.uuid);
    if (handle === undefined) {
      handle = new VolumeHandle(this, volume);
      this.#handles.set(volume.uuid, handle);
    }
    // The volume is about to be used, so its attachment is asked for now.
    this.attachments.locateOrAttach(volume.uuid);
    return handle;
  }

  /** Opens a snapshot of a volume for reading. Returns null if there is no such snapshot. */
  openSnapshot(choice: SnapshotChoice): SnapshotReader | null {
    return SnapshotReader.open({ ...this.#past, share: this.#deps.share }, choice);
  }

  portals(): { address: string; tag: number }[] {
    const { bricks } = this.#deps.state();
    const here = bricks[this.#deps.self];
    return Object.values(bricks)
      .filter((brick) => isReachable(brick) && !brick.witness)
      .map((brick) => ({ address: portalAddressOf(brick, here), tag: brick.number }));
  }

  onState(state: ClusterState): void {
    this.#portal = portalOf(this.#deps);
    this.#projectThrottles.onState(state);
    this.attachments.onState(state);
    // Notify the watchers of SCSI state first, before any command is checked against the new state.
    this.units.onState(state);
    for (const [uuid, handle] of this.#handles) {
      const volume = volumeByUuid(state, uuid);
      if (volume !== undefined) handle.record = volume;
      else {
        this.#handles.delete(uuid);
        this.units.forget(uuid);
      }
    }
    this.#sanitizer.onState(state);
    this.#serveUnasked();
    this.forward.onState();
    this.#forwarded.onState(state);
    this.#changes.changed();
  }

  /** Attaches volumes so that restores and mirrors proceed without any initiator. */
  #serveUnasked(): void {
    if (this.#closed) return;
    const { volumes, mirrors } = this.#deps.state();
    const restored = Object.values(volumes).filter(({ restore }) => restore !== undefined);
    // An idle secondary is attached by the brick that the other site calls.
    const mirrored = Object.values(mirrors)
      .filter(({ role, task }) => role !== "secondary" || task !== null)
      .flatMap(({ members }) => members.slice(0, 1));
    const away = [...restored, ...mirrored].filter(
      ({ uuid }) => this.attachments.locateOrAttach(uuid) === null,
    );
    if (away.length === 0 || this.#isServingLater) return;
    this.#isServingLater = true;
    this.#deps.platform.clock.after(serveAgainMs, () => {
      this.#isServingLater = false;
      this.#serveUnasked();
    });
  }

  async #read(uuid: string, offsetBytes: number, lengthBytes: number): Promise<VolumeDone> {
    const volume = volumeByUuid(this.#deps.state(), uuid);
    const read = await (volume && this.open(volume.name))?.read(offsetBytes, lengthBytes);
    if (read === undefined) return { ok: false, fault: { code: "deleted" } };
    if (!read.ok) return read;
    read.release?.();
    return { ok: true };
  }

  close(): void {
    this.#closed = true;
    this.#mapped.close();
    this.attachments.close();
    this.#changes.changed();
  }

  // The `VolumeHandleDeps` interface.

  nowMs(): number {
    return this.#deps.platform.clock.nowMs();
  }

  deadlineMs(): number {
    return this.nowMs() + this.#options.operationDeadlineMs;
  }

  /** This portal's current boot number and outage count, which each new command records. */
  get portal(): PortalStamp {
    return this.#portal;
  }

  refresh(): Promise<boolean> {
    return this.#deps.refresh();
  }

  space(volume: VolumeRecord): VolumeSpace {
    return spaceOf(this.#deps.state(), volume, this.#mapped.of(volume));
  }

  /** The uuids of volumes with stalled commands, at this brick's gateways or its portal. */
  stalledVolumes(nowMs: number): string[] {
    for (const uuid of this.forward.waitingSince(nowMs - stalledAfterMs)) {
      // Only the gateway can tell a stall from a wait for a limit.
      const volume = volumeByUuid(this.#deps.state(), uuid);
      if (!volume?.limits && !this.#projectThrottles.groupOf(volume ?? {}))
        this.stats.noteStalled(uuid, nowMs);
    }
    return this.stats.stalledVolumes(nowMs);
  }

  noteWaitForGateway(uuid: string, sinceMs: number): void {
    const state = this.#deps.state();
    const volume = volumeByUuid(state, uuid);
    if (volume === undefined) return;
    const held = state.attachments[uuid];
    const isForwarded = this.attachments.isServed(uuid) && held?.brick !== this.#deps.self;
    const limits = volume.limits ?? this.#projectThrottles.groupOf(volume);
    // A gateway that enforces a limit keeps answering other commands, and a frozen one does not.
    const isLimited = isForwarded && limits !== undefined && this.forward.isAnswering(held!.brick);
    this.#slow.note({ volume: volume.name, command: "command", sinceMs, isLimited }, () => {
      if (isForwarded) return `the gateway on ${awaitedBricksText(state, [held!.brick])}`;
      if (!this.#deps.leaseValid()) return waitTexts.lease;
      if (this.#deps.keys?.isReady(volume) === false) return "this brick to get the volume's key";
      return "the volume to be attached to a new gateway";
    });
  }

  /** The prefetched bytes that no read has used yet, including those in flight. */
  get aheadBytes(): number {
    return this.#readAheadBudget.bytes;
  }

  isOpen(uuid: string): boolean {
    return !this.#closed && this.#handles.has(uuid);
  }

  volumeNow(uuid: string): VolumeRecord | undefined {
    return keptVolume(this.#deps.state(), uuid);
  }

  isClosedToHosts(uuid: string): boolean {
    return isClosedToHosts(this.#deps.state(), uuid);
  }

  /** Resolves when the cluster state or an attachment may have changed, or at the deadline. */
  changed(deadlineMs: number): Promise<void> {
    return this.#changes.next(Math.min(attachAgainMs, deadlineMs - this.nowMs()));
  }

  #gatewayDeps(): GatewayDeps {
    const deps = this.#deps;
    const context: ChunkContext = {
      platform: deps.platform,
      calls: deps.calls,
      self: deps.self,
      options: this.#options,
      stats: this.stats,
      hooks: deps.hooks ?? noHooks,
      health: new BrickLatency(this.#options.hedgeMs),
      state: () => deps.state(),
    };
    const chunks = new ChunkCache(this.#options.chunkCacheBytes);
    const { keys = noKeys, backups = noBackups, slowFlushMs = () => 0 } = deps;
    const submit = (command: RestoreCommand) => void deps.submit(command);
    const rounds = new WriteRounds({ ...context, clock: deps.platform.clock, slowFlushMs });
    deps.onForeignWrite?.(() => rounds.noteForeignWrite());
    const gatewayDeps: GatewayDeps = {
      context,
      chunks,
      readAheadBudget: this.#readAheadBudget,
      reader: new ChunkReader(context),
      slices: new SliceReader(context, chunks, deps.own),
      writer: new ChunkWriter(context),
      projectThrottles: this.#projectThrottles,
      slow: this.#slow,
      lateReplicas: (shard) => deps.lateReplicas?.(shard) ?? [],
      rounds,
      leaseValid: () => deps.leaseValid(),
      cipherOf: (volume) => keys.cipherOf(volume),
      fenced: (epoch) => this.attachments.onFenced(epoch),
      restore: (attached) => new VolumeRestore({ gateway: gatewayDeps, backups, submit }, attached),
      mirrorGateOf: (uuid) => deps.mirrorGateOf?.(uuid) ?? null,
      attachedHere: (uuid) => this.attachments.local(uuid)?.attached,
      readElsewhere: (uuid, offset, length) => this.#read(uuid, offset, length),
    };
    return gatewayDeps;
  }
}

function portalOf(deps: VolumesDeps): PortalStamp {
  const brick = deps.self;
  const absences = brickOf(deps.state(), brick)?.absences ?? 0;
  return { brick, boot: deps.boot(), absences };
}
