import { type ClusterState, isHeld } from "../../brick/cluster/cluster-state.ts";
import { type MirrorRecord, mirrorOf } from "../../brick/cluster/records/mirrors.ts";
import { tagOfPacket } from "../../brick/mirror/link/packet.ts";
import { SharedBuffer } from "../../brick/mirror/link/shared-buffer.ts";
import type { MirrorReport } from "../../brick/mirror/mirror-report.ts";
import {
  faultText,
  MirrorFault,
  MirrorSession,
  sessionMessage,
} from "../../brick/mirror/mirror-session.ts";
import { backoffMs, pauseFor } from "../../brick/platform/pause.ts";
import type { MirrorGate } from "../../brick/volume/gateway/mirror-gate.ts";
import type { PairedConnection } from "../site/sites.ts";
import { holderOf } from "../state/mirrors/mirror-commands.ts";
import { Follower } from "./follower.ts";
import { admitSender, askSite, encodeVersioned } from "./greeting.ts";
import { MirrorAdmin } from "./mirror-admin.ts";
import { PrimarySession } from "./primary-session.ts";
import { commit, type MirrorDeps, ServedMirror, type ServingDeps } from "./served-mirror.ts";

/** The pause after a failed step doubles between these. */
const againMsFirst = 100;
const againMsMax = 5000;
/** A protected mirror has only its timeout to get a new session. */
const againMsMaxProtected = 500;
/** A mirror that may not stream resyncs this often. */
const unstreamedEveryMs = 5000;
/** A connection that has begun no session by then is closed. */
const greetingMsMax = 10_000;
/** A handover that still fails after this time is abandoned, and the primary serves again. */
const handoverMsMax = 60_000;
/** The secondary stops asking before that, or it would begin the next handover at once. */
const askingMsMax = handoverMsMax / 2;
const cancelPollMs = 1000;

/** When a mirror's next step is due, unless its record gets another revision first. */
interface Schedule {
  revision: number;
  dueMs: number;
  failures: number;
}

/**
 * A brick's mirrors. For each one that is served here, a loop does what the record calls for:
 * sessions at a primary, and the tasks that operators have set. Everything that a step has
 * achieved is in the cluster state, so after a crash another brick's loop goes on from there.
 */
export class Mirrors extends MirrorAdmin {
  readonly #deps: ServingDeps;
  readonly #follower: Follower;
  readonly #served = new Map<string, ServedMirror>();
  #closed = false;

