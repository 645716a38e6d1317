import type { ClusterState } from "../brick/cluster/cluster-state.ts";
import { ChangeWaits } from "../brick/platform/change-waits.ts";
import { type FeatureLevels, levelRefusal, ownLevels } from "../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../brick/sizes.ts";
import type { Bootstrap, ControlOptions } from "./control-options.ts";
import { Leadership } from "./leader.ts";
import { dateSlackMs } from "./membership/cluster-clock.ts";
import { Expulsion } from "./membership/expulsion.ts";
import { type KeepaliveAnswer, keepaliveMessage } from "./membership/keepalive.ts";
import { KeepaliveSender } from "./membership/keepalive-sender.ts";
import { endLease, isLeaseValid, noLease, reachVersion, takeGrant } from "./membership/lease.ts";
import { blameForLinks } from "./membership/link-blame.ts";
import { defaultTiming, type MembershipTiming } from "./membership/membership.ts";
import { addressesFile, readPeers, writePeers } from "./membership/peer-files.ts";
import { type PeerAddress, peersOf } from "./membership/peers.ts";
import { Proposals } from "./membership/proposals.ts";
import { Recoveries, serveRecovery } from "./membership/recovery.ts";
import { replicasLedBy, StoredState } from "./membership/stored-state.ts";
import { Submitter } from "./membership/submitter.ts";
import { forcedConfiguration } from "./raft/configuration.ts";
import { raftMessage } from "./raft/raft-messages.ts";
import type { LogEnd, RaftPort } from "./raft/raft-port.ts";
import type { Configuration } from "./raft/raft-types.ts";
import { snapshotNotTaken } from "./snapshots.ts";
import { levelTooLow, levelUnknown } from "./state/bricks/levels.ts";
import type { CommandResult } from "./state/command-result.ts";
import type { Command, CommandId } from "./state/commands.ts";
import { applyEntry } from "./state/committed-entry.ts";
import type { EventLog } from "./state/events.ts";
import { earlyRefusal } from "./state/hosts/unit-commands.ts";
import {
  decodeSnapshot,
  emptyMachine,
  encodeSnapshot,
  type ReplicatedMachine,
} from "./state/replicated-machine.ts";
import { RecentStates } from "./state/state-hash.ts";

/** Begins with the shards of one volume. 64 volumes, or two for each brick, get their own. */
export const bootstrapDefault: Bootstrap = { shardCount: 4, shardSpan: 4, shardsPerBrick: 8 };
const refreshTimeoutMs = 5000;
/** How long a removed brick stays a peer, so that it can still learn of its removal. */
const farewellMs = 60_000;
const lastingRefusals = ["removed", "disk_hung", "network_faulty"];

function addressesOf(peers: ReadonlyMap<BrickNumber, PeerAddress>): Map<BrickNumber, string> {
  return new Map([...peers].map(([number, { address }]) => [number, address]));
}

/**
 * Every brick needs the same picture of the cluster, and must know whether it may serve. This is a
 * brick's part of the control plane: it keeps a copy of the cluster state by Raft, renews its lease
 * by keepalives, and runs `Leadership` (leader.ts) while it is the Raft leader.
 */
export class Control {
  readonly #options: ControlOptions;
  readonly timing: MembershipTiming;
  /**
   * The leader says that this brick will not serve soon. Its portal must look dead then, because
   * multipath keeps retrying on a path that answers BUSY.
   */
  isOutOfService = false;
  /** The leader says that this brick was removed. The brick's own state may never show that. */
  isToldRemoved = false;
  readonly #lease = noLease();
  /** The cluster's date minus this brick's clock, by the last lease that had one. */
  #dateOffsetMs: number | null = null;
  readonly #openedMs: number;
  readonly #proposals: Proposals;
  readonly #submitter: Submitter;
  readonly #recoveries: Recoveries;
  readonly #sender: KeepaliveSender;
  readonly #expulsion: Expulsion;
  readonly #levels: FeatureLevels;
  #machine = emptyMachine;
  readonly #stored = new StoredState();
  readonly recentStates: RecentStates;
  /** The cached result of `loggedState`, which every HTTP request calls. */
  #logged: { key: string; state: ClusterState } | null = null;
  #raft!: RaftPort;
  #leadership: Leadership | null = null;
  #ledTerm = 0;
  #peers = new Map<BrickNumber, PeerAddress>();
  #peersWrite: Promise<void> = Promise.resolve();
  /** For each removed brick, the time until which it stays a network peer. */
  readonly #removedUntilMs = new Map<BrickNumber, number>();
  #wasLeased = false;
  #discarded = false;
  /** The leader's last logged refusal of a keepalive, so that a repeat is not logged again. */
  #refusal = "";
  /** When the newest lease was requested, and the leader's state version when it granted it. */
  #granted = { sentMs: Number.NEGATIVE_INFINITY, stateVersion: 0 };
  /** Signalled by each lease, and by each change of the state. */
  readonly #changes: ChangeWaits;
  #closed = false;

