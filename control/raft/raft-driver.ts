import { assertNever } from "../../brick/assert.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Platform, TimerHandle } from "../../brick/platform/platform.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { encodeConfiguration } from "./configuration.ts";
import { step } from "./raft.ts";
import { raftFolderDefault } from "./raft-folder.ts";
import { defaultRaftTiming, type RaftTiming, raftLimits } from "./raft-limits.ts";
import { decodeRaftMessage, encodeRaftMessage, raftMessage } from "./raft-messages.ts";
import type { OpenRaft } from "./raft-port.ts";
import { configurationOf, createRaft, type Raft } from "./raft-state.ts";
import { RaftStore, type StoreReport } from "./raft-store.ts";
import type {
  Configuration,
  Entry,
  Loaded,
  MembershipChange,
  PersistEffect,
  RaftEffect,
  RaftEvent,
  RejectFault,
} from "./raft-types.ts";

interface RaftNodeOptions {
  readonly platform: Platform;
  readonly self: BrickNumber;
  readonly messageType: number;
  /** Creates a new cluster of these voters; ignored if a log exists. */
  readonly bootstrap?: { readonly voters: readonly BrickNumber[] };
  /** Set if the store is an older disk copy, which may lack votes and entries below this term. */
  readonly termFloor?: number;
  /** Receives the committed commands after the restored snapshot, in order and once each. */
  readonly apply: (entries: readonly { index: number; term: number; payload: Buffer }[]) => void;
  /** Serializes the state machine, including every applied command. */
  readonly snapshot: () => Buffer;
  readonly restore: (snapshot: Buffer, index: number) => void;
  readonly onRoleChange?: (leads: boolean, term: number, leader: BrickNumber) => void;
  readonly timing?: Partial<RaftTiming>;
  readonly snapshotEveryEntries?: number;
  readonly folder?: string;
  /** Frees some reserved disk space for a write that has found none. */
  readonly lendSpace?: () => Promise<unknown>;
}

type RaftFault =
  | RejectFault
  /** Another entry was committed at its index, so the proposal will never take effect. */
  | { readonly code: "lost" }
  /** The proposal may or may not take effect. */
  | { readonly code: "uncertain" }
  /** No majority confirmed the read in time. */
  | { readonly code: "timeout" }
  | { readonly code: "closed" };

type RaftDone = { ok: true; index: number } | { ok: false; fault: RaftFault };

interface RaftStatus {
  readonly role: Raft["role"]["name"];
  readonly leader: BrickNumber;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly configuration: Configuration;
  /** The server has lost entries, and does not vote until it has recovered them. */
  readonly isHealing: boolean;
  readonly holes: number;
  /** On a leader: each follower, with the time of its last reply by the host's clock. */
  readonly peers: readonly {
    readonly brick: BrickNumber;
    readonly matchIndex: number;
    readonly lastContactMs: number;
  }[];
}

/** The store is so damaged that this server must not take part in Raft. */
class RaftStoreLost extends Error {
  override readonly name = "RaftStoreLost";
}

/** Delay before a write to a full file system is retried. */
const fullRetryMs = 500;

interface Waiting {
  readonly deadlineMs: number;
  readonly done: (result: RaftDone) => void;
}

/** Runs one Raft server: feeds events to the core (raft.ts), and performs the I/O it requests. */
export class RaftNode {
  readonly #options: RaftNodeOptions;
  readonly #timing: RaftTiming;
  readonly #store: RaftStore;
  readonly #raft: Raft;
  readonly #events: RaftEvent[] = [];
  #stepping = false;
  #closed = false;
  #timer: { readonly atMs: number; readonly handle: TimerHandle } | null = null;
  #nextId = 1;
  /** Payloads proposed during this tick, submitted as one batch at its end. */
  #proposals: { id: number; payload: Buffer }[] = [];
  /** Pending proposals and membership changes by id, in deadline order. */
  readonly #waiting = new Map<number, Waiting>();
  readonly #reads = new Map<number, Waiting>();
  readonly #accepted = new Map<number, { id: number; term: number }>();
  #bytesSinceSnapshot = 0;
  #applyMsSinceSnapshot = 0;
  /** The last index at which a snapshot was attempted. */
  #triedThroughIndex = 0;
  #sweep: TimerHandle | null = null;

