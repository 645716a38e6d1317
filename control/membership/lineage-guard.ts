import { brickOf, type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import { NumberMap } from "../../brick/memory/number-map.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import {
  type Inquiries,
  isNoSpace,
  type Message,
  type Network,
  type Platform,
  type TimerHandle,
} from "../../brick/platform/platform.ts";
import { inquiryMessage } from "../../brick/rpc/message.ts";
import { smallClusterBricksMax } from "../../brick/rpc/relay.ts";
import { heartbeatMessage } from "../../brick/rpc/relay-messages.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { afterForcedQuorum, afterRevert } from "../../brick/store/lineage.ts";
import type { Store } from "../../brick/store/store.ts";
import type { Configuration } from "../raft/raft-types.ts";
import { addressesFile, readPeers, writePeers } from "./peer-files.ts";
import {
  aliveMs,
  decodeReport,
  encodeReport,
  isNewer,
  judge,
  type LineageReport,
  lineageMessage,
  type Sighting,
  sighting,
} from "./sighting.ts";

/**
 * A brick may be started from a snapshot of its disk, or twice from two copies of it. An older copy
 * has forgotten its votes and acknowledged writes, and a second copy would displace the first.
 * Neither case can be detected from the brick's own disk, only by the other bricks.
 *
 * So once a second each brick reports its store's progress (lineage.ts) to each peer, which
 * persists it as a sighting. This does not use Raft, because the answer is needed before the first
 * vote. A starting brick asks its peers for their last sighting of it, and exchanges no other
 * message with a peer until it has checked that peer's answer:
 *
 * - If the brick is still being seen at another address, this process is a clone. It exits.
 * - If its store does not descend from the sighting, it is an older copy. It marks its store as
 *   damaged and restarts. Then it leads no shard and does not vote until it has caught up.
 *
 * The check continues while the brick runs. That catches a virtual machine resumed with its memory,
 * and an older copy that started while all peers with newer sightings were down.
 *
 * In a large cluster, reports to all peers would be quadratic. There they go to the peers that rely
 * on this brick: the voters, without which it gets no lease, and every peer to which it has sent a
 * message, which may have been an acknowledgement. The others get a report in turn.
 *
 * The guard sits below the relay (rpc/relay.ts). A peer behind a broken link cannot be asked, so
 * its messages pass once the brick that relays them has been checked.
 */

const tickMs = 250;
/** The number of ticks between two progress reports to the peers. */
const ticksPerBeat = 4;
/** How many of the peers that do not rely on this brick get a report in each beat. */
const turnsPerBeat = 2;
const inquiryTimeoutMs = 1000;
/** The peers' last reported states are saved at most this often, unless a peer has restarted. */
const saveEveryMs = 5000;
const sightingsFile = { name: "sightings.json", schema: sighting } as const;

export interface LineageGuardDeps {
  readonly platform: Platform;
  readonly inquiries: Inquiries;
  /** This brick's address for other bricks. */
  readonly address: string;
  /** Returns the control plane, or null while it is not open yet. */
  control(): {
    leaseValid(nowMs: number): boolean;
    term(): number;
    members(): Pick<Configuration, "voters" | "expelled">;
    state(): ClusterState;
    submit(command: { type: "noteClone"; number: BrickNumber; address: string }): unknown;
  } | null;
  /** Ends this process at once, and starts the brick again. */
  restart(): void;
  /** Ends this process permanently. */
  refuse(why: string): void;
}

interface Peer {
  /** True once the peer's record of this brick has ruled out an older copy or a duplicate. */
  isChecked: boolean;
  /** True while a request for the peer's record of this brick is in flight. */
  isAsked: boolean;
  /** The address at which the peer was last queried; null if it never was. */
  askedAt: string | null;
  /** The ticks at which the last message came from the peer, and went to it. */
  heardTick: number;
  sentTick: number;
  /** When the peer last reported its own state; null if not since this process started. */
  seenMs: number | null;
}

/** Wraps the network. Blocks each peer until it confirms that this brick is not a stale copy. */
export class LineageGuard implements Network {
  /** Each peer's last reported state, as saved on this brick's disk. */
  saved: ReadonlyMap<BrickNumber, Sighting> = new Map();
  readonly #deps: LineageGuardDeps;
  readonly #peers = new NumberMap<Peer>();
  #addresses: ReadonlyMap<BrickNumber, string> = new Map();
  #sightings = new Map<BrickNumber, Sighting>();
  #store: Store | null = null;
  #ticks = 0;
  #beat = 0;
  /** The last persisted progress counter. `written` changes with any log or Raft write. */
  #counted = { progress: 0, written: "", tick: 0 };
  /** The expelled bricks at the last check; undefined while the control plane is not open. */
  #expelled: string | undefined;
  #counting: Promise<void> | null = null;
  #saving: Promise<void> | null = null;
  #saveAtMs = Number.POSITIVE_INFINITY;
  /** Set if a peer saw this brick at another address. This process is silent until `untilMs`. */
  #elsewhere: { readonly sinceMs: number; readonly untilMs: number } | null = null;
  #timer: TimerHandle | null = null;
  /** Set once the process is ending. It never resolves. */
  #ending: Promise<never> | null = null;

