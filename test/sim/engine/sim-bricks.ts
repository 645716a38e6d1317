import type { BackupWorker } from "../../../brick/backup/worker/backup-worker.ts";
import {
  type ClusterState,
  isReachable,
  keptVolumes,
} from "../../../brick/cluster/cluster-state.ts";
import { writingBricks } from "../../../brick/cluster/placement/redundancy.ts";
import { type MemoryParts, memoryPartsDefault } from "../../../brick/memory/memory-budget.ts";
import { DiskError, type Platform } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import type { SiteNetwork } from "../../../brick/platform/site-network.ts";
import type { FeatureLevels } from "../../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { GiB, MiB } from "../../../brick/sizes.ts";
import type { HealOptions } from "../../../brick/upkeep/repair/heal-options.ts";
import type { RewriteOptions } from "../../../brick/upkeep/rewrite/rewrite-options.ts";
import type { BackupSource } from "../../../brick/volume/restore/volume-restore.ts";
import type { Volume } from "../../../brick/volume/volume.ts";
import { bootstrapDefault } from "../../../control/control.ts";
import type { Bootstrap } from "../../../control/control-options.ts";
import type { MembershipTiming } from "../../../control/membership/membership.ts";
import { type BrickNode, type MemoryUse, openBrickNode } from "../../../control/node/brick-node.ts";
import { planVoters, voterCommands } from "../../../control/planning/voters.ts";
import type { Command, CommandOf } from "../../../control/state/commands.ts";
import { applyEntry } from "../../../control/state/committed-entry.ts";
import { checkState } from "../../../control/state/testing/check-state.ts";
import { exampleRepository } from "../../../control/state/testing/test-cluster.ts";
import { copiesDefault } from "../../../control/state/values.ts";
import { noSiteNetwork } from "../platform/no-site-network.ts";
import type { EventOwner, SimClock } from "../platform/sim-clock.ts";
import type { DiskDials } from "../platform/sim-disk.ts";
import { SimWorld } from "../platform/sim-platform.ts";
import { CopyTotals } from "./copy-totals.ts";
import { Machines } from "./machines.ts";
import { SecretFiles } from "./secret-files.ts";

const clusterIdDefault = "0123456789abcdef".repeat(2);
export const volumeName = "disk0";
const joinSecondsMax = 60;

export interface SimClusterOptions {
  /** Default: 1, or the variable SEED. A scenario must pass with every seed. */
  readonly seed?: number;
  /** Default: three. */
  readonly bricks?: number;
  /** Fixes the number of shards. By default it grows with the volumes, as in the product. */
  readonly shardCount?: number;
  /** With `shardCount`, the shards per volume. Default: two, or one if there is only one. */
  readonly shardSpan?: number;
  /** Lets the number of shards grow beyond `shardCount`. */
  readonly shardsPerBrick?: number;
  /** The size of each volume. Default: 256 MiB, which spans four shards. */
  readonly volumeBytes?: number;
  readonly copies?: number;
  /** Minimum length of a GC epoch. Setting it also makes the bricks small. */
  readonly gcEveryMs?: number;
  readonly timing?: Partial<MembershipTiming>;
  readonly healOptions?: Partial<HealOptions>;
  readonly copyBytesPerSecondMax?: number;
  /** The range of feature levels that each brick's software supports. */
  readonly levelsOf?: (brick: BrickNumber) => FeatureLevels;
  readonly rewriteOptions?: Partial<RewriteOptions>;
  readonly encrypt?: boolean;
  /** The capacity of each brick. Setting it also makes the log segments small. */
  readonly capacityBytes?: number;
  readonly segmentBytes?: number;
  /** The capacities of the first bricks, if they differ. */
  readonly capacitiesBytes?: readonly number[];
  /** The file systems of the first bricks. Those with the same name believe that they share one. */
  readonly fileSystems?: readonly string[];
  /** The failure domain names of the first bricks. */
  readonly domains?: readonly string[];
  /** The machine names of the first bricks. Later bricks each get their own machine. */
  readonly machines?: readonly string[];
  readonly deviceClasses?: readonly ("ssd" | "hdd" | undefined)[];
  /** Overrides the default latency and fault settings of every disk. */
  readonly disk?: Partial<DiskDials>;
  readonly memory?: Partial<MemoryParts>;
  /** Creates the source from which a brick restores backups. */
  readonly backups?: (platform: Platform) => BackupSource;
  /** Creates the worker for repository operations. Called at each start of a brick. */
  readonly backupWorker?: () => BackupWorker;
  /** Replaces the function by which each brick applies a committed Raft entry. */
  readonly applyEntry?: typeof applyEntry;
  /** Set for a cluster that shares its simulation with another one. */
  readonly site?: {
    readonly clock: SimClock;
    readonly clusterId: string;
    /** Creates the site network of a process. Called at each start of a brick. */
    plug(owner: EventOwner): SiteNetwork;
    /** Called whenever a brick learns a new cluster state. */
    onState?(state: ClusterState): void;
  };
}

