import { z } from "zod";
import type { UnitOutcome } from "../../brick/logical-unit/unit-record.ts";
import { durationText } from "../../brick/metrics/duration-text.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message, rawBytes } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { RaftPort } from "../raft/raft-port.ts";
import { commandTable } from "../state/cluster-machine.ts";
import type { CommandFault, CommandResult } from "../state/command-result.ts";
import {
  type Command,
  type CommandId,
  decodeEnvelope,
  type Envelope,
  encodeEnvelope,
} from "../state/commands.ts";
import { submitWindowMax } from "../state/replicated-machine.ts";
import { isUnsetDate } from "./cluster-clock.ts";
import type { Proposals } from "./proposals.ts";

/** A command times out after this long without an answer from a leader, its outcome unknown. */
const submitTimeoutMs = 10_000;
const submitsInFlightMax = 128;
const retryAfterMs = 50;

/** The state machine makes outcomes and codes, and a newer build may know more of them. */
const outcome = z.string() as z.ZodType<UnitOutcome>;
const code = z.string() as z.ZodType<CommandFault["code"]>;
const result: z.ZodType<CommandResult> = z.discriminatedUnion("ok", [
  z.object({ ok: z.literal(true), value: z.number(), outcome: outcome.exactOptional() }),
  z.object({ ok: z.literal(false), fault: z.object({ code, message: z.string() }) }),
]);
const answer = z.discriminatedUnion("type", [
  z.object({ type: z.literal("result"), result }),
  /** A redirect: retry at the brick `leader`, or wait and retry if that is 0 (unknown). */
  z.object({ type: z.literal("elsewhere"), leader: z.int().min(0).max(65_535) }),
]);
type Answer = z.infer<typeof answer>;

/** Submits a command of the cluster state, in its envelope, to the Raft leader. */
export const proposeMessage = message({
  type: 3,
  level: 1,
  timeoutMs: 2000,
  request: rawBytes,
  reply: json(answer),
});

interface SubmitterDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: { readonly brick: BrickNumber; readonly boot: number };
  raft(): RaftPort;
  readonly proposals: Proposals;
  /** The leader's estimate of the cluster's time; 0 when it has none. */
  timeMs(): number;
  /** The cluster's date; null while a new leader has only its own. */
  dateMs(): number | null;
  /** Why the command must not be proposed now, or null if it may be. */
  refusal(id: CommandId, command: Command): CommandFault | null;
}

/** Forwards commands to the current leader, and ensures that each is applied at most once. */
export class Submitter {
  readonly #deps: SubmitterDeps;
  /** Sequence numbers of the commands in flight, ascending. */
  readonly #inFlight = new Set<number>();
  #sequenceNext = 1;
  #logged = "";
  #closed = false;

  constructor(deps: SubmitterDeps) {
    this.#deps = deps;
  }

