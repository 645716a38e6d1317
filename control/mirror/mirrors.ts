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
import { ChangeWaits } from "../../brick/platform/change-waits.ts";
import type { SiteConnection } from "../../brick/platform/site-network.ts";
import type { MirrorGate } from "../../brick/volume/gateway/mirror-gate.ts";
import { holderOf } from "../state/mirrors/mirror-commands.ts";
import { Follower } from "./follower.ts";
import { askSite } from "./greeting.ts";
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

/**
 * A brick's mirrors. For each one that is served here, a loop does what the record calls for:
 * sessions at a primary, and the tasks that operators have set. Everything that a step has
 * achieved is in the cluster state, so after a crash another brick's loop goes on from there.
 */
export class Mirrors extends MirrorAdmin {
  readonly #deps: ServingDeps;
  readonly #follower: Follower;
  readonly #served = new Map<string, ServedMirror>();
  readonly #changes: ChangeWaits;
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
    this.#changes = new ChangeWaits(deps.clock);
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
    }
    for (const mirror of Object.values(state.mirrors)) this.#serve(mirror);
    this.#changes.changed();
  }

  close(): void {
    this.#closed = true;
    for (const served of this.#served.values()) served.close();
    this.#changes.changed();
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
    const served = new ServedMirror(this.#deps, mirror);
    this.#served.set(mirror.id, served);
    // Not at once, because a gateway that asks for its gate is still being constructed.
    this.#deps.clock.soon(() => this.#run(served));
    return served;
  }

  #stop(served: ServedMirror): void {
    this.#served.delete(served.idAndEpoch.id);
    served.close();
  }

  #accept(site: string, connection: SiteConnection): void {
    const { clock } = this.#deps;
    const session = new MirrorSession(connection, clock);
    const refuse = session.onRequest;
    const closeLater = () => clock.after(greetingMsMax, () => session.end("no session has begun"));
    const timer = closeLater();
    session.onRequest = async (type, body) => {
      if (type !== sessionMessage.greeting || this.#closed) return refuse(type, body);
      timer.cancel();
      session.onRequest = refuse;
      const answer = await this.#follower.answer(site, session, body);
      if (answer.welcome === undefined) closeLater();
      return Buffer.from(JSON.stringify(answer));
    };
    session.open();
  }

  async #run(served: ServedMirror): Promise<void> {
    const { clock, state } = this.#deps;
    let [againMs, dueMs, revision] = [againMsFirst, 0, 0];
    for (;;) {
      const mirror = served.record();
      if (mirror === undefined || served.isClosed || this.#closed) return;
      const isIdle = mirror.role === "secondary" && mirror.task === null;
      const isDue = mirror.revision !== revision || clock.nowMs() >= dueMs;
      if (isIdle || !isDue || !isHeld(state(), holderOf(state(), mirror)!)) {
        await this.#changes.next(isDue ? againMsMax : dueMs - clock.nowMs());
        continue;
      }
      const begunMs = clock.nowMs();
      revision = mirror.revision;
      try {
        dueMs = begunMs + (await this.#step(served, mirror));
        if (mirror.role !== "secondary") served.session?.end("");
        againMs = againMsFirst;
      } catch (error) {
        if (clock.nowMs() - begunMs > againMsMax) againMs = againMsFirst;
        const pauseMsMax = mirror.isProtected ? againMsMaxProtected : againMsMax;
        dueMs = clock.nowMs() + Math.min(againMs, pauseMsMax);
        againMs *= 2;
        await this.#noteFailure(served, faultText(error));
      }
    }
  }

  /** Does what the record calls for. Returns how long after its start the next step is due. */
  async #step(served: ServedMirror, mirror: MirrorRecord): Promise<number> {
    const { id, site, term, task, role, settings } = mirror;
    const deps = this.#deps;
    if (task === "delete") {
      await askSite(deps, site, { ask: "release", id, term });
      await commit(deps, { type: "deleteMirror", id });
    } else if (task === "failover" || task === "forcedFailover") {
      if (task === "failover") {
        const ask = role === "secondary" ? "handOver" : "role";
        const other = await askSite(deps, site, { ask, id, term });
        if (other.role === "fenced" && role === "secondary") return againMsMaxProtected;
        if (other.role !== "secondary")
          throw new MirrorFault("the other site does not hand the mirror over");
      }
      await this.#follower.exclusively(id, () => this.#promote(served, task));
    } else {
      await new PrimarySession(served).run();
      if (settings.mode === "async" && role === "primary") return settings.everyMs;
      if (role === "fenced" || deps.clock.nowMs() < served.holdOffEndMs) return unstreamedEveryMs;
    }
    return 0;
  }

  async #promote(served: ServedMirror, task: MirrorRecord["task"]): Promise<void> {
    await served.drain();
    const { revision, task: wanted } = served.current();
    if (wanted !== task) return;
    const snapshot = await served.takeSnapshot();
    await commit(this.#deps, { type: "promoteMirror", ...served.idAndEpoch, revision, snapshot });
  }

  async #noteFailure(served: ServedMirror, why: string): Promise<void> {
    // A session that has ended for a new revision has no reason to report.
    if (why !== "") served.fault = why;
    const { role, snapshot: dropped = null } = served.record() ?? {};
    if (role === "secondary") return;
    served.resync = null;
    served.session?.end(why);
    if (dropped !== null)
      await this.#deps.submit({ type: "dropMirrorSnapshot", ...served.idAndEpoch, dropped });
  }
}
