import { bytesIn } from "../../brick/cluster/records/loss-records.ts";
import {
  hasVoidBookmark,
  isSynchronous,
  type MirrorRecord,
  mirrorModes,
  uuidsOf,
  voidBookmark,
} from "../../brick/cluster/records/mirrors.ts";
import { StreamSender } from "../../brick/mirror/link/stream-sender.ts";
import {
  faultText,
  MirrorFault,
  type MirrorSession,
  stallMsMax,
} from "../../brick/mirror/mirror-session.ts";
import { RecordSender } from "../../brick/mirror/record-sender.ts";
import { resync } from "../../brick/mirror/resync.ts";
import { MiB } from "../../brick/sizes.ts";
import { spaceOf } from "../../brick/volume/attach/space.ts";
import type { Gateway } from "../../brick/volume/gateway/gateway.ts";
import { type Answer, callSite, describe, type Follow, fecOf, type Welcome } from "./greeting.ts";
import { commit, type ServedMirror } from "./served-mirror.ts";

/** After writes, the bookmark advances this often, or sooner after this many records. */
const bookmarkEveryMs = 10_000;
const bookmarkEveryRecords = 4096;
const bookmarkEveryMsMin = 1000;
const watchEveryMs = 1000;
/** The most that hosts wait for of what the secondary asks for besides the changes. */
const awaitedBytesMax = 64 * MiB;

/**
 * One session as the primary runs it (docs/internals/mirroring.md):
 *
 * 1. Greet the secondary, which takes a snapshot and becomes inconsistent.
 * 2. Begin to stream the hosts' writes, and only then take a snapshot here.
 * 3. Send what differs between the two snapshots.
 * 4. In a synchronous mode, make answers wait. Then append "end of resync".
 * 5. When the secondary has all writes of the snapshot, make that the bookmark.
 * 6. While streaming, go on to advance the bookmark, so that the next resync is short.
 *
 * An `async` session stays open until a host writes. So an idle mirror needs no snapshots and no
 * commands, and yet both sites know that the secondary is current.
 */
export class PrimarySession {
  readonly #served: ServedMirror;
  /** The record when the session began. A new revision ends the session. */
  readonly #mirror: MirrorRecord;
  readonly #gateways: readonly Gateway[];
  readonly #isStreaming: boolean;
  /** Makes the cluster refuse this session's commands once the mirror has changed. */
  readonly #precondition;
  /** How many of the stream's changes came before the newest bookmark. */
  #bookmarkedCount = 0;
  #isResynced = false;
  /** Whether no volume has been written since the session began. */
  readonly #isUnchanged: () => boolean;

  constructor(served: ServedMirror) {
    const mirror = served.current();
    this.#served = served;
    this.#mirror = mirror;
    this.#precondition = { ...served.idAndEpoch, revision: mirror.revision };
    this.#gateways = served.gatewaysOf(uuidsOf(mirror));
    const watches = this.#gateways.map((gateway) => gateway.watchForChanges());
    this.#isUnchanged = () => watches.every((isUnchanged) => isUnchanged());
    // Without streaming a resync ends however fast hosts write, so the recovery point advances.
    const isNearlyCurrent =
      !served.hasFallenBehind && mirror.members.every(({ isCopied }) => isCopied);
    const mayStream = isNearlyCurrent && served.deps.clock.nowMs() >= served.holdOffEndMs;
    this.#isStreaming =
      mirror.role === "primary" &&
      mirror.settings.mode !== "async" &&
      (mayStream || mirror.isProtected);
  }

