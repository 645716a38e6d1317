import type { VolumeRecord } from "../../brick/cluster/cluster-state.ts";
import { presentLosses } from "../../brick/cluster/losses.ts";
import {
  type ByteRange,
  coveringRanges,
  withoutRange,
} from "../../brick/cluster/records/loss-records.ts";
import { memberOf } from "../../brick/cluster/records/mirrors.ts";
import { StreamReceiver } from "../../brick/mirror/link/stream-receiver.ts";
import { faultText, MirrorFault, type MirrorSession } from "../../brick/mirror/mirror-session.ts";
import { checkStored, RecordApplier } from "../../brick/mirror/record-applier.ts";
import type { RecordHeader } from "../../brick/mirror/records.ts";
import { replyTo } from "../../brick/mirror/resync-messages.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Gateway } from "../../brick/volume/gateway/gateway.ts";
import { memberVolume } from "../state/mirrors/mirror-commands.ts";
import { staleRangesMax } from "../state/mirrors/mirror-schema.ts";
import { alignVolumes } from "./alignment.ts";
import { type Follow, fecOf, type Welcome, wantedRangesMax } from "./greeting.ts";
import { commit, type ServedMirror } from "./served-mirror.ts";

/** While writes arrive, the time up to which the secondary has them is committed this often. */
const commitTimeEveryMs = 60_000;
/** How long UDP packets may trail the news that their session has ended. */
const lastPacketsMs = 100;
const reviewEveryMs = 5000;

/**
 * Begins a session at the secondary: takes a snapshot, becomes inconsistent, and then stores the
 * stream and answers the resync's requests. The last session must have been drained.
 */
export async function acceptSession(
  served: ServedMirror,
  session: MirrorSession,
  asked: Follow,
): Promise<Welcome> {
  const { deps, idAndEpoch } = served;
  const mirror = served.current();
  const members = asked.volumes.flatMap(({ id }) => memberOf(mirror, id) ?? []);
  const gateways = served.gatewaysOf(members.map(({ uuid }) => uuid));
  const snapshot = await served.takeSnapshot();
  session.check();
  const { revision } = mirror;
  await commit(deps, {
    type: "beginResync",
    ...idAndEpoch,
    revision,
    snapshot,
    session: asked.session,
  });
  // A mirror that has moved meanwhile would never drain the stream.
  served.current();
  served.session = session;
  served.trace("mirror.connected");
  session.whenEnded(() => {
    if (session.endReason === "") return;
    served.fault = session.endReason!;
    served.trace("mirror.failed", { why: served.fault });
  });
  const records = volumesOf(served, asked);
  const losses = records.map((volume) => lossesOf(served, volume));
  const wanted = records.map(({ stale = [] }, at) => {
    const lost = losses[at]!.flatMap(({ isNew, ranges }) => (isNew ? ranges : []));
    const unsent = (asked.volumes[at]!.stale ?? []).reduce(withoutRange, stale);
    return coveringRanges([...lost, ...unsent], wantedRangesMax);
  });
  const names = records.map(({ name }) => name);
  served.drain = receiveStream(served, session, asked, gateways, () => {
    served.askedLosses = new Set(losses.flat().map(({ key }) => key));
    void endWhenOutdated(served, session, asked, names).catch((error) =>
      session.end(faultText(error)),
    );
  });
  for (const [at, gateway] of gateways.entries()) {
    // This volume may have grown in a split brain. What the primary lacks has to go.
    const { sizeBytes } = asked.volumes[at]!;
    const excessBytes = gateway.attached.record.sizeBytes - sizeBytes;
    if (excessBytes > 0) checkStored(gateway, await gateway.unmap(sizeBytes, excessBytes));
  }
  const snapshots = members.map(({ uuid, bookmark }) =>
    served.openSnapshot(snapshot, uuid, bookmark, asked.isAwaited === true),
  );
  session.onRequest = (type, body) => replyTo(type, body, snapshots);
  served.current();
  const volumes = members.map(({ bookmark, isCopied }, at) => {
    return { hasBookmark: !!bookmark, isCopied, name: names[at]!, wanted: wanted[at]! };
  });
  return { windowBytes: deps.receiveBuffer.sizeBytes, volumes };
}

function volumesOf(served: ServedMirror, { id, volumes }: Follow): VolumeRecord[] {
  return volumes.flatMap((volume) => memberVolume(served.deps.state(), id, volume.id) ?? []);
}

/** A loss is new once in each round of checks, because the primary may lack these bytes too. */
function lossesOf(served: ServedMirror, volume: VolumeRecord) {
  return presentLosses(served.deps.state(), volume).map(({ shard, round, isListed, ranges }) => {
    const key = `${volume.uuid} ${shard} ${round}`;
    const all: ByteRange[] = [[0, volume.sizeBytes]];
    return { key, isNew: !served.askedLosses.has(key), ranges: isListed ? ranges : all };
  });
}

/** Makes the primary begin a new session once this site has lost data, or has other names. */
async function endWhenOutdated(
  served: ServedMirror,
  session: MirrorSession,
  asked: Follow,
  names: readonly string[],
): Promise<void> {
  const isOutdated = (volume: VolumeRecord, at: number) =>
    volume.name !== names[at] || lossesOf(served, volume).some(({ isNew }) => isNew);
  for (;;) {
    await pauseFor(served.deps.clock, reviewEveryMs);
    if (session.endReason !== null) return;
    await alignVolumes(served.deps, served.current().site, asked);
    if (volumesOf(served, asked).some(isOutdated)) session.end("");
  }
}

