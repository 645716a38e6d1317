import {
  type ClusterState,
  snapshotById,
  type VolumeRecord,
  volumeByUuid,
  volumeCalled,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import {
  type MirrorMember,
  type MirrorRecord,
  mirrorOf,
} from "../../../brick/cluster/records/mirrors.ts";
import { isOfferOpen } from "../../../brick/cluster/records/sites.ts";
import { isTransferName } from "../../../brick/cluster/transfer-names.ts";
import { snapshotsOf } from "../snapshots/snapshot-commands.ts";
import { lossPrefix } from "../values.ts";
import { deletionCommands } from "../volumes/deletion-commands.ts";
import { takenName, withVolume } from "../volumes/volume-commands.ts";
import { withMirror } from "./mirror-rules.ts";

/**
 * After a failover, hosts find their disks by name. So a secondary must never have a volume of the
 * right name with the wrong content, unless status says so. These are the rules for its copies.
 */

/** The most snapshots of one volume that losses cause. The oldest stay: they have fewest marks. */
export const lossSnapshotsMax = 4;

/** Whether the site may name and label volumes in this project, or in none, and put them there. */
export function isOpenTo(state: ClusterState, site: string, project: string | undefined): boolean {
  return project === undefined || state.sites[site]?.projects?.includes(project) === true;
}

/** Returns why an operator may not submit the command: a mirror would undo it. */
export function followingObstacle(
  state: ClusterState,
  command: {
    type: string;
    name: string;
    uuid?: string | undefined;
    project?: string | null | undefined;
  },
): string | null {
  const volume = volumeCalled(state, command.uuid ?? command.name);
  const mirror = volume && mirrorOf(state, volume.uuid);
  if (mirror?.role !== "secondary" || !isOpenTo(state, mirror.site, volume!.project)) return null;
  const { nameThere, projectThere } = mirror.members.find(({ uuid }) => uuid === volume!.uuid)!;
  const project = command.project ?? undefined;
  const isUndone: Record<string, boolean> = {
    renameVolume: command.name !== nameThere,
    labelVolume: true,
    moveVolume:
      (projectThere ?? project) !== project &&
      [projectThere, project].every((name) => isOpenTo(state, mirror.site, name)),
  };
  if (!isUndone[command.type]) return null;
  return `volume ${volume!.name} follows the primary of mirror ${mirror.name}; make the change at that site`;
}

/**
 * Gives the mirror's volumes the names that they have at the primary, all at once, so that they can
 * swap. A volume keeps its name if the other one is taken. Returns `state` if none is renamed.
 */
export function withPrimaryNames(
  state: ClusterState,
  site: string,
  members: readonly Pick<MirrorMember, "uuid" | "nameThere">[],
): ClusterState {
  const moves = new Map<string, VolumeRecord>();
  for (const { uuid, nameThere } of members) {
    const volume = volumeByUuid(state, uuid)!;
    // No schedule would cover it, and `endisk volume prune` would destroy it after the mirror.
    if (isTransferName(nameThere ?? "", uuid)) continue;
    if (nameThere && nameThere !== volume.name && isOpenTo(state, site, volume.project))
      moves.set(nameThere, volume);
  }
  const isBlocked = (name: string) =>
    takenName(state, name) !== null && ![...moves.values()].some((volume) => volume.name === name);
  // A volume that keeps its name may block another one.
  for (let count = 0; count !== moves.size;) {
    count = moves.size;
    for (const name of moves.keys()) if (isBlocked(name)) moves.delete(name);
  }
  if (moves.size === 0) return state;
  const volumes = { ...state.volumes };
  for (const { name } of moves.values()) delete volumes[name];
  for (const [name, volume] of moves) volumes[name] = { ...volume, name, formerName: volume.name };
  return { ...state, volumes };
}

/** The volume of this name, if an admin here lets the site's mirrors adopt it. */
export function offeredVolume(
  state: ClusterState,
  site: string,
  name = "",
): VolumeRecord | undefined {
  const volume = volumeNamed(state, name);
  const offer = volume && state.sites[site]?.offers?.[volume.uuid];
  return isOfferOpen(offer, state) ? volume : undefined;
}

export function isAtLossLimit(state: ClusterState, uuids: readonly string[]): boolean {
  const isAtLimit = (uuid: string) =>
    snapshotsOf(state, uuid).filter(({ name }) => name.startsWith(lossPrefix)).length >=
    lossSnapshotsMax;
  return uuids.some(isAtLimit);
}

/**
 * The mirror goes on without the volumes whose maps the primary has lost. This keeps the last state
 * in which they fit the others, as snapshot `id`. Returns null if the mirror has no snapshot of it.
 */
export function withLastCommonState(
  state: ClusterState,
  { isConsistent, snapshot, recovery, members }: MirrorRecord,
  { id, uuids }: { readonly id: string; readonly uuids: readonly string[] },
): ClusterState | null {
  const last = snapshotById(state, (isConsistent ? snapshot : recovery) ?? "");
  const all = members.flatMap(({ uuid, isCopied }) =>
    isCopied && last?.volumes[uuid] ? uuid : [],
  );
  if (!last || snapshotById(state, id) || !uuids.every((uuid) => all.includes(uuid))) return null;
  // A volume leaves only once, so its own snapshot needs no limit.
  const parts = (isAtLossLimit(state, all) ? uuids : all).map((uuid) => [uuid, last.volumes[uuid]]);
  const name = `${lossPrefix}${id.slice(0, 8)}`;
  const kept = { ...last, id, name, volumes: Object.fromEntries(parts), lostAtPrimary: uuids };
  return { ...state, snapshots: [...state.snapshots, kept] };
}

/** Clears `isIncomplete`, because a mirror has adopted the volume and copied all of it. */
export function withCompleteCopy(state: ClusterState, uuid: string): ClusterState {
  const { isIncomplete, ...volume } = volumeByUuid(state, uuid)!;
  return isIncomplete ? withVolume(state, volume) : state;
}

/** The members of which this site has only a copy that was never complete. */
export function unfinishedCopies({ role, members }: MirrorRecord): MirrorMember[] {
  return role === "secondary" ? members.filter(({ isCopied }) => !isCopied) : [];
}

/**
 * Deletes the unfinished copies that have left the mirror since it was `before`. They can be
 * undeleted for `keepMs`, and are marked as incomplete. Adopted volumes stay (`withRecovered`).
 */
export function withoutUnfinishedCopies(
  state: ClusterState,
  before: MirrorRecord,
  keepMs: number,
): ClusterState {
  let after = state;
  for (const { uuid, adoption } of unfinishedCopies(before)) {
    if (mirrorOf(state, uuid) !== undefined || adoption !== undefined) continue;
    const marked = withVolume(after, { ...volumeByUuid(after, uuid)!, isIncomplete: true });
    // Without `keepSnapshots`, those of the mirror would be in the way. They are never kept.
    const deletion = { uuid, keepMs, sessions: [], keepSnapshots: keepMs === 0 };
    after = deletionCommands.deleteVolume.apply(marked, {
      type: "deleteVolume",
      ...deletion,
    }).state;
  }
  const mirror = after.mirrors[before.id];
  if (mirror === undefined || after === state) return after;
  // A snapshot goes with its last volume.
  const left = (id: string | null) => snapshotById(after, id ?? "")?.id ?? null;
  return withMirror(after, {
    ...mirror,
    snapshot: left(mirror.snapshot),
    recovery: left(mirror.recovery),
  });
}