  /** Resolves when a session that streams nothing is complete. Rejects with a `MirrorFault`. */
  async run(): Promise<void> {
    const served = this.#served;
    const { deps } = served;
    const asked = this.#newGreeting();
    const { site, revision } = this.#mirror;
    const { session, answer, address } = await callSite(deps, site, asked, (opened) => {
      served.session = opened;
      served.sessionRevision = revision;
      if (served.isClosed || served.record()?.revision !== revision) opened.end("");
    });
    if (answer.welcome === undefined) return this.#settleSplitBrain(answer);
    if (served.current().isSplitBrain) {
      await commit(deps, { type: "endSplitBrain", ...served.idAndEpoch });
      served.fault = "";
    }
    if (this.#mirror.task === "handOver" && !answer.isFailingOver) return this.#serveAgain();
    const { volumes } = answer.welcome;
    if (this.#beginsRefill(answer.welcome))
      return commit(deps, { type: "unprotectMirror", ...this.#precondition, isRefilling: true });
    session.check();
    served.trace("mirror.connected", { address, isStreaming: this.#isStreaming });
    const stream = this.#openStream(session, asked, answer.welcome, address);
    if (this.#isStreaming) served.gate.streamTo(stream);
    const syncedMs = Math.floor(deps.clock.wallMs());
    const snapshot = await served.takeSnapshot();
    await this.#resync(stream, snapshot, answer.welcome);
    if (this.#isProtecting()) served.gate.beginWaiting(revision);
    stream.endResync(this.#isStreaming);
    await this.#whenStored(stream);
    served.resync = null;
    served.fault = "";
    served.hasFallenBehind = false;
    served.trace("mirror.synced");
    const { task } = served.current();
    if (task === "handOver" || task === "demote") return this.#demote(snapshot, true);
    await this.#advanceBookmark(
      snapshot,
      syncedMs,
      volumes.map(({ name }) => name),
    );
    this.#isResynced = true;
    served.noteSynced(syncedMs);
    served.worker.noteProgress();
    while (this.#isStreaming) await this.#advanceAfterWrites(stream);
    if (asked.settings.mode === "async") await session.until(() => !this.#isUnchanged());
  }

  /** Whether the secondary lacks more than hosts can wait for, and the record does not say so. */
  #beginsRefill({ volumes }: Welcome): boolean {
    const { members, isProtected, isRefilling } = this.#mirror;
    const lacksMuch =
      members.some(({ isCopied }, at) => isCopied && volumes[at]?.isCopied === false) ||
      bytesIn(volumes.flatMap(({ wanted }) => wanted)) > awaitedBytesMax;
    return lacksMuch && (isProtected || !isRefilling);
  }

  #isProtecting(): boolean {
    return this.#isStreaming && isSynchronous(this.#mirror.settings.mode);
  }

  /**
   * A first copy, or a whole comparison that this site begins, is background work unless hosts wait
   * for it. Any other resync is urgent, or busy hosts would change more meanwhile than it sends.
   */
  #isUrgent(): boolean {
    const { isProtected, role, members } = this.#mirror;
    return isProtected || role === "fenced" || !members.some(hasVoidBookmark);
  }

  #newGreeting(): Follow {
    const served = this.#served;
    const { random, state } = served.deps;
    const { term, role, epoch, settings, mayHaveReverted } = this.#mirror;
    served.sessionCount += 1;
    const newFec = () => ({ key: random(32).toString("hex"), tag: random(8).toString("hex") });
    return {
      ask: "follow",
      ...describe(state(), this.#mirror),
      term,
      isServing: role === "primary",
      isAwaited: this.#isUrgent(),
      mayHaveReverted,
      session: [epoch, served.sessionCount],
      lost: this.#mirror.lostMembers?.map(({ id }) => id),
      fec: mirrorModes[settings.mode].hasFec ? newFec() : null,
    };
  }

  async #settleSplitBrain({ role, term }: Answer): Promise<void> {
    const served = this.#served;
    if (role !== "primary" && role !== "fenced") {
      throw new MirrorFault("the mirror is moving to another brick of the other site");
    }
    if (this.#mirror.task === "demote") return this.#demote(await served.takeSnapshot(), false);
    const { id } = this.#mirror;
    await commit(served.deps, { type: "noteSplitBrain", id, term, isServing: role === "primary" });
    throw new MirrorFault("both sites have been the primary; demote one");
  }

  #serveAgain(): Promise<void> {
    return commit(this.#served.deps, { type: "abandonFailover", ...this.#precondition });
  }

  #demote(snapshot: string, isHandedOver: boolean): Promise<void> {
    const { deps } = this.#served;
    return commit(deps, { type: "demoteMirror", ...this.#precondition, snapshot, isHandedOver });
  }

  #openStream(
    session: MirrorSession,
    asked: Follow,
    { windowBytes }: Welcome,
    address: string,
  ): RecordSender {
    const served = this.#served;
    const { clock, sites, sendBuffer } = served.deps;
    const fec = fecOf(asked);
    const link = new StreamSender({
      clock,
      send: session.send,
      counts: served.counts,
      rateBytes: asked.settings.rateBytes,
      fec: fec && {
        ...fec,
        sendPacket: (packet, sent) => sites.network.sendPacket(address, packet, sent),
      },
      changed: () => {
        served.gate.review();
        session.changed();
      },
      failed: (why) => session.end(why),
    });
    session.onStreamMessage = (type, body) => link.takeMessage(type, body);
    const stream = new RecordSender({ clock, session, link, buffer: sendBuffer, windowBytes });
    served.queuedBytes = () => (session.endReason === null ? stream.queuedBytes : 0);
    this.#watchStream(stream, { acknowledgedBytes: 0, atMs: clock.nowMs() });
    return stream;
  }

  /** Keeps the lag current at both sites, and ends a session whose secondary stores nothing. */
  #watchStream(stream: RecordSender, before: { acknowledgedBytes: number; atMs: number }): void {
    const { clock } = this.#served.deps;
    const { link, session } = stream;
    // Not before: renames in a row could keep a resync from ever ending.
    if (this.#isResynced && this.#served.hasNewTraits()) session.end("");
    if (session.endReason !== null) return;
    const { acknowledgedBytes } = link;
    const nowMs = clock.nowMs();
    const isStalled = stream.queuedBytes > 0 && acknowledgedBytes === before.acknowledgedBytes;
    if (isStalled && nowMs - before.atMs >= stallMsMax) session.end("the secondary stores nothing");
    if (isStalled && nowMs - (link.oldestUnacknowledgedMs ?? nowMs) >= watchEveryMs) {
      this.#served.trace("mirror.stalled");
    }
    // A resync may take hours, and the last session's fault is over once this one makes progress.
    if (acknowledgedBytes > before.acknowledgedBytes) {
      this.#served.fault = "";
      this.#served.worker.noteProgress();
    }
    if (stream.isInSync && (this.#isStreaming || this.#isUnchanged())) {
      this.#served.noteSynced(clock.wallMs() - (nowMs - (link.oldestUnacknowledgedMs ?? nowMs)));
      if (stream.hasSpace(0)) stream.appendTime();
    }
    const last = isStalled ? before : { acknowledgedBytes, atMs: nowMs };
    clock.after(watchEveryMs, () => this.#watchStream(stream, last));
  }

  async #resync(stream: RecordSender, snapshotId: string, { volumes }: Welcome): Promise<void> {
    const served = this.#served;
    const { members } = served.current();
    stream.session.check();
    if (volumes.length !== members.length) throw new MirrorFault("the secondary has other volumes");
    // A secondary that was deleted and created anew lacks more than the changes since the bookmark.
    const compared = members.map(({ uuid, bookmark }, member) => {
      const since = volumes[member]!.isCopied ? bookmark : voidBookmark;
      return {
        member,
        snapshot: served.openSnapshot(snapshotId, uuid, since, this.#isUrgent()),
        hasOwnChanges: volumes[member]!.hasBookmark,
        wanted: volumes[member]!.wanted,
        streamed: this.#isStreaming ? this.#gateways[member]! : null,
      };
    });
    const totalBytes = compared.reduce((sum, { snapshot }) => sum + snapshot.sizeBytes, 0);
    const shown = { doneBytes: 0, totalBytes, begunMs: served.deps.clock.nowMs() };
    served.resync = shown;
    this.#watchSpace(stream.session, 0);
    await resync(stream, compared, (bytes) => {
      shown.doneBytes += bytes;
    });
  }

  /**
   * The resync's snapshot keeps what hosts overwrite, so a slow link could fill this cluster. A new
   * session frees that space, and sends nothing twice.
   */
  #watchSpace(session: MirrorSession, mostFreeBytes: number): void {
    const { clock, state } = this.#served.deps;
    if (session.endReason !== null || this.#served.resync === null) return;
    const { freeBytes } = spaceOf(state(), { copies: 1 }, 0);
    if (freeBytes < mostFreeBytes / 2)
      session.end("the primary is running out of space, so the resync renews its snapshot");
    clock.after(watchEveryMs, () => this.#watchSpace(session, Math.max(mostFreeBytes, freeBytes)));
  }

  /** Waits until the secondary has every write that a snapshot taken before now can hold. */
  async #whenStored({ link, session }: RecordSender): Promise<void> {
    // A write may be in the snapshot before its gateway has heard that it has landed.
    const gateways = this.#isStreaming ? this.#gateways : [];
    const settled = await Promise.all(gateways.map((gateway) => gateway.writesSettled()));
    if (settled.includes(false)) throw new MirrorFault("the mirror is moving to another brick");
    // An ended session drops writes and the rest of the resync, so its length proves nothing.
    session.check();
    const { lengthBytes } = link;
    await session.until(() => link.acknowledgedBytes >= lengthBytes);
  }

  #advanceBookmark(snapshot: string, syncedMs: number, names: string[] = []): Promise<void> {
    const synced = { snapshot, syncedMs, names, isProtected: this.#isProtecting() };
    return commit(this.#served.deps, { type: "advanceBookmark", ...this.#precondition, ...synced });
  }

  async #advanceAfterWrites(stream: RecordSender): Promise<void> {
    const { clock } = this.#served.deps;
    const [sinceMs, countBefore] = [clock.nowMs(), this.#bookmarkedCount];
    await stream.session.until(() => {
      const count = stream.changeCount - countBefore;
      const everyMs = count >= bookmarkEveryRecords ? bookmarkEveryMsMin : bookmarkEveryMs;
      return count > 0 && clock.nowMs() - sinceMs >= everyMs;
    });
    stream.session.check();
    const [syncedMs, count] = [Math.floor(clock.wallMs()), stream.changeCount];
    try {
      const snapshot = await this.#served.takeSnapshot();
      await this.#whenStored(stream);
      await this.#advanceBookmark(snapshot, syncedMs);
      this.#bookmarkedCount = count;
    } catch (error) {
      // The stream is still good, and an old bookmark only makes the next resync longer.
      faultText(error);
    }
  }
}
