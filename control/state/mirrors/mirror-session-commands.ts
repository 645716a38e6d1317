import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import {
  type ClusterState,
  type SnapshotRecord,
  snapshotById,
} from "../../../brick/cluster/cluster-state.ts";
import {
  type Bookmark,
  type MirrorMember,
  type MirrorRecord,
  uuidsOf,
  voidBookmark,
} from "../../../brick/cluster/records/mirrors.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { counter, id128, plainCommand } from "../command-row.ts";
import { rolledBackUnit } from "../hosts/unit-commands.ts";
import { withoutPendingSnapshots } from "../snapshots/snapshot-commands.ts";
import { snapshotVolumesMax } from "../snapshots/snapshot-schema.ts";
import { adoptionPrefix, demotionPrefix, volumeName } from "../values.ts";
import { keepDeletedMs } from "../volumes/deletion-commands.ts";
import { holderOf, unknownMirror, withRecovered } from "./mirror-commands.ts";
import { unfinishedCopies, withCompleteCopy, withoutUnfinishedCopies } from "./mirror-copies.ts";
import { type Marks, withMarks } from "./mirror-losses.ts";
import { withMirror, withNewEpoch } from "./mirror-rules.ts";
import { sessionId } from "./mirror-schema.ts";

/**
 * The commands of the brick that serves a mirror. They may be applied long after they were sent, so
 * each names what it relies on, and is refused once that has changed.
 */

/** A reverted site may have missed failovers, and must still outrank the old primary. */
const termLeap = 1000;

const served = { id: id128, epoch: counter };
const atRevision = { ...served, revision: counter };
const withSnapshot = { ...atRevision, snapshot: id128 };

/** What a command relies on. */
interface Precondition {
  readonly id: string;
  readonly epoch: number;
  readonly revision?: number;
  readonly snapshot?: string;
  readonly session?: readonly number[];
}

/** Wraps a step, so that it runs only while the mirror is as the command names it. */
function whileCurrent<Command extends Precondition>(
  step: (state: ClusterState, mirror: MirrorRecord, command: Command) => ClusterState,
) {
  return (state: ClusterState, command: Command): Applied => {
    const mirror = state.mirrors[command.id];
    if (mirror === undefined) return unknownMirror(state, command.id);
    const { revision = mirror.revision, session = mirror.session, snapshot } = command;
    const parts = snapshotById(state, mirror.snapshot ?? "")?.volumes ?? {};
    const isCurrent =
      command.epoch === mirror.epoch &&
      revision === mirror.revision &&
      isDeepStrictEqual(session, mirror.session) &&
      (snapshot === undefined ||
        (snapshot === mirror.snapshot && uuidsOf(mirror).every((uuid) => uuid in parts)));
    if (isCurrent) return done(step(state, mirror, command));
    return refuse(state, "stale", `mirror ${mirror.name} has changed meanwhile`);
  };
}