  static async open(options: RaftNodeOptions): Promise<RaftNode> {
    const { platform, folder = raftFolderDefault } = options;
    let onPersisted = (_ticket: number): void => {};
    const opened = await RaftStore.open({
      disk: platform.disk,
      folder,
      onPersisted: (ticket) => onPersisted(ticket),
      onFailure: (reason) => platform.crash(reason),
      waitForSpace: async (reason) => {
        platform.log(`raft: waits for space (${reason})`, "warn");
        await options.lendSpace?.();
        await pauseFor(platform.clock, fullRetryMs);
      },
    });
    if (!opened.ok)
      throw new RaftStoreLost(
        `both copies of this brick's vote in ${folder} are damaged, so it cannot take part again: replace it by a new brick`,
      );
    const { store, report } = opened;
    let { loaded } = opened;
    if (report.torn !== null)
      platform.log(
        "raft: the last write to its log is incomplete, as a power cut leaves it",
        "info",
      );
    const damaged = report.damage.length + report.holes + report.damagedSnapshots.length;
    if (damaged > 0 || report.lostThroughIndex !== null) {
      platform.log(`raft: ${damageText(report)}; the other bricks send what is missing`, "error");
    }
    const persist = (work: Pick<Loaded, "hardState" | "entries">) => {
      const { promise, resolve } = Promise.withResolvers<void>();
      onPersisted = () => resolve();
      store.persist(openingWork(work));
      return promise;
    };
    const { termFloor = 0 } = options;
    if ((loaded.hardState?.term ?? 0) < termFloor) {
      // Do not vote until the log has caught up with a leader that was elected without this server.
      const healing = { throughIndex: Number.MAX_SAFE_INTEGER, term: termFloor };
      loaded = { ...loaded, hardState: { term: termFloor, votedFor: 0, healing } };
      await persist({ ...loaded, entries: [] });
    }
    if (options.bootstrap !== undefined && isNew(loaded)) {
      loaded = bootstrapped(options.bootstrap.voters);
      await persist(loaded);
    }
    const node = new RaftNode(options, store, loaded);
    onPersisted = (ticket) => node.#handleEvent({ type: "persisted", ticket });
    if (loaded.snapshot !== null) options.restore(loaded.snapshot.data, loaded.snapshot.index);
    node.#arm();
    return node;
  }

  private constructor(options: RaftNodeOptions, store: RaftStore, loaded: Loaded) {
    const { platform, self } = options;
    this.#options = options;
    this.#timing = { ...defaultRaftTiming, ...options.timing };
    this.#store = store;
    const nowMs = platform.clock.nowMs();
    const prng = platform.prng.fork();
    this.#raft = createRaft({ self, loaded, timing: this.#timing, prng, nowMs });
  }

