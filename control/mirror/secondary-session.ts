import type { VolumeRecord } from "../../brick/cluster/cluster-state.ts";
import { presentLosses } from "../../brick/cluster/losses.ts";
import { type ByteRange, coveringRanges } from "../../brick/cluster/records/loss-records.ts";
import { memberOf, voidBookmark } from "../../brick/cluster/records/mirrors.ts";
import { mayWriteInBackground } from "../../brick/cluster/space/background.ts";
import { isMarkedLost } from "../../brick/map/table/grain.ts";
import { StreamReceiver } from "../../brick/mirror/link/stream-receiver.ts";
import { faultText, MirrorFault, type MirrorSession } from "../../brick/mirror/mirror-session.ts";
import { checkStored, RecordApplier } from "../../brick/mirror/record-applier.ts";
import { replyTo } from "../../brick/mirror/resync-messages.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Gateway } from "../../brick/volume/gateway/gateway.ts";
import { memberVolume } from "../state/mirrors/mirror-commands.ts";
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
  // After a forced quorum at either site, nothing counts as unchanged, and all is asked for.
  const isInDoubt = mirror.mayHaveReverted === true || asked.mayHaveReverted === true;
  const members = asked.volumes
    .flatMap(({ id }) => memberOf(mirror, id) ?? [])
    .map((member) => (isInDoubt ? { ...member, bookmark: voidBookmark } : member));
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
  const losses = records.map((volume, at) => lossesOf(served, volume, asked.volumes[at]!));
  const wanted = losses.map((ofVolume, at): ByteRange[] => {
    if (isInDoubt) return [[0, records[at]!.sizeBytes]];
    const lost = ofVolume.flatMap(({ isNew, ranges }) => (isNew ? ranges : []));
    return coveringRanges(lost, wantedRangesMax);
  });
  const names = records.map(({ name }) => name);
  served.drain = receiveStream(served, session, asked, gateways, isInDoubt, () => {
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

/**
 * The primary may lack these bytes too. So a loss is new only once in each round of checks, and
 * again when the primary has all its data back.
 */
function lossesOf(served: ServedMirror, volume: VolumeRecord, there: Follow["volumes"][number]) {
  return presentLosses(served.deps.state(), volume).map(({ shard, round, isListed, ranges }) => {
    const key = `${volume.uuid} ${shard} ${round} ${there.hasLosses}`;
    const all: ByteRange[] = [[0, volume.sizeBytes]];
    return { key, isNew: !served.askedLosses.has(key), ranges: isListed ? ranges : all };
  });
}

/** Makes the primary begin a new session once this site may lack data, or has other names. */
async function endWhenOutdated(
  served: ServedMirror,
  session: MirrorSession,
  asked: Follow,
  names: readonly string[],
): Promise<void> {
  const isOutdated = (volume: VolumeRecord, at: number) =>
    volume.name !== names[at] ||
    lossesOf(served, volume, asked.volumes[at]!).some(({ isNew }) => isNew);
  for (;;) {
    await pauseFor(served.deps.clock, reviewEveryMs);
    if (session.endReason !== null) return;
    await alignVolumes(served.deps, served.current().site, asked);
    if (served.current().mayHaveReverted || volumesOf(served, asked).some(isOutdated))
      session.end("");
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
  isCompared: boolean,
  resynced: () => void,
): () => Promise<void> {
  const { deps, idAndEpoch, counts } = served;
  const { clock, receiveBuffer, packetReceivers } = deps;
  const tag = asked.fec?.tag ?? "";
  if (packetReceivers.has(tag)) throw new MirrorFault("another session has the same tag");
  // The primary counts from the moment when it has the answer, which is later than this one.
  const begunMs = clock.wallMs();
  const marks = { hasNewMarks: false, hasMarkedData: false };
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
    return deps.submit(endResync(storedMs));
  };
  const failed = (why: string) => {
    link.close();
    session.end(why);
  };
  const applier = new RecordApplier({
    ...{ clock, gateways, failed },
    hasSpace: ({ attached }) => mayWriteInBackground(deps.state(), attached.record),
    endResync: async (sessionMs) => {
      const { hasNewMarks, hasMarkedData } = marks;
      const hasLastCopy = hasMarkedData || asked.mayHaveReverted === true;
      await commit(deps, { ...endResync(sessionMs), isCompared, hasNewMarks, hasLastCopy });
      resynced();
      storedMs = committedMs = sessionMs;
      hasNewWrites = false;
      served.noteSynced(endResync(sessionMs).syncedMs);
      served.fault = "";
    },
    marked: async (member, offsetBytes, lengthBytes) => {
      if (marks.hasMarkedData) return;
      const had = await contentBefore(served, gateways[member]!, offsetBytes, lengthBytes);
      marks.hasNewMarks ||= had !== "marks";
      marks.hasMarkedData ||= had === "data";
    },
    changed: () => {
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

/** What a range within one grain held when the secondary was last consistent. */
async function contentBefore(
  served: ServedMirror,
  { attached }: Gateway,
  offsetBytes: number,
  lengthBytes: number,
): Promise<"data" | "marks" | "zeros"> {
  const snapshot = served.current().recovery ?? "";
  const reader = served.deps.volumes.openSnapshot({
    snapshot,
    volume: attached.record.uuid,
    older: "",
  });
  const extents = (await reader?.extentsIn(offsetBytes, lengthBytes)) ?? [];
  if (!extents.every(isMarkedLost)) return "data";
  // The loss check follows whole grains, so it finds further marks beside known ones.
  return extents.length > 0 ? "marks" : "zeros";
}