  constructor(given: MirrorDeps) {
    super(given);
    const deps = {
      ...given,
      sendBuffer: new SharedBuffer(given.bufferBytes),
      receiveBuffer: new SharedBuffer(given.bufferBytes),
      packetBuffer: new SharedBuffer(2 * given.bufferBytes),
      packetReceivers: new Map<string, (packet: Buffer) => void>(),
      served: (id: string) => this.#serve(given.state().mirrors[id]),
    };
    this.#deps = deps;
    this.#follower = new Follower(deps);
    deps.sites.onConnection((site, connection) => this.#accept(site, connection));
    deps.sites.network.onPacket((packet) =>
      deps.packetReceivers.get(tagOfPacket(packet) ?? "")?.(packet),
    );
  }

  /** The gate for the gateway of a volume that is attached here. Null if it is in no mirror. */
  gateOf(uuid: string): MirrorGate | null {
    return this.#serve(mirrorOf(this.#deps.state(), uuid))?.gate ?? null;
  }

  reports(): MirrorReport[] {
    return [...this.#served.values()].map((served) => served.report());
  }

  onState(state: ClusterState): void {
    for (const served of [...this.#served.values()]) {
      const mirror = served.record();
      if (mirror === undefined || !this.#isHolder(mirror)) this.#stop(served);
      else if (mirror.role !== "secondary" && mirror.revision !== served.sessionRevision)
        served.session?.end("");
      served.gate.review();
      if (mirror?.task === null) served.failoverSinceMs = null;
    }
    for (const mirror of Object.values(state.mirrors)) this.#serve(mirror)?.worker.wake(0);
  }

  close(): void {
    this.#closed = true;
    for (const served of this.#served.values()) served.close();
  }

  #isHolder(mirror: MirrorRecord): boolean {
    const holder = holderOf(this.#deps.state(), mirror);
    return holder?.brick === this.#deps.self && holder.boot === this.#deps.boot;
  }

  #serve(mirror: MirrorRecord | undefined): ServedMirror | undefined {
    if (mirror === undefined || !this.#isHolder(mirror)) return undefined;
    const before = this.#served.get(mirror.id);
    if (before?.idAndEpoch.epoch === mirror.epoch) return before;
    if (before !== undefined) this.#stop(before);
    const schedule = { revision: 0, dueMs: 0, failures: 0 };
    const step = () => this.#stepIfDue(served, schedule);
    const served: ServedMirror = new ServedMirror(this.#deps, mirror, step);
    this.#served.set(mirror.id, served);
    if (mirror.task === "handOver") void this.#watchForCancellation(served);
    return served;
  }

  #stop(served: ServedMirror): void {
    this.#served.delete(served.idAndEpoch.id);
    served.close();
  }

  #accept(site: string, connection: PairedConnection): void {
    const { clock, sites } = this.#deps;
    const session = new MirrorSession(connection, clock);
    const refuse = session.onRequest;
    const closeLater = () => clock.after(greetingMsMax, () => session.end("no session has begun"));
    const timer = closeLater();
    session.onRequest = async (type, body) => {
      if (type !== sessionMessage.greeting || this.#closed) return refuse(type, body);
      timer.cancel();
      session.onRequest = refuse;
      await admitSender(connection, body);
      const answer = await this.#follower.answer(site, session, body);
      if (answer.welcome === undefined) closeLater();
      return encodeVersioned({ ...answer, ...sites.introduction() });
    };
    session.open();
  }

  async #stepIfDue(served: ServedMirror, schedule: Schedule): Promise<number | null> {
    const { clock, state } = this.#deps;
    const [mirror, begunMs] = [served.record(), clock.nowMs()];
    if (mirror === undefined || (mirror.role === "secondary" && mirror.task === null)) return null;
    if (!isHeld(state(), holderOf(state(), mirror)!)) return againMsMax;
    const isDue = mirror.revision !== schedule.revision || begunMs >= schedule.dueMs;
    if (!isDue && !served.hasNewTraits()) return schedule.dueMs - begunMs;
    schedule.revision = mirror.revision;
    served.noteTraits();
    if (mirror.task === "failover" || mirror.task === "handOver")
      served.failoverSinceMs ??= begunMs;
    try {
      schedule.dueMs = begunMs + (await this.#step(served, mirror));
      if (mirror.role !== "secondary") served.session?.end("");
      schedule.failures = 0;
    } catch (error) {
      schedule.failures = clock.nowMs() - begunMs > againMsMax ? 1 : schedule.failures + 1;
      const pauseMsMax = mirror.isProtected ? againMsMaxProtected : againMsMax;
      schedule.dueMs = clock.nowMs() + backoffMs(schedule.failures, againMsFirst, pauseMsMax);
      await this.#noteFailure(served, faultText(error));
      if (mirror.task === "handOver" && this.#hasTaken(served, handoverMsMax))
        await this.#abandon(served, mirror);
    }
    return 0;
  }

  /** Does what the record calls for. Returns how long after its start the next step is due. */
  async #step(served: ServedMirror, mirror: MirrorRecord): Promise<number> {
    const { id, site, term, task, role, settings, mayDisconnect } = mirror;
    const deps = this.#deps;
    if (task === "delete") {
      await askSite(deps, site, { ask: "release", id, term });
      await commit(deps, { type: "deleteMirror", id });
    } else if (task === "failover" || task === "forcedFailover") {
      if (task === "failover") {
        const isGivingUp = this.#hasTaken(served, askingMsMax);
        const ask = role === "secondary" && !isGivingUp ? "handOver" : "role";
        const other = await askSite(deps, site, { ask, id, term, mayDisconnect });
        if (other.role === "fenced" && other.isFailingOver && role === "secondary")
          return againMsMaxProtected;
        if (other.role !== "secondary") {
          const why = other.use
            ? `at the other site, ${other.use.text}; log out there first, or use --disconnect`
            : "the other site does not hand the mirror over";
          if (isGivingUp || other.use?.isCertain) await this.#abandon(served, mirror, why);
          throw new MirrorFault(why);
        }
      }
      await this.#follower.exclusively(id, () => this.#promote(served, task));
    } else {
      await new PrimarySession(served).run();
      if (settings.mode === "async" && role === "primary") return settings.everyMs;
      if (role === "fenced" || deps.clock.nowMs() < served.holdOffEndMs) return unstreamedEveryMs;
    }
    return 0;
  }

  #hasTaken({ failoverSinceMs }: ServedMirror, durationMs: number): boolean {
    return failoverSinceMs !== null && this.#deps.clock.nowMs() - failoverSinceMs >= durationMs;
  }

  async #abandon(
    { idAndEpoch }: ServedMirror,
    { revision }: MirrorRecord,
    why = "",
  ): Promise<void> {
    await this.#deps.submit({ type: "abandonFailover", ...idAndEpoch, revision, why });
  }

  /** A primary asks, so that no crash of the secondary can keep a cancellation from it. */
  async #watchForCancellation(served: ServedMirror): Promise<void> {
    for (;;) {
      await pauseFor(this.#deps.clock, cancelPollMs);
      const mirror = served.record();
      if (served.isClosed || mirror?.task !== "handOver") return;
      const { id, site, term } = mirror;
      const other = await askSite(this.#deps, site, { ask: "role", id, term }).catch(faultText);
      if (typeof other !== "string" && other.role === "secondary" && !other.isFailingOver)
        await this.#abandon(served, mirror);
    }
  }

  async #promote(served: ServedMirror, task: MirrorRecord["task"]): Promise<void> {
    await served.drain();
    const { revision, task: wanted } = served.current();
    if (wanted !== task) return;
    const snapshot = await served.takeSnapshot();
    await commit(this.#deps, { type: "promoteMirror", ...served.idAndEpoch, revision, snapshot });
    served.trace("mirror.promoted", { task });
  }

  async #noteFailure(served: ServedMirror, why: string): Promise<void> {
    // A session that has ended for a new revision has no reason to report.
    if (why !== "") {
      served.fault = why;
      served.trace("mirror.failed", { why });
      served.worker.noteError(why);
    }
    const { role, snapshot: dropped = null } = served.record() ?? {};
    if (role === "secondary") return;
    served.resync = null;
    served.session?.end(why);
    if (dropped !== null)
      await this.#deps.submit({ type: "dropMirrorSnapshot", ...served.idAndEpoch, dropped });
  }
}