  static async open(options: ControlOptions): Promise<Control> {
    const control = new Control(options);
    await control.#start();
    return control;
  }

  private constructor(options: ControlOptions) {
    const { platform, calls, superblock, map } = options;
    // Copy the superblock: a brick started from an old copy of its folder rewrites the original.
    this.#options = { ...options, superblock: { ...superblock } };
    this.#openedMs = platform.clock.nowMs();
    this.#changes = new ChangeWaits(platform.clock);
    this.recentStates = new RecentStates(platform);
    this.#levels = options.levels ?? ownLevels;
    this.timing = { ...defaultTiming, ...options.timing };
    const raft = () => this.#raft;
    const self = { brick: superblock.brick, boot: superblock.boot };
    const times = {
      timeMs: () => this.#leadership?.timeMs() ?? 0,
      dateMs: () => this.#leadership?.dateMs() ?? null,
    };
    this.#proposals = new Proposals(platform, raft);
    const proposals = this.#proposals;
    const refusal = (id: CommandId, command: Command) => {
      const { commands, newest } = this.#levels;
      const message = levelTooLow(this.state(), command, commands) ?? levelUnknown(command, newest);
      if (message !== null) return { code: "not_now", message } as const;
      return earlyRefusal(this.state(), id, command);
    };
    this.#submitter = new Submitter({ platform, calls, self, raft, proposals, ...times, refusal });
    this.#recoveries = new Recoveries({
      platform,
      calls,
      map,
      state: () => this.state(),
      decide: (command) => this.#submitter.decide(command),
      wake: () => this.#leadership?.wake(),
    });
    this.#expulsion = new Expulsion({
      platform,
      calls,
      self: superblock.brick,
      peers: () => this.#peers.keys(),
      report: async (number) => (await this.submit({ type: "noteExpelled", number })).ok,
    });
    this.#sender = new KeepaliveSender({
      platform,
      calls,
      timing: this.timing,
      compose: () => this.#composeKeepalive(),
      leader: () => this.#raft.leader(),
      peers: () => [...this.#peers.keys()].filter((peer) => !this.#expelled().includes(peer)),
      onAnswer: (answer) => this.#handleAnswer(answer),
      onLeaderAt: (leader, place) => {
        if (leader === superblock.brick) return;
        const known = this.#peers.get(leader);
        if (known === undefined || known.boot < place.boot) this.#notePeer(leader, place);
      },
    });
  }

  /** The cluster state, which is immutable. Its version is 0 until this brick has a state. */
  state(): ClusterState {
    return this.#machine.cluster;
  }

  /**
   * Whether state() has caught up with the leader's at least once in this boot. Until then, volumes
   * and access rules may be missing from it.
   */
  isStateKnown(): boolean {
    return this.#lease.untilMs !== Number.NEGATIVE_INFINITY;
  }

  /** The cluster's event log, which is immutable. */
  events(): EventLog {
    return this.#machine.events;
  }

  /**
   * Sends the command to the leader, which applies it once or refuses it. Fails with `unavailable`
   * if no leader answers in time. `by` names the requester, for the event log.
   */
  submit(command: Command, by?: string): Promise<CommandResult> {
    return this.#submitter.submit(command, by);
  }

  /** The Raft leader; 0 if none is known. */
  leader(): BrickNumber {
    return this.#raft.leader();
  }

  /** Raft's configuration. A brick knows it from its log, even before it has a state. */
  members(): Configuration {
    return this.#raft.members();
  }

  logEnd(): LogEnd {
    return this.#raft.logEnd();
  }

  /** The state as it would be if all of this brick's log were committed. */
  loggedState(): ClusterState {
    const { lastTerm, lastIndex, isWhole } = this.logEnd();
    const key = `${this.state().version} ${lastTerm} ${lastIndex}`;
    if (this.#logged?.key === key) return this.#logged.state;
    let machine = this.#machine;
    for (const payload of this.#raft.unapplied()) {
      const applied = applyEntry(machine, payload);
      if (applied.ok) machine = applied.machine;
    }
    // Do not cache the result while the log has a hole, since that may be repaired at any time.
    this.#logged = isWhole ? { key, state: machine.cluster } : null;
    return machine.cluster;
  }

  /** Forces a quorum: the survivors continue from this brick's log (raft/force.ts). */
  force(survivors: readonly BrickNumber[], lost: readonly BrickNumber[]): void {
    const { brick } = this.#options.superblock;
    this.#raft.force(forcedConfiguration(this.members(), brick, { survivors, lost }));
    this.#expulsion.follow(this.#expelled());
  }

  /** Takes the notice of a forced quorum that has come by way of a paired site. */
  expel(bricks: readonly BrickNumber[]): void {
    this.#expulsion.obey(bricks);
  }

  term(): number {
    return this.#raft.term();
  }

  leaseValid(nowMs: number): boolean {
    return !this.#closed && isLeaseValid(this.#lease, nowMs);
  }

  /**
   * The cluster's date, by which credentials expire. A brick without a lease cannot tell which
   * clock is right, so it takes the latest date that it knows.
   */
  dateMs(): number {
    const { clock } = this.#options.platform;
    const [nowMs, ownMs] = [clock.nowMs(), clock.wallMs()];
    const heardMs =
      this.#dateOffsetMs === null
        ? Math.max(ownMs, this.state().wallTimeMs)
        : Math.floor(nowMs + this.#dateOffsetMs);
    if (Math.abs(heardMs - ownMs) <= dateSlackMs) return ownMs;
    return this.leaseValid(nowMs) ? heardMs : Math.max(heardMs, ownMs);
  }

  /** How long this brick has been without a lease; 0 if it has one. */
  unleasedMs(nowMs: number): number {
    return Math.max(0, nowMs - Math.max(this.#lease.untilMs, this.#openedMs));
  }

  /** The addresses at which this brick reaches the others. */
  peers(): ReadonlyMap<BrickNumber, PeerAddress> {
    return this.#peers;
  }

  /**
   * Overrides another brick's address, until that brick announces one in a later boot. This is
   * needed when most voters have moved, because the cluster state then cannot be updated.
   */
  learnPeer(number: BrickNumber, address: string): void {
    const { superblock, platform } = this.#options;
    const known = this.#peers.get(number);
    if (number === superblock.brick || known?.address === address) return;
    platform.log(
      `brick ${number} is reached at ${address}, not at ${known?.address ?? "any address"}`,
      "info",
    );
    const boot = Math.max(known?.boot ?? 0, this.state().bricks[number]?.boot ?? 0);
    this.#notePeer(number, { address, boot });
  }

  /** Sends a keepalive early, because a map shard has something to report to the leader. */
  nudge(): void {
    this.#sender.nudge();
  }

  /**
   * Resolves to true once state() includes everything committed before the call, or to false if no
   * leader answers in time.
   */
  async refresh(withinMs = refreshTimeoutMs): Promise<boolean> {
    const { clock } = this.#options.platform;
    const askedMs = clock.nowMs();
    const before = this.#granted;
    let version: number | null = null;
    this.#sender.nudge();
    for (;;) {
      const leftMs = askedMs + withinMs - clock.nowMs();
      if (leftMs <= 0) return false;
      await this.#changes.next(leftMs);
      const { sentMs, stateVersion } = this.#granted;
      if (this.#granted !== before && sentMs >= askedMs) version ??= stateVersion;
      if (version !== null && this.state().version >= version) return true;
    }
  }

  /** Gives the lease up for good, and only then has this brick marked down. */
  surrenderLease(): Promise<CommandResult> {
    const { platform, superblock, onLease } = this.#options;
    this.recentStates.worker.stop();
    this.#sender.close();
    endLease(this.#lease, platform.clock.nowMs());
    onLease(this.#lease.untilMs);
    return this.submit({ type: "endStop", number: superblock.brick, boot: superblock.boot });
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.recentStates.worker.stop();
    this.#sender.close();
    this.#expulsion.close();
    this.#submitter.close();
    this.#leadership?.end();
    this.#leadership = null;
    this.#proposals.close();
    await this.#raft.close();
    await this.#peersWrite;
  }

  async #start(): Promise<void> {
    const { platform, calls, map, seeds, bootstrap, openRaft } = this.#options;
    this.#peers = await readPeers(platform, addressesFile);
    for (const [number, address] of seeds ?? []) {
      if (!this.#peers.has(number)) this.#peers.set(number, { address, boot: 0 });
    }
    this.#peers.delete(this.#options.superblock.brick);
    platform.network.setPeers(addressesOf(this.#peers));
    this.#raft = await openRaft(bootstrap !== undefined, {
      apply: (payloads, index) => this.#apply(payloads, index),
      snapshot: () => encodeSnapshot(this.#machine),
      restore: (snapshot, index) => this.#restore(snapshot, index),
      onRoleChange: (leads, term) => this.#changeRole(leads, term),
    });
    this.#expulsion.follow(this.#expelled());
    calls.serve(raftMessage, (from, body) => {
      this.#raft.receive(from, body);
      this.#expulsion.follow(this.#expelled());
    });
    calls.handle(keepaliveMessage, (keepalive, answer, from) => {
      if (this.#leadership === null) {
        const leader = this.#raft.leader();
        answer({ type: "elsewhere", leader, at: this.#peers.get(leader) ?? null });
        return;
      }
      void this.#leadership.keepalive(from, keepalive, (reply) => {
        const storedIndex = () => this.#raft.storedIndex(replicasLedBy(this.state(), from));
        answer(reply.type === "lease" ? { ...reply, storedIndex: storedIndex() } : reply);
      });
    });
    this.#submitter.serve();
    serveRecovery(calls, map);
    this.#changeRole(this.#raft.isLeader(), this.#raft.term());
    this.#sender.start();
  }

  /** The bricks expelled by a forced quorum. Empty while Raft is still opening. */
  #expelled(): readonly BrickNumber[] {
    return this.#raft?.members().expelled ?? [];
  }

  #changeRole(leads: boolean, term: number): void {
    // Raft may report a role while it is still opening. Ignore that: #start calls this again.
    if (this.#raft === undefined || this.#closed) return;
    if (leads && this.#leadership !== null && this.#ledTerm === term) return;
    this.#leadership?.end();
    this.#leadership = null;
    if (!leads) return;
    // Another leader may have granted leases between our two terms, so start with fresh state.
    this.#ledTerm = term;
    const { platform, superblock } = this.#options;
    this.#leadership = new Leadership({
      platform,
      self: { brick: superblock.brick, boot: superblock.boot },
      timing: this.timing,
      raft: () => this.#raft,
      state: () => this.state(),
      decide: (command) => this.#submitter.decide(command),
      recoveries: this.#recoveries,
      isDisconnected: (brick) => this.#options.isDisconnected?.(brick) === true,
      examineLink: this.#options.examineLink ?? (() => true),
      takeSnapshot: this.#options.takeSnapshot ?? (() => Promise.resolve(snapshotNotTaken)),
      foundingCommand: () => this.#foundingCommand(),
    });
    void this.#leadership.begin().then(() => this.#sender.nudge());
  }

  #foundingCommand(): Command {
    const { clusterId } = this.#options.superblock;
    return {
      type: "initCluster",
      clusterId,
      ...(this.#options.bootstrap ?? bootstrapDefault),
      level: this.#levels.newest,
      ...this.#brickFacts(),
    };
  }

  #apply(payloads: readonly Buffer[], index = 0): void {
    const before = this.#machine.cluster;
    for (const payload of payloads) {
      const applied = (this.#options.applyEntry ?? applyEntry)(this.#machine, payload);
      // Crash rather than skip an entry that other bricks may apply: the states would diverge.
      if (!applied.ok) this.#options.platform.crash(new Error(applied.message));
      const { machine, id, result, skipped } = applied;
      this.#useMachine(machine);
      if (skipped !== null)
        this.#options.platform.log(`a committed command was skipped: ${skipped}`, "error");
      if (id !== null) this.#proposals.applied(id, result);
    }
    if (this.#machine.cluster !== before) this.#stateChanged(index);
  }

  #restore(snapshot: Buffer, index = 0): void {
    const decoded = decodeSnapshot(snapshot);
    if (!decoded.ok) this.#options.platform.crash(new Error(decoded.message));
    this.#useMachine(decoded.machine);
    this.#stateChanged(index);
  }

  #useMachine(machine: ReplicatedMachine): void {
    // Each entry is checked, because the next one may be a command of the unknown level.
    const level = levelRefusal(machine.cluster.level, { oldest: 1, newest: this.#levels.newest });
    if (level !== null) this.#options.refuse(`this brick cannot go on: ${level}`);
    this.#machine = machine;
    this.recentStates.add(machine);
  }

  #stateChanged(index: number): void {
    const state = this.#machine.cluster;
    this.#setPeers(state);
    this.#stored.noteState(state, index);
    this.#options.map.keepReadersOf(this.#stored.older);
    this.#options.onState(state);
    if (reachVersion(this.#lease, state.version)) this.#leaseGrew();
    this.#changes.changed();
    this.#leadership?.wake();
  }

  #setPeers(state: ClusterState): void {
    const { superblock } = this.#options;
    const known = this.#peers;
    const peers = peersOf(superblock.brick, state, known);
    for (const [number, place] of known) {
      const left = !peers.has(number) && state.bricks[number]?.status === "removed";
      if (left && this.#staysPeer(number, place, peers)) peers.set(number, place);
    }
    // `peersOf` keeps the objects of unchanged peers.
    const isSame = [...peers.keys()].every((number) => peers.get(number) === known.get(number));
    if (!isSame || peers.size !== known.size) this.#usePeers(peers);
  }

  #notePeer(number: BrickNumber, place: PeerAddress): void {
    this.#usePeers(new Map(this.#peers).set(number, place));
  }

  #usePeers(peers: Map<BrickNumber, PeerAddress>): void {
    const { platform } = this.#options;
    this.#peers = peers;
    platform.network.setPeers(addressesOf(peers));
    this.#peersWrite = this.#peersWrite
      // When many bricks start, only the newest of the queued lists is worth writing.
      .then(() => (peers === this.#peers ? writePeers(platform, addressesFile, peers) : undefined))
      .catch((error) => platform.log(`peers could not be noted: ${error}`, "warn"));
  }

  /**
   * A removed brick stays a peer for a while, so that it learns of its removal if it is running.
   * One expelled by a forced quorum may return at any time, so it stays until its address is
   * reused.
   */
  #staysPeer(
    number: BrickNumber,
    place: PeerAddress,
    others: Map<BrickNumber, PeerAddress>,
  ): boolean {
    if (this.#expelled().includes(number)) {
      return ![...others.values()].some(({ address }) => address === place.address);
    }
    const { clock } = this.#options.platform;
    const untilMs = this.#removedUntilMs.get(number);
    if (untilMs !== undefined) return clock.nowMs() < untilMs;
    this.#removedUntilMs.set(number, clock.nowMs() + farewellMs);
    clock.after(farewellMs, () => {
      if (!this.#closed) this.#setPeers(this.state());
    });
    return true;
  }

  #brickFacts() {
    const { superblock, addresses, domain, machine, deviceClass, space } = this.#options;
    return {
      uuid: superblock.uuid,
      boot: superblock.boot,
      incarnation: superblock.lineage.starts.at(-1)!.id,
      peerAddress: addresses.peer,
      portalAddress: addresses.portal,
      apiAddress: addresses.api,
      domain: domain ?? "",
      ...(machine !== undefined && { machine }),
      ...(deviceClass && { deviceClass }),
      capacityBytes: space().capacityBytes,
    };
  }

  #composeKeepalive() {
    this.#traceLease();
    const { superblock, cut, map, space } = this.#options;
    const { usedBytes, full, pressure } = space();
    const { oldest, newest } = this.#levels;
    const { rolledBackBoot } = superblock.lineage;
    const marksChecked = this.#options.marksChecked?.();
    const garbage = this.#options.garbage?.();
    const changed = this.#options.changedVolumes?.() ?? [];
    const health = this.#options.health();
    const ownReport = new Map(health.badLinks && [[superblock.brick, health.badLinks]]);
    // The leader's refusal may never get through bad links.
    const unleasedMs = this.unleasedMs(this.#options.platform.clock.nowMs());
    const isCutOff = blameForLinks(this.state(), ownReport).has(superblock.brick);
    if (isCutOff && unleasedMs > this.timing.leaseMs) this.#setOutOfService(true);
    return {
      clusterId: superblock.clusterId,
      ...this.#brickFacts(),
      usedBytes,
      full,
      ...(pressure !== undefined && { pressure }),
      cut,
      ...(rolledBackBoot > 0 && { rolledBackBoot }),
      discarded: this.#discarded,
      levels: { oldest, newest },
      shards: map.shardStatus(),
      ...(garbage !== undefined && { garbage }),
      ...(marksChecked !== undefined && { marksChecked }),
      ...(changed.length > 0 && { changed: [...changed] }),
      health,
      diskLatency: this.#options.diskLatency?.(),
      lastHolders: this.#options.lastHolders?.(),
    };
  }

  #setOutOfService(isOut: boolean): void {
    if (isOut === this.isOutOfService) return;
    this.isOutOfService = isOut;
    this.#options.onOutOfServiceChange?.();
  }

  #handleAnswer(answer: Exclude<KeepaliveAnswer, { type: "elsewhere" }>): void {
    this.#setOutOfService(answer.type === "refused" && lastingRefusals.includes(answer.code));
    if (answer.type === "refused") {
      this.#handleRefusal(answer.code, answer.message);
      return;
    }
    if (answer.boot !== this.#options.superblock.boot) return;
    this.#refusal = "";
    // This brick is a member again. If it is declared lost again, it must discard replicas anew.
    this.#discarded = false;
    if (answer.dateMs !== undefined) this.#dateOffsetMs = answer.dateMs - answer.sentMs;
    this.#stored.noteLease(answer.stateVersion, answer.storedIndex);
    this.#options.map.keepReadersOf(this.#stored.older);
    const isLonger = takeGrant(this.#lease, answer, this.state().version);
    if (isLonger) this.#leaseGrew();
    for (const { shard, view } of answer.release) this.#options.map.release(shard, view);
    if (answer.release.length > 0) this.#sender.nudge();
    this.#granted = { sentMs: answer.sentMs, stateVersion: answer.stateVersion };
    this.#changes.changed();
  }

  #leaseGrew(): void {
    this.#options.onLease(this.#lease.untilMs);
    this.#traceLease();
  }

  #traceLease(): void {
    const { platform } = this.#options;
    const isLeased = this.leaseValid(platform.clock.nowMs());
    if (isLeased !== this.#wasLeased) platform.trace(isLeased ? "lease.gained" : "lease.expired");
    this.#wasLeased = isLeased;
  }

  #handleRefusal(code: string, message: string): void {
    if (code === "coming_up") {
      this.#sender.nudge();
      return;
    }
    this.#options.platform.trace("lease.refused", { code });
    if (code === "given_up" && !this.#discarded) {
      void this.#options.map.discardReplicas().then(() => {
        this.#discarded = true;
        this.#sender.nudge();
      });
    }
    this.isToldRemoved ||= code === "removed";
    if (code === "removed") this.#options.onRemoved?.();
    if (this.#refusal !== message)
      this.#options.platform.log(`refused by the leader: ${message}`, "warn");
    this.#refusal = message;
  }
}