  /** Resolves when the entry is committed and applied here, has failed, or is in doubt. */
  propose(payload: Buffer): Promise<RaftDone> {
    return this.#begin(this.#waiting, this.#timing.proposalTimeoutMs, (id) => {
      if (this.#proposals.length === 0) {
        this.#options.platform.clock.soon(() => {
          const proposals = this.#proposals;
          this.#proposals = [];
          this.#handleEvent({ type: "propose", proposals });
        });
      }
      this.#proposals.push({ id, payload });
    });
  }

  /** A linearizable read barrier: succeeds once still confirmed as leader, with commits applied. */
  readBarrier(): Promise<RaftDone> {
    return this.#begin(this.#reads, this.#timing.readTimeoutMs, (id) =>
      this.#handleEvent({ type: "read", id }),
    );
  }

  /** Resolves when the change is committed. */
  changeMembership(change: MembershipChange): Promise<RaftDone> {
    return this.#begin(this.#waiting, this.#timing.proposalTimeoutMs, (id) =>
      this.#handleEvent({ type: "changeMembership", id, change }),
    );
  }

  /** Best effort: check the role to see whether the transfer succeeded. */
  transferLeadership(to: BrickNumber): void {
    this.#handleEvent({ type: "transferLeadership", to });
  }

  resign(): void {
    this.#handleEvent({ type: "resign" });
  }

  /** Makes this server the only voter. Its log must have no damaged entries. */
  force(configuration: Configuration): void {
    this.#handleEvent({ type: "force", configuration });
  }

  /** The commands in the log that are not applied yet, committed or not. */
  unapplied(): Buffer[] {
    const { log, appliedIndex } = this.#raft;
    const all = { toIndex: log.wholeThroughIndex, bytesMax: Infinity, countMax: Infinity };
    const entries = all.toIndex > appliedIndex ? log.slice(appliedIndex + 1, all) : [];
    return entries.filter(({ kind }) => kind === "command").map(({ payload }) => payload);
  }

  receive(from: BrickNumber, body: Buffer): void {
    const decoded = decodeRaftMessage(body);
    if (decoded.ok) this.#handleEvent({ type: "message", from, message: decoded.message });
    else
      this.#options.platform.log(
        `raft: bad message from brick ${from}: ${decoded.fault.reason}`,
        "warn",
      );
  }

  status(): RaftStatus {
    const raft = this.#raft;
    const { role, leader, term, commitIndex, appliedIndex, log } = raft;
    const peers = role.name === "leader" ? [...role.peers.values()] : [];
    return {
      role: role.name,
      leader,
      term,
      commitIndex,
      appliedIndex,
      lastIndex: log.lastIndex,
      lastTerm: log.lastTerm,
      configuration: configurationOf(raft),
      isHealing: raft.healing !== null,
      holes: log.holes.length,
      peers: peers.map(({ brick, matchIndex, lastContactMs }) => ({
        brick,
        matchIndex,
        lastContactMs,
      })),
    };
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#timer?.handle.cancel();
    this.#sweep?.cancel();
    for (const waiting of [this.#waiting, this.#reads]) {
      for (const id of [...waiting.keys()]) {
        this.#end(waiting, id, { ok: false, fault: { code: "closed" } });
      }
    }
    await this.#store.close();
  }

  #begin(
    waiting: Map<number, Waiting>,
    timeoutMs: number,
    start: (id: number) => void,
  ): Promise<RaftDone> {
    if (this.#closed) return Promise.resolve({ ok: false, fault: { code: "closed" } });
    const { promise, resolve } = Promise.withResolvers<RaftDone>();
    const id = this.#nextId++;
    const deadlineMs = this.#options.platform.clock.nowMs() + timeoutMs;
    waiting.set(id, { deadlineMs, done: resolve });
    this.#armSweep();
    start(id);
    return promise;
  }

  #end(waiting: Map<number, Waiting>, id: number, result: RaftDone): void {
    const caller = waiting.get(id);
    waiting.delete(id);
    caller?.done(result);
  }

  /** Handles an event. Events raised by callbacks meanwhile are queued until it is finished. */
  #handleEvent(event: RaftEvent): void {
    if (this.#closed) return;
    this.#events.push(event);
    if (this.#stepping) return;
    this.#stepping = true;
    try {
      for (let next = this.#events.shift(); next !== undefined; next = this.#events.shift()) {
        const termBefore = this.#raft.term;
        const effects = step(this.#raft, this.#options.platform.clock.nowMs(), next);
        const { term, role } = this.#raft;
        if (term > termBefore && role.name !== "follower") {
          this.#options.platform.trace("raft.election", { term });
        }
        for (const effect of effects) this.#perform(effect);
        this.#snapshotIfDue();
      }
    } catch (reason) {
      this.#closed = true;
      this.#options.platform.crash(reason);
    } finally {
      this.#stepping = false;
    }
    this.#arm();
  }

  #perform(effect: RaftEffect): void {
    switch (effect.type) {
      case "persist":
        this.#store.persist(effect);
        return;
      case "send": {
        const { messageType: type, platform } = this.#options;
        const body = encodeRaftMessage(effect.message);
        platform.network.send(effect.to, { type, request: 0, reply: false, boot: 0, body });
        return;
      }
      case "apply":
        this.#apply(effect.entries);
        return;
      case "restore":
        this.#options.platform.trace("raft.restored", { index: effect.snapshot.index });
        this.#restore(effect.snapshot.data, effect.snapshot.index);
        return;
      case "accepted":
        this.#accepted.set(effect.index, { id: effect.id, term: effect.term });
        return;
      case "rejected":
        this.#end(this.#waiting, effect.id, { ok: false, fault: effect.fault });
        return;
      case "readConfirmed":
        this.#end(this.#reads, effect.id, { ok: true, index: effect.index });
        return;
      case "readRejected":
        this.#end(this.#reads, effect.id, { ok: false, fault: effect.fault });
        return;
      case "roleChanged":
        this.#options.platform.trace("raft.leader", { term: effect.term, leader: effect.leader });
        this.#options.onRoleChange?.(effect.leads, effect.term, effect.leader);
        return;
      default:
        assertNever(effect);
    }
  }

  #apply(entries: readonly Entry[]): void {
    const commands = entries.filter((entry) => entry.kind === "command");
    const { clock } = this.#options.platform;
    const beganMs = clock.nowMs();
    if (commands.length > 0) this.#options.apply(commands);
    this.#applyMsSinceSnapshot += clock.nowMs() - beganMs;
    for (const { index, term, payload } of entries) {
      this.#bytesSinceSnapshot += payload.length;
      const accepted = this.#accepted.get(index);
      if (accepted === undefined) continue;
      this.#accepted.delete(index);
      const done: RaftDone =
        accepted.term === term ? { ok: true, index } : { ok: false, fault: { code: "lost" } };
      this.#end(this.#waiting, accepted.id, done);
    }
  }

  #restore(data: Buffer, through: number): void {
    this.#bytesSinceSnapshot = 0;
    this.#applyMsSinceSnapshot = 0;
    this.#options.restore(data, through);
    for (const [index, { id }] of this.#accepted) {
      if (index > through) continue;
      this.#accepted.delete(index);
      this.#end(this.#waiting, id, { ok: false, fault: { code: "uncertain" } });
    }
  }

  #snapshotIfDue(): void {
    const { appliedIndex, snapshot } = this.#raft;
    const { snapshotEveryEntries = raftLimits.snapshotEveryEntries } = this.#options;
    const entries = appliedIndex - Math.max(snapshot?.index ?? 0, this.#triedThroughIndex);
    if (entries === 0) return;
    const isSlow = this.#applyMsSinceSnapshot >= raftLimits.slowSnapshotApplyMs;
    const due =
      entries >= snapshotEveryEntries ||
      (isSlow && entries >= raftLimits.slowSnapshotEntries) ||
      this.#bytesSinceSnapshot >= raftLimits.snapshotEveryLogBytes;
    if (!due) return;
    this.#bytesSinceSnapshot = 0;
    this.#applyMsSinceSnapshot = 0;
    this.#triedThroughIndex = appliedIndex;
    const data = this.#makeSnapshot();
    if (data !== null) this.#events.unshift({ type: "snapshotMade", index: appliedIndex, data });
  }

  /**
   * Null if the state is too large for a snapshot. Every brick has the same state, so crashing here
   * would take them all down. The log is kept until a later attempt succeeds.
   */
  #makeSnapshot(): Buffer | null {
    const { platform, snapshot } = this.#options;
    try {
      const data = snapshot();
      if (data.length <= raftLimits.snapshotBytesMax) return data;
      platform.log(`raft: keeps its log: a snapshot of ${data.length} bytes is too large`, "warn");
    } catch (reason) {
      platform.log(`raft: keeps its log: no snapshot can be made: ${reason}`, "warn");
    }
    return null;
  }

  #arm(): void {
    const atMs = this.#raft.wakeAtMs;
    if (this.#closed || (this.#timer !== null && this.#timer.atMs <= atMs)) return;
    this.#timer?.handle.cancel();
    this.#timer = null;
    if (atMs === Number.POSITIVE_INFINITY) return;
    const { clock } = this.#options.platform;
    const delayMs = Math.max(0, atMs - clock.nowMs());
    this.#timer = { atMs, handle: clock.after(delayMs, () => this.#wake()) };
  }

  #wake(): void {
    this.#timer = null;
    if (this.#options.platform.clock.nowMs() >= this.#raft.wakeAtMs)
      this.#handleEvent({ type: "wake" });
    else this.#arm();
  }

  #armSweep(): void {
    if (this.#sweep !== null || this.#closed) return;
    const { clock } = this.#options.platform;
    this.#sweep = clock.after(this.#timing.retryMs, () => {
      this.#sweep = null;
      const nowMs = clock.nowMs();
      this.#expire(this.#waiting, nowMs, { code: "uncertain" });
      this.#expire(this.#reads, nowMs, { code: "timeout" });
      if (this.#waiting.size + this.#reads.size > 0) this.#armSweep();
    });
  }

  #expire(waiting: Map<number, Waiting>, nowMs: number, fault: RaftFault): void {
    for (const [id, { deadlineMs }] of waiting) {
      if (deadlineMs > nowMs) return;
      this.#end(waiting, id, { ok: false, fault });
    }
  }
}