export const seedDefault = Number(process.env.SEED ?? 1);
const optionsDefault = {
  seed: seedDefault,
  bricks: 3,
  volumeBytes: 256 * MiB,
  copies: copiesDefault,
};

/** The sizes of a small brick: enough for its volume, and not much more. */
const smallBytes = { capacityBytes: 256 * MiB, segmentBytes: 1 * MiB };
const largeBytes = { capacityBytes: 4 * GiB, segmentBytes: 4 * MiB };

/**
 * The bricks of one cluster, each the product's own code on a simulated machine. This class joins,
 * boots and stops them. Tests use `SimCluster`, which adds the verbs of a scenario.
 */
export class SimBricks {
  readonly world: SimWorld;
  readonly options: SimClusterOptions & typeof optionsDefault;
  readonly machines: Machines;
  readonly secretFiles: SecretFiles;
  /** Running bricks that have completed their start. */
  readonly nodes = new Map<BrickNumber, BrickNode>();
  readonly onStarted: ((node: BrickNode) => void)[] = [];
  /** Running bricks, including those that are still starting. */
  readonly starting = new Set<BrickNumber>();
  readonly totals = new CopyTotals(this.nodes);
  /** True if too few machines were ever up, or had free space, to hold all copies apart. */
  everShort = false;
  /** The version of the cluster state when `create` finished. */
  #versionMade = Number.POSITIVE_INFINITY;
  readonly #numbers: BrickNumber[] = [];
  #moves = 0;
  /** The peers that each brick was given when it joined. */
  readonly #seedPeers = new Map<BrickNumber, readonly BrickNumber[]>();
  /** The version of the newest state that any brick has known. */
  #versionSeen = 0;
  /** Bricks that were lost or removed permanently, with the time at which that happened. */
  readonly gone = new Map<BrickNumber, number>();
  /** Called whenever a brick learns a new cluster state, after its services. */
  readonly stateListeners: ((brick: BrickNumber, state: ClusterState) => void)[] = [];
  /** Called when a brick fails to start; by default that ends the run. */
  onStartFailure: ((brick: BrickNumber, error: unknown) => void) | null = null;
  #checkedVersion = 0;

  constructor(options: SimClusterOptions) {
    this.options = { ...optionsDefault, ...options };
    this.machines = new Machines(options.machines);
    this.world = new SimWorld(this.options.seed, options.site?.clock);
    this.secretFiles = new SecretFiles(this.world);
    this.world.onCrash = ({ brick }) => {
      this.totals.noteStop(this.nodes.get(brick));
      this.nodes.delete(brick);
      this.starting.delete(brick);
    };
    this.world.isBug = ({ cause, reason }) => cause !== "power" && !(reason instanceof DiskError);
  }

  /** Chunk bytes that repair has copied, over all boots. */
  get copiedBytes(): number {
    return this.totals.bytes("copied");
  }

  /** Chunk bytes fetched for pinned copies, over all boots. */
  get fetchedBytes(): number {
    return this.totals.bytes("fetched");
  }

  /** Bytes of map records that primaries have sent to build new replicas, over all boots. */
  get transferBytes(): number {
    return this.totals.bytes("transferred");
  }

  /** The bytes of all chunks on the running bricks, garbage included. */
  get storedBytes(): number {
    return this.sum(({ store }) => store.space().chunkBytes);
  }

  /** Sums a figure over all running bricks. */
  sum(figureOf: (node: BrickNode) => number): number {
    return [...this.nodes.values()].reduce((sum, node) => sum + figureOf(node), 0);
  }

  /** The newest cluster state of any running brick. */
  get state(): ClusterState {
    return this.anyNode()!.control.state();
  }

