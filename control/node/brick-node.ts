import { type BackupWorker, noBackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import { releaseVersion } from "../../brick/build-version.ts";
import { brokenLinksMax } from "../../brick/cluster/broken-links.ts";
import {
  type BrickHealth,
  brickOf,
  type ClusterState,
  isReachable,
} from "../../brick/cluster/cluster-state.ts";
import type { MachineFacts } from "../../brick/cluster/machine-record.ts";
import { KeyService } from "../../brick/crypt/key-service.ts";
import { Keyring } from "../../brick/crypt/keyring.ts";
import type { Host, Inquiries } from "../../brick/host/host.ts";
import { MapService } from "../../brick/map/map-service.ts";
import { type MemoryParts, memoryPartsDefault } from "../../brick/memory/memory-budget.ts";
import { LoopDelay } from "../../brick/metrics/loop-delay.ts";
import { Calls } from "../../brick/rpc/calls.ts";
import { type FeatureLevels, ownLevels } from "../../brick/rpc/feature-level.ts";
import { Relay } from "../../brick/rpc/relay.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { serveChunks } from "../../brick/store/chunk-service.ts";
import { Store } from "../../brick/store/store.ts";
import type { StoreOptions } from "../../brick/store/store-options.ts";
import type { Superblock } from "../../brick/store/superblock.ts";
import { Gc } from "../../brick/upkeep/gc/gc.ts";
import type { GcOptions } from "../../brick/upkeep/gc/gc-options.ts";
import { Audit } from "../../brick/upkeep/loss/audit.ts";
import { PinnedCopies } from "../../brick/upkeep/pin/pinned-copies.ts";
import type { CopyRates } from "../../brick/upkeep/repair/copy-budget.ts";
import { Heal } from "../../brick/upkeep/repair/heal.ts";
import type { HealOptions } from "../../brick/upkeep/repair/heal-options.ts";
import { Refill } from "../../brick/upkeep/repair/refill.ts";
import { Repair } from "../../brick/upkeep/repair/repair.ts";
import { Defrag } from "../../brick/upkeep/rewrite/defrag.ts";
import type { DefragOptions } from "../../brick/upkeep/rewrite/defrag-options.ts";
import { Splitter } from "../../brick/upkeep/rewrite/splitter.ts";
import type { VolumeOptions } from "../../brick/volume/options.ts";
import { Volumes } from "../../brick/volume/portal/volumes.ts";
import type { BackupSource } from "../../brick/volume/restore/volume-restore.ts";
import { noHooks, type VolumeHooks } from "../../brick/volume/stats.ts";
import { Backups } from "../backup/backups.ts";
import { type Bootstrap, Control } from "../control.ts";
import { refuseIfExpelled } from "../membership/expulsion.ts";
import { LineageGuard } from "../membership/lineage-guard.ts";
import type { MembershipTiming } from "../membership/membership.ts";
import { openRaft } from "../raft/raft-driver.ts";
import { snapshotNotTaken } from "../snapshots.ts";
import { askStats, serveStats } from "./brick-stats.ts";
import { serveForceQuorum } from "./force-quorum.ts";
import { serveVolumeUsers } from "./volume-users.ts";

/** Memory budget of the process, its division, and the present use. */
export interface MemoryUse {
  /** 0 means no limit. */
  readonly budgetBytes: number;
  readonly parts: MemoryParts;
  residentBytes(): number;
}

/** Secrets that protect the keys of encrypted volumes. */
export interface KeyOptions {
  /** 32 bytes; encrypts the keys on this brick's disk. */
  readonly masterKey: Buffer;
  /** 32 bytes; encrypts keys that bricks send to each other. */
  readonly clusterSecret: Buffer;
  /** Returns unpredictable bytes; in the simulator they come from the seed. */
  random(bytes: number): Buffer;
}

export interface NodeOptions {
  readonly self: BrickNumber;
  readonly capacityBytes: number;
  /** Used only for a new store. */
  readonly identity?: NonNullable<StoreOptions["identity"]>;
  readonly segmentBytes?: number;
  readonly addresses: { readonly peer: string; readonly portal: string; readonly api: string };
  readonly domain?: string;
  /** Absent: the brick counts as a machine of its own. */
  readonly machine?: MachineFacts;
  /** Set for the first brick, which creates the cluster. */
  readonly bootstrap?: Bootstrap;
  readonly seeds?: ReadonlyMap<BrickNumber, string>;
  readonly timing?: Partial<MembershipTiming>;
  readonly volumeOptions?: Partial<VolumeOptions>;
  readonly memory?: MemoryUse;
  readonly gcOptions?: Partial<GcOptions>;
  readonly healOptions?: Partial<HealOptions>;
  readonly copyRates?: Partial<CopyRates>;
  /** Feature levels to use in place of those of the build. */
  readonly levels?: FeatureLevels;
  /** Version and commit to report. The default has no commit, which would change simulations. */
  readonly build?: string;
  readonly defragOptions?: Partial<DefragOptions>;
  readonly hooks?: VolumeHooks;
  /** Where backups are read that volumes are made from; absent: by `backupWorker`. */
  readonly backups?: BackupSource;
  readonly keys: KeyOptions;
  readonly inquiries: Inquiries;
  /** The store is an older copy: ends this process at once, and starts the brick again. */
  restart(): void;
  /** The brick runs elsewhere: ends this process for good. */
  refuse(why: string): void;
  /** Does the work on repositories; absent: this brick can do none. */
  readonly backupWorker?: BackupWorker;
  /** Called after each change of the cluster state, when the brick's own parts have applied it. */
  readonly onState?: (state: ClusterState) => void;
  /**
   * Called when the store is open and a new boot number is durable. From here on the network may be
   * used.
   */
  readonly onStoreOpen: (boot: number) => Promise<void> | void;
}

/** For the simulator, where all bricks share one process. */
const unbounded: MemoryUse = {
  budgetBytes: 0,
  parts: memoryPartsDefault,
  residentBytes: () => 0,
};

function volumeMemory(parts: MemoryParts): Partial<VolumeOptions> {
  const { chunkCacheBytes, readAheadBytes, mapCacheGrainsMax, mapCacheCellsMax } = parts;
  return { chunkCacheBytes, readAheadBytes, mapCacheGrainsMax, mapCacheCellsMax };
}

/** Parts that are built after others that call them. Each is null until then. */
interface LateParts {
  control: Control | null;
  volumes: Volumes | null;
  gc: Gc | null;
  repair: Repair | null;
  keys: KeyService | null;
  backups: Backups | null;
  heal: Heal | null;
}

/** The health report for the leader. */
function healthOf(
  { store, relay, loopDelay }: Pick<BrickNode, "store" | "relay" | "loopDelay">,
  { repair, keys }: LateParts,
): BrickHealth {
  return {
    corruptChunks: store.counters.corruptChunks,
    repairPending: repair?.restoringShards() ?? 0,
    keysLacking: keys?.lackingLong ?? 0,
    brokenLinks: relay.brokenLinks().slice(0, brokenLinksMax),
    isStarved: loopDelay.isStarved,
  };
}

/**
 * The epoch of garbage collection to ask for. An older copy needs epochs to learn what it lacks.
 */
function epochWanted(
  refill: Refill,
  { brick, boot }: Superblock,
  { control, gc, heal }: LateParts,
) {
  const usual = gc?.garbage();
  const wanted = control === null || heal === null ? null : refill.update(control.state(), heal);
  if (wanted === "done") control!.submit({ type: "noteRefilled", number: brick, boot });
  if (typeof wanted !== "number") return usual;
  return { wantedEpoch: Math.max(wanted, usual?.wantedEpoch ?? 0), urgent: true };
}

function openRelay({ clock, network }: Host, self: BrickNumber, parts: LateParts): Relay {
  return new Relay({
    clock,
    network,
    self,
    areBothUp: (peer) =>
      parts.control?.leaseValid(clock.nowMs()) === true &&
      isReachable(brickOf(parts.control.state(), peer)),
  });
}

/** Builds the parts of one brick on any host, real or simulated. */
export class BrickNode {
  readonly host: Host;
  readonly memory: MemoryUse;
  readonly store: Store;
  readonly guard: LineageGuard;
  readonly relay: Relay;
  readonly loopDelay: LoopDelay;
  readonly calls: Calls;
  readonly map: MapService;
  readonly control: Control;
  readonly volumes: Volumes;
  readonly repair: Repair;
  readonly pins: PinnedCopies;
  readonly heal: Heal;
  readonly audit: Audit;
  readonly gc: Gc;
  readonly defrag: Defrag;
  readonly splitter: Splitter;
  readonly keys: KeyService;
  readonly backups: Backups;
  readonly levels: FeatureLevels;
  readonly build: string;
  /** Initiator ports that use a volume at this brick's portal; null while unknown. */
  usersOf: (uuid: string) => readonly string[] | null = () => null;

  static async open(machine: Host, options: NodeOptions): Promise<BrickNode> {
    const { levels = ownLevels, build = releaseVersion } = options;
    const { self, identity, segmentBytes, bootstrap, seeds, timing, domain } = options;
    await refuseIfExpelled(machine, self);
    const parts: LateParts = {
      control: null,
      volumes: null,
      repair: null,
      gc: null,
      keys: null,
      backups: null,
      heal: null,
    };
    const guard = new LineageGuard({
      ...options,
      host: machine,
      address: options.addresses.peer,
      control: () => parts.control,
    });
    const relay = openRelay({ ...machine, network: guard }, self, parts);
    const host: Host = { ...machine, network: relay };
    const calls = new Calls(host, self, levels);
    const memory = options.memory ?? unbounded;
    const map = new MapService(host, calls, self, memory.parts);
    // 1. Open what this brick has promised and stored, under a new boot number.
    const store = await Store.open(host, {
      capacityBytes: options.capacityBytes,
      participants: [map.log],
      memory: memory.parts,
      ...(segmentBytes !== undefined && { segmentBytes }),
      ...(identity !== undefined && { identity }),
    });
    const cut = store.cut || store.damaged;
    // From here on the replicas themselves record what may be missing.
    await map.log.attach(store);
    serveChunks(calls, store, self);
    const { masterKey, clusterSecret, random } = options.keys;
    const { clusterId } = store.superblock;
    const keyring = await Keyring.open({ disk: host.disk, clusterId, masterKey, random });
    await options.onStoreOpen(store.superblock.boot);
    // 2. Make sure that this is neither an older copy of the brick, nor a second one.
    await guard.open(store);
    const refill = new Refill(self);
    // 3. Start to communicate.
    const loopDelay = new LoopDelay(host.clock);
    const onState = (state: ClusterState) => {
      calls.level = state.level;
      guard.onState(state);
      // This comes first: everything stored from now on belongs to the new epoch.
      parts.gc?.onState(state);
      map.onState(state);
      parts.keys?.onState(state);
      parts.volumes?.onState(state);
      parts.backups?.onState(state);
      options.onState?.(state);
    };
    const control = await Control.open({
      host,
      calls,
      superblock: store.superblock,
      addresses: options.addresses,
      cut,
      map,
      levels,
      space: () => ({ ...store.space(), pressure: parts.gc?.pressure() }),
      garbage: () => epochWanted(refill, store.superblock, parts),
      health: () => healthOf({ store, relay, loopDelay }, parts),
      changedVolumes: () => map.changedVolumes(),
      onState,
      takeSnapshot: async (request) =>
        (await parts.volumes?.snapshots.take(request)) ?? snapshotNotTaken,
      onRemoved: () => parts.keys?.leave(),
      onLease: (untilMs) => map.setLease(untilMs),
      openRaft: openRaft({ host, self, termFloor: store.superblock.lineage.termFloor }),
      ...(bootstrap !== undefined && { bootstrap }),
      ...(seeds !== undefined && { seeds }),
      ...(timing !== undefined && { timing }),
      ...(domain !== undefined && { domain }),
      ...(options.machine !== undefined && { machine: options.machine }),
    });
    parts.control = control;
    const keys = new KeyService({
      host,
      calls,
      self,
      keyring,
      clusterSecret,
      random,
      state: () => control.state(),
      submit: (command) => control.submit(command),
      changed: () => parts.volumes?.onState(control.state()),
    });
    parts.keys = keys;
    keys.onState(control.state());
    const state = () => control.state();
    const audit = new Audit({
      host,
      calls,
      map,
      state,
      submit: (command) => control.submit(command),
    });
    const suspect = (key: Buffer) => audit.suspect(key);
    const volumes = new Volumes({
      host,
      calls,
      self,
      stages: store.stages,
      boot: () => store.superblock.boot,
      state: () => control.state(),
      submit: (command) => control.submit(command),
      own: store.chunks.slices,
      refresh: () => control.refresh(),
      leaseValid: () => control.leaseValid(host.clock.nowMs()),
      keys,
      mappedBytes: async (brick) => {
        const stats = await askStats(calls, brick);
        return stats === null ? null : new Map(stats.mapped);
      },
      options: { ...volumeMemory(memory.parts), ...options.volumeOptions },
      hooks: { ...(options.hooks ?? noHooks), chunkLost: suspect },
      backups: options.backups ?? {
        open: (volume) =>
          parts.backups?.reads.open(volume) ?? Promise.reject(new Error("starting")),
      },
    });
    parts.volumes = volumes;
    volumes.onState(control.state());
    const { copyRates: rates } = options;
    const servedBytes = () => volumes.stats.readBytes + volumes.stats.writeBytes;
    const repairParts = { host, calls, self, map, store, state, servedBytes };
    const repair = new Repair({
      ...repairParts,
      isWrittenOff: (shard, key) => audit.isWrittenOff(shard, key),
      ...(rates !== undefined && { rates }),
    });
    parts.repair = repair;
    const pins = new PinnedCopies(repairParts);
    const { healOptions } = options;
    const healParts = { host, calls, self, store, state, suspect };
    const heal = new Heal({
      ...healParts,
      ...(healOptions !== undefined && { options: healOptions }),
    });
    parts.heal = heal;
    const nudge = () => control.nudge();
    store.watchSpace(nudge);
    const { gcOptions } = options;
    const splitter = new Splitter(repairParts);
    const hidden = {
      hiddenBytes: () => splitter.hiddenBytes,
      isHiddenCounted: () => splitter.isCounted,
    };
    const gcParts = { host, calls, self, map, store, state, nudge, suspect, ...hidden };
    const gc = new Gc({ ...gcParts, ...(gcOptions !== undefined && { options: gcOptions }) });
    parts.gc = gc;
    const { defragOptions } = options;
    const defrag = new Defrag({
      ...repairParts,
      isInOrder: () => repair.pendingShards().length === 0,
      ...(defragOptions !== undefined && { options: defragOptions }),
    });
    const backups = new Backups({
      host,
      calls,
      self,
      state,
      random,
      keys,
      worker: options.backupWorker ?? noBackupWorker,
      submit: (command) => control.submit(command),
      openSnapshot: (choice) => volumes.openSnapshot(choice),
    });
    parts.backups = backups;
    backups.onState(state());
    const data = { store, map, volumes, repair, pins, heal, gc, defrag, keys, backups, levels };
    const common = { host, memory, guard, relay, loopDelay, calls, control, build };
    const node = new BrickNode({ ...common, audit, splitter, ...data });
    serveStats(node);
    serveForceQuorum(node);
    serveVolumeUsers(calls, (uuid) => node.usersOf(uuid));
    return node;
  }

  private constructor(parts: {
    host: Host;
    memory: MemoryUse;
    store: Store;
    guard: LineageGuard;
    relay: Relay;
    loopDelay: LoopDelay;
    calls: Calls;
    map: MapService;
    control: Control;
    volumes: Volumes;
    repair: Repair;
    pins: PinnedCopies;
    heal: Heal;
    audit: Audit;
    gc: Gc;
    defrag: Defrag;
    splitter: Splitter;
    keys: KeyService;
    backups: Backups;
    levels: FeatureLevels;
    build: string;
  }) {
    this.host = parts.host;
    this.memory = parts.memory;
    this.store = parts.store;
    this.guard = parts.guard;
    this.relay = parts.relay;
    this.loopDelay = parts.loopDelay;
    this.calls = parts.calls;
    this.map = parts.map;
    this.control = parts.control;
    this.volumes = parts.volumes;
    this.repair = parts.repair;
    this.pins = parts.pins;
    this.heal = parts.heal;
    this.audit = parts.audit;
    this.gc = parts.gc;
    this.defrag = parts.defrag;
    this.splitter = parts.splitter;
    this.keys = parts.keys;
    this.backups = parts.backups;
    this.levels = parts.levels;
    this.build = parts.build;
  }

  get number(): BrickNumber {
    return this.store.superblock.brick;
  }

  /** Stops serving, then closes the log cleanly. */
  async close(): Promise<void> {
    await this.backups.close();
    this.repair.close();
    this.pins.close();
    this.audit.close();
    this.defrag.close();
    this.splitter.close();
    this.volumes.close();
    this.keys.close();
    await this.control.close();
    await this.guard.close();
    this.relay.close();
    this.loopDelay.close();
    await this.heal.close();
    await this.gc.close();
    this.map.close();
    await this.store.close();
  }
}
