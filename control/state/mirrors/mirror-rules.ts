import {
  type AttachmentRecord,
  type ClusterState,
  isHeld,
  type PendingSnapshot,
  type SnapshotRecord,
  snapshotById,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { type MirrorRecord, mirrorOf, uuidsOf } from "../../../brick/cluster/records/mirrors.ts";
import { withShardsFixed } from "../shards/shard-choice.ts";

/** The rules of mirrors that the commands of volumes, attachments and snapshots must follow. */

/** Stores the mirror, and deletes the snapshots that it no longer needs. */
export function withMirror(state: ClusterState, mirror: MirrorRecord): ClusterState {
  const { snapshot = null, recovery = null } = state.mirrors[mirror.id] ?? {};
  const idle = [snapshot, recovery].filter(
    (id) => id !== null && id !== mirror.snapshot && id !== mirror.recovery,
  );
  const snapshots =
    idle.length === 0 ? state.snapshots : state.snapshots.filter(({ id }) => !idle.includes(id));
  return { ...state, snapshots, mirrors: { ...state.mirrors, [mirror.id]: mirror } };
}

/** Makes the volume's mirror, if it has one, begin a new session. */
export function withNewSession(
  state: ClusterState,
  uuid: string,
  change: Partial<MirrorRecord> = {},
): ClusterState {
  const mirror = mirrorOf(state, uuid);
  if (mirror === undefined) return state;
  return withMirror(state, { ...mirror, ...change, revision: mirror.revision + 1 });
}

/** Returns why the volume cannot be shrunk or deleted, or null if it is in no mirror. */
export function mirrorObstacle(state: ClusterState, uuid: string): string | null {
  const mirror = mirrorOf(state, uuid);
  if (mirror === undefined) return null;
  return `it is in mirror ${mirror.name}; take it out at the primary site, or delete the mirror`;
}

export function rollbackObstacle(state: ClusterState, uuid: string): string | null {
  const mirror = mirrorOf(state, uuid);
  if (mirror === undefined || mirror.role === "primary") return null;
  return `this site is not the primary of its mirror ${mirror.name}; clone the snapshot instead`;
}

/** Gives each of the volumes a new attachment at the brick. */
export function withAttachments(
  state: ClusterState,
  uuids: readonly string[],
  { brick, boot }: Pick<AttachmentRecord, "brick" | "boot">,
): ClusterState {
  const first = state.attachmentEpochNext;
  const renewed = uuids.map((uuid, at) => [uuid, { brick, boot, epoch: first + at }] as const);
  const attachments = { ...state.attachments, ...Object.fromEntries(renewed) };
  let after: ClusterState = { ...state, attachments, attachmentEpochNext: first + uuids.length };
  for (const uuid of uuids) {
    const volume = volumeByUuid(after, uuid);
    if (volume !== undefined) after = withShardsFixed(after, volume, brick);
  }
  return after;
}

/** Stores the mirror under a new epoch. That ends its gateways and its session. */
export function withNewEpoch(
  state: ClusterState,
  mirror: MirrorRecord,
  holder: Pick<AttachmentRecord, "brick" | "boot"> | undefined,
): ClusterState {
  const epoch = state.attachmentEpochNext;
  const after = withMirror({ ...state, attachmentEpochNext: epoch + 1 }, { ...mirror, epoch });
  return holder === undefined ? after : withAttachments(after, uuidsOf(mirror), holder);
}

/**
 * One brick serves all volumes of a mirror. This attaches the unserved volumes where the others are
 * served. It returns null if two bricks serve some, because only a holder may hand a volume over.
 */
export function withOneHolder(state: ClusterState, uuids: readonly string[]): ClusterState | null {
  const isServed = (uuid: string) =>
    state.attachments[uuid] !== undefined && isHeld(state, state.attachments[uuid]);
  const [holder, ...others] = uuids.filter(isServed).map((uuid) => state.attachments[uuid]!);
  if (holder === undefined) {
    // Their former holders might come back, and would then serve them at different bricks.
    const kept = Object.entries(state.attachments).filter(([uuid]) => !uuids.includes(uuid));
    return { ...state, attachments: Object.fromEntries(kept) };
  }
  if (others.some(({ brick }) => brick !== holder.brick)) return null;
  const unserved = uuids.filter((uuid) => !isServed(uuid));
  return withAttachments(state, unserved, holder);
}

export function mirrorUsing({ mirrors }: ClusterState, id: string): MirrorRecord | undefined {
  return Object.values(mirrors).find(
    ({ snapshot, recovery, members }) =>
      id === snapshot || id === recovery || members.some(({ adoption }) => adoption === id),
  );
}

/** Whether the volume is at a secondary, and is not in a state that the primary ever had. */
export function isInconsistent(state: ClusterState, uuid: string): boolean {
  return mirrorOf(state, uuid)?.isConsistent === false || firstCopyObstacle(state, uuid) !== null;
}

/** Returns why a secondary's volume has no consistent state yet, or null if it has one. */
export function firstCopyObstacle(state: ClusterState, uuid: string): string | null {
  const mirror = mirrorOf(state, uuid);
  if (mirror?.role !== "secondary") return null;
  if (mirror.members.some((member) => member.uuid === uuid && member.isCopied)) return null;
  const { name } = volumeByUuid(state, uuid)!;
  return `mirror ${mirror.name} has not finished the first copy of volume ${name}`;
}

/**
 * What a snapshot holds, and its time. During a resync, a secondary's volumes are a mix of old and
 * new data, so the snapshot gets their state from the recovery snapshot instead. Its time is that
 * of its newest part.
 */
export function consistentParts(
  state: ClusterState,
  cut: PendingSnapshot,
): Pick<SnapshotRecord, "volumes" | "takenMs"> {
  const volumes = { ...cut.volumes };
  for (const uuid of Object.keys(volumes)) {
    const recovery = snapshotById(state, mirrorOf(state, uuid)?.recovery ?? "");
    if (cut.kind === "mirror" || recovery?.volumes[uuid] === undefined) continue;
    volumes[uuid] = { ...recovery.volumes[uuid], takenMs: recovery.takenMs };
  }
  const times = Object.values(volumes).map(({ takenMs = state.wallTimeMs }) => takenMs);
  return { volumes, takenMs: Math.max(0, ...times) };
}