  /** Checks each version of the cluster state at the first brick that reaches it. */
  readonly #applyChecked: typeof applyEntry = (machine, payload) => {
    const applied = (this.options.applyEntry ?? applyEntry)(machine, payload);
    if (!applied.ok) return applied;
    const { cluster } = applied.machine;
    try {
      // Bricks skip a well-formed command only if it has met a bug, such as a failed assertion.
      if (applied.id !== null && applied.skipped !== null) throw new Error(applied.skipped);
      if (cluster.version > this.#checkedVersion) checkState(cluster, machine.cluster);
    } catch (error) {
      this.world.clock.failure ??= { error };
    }
    this.totals.noteCommand(machine.cluster, cluster);
    this.#checkedVersion = Math.max(this.#checkedVersion, cluster.version);
    return applied;
  };

  /** Called whenever a brick learns a new cluster state. Bricks may act on different versions. */
  #noteMembership(brick: BrickNumber, state: ClusterState): void {
    // Ignore states from the cluster's creation, which a starting brick replays from Raft.
    if (state.version < this.#versionMade) return;
    const up = Object.values(state.bricks).flatMap((record) =>
      isReachable(record) ? record.number : [],
    );
    const { copies } = this.options;
    // While a machine is full, copies share the other machines and must be moved later.
    const open = up.filter((number) => !state.bricks[number]!.full);
    const isCrowded = open.length >= copies && this.machines.count(open) < copies;
    const isUneven =
      open.length < copies && open.some((number) => state.bricks[number]!.rebalancing);
    // Writes go on without a brick whose file system is full, as if it were down.
    const isShort = this.machines.count(writingBricks(state).all) < copies;
    if (isShort || isCrowded || isUneven) this.everShort = true;
    this.machines.noteState(brick, state, this.world.clock.nowMs);
  }

  /** All bricks that were not lost or removed permanently. */
  get bricks(): readonly BrickNumber[] {
    return this.#numbers.filter((brick) => !this.gone.has(brick));
  }

  /** Creates the cluster brick by brick, and one volume. */
  async create(): Promise<void> {
    await this.createBricks();
    await this.addVolume(volumeName, "abcdef0123456789".repeat(2), this.options.encrypt);
    await this.settled();
    await this.world.runUntil(() => this.areVotesSettled());
    const state = this.state;
    this.#versionMade = state.version;
    for (const brick of this.bricks) this.machines.noteState(brick, state, this.world.clock.nowMs);
  }

  async createBricks(): Promise<void> {
    await this.#add(1);
    for (let brick = 2; brick <= this.options.bricks; brick += 1) await this.join();
  }

  /** Whether no change of Raft voters is pending, and the cluster state lists the voters. */
  areVotesSettled(): boolean {
    const { control } = this.anyNode()!;
    const [state, members] = [control.state(), control.members()];
    return (
      planVoters(state, members, new Set()) === null && voterCommands(state, members).length === 0
    );
  }

  async addVolume(
    name: string,
    uuid: string,
    encrypt = false,
    restore?: CommandOf<"createVolume">["restore"],
  ): Promise<void> {
    if (restore !== undefined) await this.addRestoreSource(restore.repository);
    const keyDomain = encrypt ? await this.#newKey(uuid) : undefined;
    await this.submit({
      ...(keyDomain !== undefined && { keyDomain }),
      ...(restore !== undefined && { restore }),
      type: "createVolume",
      name,
      uuid,
      sizeBytes: this.options.volumeBytes,
      copies: this.options.copies,
      degradedWrites: true,
    });
  }

  /** Adds the record of a repository that no brick can open, for restores from `backups`. */
  async addRestoreSource(id: string): Promise<void> {
    const own = { id, isConfirmed: true, keyDomain: await this.#newKey(id) };
    await this.submit({ type: "createRepository", ...exampleRepository, ...own });
  }

  async #newKey(uuid: string): Promise<number> {
    const { keys } = this.anyNode()!;
    const made = await this.world.complete(keys.make(uuid, this.options.copies), 120_000);
    if (!made.ok) throw new Error(made.reason);
    return made.domain;
  }

