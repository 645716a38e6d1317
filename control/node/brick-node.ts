import { type BackupWorker, noBackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import { releaseVersion } from "../../brick/build-version.ts";
import type { DeviceClass } from "../../brick/cluster/brick-reports.ts";
import { brokenLinksMax } from "../../brick/cluster/broken-links.ts";
import { brickOf, type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import type { MachineFacts } from "../../brick/cluster/records/machine-record.ts";
import { backgroundShareOf } from "../../brick/cluster/records/settings.ts";
import { wantedByOthers } from "../../brick/cluster/space/brick-space.ts";
import type { ClusterSecrets } from "../../brick/crypt/cluster-secrets.ts";
import { KeyService } from "../../brick/crypt/key-service.ts";
import { Keyring } from "../../brick/crypt/keyring.ts";
import { MapService } from "../../brick/map/map-service.ts";
import { type MemoryParts, memoryPartsDefault } from "../../brick/memory/memory-budget.ts";
import { DiskProbe } from "../../brick/metrics/disk-probe.ts";
import { LoopDelay } from "../../brick/metrics/loop-delay.ts";
import { type Inquiries, isNoSpace, type Platform } from "../../brick/platform/platform.ts";
import type { SiteNetwork } from "../../brick/platform/site-network.ts";
import { StoppableClock } from "../../brick/platform/stoppable-clock.ts";
import { TimeShare } from "../../brick/platform/time-share.ts";
import { TraceRing } from "../../brick/platform/trace-ring.ts";
import type { Trace } from "../../brick/platform/traces.ts";
import { Workers } from "../../brick/platform/workers.ts";
import { Calls } from "../../brick/rpc/calls.ts";
import { type FeatureLevels, hasFeature, ownLevels } from "../../brick/rpc/feature-level.ts";
import type { Paths } from "../../brick/rpc/paths.ts";
import { Relay } from "../../brick/rpc/relay.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { serveChunks } from "../../brick/store/chunk-service.ts";
import { Store } from "../../brick/store/store.ts";
import type { StoreOptions } from "../../brick/store/store-options.ts";
import { CopyJob } from "../../brick/upkeep/copies/copy-job.ts";
import { copyHealth } from "../../brick/upkeep/copies/copy-report.ts";
import { addFlattener } from "../../brick/upkeep/flatten/flattener.ts";
import { Gc } from "../../brick/upkeep/gc/gc.ts";
import type { GcOptions } from "../../brick/upkeep/gc/gc-options.ts";
import { LossCheck } from "../../brick/upkeep/loss/loss-check.ts";
import { Heal } from "../../brick/upkeep/repair/heal.ts";
import type { HealOptions } from "../../brick/upkeep/repair/heal-options.ts";
import { Refill } from "../../brick/upkeep/repair/refill.ts";
import { Coder } from "../../brick/upkeep/rewrite/coder.ts";
import { Compactor } from "../../brick/upkeep/rewrite/compactor.ts";
import type { RewriteOptions } from "../../brick/upkeep/rewrite/rewrite-options.ts";
import { MapWalk } from "../../brick/upkeep/walk/map-walk.ts";
import type { VolumeOptions } from "../../brick/volume/options.ts";
import { Volumes } from "../../brick/volume/portal/volumes.ts";
import type { BackupSource } from "../../brick/volume/restore/volume-restore.ts";
import type { CommandKind } from "../../brick/volume/stats.ts";
import { AuditLog } from "../audit/audit-log.ts";
import { Backups } from "../backup/backups.ts";
import { Control } from "../control.ts";
import type { Bootstrap } from "../control-options.ts";
import { BrickHistory } from "../history/brick-history.ts";
import { reportDiskFailure, serveDiskFailures } from "../membership/disk-failure.ts";
import { refuseIfExpelled } from "../membership/expulsion.ts";
import { LineageGuard } from "../membership/lineage-guard.ts";
import type { MembershipTiming } from "../membership/membership.ts";
import { lastHolders } from "../membership/needed-bricks.ts";
import { Mirrors } from "../mirror/mirrors.ts";
import { openRaft } from "../raft/raft-driver.ts";
import { Sites } from "../site/sites.ts";
import { snapshotNotTaken } from "../snapshots.ts";
import type { Command } from "../state/commands.ts";
import type { applyEntry } from "../state/committed-entry.ts";
import { type ActivitySources, serveActivity } from "./activity.ts";
import { serveSpace } from "./brick-space.ts";
import { askAllStats, askStats, type KeyFiles, mappedBytes, serveStats } from "./brick-stats.ts";
import { CertificateKeeper } from "./certificate-keeper.ts";
import type { DiskReport } from "./disk-report.ts";
import { serveForceQuorum } from "./force-quorum.ts";
import { HoldKeeper } from "./hold-keeper.ts";
import { type Installation, serveRestart } from "./installed-build.ts";
import { networkHealth, watchLinks } from "./network-watch.ts";
import { PortWatch } from "./port-watch.ts";
import { ProjectMeter } from "./project-meter.ts";
import { SecretRotation } from "./secret-rotation.ts";
import { StartedJobs } from "./started-jobs.ts";
import { VolumeMover } from "./volume-mover.ts";
import { describeUse, serveVolumeUsers } from "./volume-users.ts";

/**
 * Assembles a brick from its parts on any `Platform`, so that the simulator runs the same code as
 * the product. A brick starts in three steps: its storage, the control plane, then the services.
 */

/** The memory budget of the process, its division among the parts, and the resident size. */
export interface MemoryUse {
  /** The most memory that the process may use; 0 means no limit. */
  readonly budgetBytes: number;
  readonly parts: MemoryParts;
  residentBytes(): number;
}

/** Secrets that protect the keys of encrypted volumes. */
export interface KeyOptions {
  /** 32 bytes; encrypts the keys on this brick's disk. */
  readonly masterKey: Buffer;
  /** The cluster's secret, which encrypts keys that bricks send to each other. */
  readonly secrets: ClusterSecrets;
  /** Returns secure random bytes; in the simulator they come from the seed. */
  random(bytes: number): Buffer;
}

export interface NodeOptions {
  readonly self: BrickNumber;
  readonly capacityBytes: number;
  /** The identity to give a newly created store. Ignored if the store exists. */
  readonly identity?: NonNullable<StoreOptions["identity"]>;
  readonly segmentBytes?: number;
  readonly addresses: { readonly peer: string; readonly portal: string; readonly api: string };
  readonly domain?: string;
  /** Identifies the physical machine. If omitted, the brick is assumed to be alone on one. */
  readonly machine?: MachineFacts;
  readonly deviceClass?: DeviceClass | undefined;
  /** Bricks with the same id share the free space of one file system. At most 64 characters. */
  readonly fileSystemId?: string | undefined;
  /** Set for the first brick, which creates the cluster. */
  readonly bootstrap?: Bootstrap;
  readonly seeds?: ReadonlyMap<BrickNumber, string>;
  readonly timing?: Partial<MembershipTiming>;
  readonly volumeOptions?: Partial<VolumeOptions>;
  readonly memory?: MemoryUse;
  readonly gcOptions?: Partial<GcOptions>;
  readonly healOptions?: Partial<HealOptions>;
  /** Limits the chunks that are copied to this brick, so that tests can watch a repair. */
  readonly copyBytesPerSecondMax?: number;
  /** Overrides the range of feature levels (cluster format versions) that the brick supports. */
  readonly levels?: FeatureLevels;
  /** The version to report. The default omits the commit hash, to keep simulations reproducible. */
  readonly build?: string;
  /** Set if a package runs the brick, so that `endisk upgrade` can restart it. */
  readonly installation?: Installation | undefined;
  readonly rewriteOptions?: Partial<RewriteOptions>;
  /** Gets the latency of each command that a gateway of this brick has run. */
  readonly onAnswered?: (kind: CommandKind, elapsedMs: number) => void;
  readonly applyEntry?: typeof applyEntry;
  /** Overrides where restores read their backups; the default is through `backupWorker`. */
  readonly backups?: BackupSource;
  readonly keys: KeyOptions;
  readonly inquiries: Inquiries & Paths;
  readonly siteNetwork: SiteNetwork;
  /** Restarts the process at once. Called for an older disk copy, or an index that is closed. */
  restart(): void;
  /** Exits without a restart. Called when the brick runs elsewhere too, or its build is too old. */
  refuse(why: string): void;
  /** Reads and writes repositories. If omitted, this brick refuses all backup jobs. */
  readonly backupWorker?: BackupWorker;
  /** Called after each change of the cluster state, when the brick's own parts have applied it. */
  readonly onState?: (state: ClusterState) => void;
  /** Called when the leader reports this brick removed. Its own state may never show that. */
  readonly onRemoved?: () => void;
  /** Called when `Control.isOutOfService` has changed. */
  readonly onOutOfServiceChange?: () => void;
  /** Called when the new boot number is durable. Only from then on may the network be used. */
  readonly onStoreOpen: (boot: number) => Promise<void> | void;
}

/** No memory budget: the default for the simulator, where all bricks share one process. */
const unbounded: MemoryUse = {
  budgetBytes: 0,
  parts: memoryPartsDefault,
  residentBytes: () => 0,
};

/** A background service of a brick. */
interface Service {
  /** Called after each change of the cluster state. */
  onState?(state: ClusterState): void;
  /** Called when the workers have been stopped. */
  close?(): Promise<void> | void;
}

type Storage = Awaited<ReturnType<typeof openStorage>>;
type Started = ReturnType<typeof startServices>;

export interface BrickNode
  extends Readonly<Omit<Storage, "keyring" | "cut" | "stopTimers"> & Started["services"]> {
  readonly number: BrickNumber;
  readonly control: Control;
  readonly secrets: ClusterSecrets;
  readonly installation: Installation | undefined;
  readonly loopDelay: LoopDelay;
  readonly gc: Gc;
  readonly heal: Heal;
  readonly refill: Refill;
  readonly lossCheck: LossCheck;
  /** For feature level 1: the initiator ports that use a volume here; null while unknown. */
  usersOf: (uuid: string) => readonly string[] | null;
  /** Returns the hosts that are logged in at this brick's portal. */
  hosts: ActivitySources["hosts"];
  /** Set once the portal is open: its sessions, and how many it takes. */
  sessions?: () => { count: number; max: number };
  /** Set on a real machine. */
  keyFiles?: KeyFiles & { readonly hasShownRecoveryKey: boolean };
  /** Returns the health of the disks under this brick; undefined if nothing checks it. */
  disks: () => DiskReport[] | undefined;
  /** Stops serving, then closes the log cleanly. `onPart` is told which part closes next. */
  close(onPart?: (name: string) => void): Promise<void>;
}

export async function openBrickNode(machine: Platform, options: NodeOptions): Promise<BrickNode> {
  const { self } = options;
  await refuseIfExpelled(machine, self);
  // Parts that start early call back into parts that start later, which are null until then.
  let control: Control | null = null;
  let started: Started | null = null;
  const services = (): Service[] => Object.values(started?.services ?? {});

  const { keyring, cut, stopTimers, ...storage } = await openStorage(
    machine,
    options,
    () => control,
  );
  const { platform, calls, guard, links, relay, map, store } = storage;
  const refill = new Refill(store.superblock);
  const loopDelay = new LoopDelay(platform.clock, platform.trace);
  control = await Control.open({
    ...options,
    platform,
    calls,
    superblock: store.superblock,
    cut,
    map,
    space: () => ({
      ...store.space(),
      pressure: started ? pressureOf(store, started, options) : undefined,
    }),
    garbage: () => (started === null ? undefined : epochWanted(refill, store, control!, started)),
    marksChecked: () => started?.gc.marksChecked,
    health: () => ({
      corruptChunks: store.counters.corruptChunks,
      ...(started ? copyHealth(started.services.repair, control!.state()) : { repairPending: 0 }),
      keysLacking: started?.services.keys.lackingLong ?? 0,
      brokenLinks: relay.brokenLinks().slice(0, brokenLinksMax),
      ...networkHealth(links, started?.ports),
      isStarved: loopDelay.isStarved,
    }),
    diskLatency: () => started?.services.diskProbe.latency(),
    lastHolders: () =>
      started ? lastHolders(control!.state(), started.services.repair) : undefined,
    isDisconnected: (brick) => machine.network.isDisconnected?.(brick) === true,
    examineLink: (brick, sinceMs) => links.examine(brick, sinceMs),
    changedVolumes: () => map.changedVolumes(),
    onState: (state) => {
      calls.level = state.level;
      guard.onState(state);
      // Notify GC first, so that all chunks stored from now on belong to the new GC epoch.
      started?.gc.onState(state);
      map.onState(state);
      for (const service of services()) service.onState?.(state);
      options.onState?.(state);
    },
    takeSnapshot: async (request) =>
      (await started?.services.volumes.snapshots.take(request)) ?? snapshotNotTaken,
    onRemoved: () => {
      started?.services.keys.leave();
      options.onRemoved?.();
    },
    onLease: (untilMs) => map.setLease(untilMs),
    openRaft: openRaft({
      platform,
      self,
      termFloor: store.superblock.lineage.termFloor,
      lendSpace: () => store.startupReserve.lend(),
    }),
  });
  storage.workers.adopt(control.recentStates.worker);
  started = startServices({ ...storage, keyring }, control, options);

  const { gc, heal, lossCheck } = started;
  const closeOrder: [string, Service][] = [
    ...Object.entries(started.services).reverse(),
    ...Object.entries({ control, guard, links, relay, loopDelay, heal, gc, map }),
    // Messages and timers are all that starts work, so from here on the store is left alone.
    ...Object.entries({ calls, timers: { close: stopTimers }, store }),
  ];
  const node: BrickNode = {
    ...storage,
    ...started.services,
    ...{ control, loopDelay, gc, heal, refill, lossCheck },
    number: store.superblock.brick,
    secrets: options.keys.secrets,
    installation: options.installation,
    usersOf: () => null,
    hosts: () => [],
    disks: () => undefined,
    close: async (onPart) => {
      storage.workers.stop();
      for (const [name, part] of closeOrder) {
        onPart?.(name);
        await part.close?.();
      }
    },
  };
  started.services.rotation.hasShownKey = () => node.keyFiles?.hasShownRecoveryKey === true;
  serveStats(node);
  serveSpace(node);
  serveActivity(calls, { meter: node.history.meter, hosts: () => node.hosts() });
  serveForceQuorum(node);
  serveDiskFailures(calls, (command) => node.control.submit(command));
  if (node.installation) serveRestart(calls, platform.clock, node.installation);
  serveVolumeUsers(calls, (uuid) => node.usersOf(uuid));
  return node;
}

/** Opens the store, the map and the keys under a new boot number, and then the network. */
async function openStorage(machine: Platform, options: NodeOptions, control: () => Control | null) {
  const { self, build = releaseVersion, levels = ownLevels, memory = unbounded } = options;
  // Only the store has the machine's own clock, as it closes after all other timers have ended.
  const clock = new StoppableClock(machine.clock);
  const address = options.addresses.peer;
  const areBothUp = (peer: BrickNumber) =>
    control()?.leaseValid(clock.nowMs()) === true && isReachable(brickOf(control()!.state(), peer));
  const traces = new TraceRing();
  const trace: Trace = (name, fields) => {
    traces.add(clock.wallMs(), name, fields);
    machine.trace(name, fields);
  };
  const { links, inquiries } = watchLinks(options, clock, trace, control);
  const guard = new LineageGuard({ ...options, platform: machine, inquiries, address, control });
  const relay = new Relay({ clock, trace, network: guard, links, self, areBothUp });
  const crash = (reason: unknown): never => {
    const state = control()?.state();
    const { network } = machine;
    if (state) reportDiskFailure(reason, { calls, network, state, boot: store.superblock.boot });
    // An index that found no space to reopen stays closed. A start has space reserved for it.
    if (state && isNoSpace(reason)) {
      machine.log(`the brick starts anew, to use its startup reserve: ${reason.message}`, "error");
      options.restart();
    }
    return machine.crash(reason);
  };
  const platform: Platform = { ...machine, clock, network: relay, trace, crash };
  const calls: Calls = new Calls(platform, self, levels);
  const map = new MapService(platform, calls, self, memory.parts);
  const storePlatform = { ...platform, clock: machine.clock };
  const store: Store = await Store.open(storePlatform, {
    ...options,
    participants: [map.log],
    memory: memory.parts,
  });
  const cut = store.damaged;
  // Attaching makes each map replica record whether a damaged log may have lost its entries.
  await map.log.attach(store);
  serveChunks(calls, store, self);
  const { masterKey, random } = options.keys;
  const { clusterId } = store.superblock;
  const keyring = await Keyring.open({ disk: platform.disk, clusterId, masterKey, random });
  await options.onStoreOpen(store.superblock.boot);
  // Check that this is neither an older copy of the brick nor a second instance of it.
  await guard.open(store);
  trace("brick.started", { boot: store.superblock.boot, build, cut });
  const workers = new Workers(platform);
  if (store.spaceWatch !== null) workers.adopt(store.spaceWatch.worker);
  return {
    platform,
    workers,
    traces,
    memory,
    build,
    levels,
    guard,
    links,
    relay,
    calls,
    map,
    store,
    keyring,
    cut,
    stopTimers: () => clock.stop(),
  };
}

/** Starts everything that needs the cluster state. */
function startServices(
  storage: Omit<Storage, "cut" | "stopTimers">,
  control: Control,
  options: NodeOptions,
) {
  const { platform, workers, calls, map, store, keyring, memory } = storage;
  const { secrets, random } = options.keys;
  const clusterSecret = () => secrets.current;
  const state = () => control.state();
  const submit = (command: Command, by?: string) => control.submit(command, by);
  const share: TimeShare = new TimeShare({
    clock: platform.clock,
    share: () => backgroundShareOf(state()),
    servedCount: () => volumes.stats.reads + volumes.stats.writes,
  });
  map.submit = submit;
  map.onCommit.push((_replica, { epoch }) => epoch > 0 && share.noteBusy());
  const walk = new MapWalk({ clock: platform.clock, workers, share, led: () => map.led() });
  const { self } = options;
  const deps = { platform, workers, calls, self, map, store, state, submit, share, walk };
  const changed = (): void => volumes.onState(state());
  const keys = new KeyService({ ...deps, keyring, clusterSecret, random, changed });
  keys.onState(state());
  const network = options.siteNetwork;
  const sites = new Sites({ ...deps, clock: platform.clock, network, control, secrets, random });
  sites.onState(state());
  const history = new BrickHistory({
    ...deps,
    dateMs: () => control.dateMs(),
    usedBytes: () => store.space().usedBytes,
  });
  const lossCheck = new LossCheck(deps);
  const suspect = (key: Buffer) => lossCheck.suspect(key);
  const { chunkCacheBytes, readAheadBytes, mapCacheGrainsMax, mapCacheCellsMax } = memory.parts;
  const caches = { chunkCacheBytes, readAheadBytes, mapCacheGrainsMax, mapCacheCellsMax };
  let backups: Backups | null = null;
  let mirrors: Mirrors | null = null;
  store.chunks.slices.keepsBlockChecks = () => hasFeature(state(), "blockChecks");
  const volumes = new Volumes({
    ...deps,
    stages: store.stages,
    boot: () => store.superblock.boot,
    own: store.chunks.slices,
    refresh: () => control.refresh(),
    leaseValid: () => control.leaseValid(platform.clock.nowMs()),
    keys,
    mappedBytes: async (brick) => {
      const stats = await askStats(calls, brick);
      return stats === null ? null : new Map(stats.mapped);
    },
    lateReplicas: (shard) => map.lateReplicas(shard),
    slowFlushMs: () => (hasFeature(state(), "writeRounds") ? store.pace.slowFlushMs : 0),
    onForeignWrite: (action) =>
      map.onCommit.push(
        ({ role }, { sequence }) => role.is === "backup" && sequence > 0 && action(),
      ),
    mirrorGateOf: (uuid) => mirrors?.gateOf(uuid) ?? null,
    options: { ...caches, ...options.volumeOptions },
    hooks: {
      answered: (kind, elapsedMs, volume, doneBytes, port) => {
        options.onAnswered?.(kind, elapsedMs);
        history.meter.answered(kind, elapsedMs, volume, doneBytes, port);
      },
      chunkLost: suspect,
    },
    backups: options.backups ?? {
      open: (volume) => backups?.reads.open(volume) ?? Promise.reject(new Error("starting")),
    },
  });
  volumes.onState(state());
  mirrors = new Mirrors({
    ...deps,
    ...{ volumes, sites, keys, random },
    trace: platform.trace,
    clock: platform.clock,
    boot: store.superblock.boot,
    bufferBytes: memory.parts.mirrorBufferBytes,
    refresh: () => control.refresh(),
    mappedBytes: async () => mappedBytes(await askAllStats(calls, state)),
    useOf: (uuids) => describeUse({ platform, calls, control }, uuids),
    reportsOf: async (brick) => (await askStats(calls, brick))?.mirrors ?? [],
  });
  const repair = new CopyJob({
    ...deps,
    isLost: (replica, key) => lossCheck.isLost(replica, key),
    isWrittenOff: (replica, key) => lossCheck.isWrittenOff(replica, key),
    copyBytesPerSecondMax: options.copyBytesPerSecondMax,
  });
  const heal = new Heal({ ...deps, suspect, options: options.healOptions ?? {} });
  const nudge = () => control.nudge();
  store.watchSpace(nudge);
  const { fileSystemId = "" } = options;
  store.gauge.capacity.othersWantedBytes = () => wantedByOthers(state(), self, fileSystemId);
  const rewriting = {
    ...deps,
    outboards: store.chunks.slices,
    isRepairing: () => repair.isRepairing,
    options: options.rewriteOptions ?? {},
  };
  const compactor = new Compactor({ ...rewriting, sweptEpoch: () => gc.sweptEpoch });
  const gc: Gc = new Gc({
    ...deps,
    nudge,
    suspect,
    compactor,
    options: options.gcOptions ?? {},
  });
  addFlattener({ ...deps, isMarking: (replica) => gc.isMarking(replica) });
  const coder = new Coder(rewriting);
  backups = new Backups({
    ...deps,
    random,
    keys,
    refresh: () => control.refresh(),
    worker: options.backupWorker ?? noBackupWorker,
    openSnapshot: (choice) => volumes.openSnapshot(choice),
  });
  backups.onState(state());
  const jobs = new StartedJobs(platform.clock);
  const auditLog = new AuditLog({ ...deps, boot: store.superblock.boot });
  auditLog.onState(state());
  const rotation = new SecretRotation({ ...deps, control, secrets, random });
  rotation.onState(state());
  const ports = new PortWatch({ ...deps, paths: options.inquiries });
  new ProjectMeter({ ...deps, control });
  // Services see each new state in this order, and close in the reverse order. Garbage collection
  // and healing are not among them, because they close after the control plane.
  const services = {
    diskProbe: new DiskProbe(platform, workers, () => store.counters.logBytesWritten),
    history,
    keys,
    sites,
    volumes,
    holds: new HoldKeeper({ ...deps, clock: platform.clock, boot: store.superblock.boot }),
    volumeMover: new VolumeMover({ ...deps, control, attachments: volumes.attachments }),
    mirrors,
    walk,
    compactor,
    coder,
    repair,
    backups,
    jobs,
    auditLog,
    rotation,
    certificate: new CertificateKeeper({ ...deps, control, secrets, random }),
  };
  return { gc, heal, lossCheck, ports, services: services satisfies Record<string, Service> };
}

function pressureOf({ gauge }: Store, { gc }: Started, { fileSystemId: id }: NodeOptions) {
  const wantedBytes = gauge.capacity.wantedBytes();
  return { ...gc.pressure(), ...(id !== undefined && { fileSystem: { id, wantedBytes } }) };
}

/**
 * The GC epoch to request from the leader. A brick that may lack chunks needs new epochs urgently,
 * because GC marking reveals which ones. This also records when nothing is left to heal.
 */
function epochWanted(refill: Refill, store: Store, control: Control, { gc, heal }: Started) {
  const { brick, boot } = store.superblock;
  const usual = gc.garbage();
  const wanted = refill.update(control.state(), heal);
  if (!refill.hasUnhealedDamage && heal.queuedCount === 0) store.setUnhealedDamage(false);
  if (wanted === "done") void control.submit({ type: "noteRefilled", number: brick, boot });
  if (typeof wanted !== "number") return usual;
  return { wantedEpoch: Math.max(wanted, usual?.wantedEpoch ?? 0), urgent: true };
}