export const mirrorSessionCommands = {
  /** The secondary becomes inconsistent. Nothing has been written since the snapshot. */
  beginResync: plainCommand(whileCurrent(beginResync), { ...withSnapshot, session: sessionId }),
  /** The secondary is consistent, and has all writes before `syncedMs`. */
  endResync: plainCommand(whileCurrent(endResync), {
    ...served,
    session: sessionId,
    syncedMs: counter,
    /** The resync has compared all data. */
    isCompared: z.boolean().optional(),
    hasNewMarks: z.boolean().optional(),
    hasLastCopy: z.boolean().optional(),
  }),
  /** The secondary has acknowledged all writes of the snapshot, which becomes the bookmark. */
  advanceBookmark: plainCommand(whileCurrent(advanceBookmark), {
    ...withSnapshot,
    isProtected: z.boolean(),
    /** The names of the volumes at the secondary. */
    names: z.array(volumeName).max(snapshotVolumesMax).readonly().optional(),
    syncedMs: counter,
  }),
  /** Lets the primary answer without the secondary. The revision refuses a late `isProtected`. */
  unprotectMirror: plainCommand(whileCurrent(unprotectMirror), {
    ...atRevision,
    isRefilling: z.literal(true).optional(),
  }),
  /** The other site follows again, so the operator must not be told to demote this one too. */
  endSplitBrain: plainCommand(
    whileCurrent((state, mirror) => withMirror(state, { ...mirror, isSplitBrain: false })),
    served,
  ),
  /** Deletes the snapshot of a session that has failed, so that an outage costs no space. */
  dropMirrorSnapshot: plainCommand(
    whileCurrent((state, mirror, { dropped }: Precondition & { dropped: string }) =>
      mirror.snapshot === dropped ? withMirror(state, { ...mirror, snapshot: null }) : state,
    ),
    { ...served, dropped: id128 },
  ),
  /** Gives up a planned failover, at either site. One that was handing over serves again. */
  abandonFailover: plainCommand(whileCurrent(abandonFailover), {
    ...atRevision,
    /** The reason, for the event. */
    why: z.string().max(8192).optional(),
  }),
  /** Makes this site the primary. The snapshot holds all that it has received. */
  promoteMirror: plainCommand(whileCurrent(promoteMirror), withSnapshot),
  /** Makes a fenced site the secondary. The snapshot becomes an ordinary one. */
  demoteMirror: plainCommand(whileCurrent(demoteMirror), {
    ...withSnapshot,
    /** Whether the other site has acknowledged all writes of the snapshot. */
    isHandedOver: z.boolean(),
  }),
};

/** Begins or ends a resync. A pending snapshot is aborted, because it might hold a mix. */
function withNewConsistency(state: ClusterState, mirror: MirrorRecord): ClusterState {
  const aborted = uuidsOf(mirror).reduce(
    (left, uuid) => withoutPendingSnapshots(left, uuid),
    state,
  );
  return withMirror(aborted, mirror);
}

function beginResync(state: ClusterState, mirror: MirrorRecord): ClusterState {
  const recovery = mirror.isConsistent ? mirror.snapshot : mirror.recovery;
  const taken = snapshotById(state, mirror.snapshot!)!;
  const kept = mirror.members.flatMap(({ uuid, adoption: id }): SnapshotRecord | [] => {
    if (id === undefined || snapshotById(state, id) !== undefined) return [];
    return {
      ...taken,
      id,
      name: `${adoptionPrefix}${id.slice(0, 8)}`,
      volumes: { [uuid]: taken.volumes[uuid]! },
    };
  });
  const after = withNewConsistency(state, { ...mirror, isConsistent: false, recovery });
  return kept.length === 0 ? after : { ...after, snapshots: [...after.snapshots, ...kept] };
}

function endResync(
  state: ClusterState,
  mirror: MirrorRecord,
  command: Precondition & Marks & { syncedMs: number; isCompared?: boolean | undefined },
): ClusterState {
  const { syncedMs, isCompared, ...marks } = command;
  if (mirror.isConsistent) return withMirror(state, { ...mirror, syncedMs });
  const members = mirror.members.map(({ adoption: _done, ...member }) => {
    return { ...member, isCopied: true, bookmark: null };
  });
  const consistent = { isConsistent: true, isSplitBrain: false, recovery: null, snapshot: null };
  const after = withNewConsistency(state, {
    ...(isCompared ? compared(mirror) : mirror),
    ...consistent,
    members,
    syncedMs,
    isRefilling: false,
  });
  const recovery = snapshotById(state, mirror.recovery ?? "");
  return withMarks(uuidsOf(mirror).reduce(withCompleteCopy, after), marks, recovery);
}

function unprotectMirror(
  state: ClusterState,
  mirror: MirrorRecord,
  { isRefilling }: Precondition & { isRefilling?: true | undefined },
): ClusterState {
  const unprotected = { ...mirror, isProtected: false, revision: mirror.revision + 1 };
  return withMirror(state, { ...unprotected, ...(isRefilling && { isRefilling }) });
}