  /** Key material for one boot of a brick. Its generator is independent of all others. */
  #keysOf(brick: BrickNumber, boot: number) {
    const prng = new Prng(this.options.seed + brick * 65_536 + boot);
    const random = (bytes: number) => prng.fill(Buffer.alloc(bytes));
    return { masterKey: Buffer.alloc(32, brick), random };
  }

  /** Adds a brick, as `endisk brick --join` does. */
  async join(as: { spare?: boolean; witness?: true } = {}): Promise<BrickNumber> {
    const { brick, token, join } = this.joining(as);
    await this.submit(token);
    const value = await this.submit(join);
    if (value !== brick) throw new Error(`joined as brick ${value}, not ${brick}`);
    await this.#add(brick);
    return brick;
  }

  /** Adds many bricks at once. It does not wait for them to come up. */
  async joinMany(count: number): Promise<void> {
    const { control } = this.anyNode()!;
    const joins = Array.from({ length: count }, (_, at) => this.joining({ later: at }));
    for (const step of ["token", "join"] as const) {
      const submitted = Promise.all(joins.map((join) => control.submit(join[step])));
      for (const [at, result] of (await this.world.complete(submitted)).entries()) {
        if (result.ok && (step === "token" || result.value === joins[at]!.brick)) continue;
        throw new Error(`brick ${joins[at]!.brick} cannot join: ${JSON.stringify(result)}`);
      }
    }
    for (const { brick } of joins) this.admit(brick);
  }

  /** The commands that register the next brick, or a `later` one. `admit` then starts it. */
  joining(as: { spare?: boolean; witness?: true; later?: number } = {}): {
    brick: BrickNumber;
    token: Command;
    join: Command;
  } {
    const { later = 0, ...role } = as;
    const brick = this.#numbers.length + 1 + later;
    const id = `token-${brick}`;
    const hash = String(brick).padStart(64, "0");
    const join: Command = {
      type: "joinBrick",
      tokenId: id,
      tokenHash: hash,
      ...this.factsOf(brick),
      spare: false,
      ...role,
    };
    return { brick, token: { type: "addJoinToken", id, hash, lifeMs: 3_600_000 }, join };
  }

  /** The metadata that a joining brick reports about itself. */
  factsOf(brick: BrickNumber) {
    const { capacityBytes } = this.#bytesOf(brick);
    const domain = this.#domainOf(brick);
    return { uuid: uuidOf(brick), ...this.addressesOf(brick), domain, capacityBytes };
  }

  /** Where a brick listens from its next start on. */
  addressesOf(brick: BrickNumber) {
    const host = `10.0.${this.#moves}.${brick}`;
    const [peerAddress, portalAddress, apiAddress] = [3270, 3260, 3280].map(
      (port) => `${host}:${port}`,
    ) as [string, string, string];
    return { peerAddress, portalAddress, apiAddress };
  }

  /** Gives all bricks new addresses from their next start on. */
  moveAway(): void {
    this.#moves += 1;
  }

  admit(brick: BrickNumber): void {
    this.#seedPeers.set(brick, this.bricks);
    const [member] = this.nodes.values();
    if (member !== undefined) this.secretFiles.give(brick, member.secrets.current);
    this.#numbers.push(brick);
    this.start(brick);
  }

  /** Switches the brick off permanently. */
  dismiss(brick: BrickNumber): void {
    this.gone.set(brick, this.world.clock.nowMs);
    this.crash(brick);
  }

  async #add(brick: BrickNumber): Promise<void> {
    this.admit(brick);
    await this.world.runUntil(() => this.nodes.has(brick), joinSecondsMax * 1000);
    await this.world.runUntil(() => {
      const state = this.anyNode()?.control.state();
      return isReachable(state?.bricks[String(brick)]);
    }, joinSecondsMax * 1000);
  }

  #domainOf(brick: BrickNumber): string {
    return this.options.domains?.[brick - 1] ?? "";
  }

  #bytesOf(brick: BrickNumber) {
    const { gcEveryMs, capacityBytes, capacitiesBytes } = this.options;
    const usual = (gcEveryMs ?? capacityBytes) === undefined ? largeBytes : smallBytes;
    const givenBytes = capacitiesBytes?.[brick - 1] ?? capacityBytes;
    const { segmentBytes = usual.segmentBytes } = this.options;
    return { segmentBytes, capacityBytes: givenBytes ?? usual.capacityBytes };
  }

  #bootstrap(): Bootstrap {
    const { shardCount, shardsPerBrick } = this.options;
    if (shardCount === undefined) return bootstrapDefault;
    const { shardSpan = Math.min(2, shardCount) } = this.options;
    return { shardCount, shardSpan, ...(shardsPerBrick !== undefined && { shardsPerBrick }) };
  }

  #timing() {
    const { gcEveryMs, timing = {} } = this.options;
    if (gcEveryMs === undefined) return { timing };
    return {
      timing: { gcEveryMs, gcUrgentEveryMs: gcEveryMs, ...timing },
      gcOptions: { garbageShare: 0, idleMs: 0, markPageRecords: 16, sweepStepChunks: 32 },
    };
  }

  /** Boots the brick. It appears in `nodes` once it has started. */
  start(brick: BrickNumber): void {
    if (this.starting.has(brick) || this.gone.has(brick)) return;
    this.starting.add(brick);
    Object.assign(this.world.machine(brick).disk.dials, this.options.disk ?? {});
    const platform = this.world.platform(brick);
    const addresses = this.addressesOf(brick);
    const told = this.#seedPeers.get(brick) ?? [];
    const { bootCount } = this.world.machine(brick);
    const seeds = new Map(told.map((peer) => [peer, this.addressesOf(peer).peerAddress]));
    const machine = this.machines.factsAtStart(brick, this.starting);
    const { site } = this.options;
    const opened = openBrickNode(platform, {
      self: brick,
      ...this.#bytesOf(brick),
      ...this.#timing(),
      ...(this.options.healOptions !== undefined && { healOptions: this.options.healOptions }),
      ...(this.options.copyBytesPerSecondMax !== undefined && {
        copyBytesPerSecondMax: this.options.copyBytesPerSecondMax,
      }),
      applyEntry: this.#applyChecked,
      ...(this.options.levelsOf !== undefined && { levels: this.options.levelsOf(brick) }),
      ...(this.options.rewriteOptions !== undefined && {
        rewriteOptions: this.options.rewriteOptions,
      }),
      ...(this.options.memory !== undefined && { memory: memoryOf(this.options.memory) }),
      ...(this.options.backups !== undefined && { backups: this.options.backups(platform) }),
      ...(this.options.backupWorker !== undefined && {
        backupWorker: this.options.backupWorker(),
      }),
      siteNetwork: site?.plug(this.world.network.ownerOf(brick)!) ?? noSiteNetwork,
      domain: this.#domainOf(brick),
      deviceClass: this.options.deviceClasses?.[brick - 1],
      fileSystemId: this.options.fileSystems?.[brick - 1],
      ...(machine !== undefined && { machine }),
      identity: { clusterId: site?.clusterId ?? clusterIdDefault, brick, uuid: uuidOf(brick) },
      addresses: {
        peer: addresses.peerAddress,
        portal: addresses.portalAddress,
        api: addresses.apiAddress,
      },
      seeds,
      keys: { ...this.#keysOf(brick, bootCount), secrets: this.secretFiles.open(brick, platform) },
      inquiries: platform.network,
      restart: () => {
        this.world.machine(brick).kill();
        this.start(brick);
      },
      refuse: (why) => platform.crash(new Error(why)),
      onStoreOpen: (boot) => {
        platform.network.setBoot(boot);
        platform.network.listen(addresses.peerAddress);
      },
      onState: (state) => {
        this.#noteMembership(brick, state);
        site?.onState?.(state);
        for (const listener of this.stateListeners) listener(brick, state);
      },
      ...(brick === 1 && { bootstrap: this.#bootstrap() }),
    });
    const boot = this.world.machine(brick).bootCount;
    opened.then(
      (node) => {
        if (this.starting.has(brick) && this.world.machine(brick).bootCount === boot) {
          node.usersOf = () => [];
          this.nodes.set(brick, node);
          for (const callback of this.onStarted) callback(node);
        }
      },
      (error) => {
        const simulated = this.world.machine(brick);
        if (simulated.bootCount !== boot || !this.starting.has(brick)) return;
        if (this.onStartFailure !== null) {
          this.starting.delete(brick);
          this.onStartFailure(brick, error);
        }
        // The disk has failed: the process ends, and its supervisor restarts it.
        else if (error instanceof DiskError) simulated.kill();
        else this.world.clock.failure ??= { error };
      },
    );
  }

  /** Cuts the power of these bricks: they may lose what they have not flushed. */
  crash(...bricks: readonly BrickNumber[]): void {
    for (const brick of bricks) this.world.machine(brick).crash();
  }

  /** Kills the processes but not their machines, which keep all that was written. */
  kill(...bricks: readonly BrickNumber[]): void {
    for (const brick of bricks) this.world.machine(brick).kill();
  }

  /** The running brick with the newest cluster state. */
  anyNode(): BrickNode | undefined {
    let newest: BrickNode | undefined;
    for (const node of this.nodes.values()) {
      if (newest === undefined || node.control.state().version > newest.control.state().version) {
        newest = node;
      }
    }
    if (newest !== undefined) {
      this.#versionSeen = Math.max(this.#versionSeen, newest.control.state().version);
    }
    return newest;
  }

  volumeAt(brick: BrickNumber, name = volumeName): Volume | undefined {
    return this.nodes.get(brick)?.volumes.open(name);
  }

  /** The bytes that are stored for a write at this sector: the ciphertext, if encrypted. */
  storedOf(firstSector: number, written: Buffer): Buffer {
    const { keyDomain } = this.state.volumes[volumeName]!;
    if (keyDomain === undefined) return written;
    const ciphers = [...this.nodes.values()].map((node) => node.keys.keyring.xtsOf(keyDomain));
    const cipher = ciphers.find((candidate) => candidate !== null);
    if (cipher === undefined) throw new Error("no brick that runs has the volume's key");
    return cipher!.encrypt(firstSector, [written]);
  }

  /** The brick whose gateway serves the volume, as the newest state says. */
  volumeHolder(name: string): BrickNumber | undefined {
    const state = this.anyNode()?.control.state();
    const uuid = state?.volumes[name]?.uuid;
    return uuid === undefined ? undefined : state!.attachments[uuid]?.brick;
  }

  /** Destroys the volume: its data is garbage from now on. */
  async destroyVolume(name: string): Promise<void> {
    const { uuid } = this.state.volumes[name]!;
    await this.submit({ type: "deleteVolume", uuid, keepMs: 0, sessions: [] });
  }

  async submit(command: Command): Promise<number> {
    for (let attempt = 0; attempt < 50; attempt += 1) {
      const node = this.anyNode();
      if (node === undefined) throw new Error("no brick runs");
      const result = await this.world.complete(node.control.submit(command), 120_000);
      if (result.ok) return result.value;
      if (result.fault.code !== "unavailable") throw new Error(result.fault.message);
    }
    throw new Error(`${command.type}: no leader answers`);
  }

  /** Whether every brick is up and every shard is fully replicated. */
  isWhole(): boolean {
    return this.notWhole() === null;
  }

  /** Describes why `isWhole` is false, or returns null. */
  notWhole(): string | null {
    const state = this.anyNode()?.control.state();
    if (state === undefined) return "no brick runs";
    // A restarted brick has only its last Raft snapshot until it catches up.
    if (state.version < this.#versionSeen) return "the newest state is not known yet";
    const stopped = this.bricks.filter((brick) => !this.nodes.has(brick));
    if (stopped.length > 0) return `bricks ${stopped} do not run`;
    const bricks = Object.values(state.bricks).filter(({ number }) => !this.gone.has(number));
    const away = bricks.filter((brick) => !isReachable(brick));
    if (away.length > 0) return JSON.stringify(away);
    const copies = keptVolumes(state).map((volume) => volume.copies);
    const wanted = Math.min(Math.max(2, ...copies), bricks.length);
    const broken = state.shards.filter(
      ({ members, candidates, chain }) =>
        members.length !== wanted || candidates.length > 0 || chain.length > 0,
    );
    return broken.length > 0 ? `shards not whole: ${JSON.stringify(broken)}` : null;
  }

  /** Runs until every brick is up and every shard is fully replicated. */
  async settled(limitMs = 300_000): Promise<void> {
    await this.world.runUntil(() => this.isWhole(), limitMs);
  }
}

function memoryOf(parts: Partial<MemoryParts>): MemoryUse {
  return {
    budgetBytes: 0,
    parts: { ...memoryPartsDefault, ...parts },
    residentBytes: () => 0,
  };
}

function uuidOf(brick: BrickNumber): string {
  return brick.toString(16).padStart(32, "0");
}