  /** Accepts submissions of other bricks. Call it once Raft is open. */
  serve(): void {
    this.#deps.calls.handle(proposeMessage, (body, reply, from) => {
      void this.#answer(from, body).then(reply);
    });
  }

  /** Retries until the command is applied or refused, for at most `submitTimeoutMs`. */
  async submit(command: Command, by?: string): Promise<CommandResult> {
    const id = this.#beginId();
    if (id === null) {
      return fault("limit", `${submitsInFlightMax} commands are in flight; try again later`);
    }
    const deadlineMs = this.#deps.platform.clock.nowMs() + submitTimeoutMs;
    const envelope = { id, timeMs: 0, ...(by !== undefined && { by }), command };
    let leader = this.#deps.raft().leader();
    try {
      while (!this.#closed && this.#deps.platform.clock.nowMs() < deadlineMs) {
        const answer = await this.#askLeader(leader, envelope);
        if (answer.type === "result") {
          if (!answer.result.ok) this.#traceRefusal(command, answer.result.fault.code);
          return answer.result;
        }
        leader = answer.leader === leader ? this.#deps.raft().leader() : answer.leader;
        await pauseFor(this.#deps.platform.clock, retryAfterMs);
        if (leader === 0) leader = this.#deps.raft().leader();
      }
    } finally {
      this.#inFlight.delete(id.sequence);
    }
    this.#traceRefusal(command, "unavailable");
    const silent = `the cluster had no leader for ${durationText(submitTimeoutMs)}`;
    return fault(
      "unavailable",
      `${silent}; the change may have been carried out, or may still be: \`endisk events\` tells`,
    );
  }

  /** Proposes a command that the leader itself decided on. It is neither forwarded nor retried. */
  async decide(command: Command): Promise<CommandResult> {
    const id = this.#beginId();
    if (id === null) return fault("limit", "too many commands are in flight");
    try {
      const result = await this.#propose(id, this.#deps.timeMs(), command);
      if (result?.ok === false && result.fault.code === "bad_value") this.#logOnce(result.fault);
      if (result?.ok) this.#traceDecision(command);
      return result ?? fault("unavailable", "this brick is not the leader any more");
    } finally {
      this.#inFlight.delete(id.sequence);
    }
  }

  close(): void {
    this.#closed = true;
  }

  /** Other fields of a command, and the message of its fault, could hold a secret. */
  #traceRefusal({ type }: Command, code: string): void {
    this.#deps.platform.trace("submit.refused", { command: type, code });
  }

  #traceDecision(command: Command): void {
    const { number: brick, shard } = command as { number?: number; shard?: number };
    this.#deps.platform.trace("leader.decided", { command: command.type, brick, shard });
  }

  /** Logs a refusal unless it repeats the last one: the planner retries its commands constantly. */
  #logOnce({ message }: CommandFault): void {
    if (this.#logged === message) return;
    this.#logged = message;
    this.#deps.platform.log(`the leader's own command was refused: ${message}`, "warn");
  }

  async #askLeader(leader: BrickNumber, envelope: Envelope): Promise<Answer> {
    const body = encodeEnvelope(envelope);
    if (leader === this.#deps.self.brick || this.#deps.raft().isLeader()) {
      // This brick is the leader, so handle its command as if another brick had sent it.
      return this.#answer(this.#deps.self.brick, body);
    }
    if (leader === 0) return { type: "elsewhere", leader: 0 };
    const answer = await this.#deps.calls.request(leader, proposeMessage, body);
    return answer ?? { type: "elsewhere", leader: 0 };
  }

  async #answer(from: BrickNumber, body: Buffer): Promise<Answer> {
    const decoded = decodeEnvelope(body);
    if (!decoded.ok) {
      const values = decoded.fault.code === "malformed" ? decoded.fault.values : undefined;
      return { type: "result", result: fault("bad_value", values ?? decoded.fault.message) };
    }
    return this.#carryOut(from, decoded.envelope);
  }

  /** Proposes a submitted command if this brick leads. The sender retries if that is in doubt. */
  async #carryOut(from: BrickNumber, { id, command, by }: Envelope): Promise<Answer> {
    const raft = this.#deps.raft();
    if (!raft.isLeader()) return { type: "elsewhere", leader: raft.leader() };
    if (id === null || id.brick !== from) {
      return { type: "result", result: fault("bad_value", "a submission needs its own id") };
    }
    if (commandTable[command.type].isLeaderOnly) {
      const message = `${command.type} is decided by the leader alone`;
      return { type: "result", result: fault("leader_only", message) };
    }
    const timeMs = this.#deps.timeMs();
    // The time is 0 until a new leader has applied all earlier commits. Make the sender retry.
    if (timeMs === 0) return { type: "elsewhere", leader: 0 };
    // This command dates a snapshot or recovery point for good.
    if (command.type === "endSnapshot" && this.#deps.dateMs() === null) {
      return { type: "elsewhere", leader: 0 };
    }
    const refusal = this.#deps.refusal(id, command);
    if (refusal !== null) return { type: "result", result: { ok: false, fault: refusal } };
    const result = await this.#propose(id, timeMs, command, by);
    return result === null ? { type: "elsewhere", leader: 0 } : { type: "result", result };
  }

  /** Proposes as the leader. Its number is for the event log. */
  #propose(
    id: CommandId,
    timeMs: number,
    command: Command,
    by?: string,
  ): Promise<CommandResult | null> {
    const ownMs = this.#deps.platform.clock.wallMs();
    // With a date of 0, the state goes on from its own.
    const dateMs = this.#deps.dateMs() ?? (isUnsetDate(ownMs) ? 0 : ownMs);
    const wallMs = Math.max(0, Math.floor(dateMs));
    const leader = this.#deps.self.brick;
    const asked = by === undefined ? {} : { by };
    return this.#deps.proposals.propose({ id, timeMs, wallMs, leader, ...asked, command });
  }

  #beginId(): CommandId | null {
    const [oldest] = this.#inFlight;
    const settled = oldest ?? this.#sequenceNext;
    const spread = this.#sequenceNext - settled;
    if (this.#inFlight.size >= submitsInFlightMax || spread >= submitWindowMax) return null;
    const sequence = this.#sequenceNext;
    this.#sequenceNext += 1;
    this.#inFlight.add(sequence);
    return { ...this.#deps.self, sequence, settled };
  }
}

function fault(code: CommandFault["code"], message: string): CommandResult {
  return { ok: false, fault: { code, message } };
}
