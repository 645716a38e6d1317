import type { Snapshot } from "../../../control/api/resources/snapshot-resources.ts";
import { snapshotVolumesMax } from "../../../control/state/snapshots/snapshot-schema.ts";
import { refuseUnknown } from "../claims/parameters.ts";
import { CsiError, quoted, required } from "../csi-error.ts";
import { hashOf } from "../request-hash.ts";
import type { ControllerRequest, GroupRequest } from "../specification.ts";
import { type Cluster, errorOf, isEndId, requireVolume, unwrapFound } from "./cluster.ts";
import { labelKeys, namingOf } from "./names.ts";

/**
 * An END snapshot has one or more volumes, and a CSI snapshot has exactly one. So the id of a CSI
 * snapshot is "SNAPSHOT-ID/VOLUME-UUID", and that of a group snapshot is END's id alone.
 *
 * END's snapshot names are unique only within a volume, so the id is a hash of the caller's name.
 * That makes the cluster refuse a second snapshot of that name, whatever its volumes.
 */

/** One volume of a snapshot. */
export interface Member {
  readonly snapshot: Snapshot;
  readonly volume: Snapshot["members"][number];
}

export async function createSnapshot(
  cluster: Cluster,
  request: ControllerRequest<"CreateSnapshot">,
) {
  const uuid = required("source_volume_id", request.sourceVolumeId);
  const snapshot = await takeOnce(cluster, request, [uuid], "single");
  return { snapshot: csiSnapshotOf(membersOf(snapshot)[0]!) };
}

export async function createGroup(
  cluster: Cluster,
  request: GroupRequest<"CreateVolumeGroupSnapshot">,
) {
  const uuids = [...new Set(required("source_volume_ids", request.sourceVolumeIds))];
  if (uuids.length > snapshotVolumesMax) {
    const message = `a group snapshot has at most ${snapshotVolumesMax} volumes, not ${uuids.length}`;
    throw new CsiError("FAILED_PRECONDITION", message);
  }
  return { groupSnapshot: csiGroupOf(await takeOnce(cluster, request, uuids, "group")) };
}

async function takeOnce(
  cluster: Cluster,
  request: { name: string; parameters: Record<string, string> },
  uuids: readonly string[],
  kind: "single" | "group",
): Promise<Snapshot> {
  const { name, labels } = namingOf(cluster.project, request.name);
  refuseUnknown(request.parameters, []);
  const id = hashOf(cluster.project, kind, request.name);
  let snapshot = await findSnapshot(cluster, id);
  if (snapshot === null) {
    await Promise.all(uuids.map((uuid) => requireVolume(cluster, uuid)));
    const reply = await cluster.api("POST /v1/snapshots", {
      id,
      name,
      volumes: [...uuids],
      labels: { ...labels, ...(kind === "group" && { [labelKeys.group]: "true" }) },
    });
    if (!reply.ok) throw errorOf(reply.fault);
    snapshot = reply.value;
  }
  const members = snapshot.members.map(({ uuid }) => uuid);
  if (isSameSet(members, uuids)) return snapshot;
  const message = `snapshot ${quoted(request.name)} exists, of ${members.join(", ")}; choose another name`;
  throw new CsiError("ALREADY_EXISTS", message);
}

export async function deleteSnapshot(
  cluster: Cluster,
  request: ControllerRequest<"DeleteSnapshot">,
) {
  const member = await findMember(cluster, required("snapshot_id", request.snapshotId));
  if (member === null) return {};
  const { id } = member.snapshot;
  if (isGroup(member.snapshot)) {
    const message = `snapshot ${request.snapshotId} is part of group snapshot ${id}; delete the group`;
    throw new CsiError("INVALID_ARGUMENT", message);
  }
  return remove(cluster, id);
}

export async function deleteGroup(
  cluster: Cluster,
  request: GroupRequest<"DeleteVolumeGroupSnapshot">,
) {
  const snapshot = await findGroup(cluster, request);
  return snapshot === null ? {} : remove(cluster, snapshot.id);
}

export async function getGroup(cluster: Cluster, request: GroupRequest<"GetVolumeGroupSnapshot">) {
  const snapshot = await findGroup(cluster, request);
  if (snapshot !== null) return { groupSnapshot: csiGroupOf(snapshot) };
  throw new CsiError("NOT_FOUND", `there is no group snapshot ${quoted(request.groupSnapshotId)}`);
}

async function remove({ api }: Cluster, id: string) {
  unwrapFound(await api("POST /v1/snapshots/{name}/delete", { name: id }));
  return {};
}

async function findSnapshot({ api }: Cluster, id: string): Promise<Snapshot | null> {
  if (!isEndId(id)) return null;
  const snapshot = unwrapFound(await api("GET /v1/snapshots/{name}", { name: id }));
  return snapshot?.id === id ? snapshot : null;
}

export async function findMember(cluster: Cluster, snapshotId: string): Promise<Member | null> {
  const snapshot = await findSnapshot(cluster, snapshotId.split("/")[0]!);
  return (snapshot && membersOf(snapshot).find((member) => idOf(member) === snapshotId)) ?? null;
}

/** Refuses if the caller's list of members is not the group's. Kubernetes may send none. */
async function findGroup(
  cluster: Cluster,
  { groupSnapshotId, snapshotIds }: GroupRequest<"GetVolumeGroupSnapshot">,
): Promise<Snapshot | null> {
  const snapshot = await findSnapshot(cluster, required("group_snapshot_id", groupSnapshotId));
  if (snapshot === null || !isGroup(snapshot)) return null;
  const ids = membersOf(snapshot).map(idOf);
  if (snapshotIds.length === 0 || isSameSet(ids, snapshotIds)) return snapshot;
  const message = `snapshot_ids differ from those of group snapshot ${snapshot.id}: ${ids.join(", ")}`;
  throw new CsiError("INVALID_ARGUMENT", message);
}

export function membersOf(snapshot: Snapshot): Member[] {
  return snapshot.members.map((volume) => ({ snapshot, volume }));
}

function idOf({ snapshot, volume }: Member): string {
  return `${snapshot.id}/${volume.uuid}`;
}

function isGroup({ members, labels }: Snapshot): boolean {
  return members.length > 1 || labels?.[labelKeys.group] !== undefined;
}

function isSameSet(these: readonly string[], those: readonly string[]): boolean {
  return these.toSorted().join() === those.toSorted().join();
}

export function csiSnapshotOf(member: Member) {
  const { snapshot, volume } = member;
  return {
    snapshotId: idOf(member),
    sourceVolumeId: volume.uuid,
    sizeBytes: volume.sizeBytes,
    creationTime: timestampOf(snapshot),
    readyToUse: true,
    groupSnapshotId: isGroup(snapshot) ? snapshot.id : "",
  };
}

function csiGroupOf(snapshot: Snapshot) {
  return {
    groupSnapshotId: snapshot.id,
    snapshots: membersOf(snapshot).map(csiSnapshotOf),
    creationTime: timestampOf(snapshot),
    readyToUse: true,
  };
}

function timestampOf({ takenAt }: Snapshot) {
  const takenMs = Date.parse(takenAt);
  return { seconds: Math.floor(takenMs / 1000), nanos: (takenMs % 1000) * 1e6 };
}
