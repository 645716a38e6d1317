import { type ClusterState, isRemoved } from "../../../brick/cluster/cluster-state.ts";
import type { Announcement, ReceiverRecord } from "../../../brick/cluster/records/receivers.ts";
import { backoffMs } from "../../../brick/platform/pause.ts";
import type { Worker } from "../../../brick/platform/workers.ts";
import { healthInput } from "../../api/admin/cluster-status.ts";
import { noLeaderProblem } from "../../api/admin/cluster-watch.ts";
import { openReceiverSecret, secretFor } from "../../api/secret-seal.ts";
import { problemsOf } from "../../health/problems.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllStats, askStats } from "../../node/brick-stats.ts";
import type { CommandOf } from "../../state/commands.ts";
import { type Deliver, type Message, messageOf } from "../message.ts";
import { type News, type Observation, observe, type Watch } from "../problem-watch.ts";

/**
 * Sends the notifications of one brick. The Raft leader reports the cluster's problems. It delivers
 * a message first and commits that afterwards, so a leader that dies between the two causes a
 * repeat with the same id, never a loss.
 *
 * Without a leader nothing can be committed. A brick then reports just that, and remembers it in
 * memory. Of the bricks that reach each other, only the one with the lowest number does.
 */

/** The longest pause between two looks at the cluster. Receivers with a short delay shorten it. */
const lookEveryMsMax = 10_000;
const looksPerDelay = 12;
const heartbeatEveryMs = 60_000;
/** The pause after a failed delivery doubles up to this. */
const retryMsMax = 5 * 60_000;
/** This many failures in a row become a problem of `endisk status`. */
const failuresMax = 3;
/** A brick without a leader asks this many others whether they will report it. */
const askedBricksMax = 16;

/** What this brick remembers about one receiver. */
class Channel {
  /** The cluster's problems. Null while this brick does not lead. */
  watch: Watch | null = null;
  /** This brick's own lack of a leader, and what it has announced of that. */
  ownWatch: Watch | null = null;
  ownAnnounced: readonly Announcement[] = [];
  ownCount = 0;
  /** The record of the last delivered message, until the cluster state has it. */
  unrecorded: CommandOf<"noteMessage"> | null = null;
  /** At most one delivery or record is in flight. */
  isBusy = false;
  failures = 0;
  nextMs = Number.NEGATIVE_INFINITY;
}

/** Delivers a message with the receiver's secret. Resolves to null, or to why that failed. */
export async function deliverSealed(
  { secrets }: BrickNode,
  deliver: Deliver,
  to: { state: ClusterState; receiver: ReceiverRecord; message: Message },
): Promise<string | null> {
  const { state, receiver, message } = to;
  const secret = openReceiverSecret(secretFor(secrets, state, receiver.sealed), receiver);
  if (secret === null) return "its secret cannot be decrypted; remove it, and add it again";
  return deliver(receiver, secret, message);
}

/** Runs until the brick stops. Without receivers, it sends nothing to anybody. */
export class Notifier {
  #pauseMs = lookEveryMsMax;
  readonly #node: BrickNode;
  readonly #deliver: Deliver;
  readonly #worker: Worker;
  #channels = new Map<string, Channel>();

  constructor(node: BrickNode, deliver: Deliver) {
    this.#node = node;
    this.#deliver = deliver;
    const step = async () => {
      await this.#look().catch((error) => this.#noteBug(error));
      return this.#pauseMs;
    };
    this.#worker = node.workers.add("notifications", step, lookEveryMsMax);
  }