function isNew({ hardState, snapshot, entries }: Loaded): boolean {
  const hasVoted = hardState !== null && (hardState.term > 1 || hardState.votedFor !== 0);
  return snapshot === null && entries.length === 0 && !hasVoted && !hardState?.healing;
}

/** The log of a new cluster. Every initial voter creates the same first entry: the membership. */
function bootstrapped(voters: readonly BrickNumber[]): Loaded {
  const configuration = { voters: [...voters].sort((a, b) => a - b), learners: [] };
  const payload = encodeConfiguration(configuration);
  return {
    hardState: { term: 1, votedFor: 0, healing: null },
    snapshot: null,
    entries: [{ index: 1, term: 1, kind: "configuration", payload }],
  };
}

function openingWork({ hardState, entries }: Pick<Loaded, "hardState" | "entries">): PersistEffect {
  return {
    type: "persist",
    ticket: 0,
    hardState,
    snapshot: null,
    resetsLog: false,
    cutAfterIndex: null,
    repairs: [],
    entries: entries as readonly Entry[],
    compactThroughIndex: 0,
  };
}

function damageText({ damage, holes, lostThroughIndex, damagedSnapshots }: StoreReport): string {
  const found = [
    damage.length + holes > 0 && "its log is damaged",
    lostThroughIndex !== null && `entries up to number ${lostThroughIndex} may be lost`,
    damagedSnapshots.length > 0 && "a snapshot of the cluster state is damaged",
  ];
  return found.filter((text) => text !== false).join(", and ");
}