/**
 * Stores the stream, and returns the function that drains it. Packets are taken until then, even if
 * the connection has broken: `network-sync` has answered the writes that they carry.
 */
function receiveStream(
  served: ServedMirror,
  session: MirrorSession,
  asked: Follow,
  gateways: readonly Gateway[],
  resynced: () => void,
): () => Promise<void> {
  const { deps, idAndEpoch, counts } = served;
  const { clock, receiveBuffer, packetReceivers } = deps;
  const tag = asked.fec?.tag ?? "";
  if (packetReceivers.has(tag)) throw new MirrorFault("another session has the same tag");
  // The primary counts from the moment when it has the answer, which is later than this one.
  const begunMs = clock.wallMs();
  const stale = new StaleBytes(asked, gateways);
  const endResync = (sessionMs: number) => {
    const syncedMs = Math.floor(Math.min(begunMs + sessionMs, clock.wallMs()));
    return { type: "endResync", ...idAndEpoch, session: asked.session, syncedMs } as const;
  };
  // Up to when the stream is stored, and what the cluster state says of that, in session time.
  let [storedMs, committedMs] = [0, 0];
  let hasNewWrites = false;
  const commitTime = () => {
    hasNewWrites = false;
    committedMs = storedMs;
    return deps.submit({ ...endResync(storedMs), stale: stale.byUuid() });
  };
  const failed = (why: string) => {
    link.close();
    session.end(why);
  };
  const applier = new RecordApplier({
    ...{ clock, gateways, failed },
    endResync: async (sessionMs) => {
      await commit(deps, { ...endResync(sessionMs), stale: stale.byUuid() });
      resynced();
      storedMs = committedMs = sessionMs;
      hasNewWrites = false;
      served.noteSynced(endResync(sessionMs).syncedMs);
      served.fault = "";
    },
    changed: (header) => {
      stale.note(header);
      hasNewWrites = true;
    },
    stored: (lengthBytes, sessionMs) => {
      link.acknowledge(lengthBytes);
      if (lengthBytes > 0) served.worker.noteProgress();
      if (lengthBytes > 0 && session.endReason === null) served.fault = "";
      if (sessionMs === null || sessionMs === storedMs) return;
      storedMs = sessionMs;
      served.noteSynced(endResync(sessionMs).syncedMs);
      // The primary's times may lie, so this brick's clock must agree.
      const elapsedMs = Math.min(storedMs, clock.wallMs() - begunMs) - committedMs;
      if (hasNewWrites && elapsedMs >= commitTimeEveryMs) void commitTime();
    },
  });
  const link = new StreamReceiver({
    ...{ clock, counts, failed },
    send: session.send,
    fec: fecOf(asked),
    windowBytes: receiveBuffer.sizeBytes,
    shared: deps.packetBuffer,
    received: (bytes) => {
      applier.receive(bytes);
      const isOverflowing =
        applier.queuedBytes > 2 * receiveBuffer.limitFor(applier) + receiveBuffer.sizeBytes / 4;
      if (isOverflowing) failed("the secondary's brick has more to store than its memory holds");
    },
  });
  receiveBuffer.users.add(applier);
  served.queuedBytes = () => applier.queuedBytes;
  session.onStreamMessage = (type, body) => link.takeMessage(type, body);
  if (asked.fec !== null) packetReceivers.set(tag, (packet) => link.takePacket(packet));
  // The primary may be lost, and the lag must still be right after a restart of this brick.
  session.whenEnded(() => {
    if (storedMs - committedMs >= commitTimeEveryMs) void commitTime();
  });
  let drained: Promise<void> | null = null;
  const drain = async () => {
    if (asked.fec !== null) await pauseFor(clock, lastPacketsMs);
    failed("");
    packetReceivers.delete(tag);
    await applier.drain();
    receiveBuffer.users.delete(applier);
    if (storedMs > committedMs) await commitTime();
  };
  return () => (drained ??= drain());
}

/** The bytes that the primary has called lost in one session, and that no write has replaced. */
class StaleBytes {
  readonly #volumes;

  constructor({ volumes }: Follow, gateways: readonly Gateway[]) {
    this.#volumes = gateways.map(({ attached }, at) => {
      return {
        uuid: attached.record.uuid,
        there: volumes[at]!.stale ?? [],
        lost: [] as ByteRange[],
      };
    });
  }

  note({ kind, member, offset, lengthBytes }: RecordHeader): void {
    const volume = this.#volumes[member]!;
    if (kind !== "lost" && volume.lost.length === 0) return;
    const range = [offset, offset + lengthBytes] as const;
    const lost = kind === "lost" ? [...volume.lost, range] : withoutRange(volume.lost, range);
    volume.lost = coveringRanges(lost, staleRangesMax);
  }

  /** Includes what is stale at the primary itself, or a failback would hide it. */
  byUuid(): Record<string, ByteRange[]> {
    const marked = this.#volumes.filter(({ there, lost }) => there.length + lost.length > 0);
    return Object.fromEntries(
      marked.map(({ uuid, there, lost }) => [
        uuid,
        coveringRanges([...there, ...lost], staleRangesMax),
      ]),
    );
  }
}