  constructor(deps: LineageGuardDeps) {
    this.#deps = deps;
  }

  /**
   * Queries all known peers, and waits for those that are running. Call it once the network is
   * listening, and before Raft is opened.
   */
  async open(store: Store): Promise<void> {
    const { platform, inquiries } = this.#deps;
    this.#sightings = await readPeers(platform, sightingsFile);
    this.saved = new Map(this.#sightings);
    const savedAddresses = await readPeers(platform, addressesFile);
    const addresses = savedAddresses.size > 0 ? savedAddresses : this.#sightings;
    this.#store = store;
    this.#counted = { progress: store.superblock.lineage.progress, written: "", tick: 0 };
    inquiries.onQuestion((from, question) => {
      this.#takeReport(from, question);
      return this.#reportTo(from);
    });
    for (;;) {
      await Promise.all([...addresses].map(([brick, { address }]) => this.#ask(brick, address)));
      await this.#ending;
      if (!this.#isHeld()) break;
      await pauseFor(platform.clock, tickMs);
    }
    this.#tick();
  }

  /** Detects an older disk copy from the cluster state, in case peers lost their records. */
  onState(state: ClusterState): void {
    const { brick, boot, lineage } = this.#store!.superblock;
    const known = brickOf(state, brick);
    if (known === undefined || known.boot < boot) return;
    if (known.boot === boot && known.incarnation === lineage.starts.at(-1)?.id) return;
    this.#noteRolledBack(`the cluster has seen another boot ${known.boot}`, { boot: known.boot });
  }

  async close(): Promise<void> {
    this.#timer?.cancel();
    await Promise.all([this.#counting, this.#saving]);
    if (this.#saveAtMs < Number.POSITIVE_INFINITY) await this.#save();
  }

  send(to: BrickNumber, message: Message): void {
    if (!isPeriodic(message)) this.#peer(to).sentTick = this.#ticks;
    if (this.#isOpenTo(to)) this.#deps.platform.network.send(to, message);
    else message.release?.();
  }

  onMessage(receiver: (from: BrickNumber, message: Message) => void): void {
    this.#deps.platform.network.onMessage((from, message) => {
      if (this.#store === null) return;
      if (message.type === lineageMessage.type) this.#takeReport(from, Buffer.concat(message.body));
      if (!this.#isOpenTo(from)) return;
      if (this.#isSmall() || !isPeriodic(message)) this.#noteHeard(from);
      if (message.type !== lineageMessage.type) receiver(from, message);
    });
  }

  setPeers(addresses: ReadonlyMap<BrickNumber, string>): void {
    const before = this.#addresses;
    this.#addresses = addresses;
    for (const brick of before.keys()) if (!addresses.has(brick)) this.#sightings.delete(brick);
    // A new peer can have no record of this brick if either has only just joined: skip its check.
    const isUnknown = this.#store!.superblock.boot === 1 || this.#hasLease();
    for (const [brick, address] of addresses) {
      if (isUnknown && !before.has(brick)) this.#peer(brick).isChecked = true;
      if (before.get(brick) !== address) void this.#ask(brick, address);
    }
    this.#connect();
  }

  #peer(brick: BrickNumber): Peer {
    let peer = this.#peers.get(brick);
    if (peer === undefined) {
      const isChecked = brick === this.#store?.superblock.brick;
      const ticks = { heardTick: this.#ticks, sentTick: Number.NEGATIVE_INFINITY };
      peer = { isChecked, isAsked: false, askedAt: null, seenMs: null, ...ticks };
      this.#peers.set(brick, peer);
    }
    return peer;
  }

  /** A long-silent peer may be a resumed VM snapshot. It gets our record of it, so it can tell. */
  #noteHeard(brick: BrickNumber): void {
    const peer = this.#peer(brick);
    if (this.#ticks - peer.heardTick > 2 * ticksPerBeat) this.#sendReport(brick);
    peer.heardTick = this.#ticks;
  }

  #isSmall(): boolean {
    return this.#addresses.size < smallClusterBricksMax;
  }

  /** Whether the peer votes, or may have got an acknowledgement at or after that tick. */
  #reliesOnUs(brick: BrickNumber, sinceTick: number): boolean {
    if (this.#isSmall() || this.#peer(brick).sentTick >= sinceTick) return true;
    return this.#deps.control()?.members().voters.includes(brick) === true;
  }

  #isOpenTo(brick: BrickNumber): boolean {
    if (this.#store === null || this.#ending !== null) return false;
    return this.#peer(brick).isChecked && !this.#isHeld();
  }

  /** Whether this process stays silent because the brick may still run at another address. */
  #isHeld(): boolean {
    return this.#elsewhere !== null && this.#deps.platform.clock.nowMs() < this.#elsewhere.untilMs;
  }

  #hasLease(): boolean {
    return this.#deps.control()?.leaseValid(this.#deps.platform.clock.nowMs()) === true;
  }

  /** Gives the network only the addresses of checked peers, because it dials every one it gets. */
  #connect(): void {
    const open = [...this.#addresses].filter(([brick]) => this.#isOpenTo(brick));
    this.#deps.platform.network.setPeers(new Map(open));
  }

  // Exchanging reports with peers.

  async #ask(brick: BrickNumber, address: string): Promise<void> {
    const peer = this.#peer(brick);
    if (peer.isChecked || peer.isAsked) return;
    peer.isAsked = true;
    peer.askedAt = address;
    const question = this.#reportTo(brick);
    const answer = await this.#deps.inquiries.ask(brick, address, question, inquiryTimeoutMs);
    peer.isAsked = false;
    if (answer !== null) this.#takeReport(brick, answer);
  }

  #sendReport(brick: BrickNumber): void {
    this.send(brick, inquiryMessage(this.#reportTo(brick)));
  }

  #reportTo(brick: BrickNumber): Buffer {
    const { platform, address, control } = this.#deps;
    const { boot, lineage } = this.#store!.superblock;
    const { seenMs } = this.#peer(brick);
    let own: Sighting | null = null;
    // Omit our own state until we are checked and have a lease, or a stale copy of this brick could
    // overwrite the peer's record of the real one.
    if (this.#isOpenTo(brick) && this.#hasLease()) {
      this.#beat += 1;
      const mark = { start: lineage.starts.at(-1)!.id, progress: this.#counted.progress };
      own = { address, boot, ...mark, beat: this.#beat, term: control()!.term() };
    }
    const seenAgoMs = seenMs === null ? null : platform.clock.nowMs() - seenMs;
    const seen = this.#sightings.get(brick) ?? null;
    // Without a recent sighting, only the cluster state can tell a clone from a brick that moved.
    const record = this.#isSmall() ? undefined : control()?.state().bricks[brick];
    const isUp = isReachable(record) && this.#hasLease();
    return encodeReport({ own, seen, seenAgoMs, ...(isUp && { upAt: record!.peerAddress }) });
  }

  #takeReport(from: BrickNumber, bytes: Buffer): void {
    const report = decodeReport(bytes);
    if (report === null || this.#ending !== null) return;
    const { address, control } = this.#deps;
    if (report.refusedAt !== undefined) {
      void control()?.submit({ type: "noteClone", number: from, address: report.refusedAt });
      return;
    }
    if (report.own !== null) this.#noteSighting(from, report.own);
    this.#followForcedQuorum();
    const { lineage } = this.#store!.superblock;
    const verdict = judge({ lineage, address, beat: this.#beat }, report);
    if (verdict === "elsewhere") this.#noteElsewhere(from, report);
    else if (verdict === "older") {
      this.#noteRolledBack(`brick ${from} has seen a later state of it`, report.seen!);
    } else if (verdict === "sound" && !this.#peer(from).isChecked) {
      this.#peer(from).isChecked = true;
      this.#connect();
    }
  }

  #noteSighting(brick: BrickNumber, seen: Sighting): void {
    const known = this.#sightings.get(brick);
    if (!isNewer(seen, known)) return;
    const nowMs = this.#deps.platform.clock.nowMs();
    this.#sightings.set(brick, seen);
    this.#peer(brick).seenMs = nowMs;
    if (seen.progress === known?.progress) return;
    const afterMs = seen.start === known?.start ? saveEveryMs : 0;
    this.#saveAtMs = Math.min(this.#saveAtMs, nowMs + afterMs);
  }

  // Handling a duplicate or an older copy of this brick.

  /**
   * Handles a report that this brick was seen at another address. If it is still seen there after
   * this process started, the brick has not moved: this process is a duplicate, and exits.
   */
  #noteElsewhere(reporter: BrickNumber, { seen, seenAgoMs }: LineageReport): void {
    const { platform, inquiries, address, refuse } = this.#deps;
    const nowMs = platform.clock.nowMs();
    const seenMs = nowMs - seenAgoMs!;
    const sinceMs = this.#elsewhere?.sinceMs ?? nowMs;
    const untilMs = Math.max(seenMs + aliveMs, this.#elsewhere?.untilMs ?? 0);
    this.#elsewhere = { sinceMs, untilMs };
    if (seenMs < sinceMs + inquiryTimeoutMs) return;
    const { brick } = this.#store!.superblock;
    const why = `brick ${brick} is running at ${seen!.address}, and this folder is a copy of it; to add a brick, join with an empty folder`;
    const notice = encodeReport({ own: null, seen: null, seenAgoMs: null, refusedAt: address });
    const at = this.#peer(reporter).askedAt;
    const notified = at === null ? null : inquiries.ask(reporter, at, notice, inquiryTimeoutMs);
    this.#end(Promise.resolve(notified), () => refuse(why));
  }

  /** Records on disk that this brick runs from an older copy of its data, and restarts it. */
  #noteRolledBack(evidence: string, seen: Pick<Sighting, "boot"> & Partial<Sighting>): void {
    if (this.#ending !== null) return;
    const { platform, control, restart } = this.#deps;
    const store = this.#store!;
    const boot = Math.max(store.superblock.boot, seen.boot);
    const progress = Math.max(store.superblock.lineage.progress, seen.progress ?? 0);
    const term = Math.max(control()?.term() ?? 0, seen.term ?? 0);
    platform.log(
      `this is an older copy of the brick (${evidence}): it restarts, to be repaired`,
      "warn",
    );
    const lineage = afterRevert({ boot, progress, term });
    this.#end(store.changeSuperblock({ boot, damaged: true, lineage }), restart);
  }

  /** Records a forced quorum in the superblock. The new term makes `#countProgress` save it. */
  #followForcedQuorum(): void {
    const members = this.#deps.control()?.members();
    const before = this.#expelled;
    this.#expelled = members && String(members.expelled ?? []);
    if (before === undefined || before === this.#expelled) return;
    const { superblock } = this.#store!;
    superblock.lineage = afterForcedQuorum(superblock.lineage);
  }

  #end(prepared: Promise<unknown>, end: () => void): void {
    this.#ending = new Promise(() => {});
    prepared.then(end, (error: unknown) => this.#deps.platform.crash(error));
  }

  // Periodic work.

  #tick(): void {
    const { clock } = this.#deps.platform;
    if (this.#ending !== null) return;
    this.#timer = clock.after(tickMs, () => this.#tick());
    this.#ticks += 1;
    this.#followForcedQuorum();
    if (this.#ticks % ticksPerBeat === 0) this.#sendBeat();
    if (this.#ticks - this.#counted.tick >= ticksPerBeat) this.#countProgress();
    if (clock.nowMs() >= this.#saveAtMs && this.#saving === null) void this.#save();
  }

  #sendBeat(): void {
    if (this.#elsewhere !== null) this.#connect();
    let turn = this.#store!.superblock.brick + (this.#ticks / ticksPerBeat) * turnsPerBeat;
    for (const [brick, address] of this.#addresses) {
      turn += 1;
      const hasTurn = turn % this.#addresses.size < turnsPerBeat;
      const isDue = hasTurn || this.#reliesOnUs(brick, this.#ticks - ticksPerBeat);
      if (!this.#peer(brick).isChecked) void this.#ask(brick, address);
      else if (isDue) this.#sendReport(brick);
    }
  }

  /** Advances the progress counter if anything was written, and reports it once it is durable. */
  #countProgress(): void {
    const { platform, control } = this.#deps;
    const store = this.#store!;
    const written = [store.counters.flushes, control()?.term(), control()?.state().version].join();
    if (written === this.#counted.written || this.#counting !== null) return;
    const { lineage } = store.superblock;
    const counted = { progress: lineage.progress + 1, written, tick: this.#ticks };
    this.#counting = store
      .changeSuperblock({ lineage: { ...lineage, progress: counted.progress } })
      .then(() => {
        // What was acknowledged since the previous count began may be covered only by this one.
        const sinceTick = this.#counted.tick;
        this.#counted = counted;
        for (const brick of this.#addresses.keys()) {
          if (this.#reliesOnUs(brick, sinceTick)) this.#sendReport(brick);
        }
      })
      .catch((error: unknown) => {
        if (!isNoSpace(error)) platform.crash(error);
      })
      .then(() => {
        this.#counting = null;
      });
  }

  #save(): Promise<void> {
    const { platform } = this.#deps;
    const sightings = new Map(this.#sightings);
    this.#saveAtMs = Number.POSITIVE_INFINITY;
    this.#saving = writePeers(platform, sightingsFile, sightings)
      .then(() => {
        this.saved = sightings;
      })
      .catch((error: unknown) => {
        if (!isNoSpace(error))
          platform.log(`sightings of peers could not be saved: ${error}`, "warn");
      })
      .then(() => {
        this.#saving = null;
      });
    return this.#saving;
  }
}

function isPeriodic({ type }: Message): boolean {
  return type === lineageMessage.type || type === heartbeatMessage.type;
}
