import type { Platform, TimerHandle } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { type Keepalive, type KeepaliveAnswer, keepaliveMessage } from "./keepalive.ts";
import type { MembershipTiming } from "./membership.ts";
import type { PeerAddress } from "./peers.ts";

/** The minimum time between the last keepalive and an extra one sent by `nudge`. */
const nudgeGapMs = 20;
const retryAfterMs = 50;

interface KeepaliveDeps {
  platform: Platform;
  calls: Calls;
  timing: MembershipTiming;
  /** Builds the keepalive, except for the readings of the clock. */
  compose(): Omit<Keepalive, "sentMs" | "wallMs">;
  leader(): BrickNumber;
  peers(): readonly BrickNumber[];
  onAnswer(answer: Exclude<KeepaliveAnswer, { type: "elsewhere" }>): void;
  /** Called when another brick reports who the Raft leader is, and its address. */
  onLeaderAt(leader: BrickNumber, place: PeerAddress): void;
}

/** Sends this brick's keepalives to the Raft leader, wherever it is. */
export class KeepaliveSender {
  readonly #deps: KeepaliveDeps;
  #round: TimerHandle | null = null;
  #nudge: TimerHandle | null = null;
  /** The leader according to other bricks; 0 if unknown. */
  #hint: BrickNumber = 0;
  #tried = 0;
  #sentAtMs = Number.NEGATIVE_INFINITY;
  #closed = false;

  constructor(deps: KeepaliveDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#send();
    if (this.#closed) return;
    const { platform, timing } = this.#deps;
    this.#round = platform.clock.after(timing.keepaliveEveryMs, () => this.start());
  }

  /** Sends an extra keepalive as soon as the rate limit allows, to report news to the leader. */
  nudge(): void {
    const { clock } = this.#deps.platform;
    this.#sendAfter(Math.max(0, this.#sentAtMs + nudgeGapMs - clock.nowMs()));
  }

  #sendAfter(afterMs: number): void {
    if (this.#closed || this.#nudge !== null) return;
    this.#nudge = this.#deps.platform.clock.after(afterMs, () => {
      this.#nudge = null;
      this.#send();
    });
  }

  close(): void {
    this.#closed = true;
    this.#round?.cancel();
    this.#nudge?.cancel();
  }

  #send(): void {
    const { platform, calls, timing, compose, onAnswer } = this.#deps;
    const to = this.#target();
    if (to === 0) return;
    this.#sentAtMs = platform.clock.nowMs();
    const times = { sentMs: this.#sentAtMs, wallMs: platform.clock.wallMs() };
    const body = keepaliveMessage.request.encode({ ...compose(), ...times });
    calls.call(to, keepaliveMessage, body, timing.leaseMs, (reply) => {
      if (this.#closed) return;
      const answer = reply.ok ? reply.read(keepaliveMessage.reply) : null;
      if (answer === null) {
        if (this.#hint === to) this.#hint = 0;
      } else if (answer.type === "elsewhere") {
        this.#hint = answer.leader === to ? 0 : answer.leader;
        if (answer.at !== null) this.#deps.onLeaderAt(answer.leader, answer.at);
        if (this.#hint === 0) this.#sendAfter(retryAfterMs);
        else this.nudge();
      } else {
        this.#hint = to;
        onAnswer(answer);
      }
    });
  }

  /** The recipient: the leader known to Raft, else the one a peer named, else the next peer. */
  #target(): BrickNumber {
    const known = this.#deps.leader() || this.#hint;
    if (known !== 0) return known;
    const peers = this.#deps.peers();
    this.#tried += 1;
    return peers.length === 0 ? 0 : peers[this.#tried % peers.length]!;
  }
}