function advanceBookmark(
  state: ClusterState,
  mirror: MirrorRecord,
  command: Precondition & {
    isProtected: boolean;
    syncedMs: number;
    names?: readonly string[] | undefined;
  },
): ClusterState {
  const { isProtected, syncedMs, names = [] } = command;
  const members = mirror.members.map((member, at) => {
    const named = names[at] && { nameThere: names[at] };
    return { ...member, ...named, isCopied: true, bookmark: bookmarkOf(state, mirror, member) };
  });
  const synced = { isProtected, syncedMs, snapshot: null, isRefilling: false };
  return withMirror(state, { ...compared(mirror), ...synced, members });
}

/** The record after a resync, which has compared all data if this site may have reverted. */
function compared({ mayHaveReverted: _done, ...mirror }: MirrorRecord): MirrorRecord {
  return mirror;
}

/**
 * The secondary takes over only once it has seen the primary demoted, so the primary may go back
 * alone. It has answered no host meanwhile, so it is as protected as it was.
 */
function abandonFailover(state: ClusterState, mirror: MirrorRecord): ClusterState {
  const idle = { ...mirror, task: null, revision: mirror.revision + 1 };
  if (mirror.task !== "handOver")
    return mirror.task === "failover" ? withMirror(state, idle) : state;
  const resumed = { ...idle, ...mirror.beforeHandover, snapshot: null };
  return withNewEpoch(state, resumed, holderOf(state, mirror));
}

function promoteMirror(state: ClusterState, mirror: MirrorRecord): ClusterState {
  // An unfinished copy leaves, or it would overwrite its original once that site follows.
  const unfinished = unfinishedCopies(mirror);
  const staying = mirror.members.filter((member) => !unfinished.includes(member));
  if (staying.length === 0) return withMirror(state, { ...mirror, task: null });
  const members = staying.map((member) => {
    const own = member.isCopied ? bookmarkOf(state, mirror, member) : voidBookmark;
    // An older bookmark stays: it covers what this site wrote when it was the primary before.
    return { ...member, bookmark: member.bookmark ?? own };
  });
  // The sites use alternate terms, so that two primaries never have the same one.
  const known = mirror.term + (mirror.mayHaveReverted ? termLeap : 0);
  const term = known + (known % 2 === Number(mirror.isCreator) ? 2 : 1);
  const promoted: MirrorRecord = {
    ...mirror,
    ...{ role: "primary", term, members, task: null, isProtected: false },
    ...{ isConsistent: true, recovery: null, snapshot: null, isRefilling: false },
  };
  const recovered = withRecovered(state, mirror, mirror.members);
  const noticed = uuidsOf(mirror).reduce(rolledBackUnit, recovered);
  const after = withNewEpoch(noticed, promoted, holderOf(state, mirror));
  return withoutUnfinishedCopies(after, mirror, keepDeletedMs);
}

function demoteMirror(
  state: ClusterState,
  mirror: MirrorRecord,
  { isHandedOver }: Precondition & { isHandedOver: boolean },
): ClusterState {
  const members = mirror.members.map((member) => {
    return { ...member, isCopied: true, bookmark: isHandedOver ? null : member.bookmark };
  });
  const demoted: MirrorRecord = {
    ...mirror,
    ...{ role: "secondary", members, task: null, snapshot: null, isSplitBrain: false },
    isRefilling: false,
    ...(isHandedOver && { syncedMs: state.wallTimeMs }),
  };
  const taken = snapshotById(state, mirror.snapshot!)!;
  const kept: SnapshotRecord = { ...taken, name: `${demotionPrefix}${taken.id.slice(0, 8)}` };
  const after = withNewEpoch(state, demoted, holderOf(state, mirror));
  return { ...after, snapshots: [...after.snapshots, kept] };
}

function bookmarkOf(state: ClusterState, mirror: MirrorRecord, { uuid }: MirrorMember): Bookmark {
  const { branch, generation, sizeBytes } = snapshotById(state, mirror.snapshot!)!.volumes[uuid]!;
  return { branch, generation, sizeBytes };
}