  /** A bug in a report must not stop one leader after the other. Its text may quote a secret. */
  #noteBug(error: unknown): void {
    const { platform } = this.#node;
    this.#worker.noteError("an internal error; see the brick's log", error);
    platform.log(`notifications failed: ${error instanceof Error ? error.stack : error}`, "error");
  }

  async #look(): Promise<void> {
    const node = this.#node;
    const { receivers = [] } = this.#state();
    const known = this.#channels;
    this.#channels = new Map(receivers.map(({ id }) => [id, known.get(id) ?? new Channel()]));
    const pauses = receivers.map(({ afterMs }) => afterMs / looksPerDelay);
    this.#pauseMs = Math.min(lookEveryMsMax, ...pauses);
    if (receivers.length === 0 || isRemoved(this.#state(), node.number)) return;
    const needsProblems = receivers.some(({ kind }) => kind !== "heartbeat");
    const cluster = needsProblems && this.#leads() ? await observeCluster(node) : null;
    const own = await observeSelf(node);
    // The state and the leader may have changed meanwhile.
    for (const receiver of this.#state().receivers ?? []) {
      const channel = this.#channels.get(receiver.id);
      if (channel === undefined || this.#worker.isStopped) continue;
      const work = this.#plan(receiver, channel, this.#leads() ? cluster : null, own);
      if (work === null || channel.isBusy || node.platform.clock.nowMs() < channel.nextMs) continue;
      channel.isBusy = true;
      void this.#worker
        .during<unknown>(work())
        .catch((error) => this.#noteBug(error))
        .finally(() => {
          channel.isBusy = false;
        });
    }
  }

  /** A brick that starts without a quorum has applied only a part of its log. */
  #state(): ClusterState {
    const { control } = this.#node;
    return control.isStateKnown() ? control.state() : control.loggedState();
  }

  #leads(): boolean {
    const { control, number, platform } = this.#node;
    return control.leader() === number && control.leaseValid(platform.clock.nowMs());
  }

  /** Advances the channel's watches, and returns what is to be done for the receiver. */
  #plan(receiver: ReceiverRecord, channel: Channel, cluster: Observation | null, own: OwnView) {
    const { id, name, kind, afterMs, sentCount } = receiver;
    if (kind === "heartbeat") return this.#leads() ? () => this.#beat(receiver, channel) : null;
    const { ownAnnounced: announced } = channel;
    const problems = own.isFirst || announced.length > 0 ? own.problems : [];
    const ownStep = observe(channel.ownWatch, { afterMs, announced }, { ...own, problems });
    channel.ownWatch = ownStep.watch;
    // A receiver that works again need not be told that it failed.
    const others = cluster?.problems.filter(({ subject }) => subject !== `receiver ${name}`);
    const step = cluster && observe(channel.watch, receiver, { ...cluster, problems: others! });
    channel.watch = step?.watch ?? null;
    if (channel.unrecorded?.sentCount !== sentCount + 1) channel.unrecorded = null;
    const { unrecorded } = channel;
    if (ownStep.news !== null) return () => this.#tellOwn(receiver, channel, ownStep.news!);
    if (unrecorded !== null) return () => this.#node.control.submit(unrecorded);
    const news = step?.news;
    if (!news) return null;
    return async () => {
      if (!(await this.#send(receiver, channel, `${sentCount + 1}`, news))) return;
      const { announced } = news;
      channel.unrecorded = { type: "noteMessage", id, sentCount: sentCount + 1, announced };
      await this.#node.control.submit(channel.unrecorded);
    };
  }

  async #tellOwn(receiver: ReceiverRecord, channel: Channel, news: News): Promise<void> {
    const { number, store } = this.#node;
    const label = `brick${number}-${store.superblock.boot}-${channel.ownCount + 1}`;
    if (!(await this.#send(receiver, channel, label, news))) return;
    channel.ownAnnounced = news.announced;
    channel.ownCount += 1;
  }

  async #beat(receiver: ReceiverRecord, channel: Channel): Promise<void> {
    // The next look is up to one pause late.
    const nextMs = this.#node.platform.clock.nowMs() + heartbeatEveryMs - this.#pauseMs / 2;
    const isSent = await this.#send(receiver, channel, "heartbeat");
    channel.nextMs = isSent ? nextMs : Math.min(nextMs, channel.nextMs);
  }

  /** Resolves to whether the message was delivered, and keeps the record of failures. */
  async #send(receiver: ReceiverRecord, channel: Channel, label: string, news?: News) {
    const { platform, control, number: brick } = this.#node;
    const { id, name, failure } = receiver;
    const state = this.#state();
    const wallMs = platform.clock.wallMs();
    const origin = { id: `${id}-${label}`, cluster: state.clusterId, brick, wallMs };
    const message = messageOf(origin, news);
    const why = await deliverSealed(this.#node, this.#deliver, { state, receiver, message });
    if (this.#worker.isStopped) return false;
    channel.failures = why === null ? 0 : channel.failures + 1;
    if (why === null) this.#worker.noteProgress(id);
    else {
      this.#worker.noteError(`${name}: ${why}`, null, id);
      const pauseMs = backoffMs(channel.failures, this.#pauseMs, retryMsMax);
      channel.nextMs = platform.clock.nowMs() + pauseMs;
      if (channel.failures <= failuresMax)
        platform.log(`a notification to ${name} failed: ${why}`, "warn");
    }
    const isKnown = why === null || channel.failures >= failuresMax;
    if (isKnown && why !== (failure?.why ?? null) && this.#leads()) {
      void control.submit({ type: "noteDelivery", id, why });
    }
    return why === null;
  }
}

async function observeCluster(node: BrickNode): Promise<Observation> {
  const stats = await askAllStats(node.calls, () => node.control.state());
  const facts = healthInput({ node, stats });
  const silent = Object.values(facts.state.bricks)
    .filter(({ number, status }) => status !== "removed" && !stats.has(number))
    .map(({ number }) => `brick ${number}`);
  const { nowMs, wallMs } = timesOf(node);
  return { nowMs, wallMs, problems: problemsOf(facts), silent: new Set(silent) };
}

interface OwnView extends Observation {
  /** No brick with a lower number answers that it lacks a leader too. */
  readonly isFirst: boolean;
}

async function observeSelf(node: BrickNode): Promise<OwnView> {
  const problem = await noLeaderProblem(node);
  const lower = [...node.control.peers().keys()].filter((brick) => brick < node.number);
  const asked = problem === undefined ? [] : lower.sort((a, b) => a - b).slice(0, askedBricksMax);
  const answers = await Promise.all(asked.map((brick) => askStats(node.calls, brick)));
  const isFirst = answers.every((stats) => !stats?.unleasedMs);
  return { ...timesOf(node), problems: problem ? [problem] : [], silent: new Set(), isFirst };
}

function timesOf({ platform: { clock } }: BrickNode) {
  return { nowMs: clock.nowMs(), wallMs: clock.wallMs() };
}
