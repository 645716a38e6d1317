import {
  type ClusterState,
  type SnapshotRecord,
  snapshotById,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { hasLostMap } from "../../../brick/cluster/losses.ts";
import type { MirrorMember, MirrorRecord } from "../../../brick/cluster/records/mirrors.ts";
import { withLossCheckDue } from "../shards/loss-commands.ts";
import { snapshotVolumesMax } from "../snapshots/snapshot-schema.ts";
import { lossPrefix } from "../values.ts";
import { deletionCommands } from "../volumes/deletion-commands.ts";
import { withVolume } from "../volumes/volume-commands.ts";
import { holderOf, withRecovered } from "./mirror-commands.ts";
import { isAtLossLimit } from "./mirror-copies.ts";
import { withNewEpoch } from "./mirror-rules.ts";

/**
 * A secondary must go on when data are lost at either site. But what it has may be the last copy,
 * so it puts that aside, and leaves the deletion to an operator.
 */

/** The part of a name that leaves space for "-lost-" and eight digits. */
const keptCharactersMax = 49;

/** What a resync has marked as lost, because the primary could not read it. */
export interface Marks {
  /** Some of it was not marked before. */
  readonly hasNewMarks?: boolean | undefined;
  /** The recovery snapshot has what the primary lacks: data there, or writes before a revert. */
  readonly hasLastCopy?: boolean | undefined;
}

/** Has the marks reported, and keeps the snapshot that the resync has just deleted if needed. */
export function withMarks(
  state: ClusterState,
  { hasNewMarks, hasLastCopy }: Marks,
  recovery: SnapshotRecord | undefined,
): ClusterState {
  const after = hasNewMarks ? withLossCheckDue(state) : state;
  if (!hasLastCopy || recovery === undefined) return after;
  if (isAtLossLimit(state, Object.keys(recovery.volumes))) return after;
  const kept = { ...recovery, name: `${lossPrefix}${recovery.id.slice(0, 8)}` };
  return { ...after, snapshots: [...after.snapshots, kept] };
}

/**
 * A volume that has lost a map shard takes no writes and no snapshot, so it would stop its mirror.
 * At a site that follows, it leaves under another name, and the next session makes a new copy.
 * At the primary, it leaves, and the next session has the secondary keep its copy.
 * This is part of the command that loses the shard, because the serving brick may hang in a write.
 */
export function withoutLostCopies(before: ClusterState, state: ClusterState): ClusterState {
  const areShardsAsBefore = before.bricks === state.bricks && before.shards === state.shards;
  if (areShardsAsBefore && before.mirrors === state.mirrors) return state;
  return Object.values(state.mirrors).reduce((after, mirror) => {
    if (areShardsAsBefore && before.mirrors[mirror.id] === mirror) return after;
    const follows =
      mirror.role === "secondary" || (mirror.task === "demote" && mirror.isSplitBrain);
    const lost = mirror.members.filter(({ uuid }) => hasLostMap(state, volumeByUuid(state, uuid)!));
    if (follows) return withCopiesAside(after, mirror, lost);
    // With no volume left there is nothing to send, and a forced failover is the quickest way back.
    if (mirror.role !== "primary" || [0, mirror.members.length].includes(lost.length)) return after;
    const lostMembers = [...(mirror.lostMembers ?? []), ...lost]
      .map(({ id, uuid, isCopied }) => ({ id, uuid, isCopied }))
      .slice(-snapshotVolumesMax);
    return withoutMembers(after, { ...mirror, lostMembers }, lost);
  }, state);
}

/** Also moves what the site has lost as the primary, so that the new primary can send it back. */
function withCopiesAside(
  state: ClusterState,
  { lostMembers = [], ...mirror }: MirrorRecord,
  lost: readonly MirrorMember[],
): ClusterState {
  if (lost.length === 0 && lostMembers.length === 0) return state;
  const former = lostMembers.filter(({ uuid }) => volumeByUuid(state, uuid));
  const rest = withoutMembers(state, { ...mirror, isRefilling: true }, lost);
  return [...former, ...lost].reduce(withCopyAside, rest);
}

function withoutMembers(
  state: ClusterState,
  mirror: MirrorRecord,
  lost: readonly MirrorMember[],
): ClusterState {
  const members = mirror.members.filter((member) => !lost.includes(member));
  const ifNeeded = (id: string | null) =>
    members.some(({ uuid }) => snapshotById(state, id ?? "")?.volumes[uuid]) ? id : null;
  const rest: MirrorRecord = {
    ...mirror,
    ...{ members, revision: mirror.revision + 1 },
    ...{ snapshot: ifNeeded(mirror.snapshot), recovery: ifNeeded(mirror.recovery) },
    // No brick serves a mirror without volumes, so none would carry out its task.
    ...(members.length === 0 && { role: "secondary", task: null, isSplitBrain: false }),
  };
  return withNewEpoch(withRecovered(state, mirror, lost), rest, holderOf(state, mirror));
}

/** Frees the volume's name, and its share of the other site's quota, for the new copy. */
function withCopyAside(state: ClusterState, { uuid }: { uuid: string }): ClusterState {
  const { createdBySite: _site, ...volume } = volumeByUuid(state, uuid)!;
  const name = `${volume.name.slice(0, keptCharactersMax)}-lost-${uuid.slice(0, 8)}`;
  const command = { type: "renameVolume" as const, uuid, name, sessions: [] };
  return deletionCommands.renameVolume.apply(withVolume(state, volume), command).state;
}