/** Opens Raft as the `RaftPort` that the control plane uses. */
export function openRaft(
  options: Pick<RaftNodeOptions, "platform" | "self" | "termFloor" | "timing" | "lendSpace">,
): OpenRaft {
  return async (bootstrap, callbacks) => {
    const node = await RaftNode.open({
      ...options,
      messageType: raftMessage.type,
      ...(bootstrap && { bootstrap: { voters: [options.self] } }),
      apply: (entries) =>
        callbacks.apply(
          entries.map((entry) => entry.payload),
          entries.at(-1)!.index,
        ),
      snapshot: () => callbacks.snapshot(),
      restore: (snapshot, index) => callbacks.restore(snapshot, index),
      onRoleChange: (leads, term) => callbacks.onRoleChange(leads, term),
    });
    return {
      propose: (payload) => node.propose(payload),
      readBarrier: () => node.readBarrier(),
      receive: (from, body) => node.receive(from, body),
      leader: () => node.status().leader,
      isLeader: () => node.status().role === "leader",
      term: () => node.status().term,
      members: () => node.status().configuration,
      change: async (change) => (await node.changeMembership(change)).ok,
      transferLeadership: (to) => node.transferLeadership(to),
      resign: () => node.resign(),
      logEnd: () => {
        const { lastTerm, lastIndex, holes } = node.status();
        return { lastTerm, lastIndex, isWhole: holes === 0 };
      },
      storedIndex: (bricks) => {
        const { commitIndex, peers } = node.status();
        const named = peers.filter(({ brick }) => bricks.has(brick));
        return Math.min(commitIndex, ...named.map(({ matchIndex }) => matchIndex));
      },
      unapplied: () => node.unapplied(),
      force: (configuration) => node.force(configuration),
      close: () => node.close(),
    };
  };
}
