import type { SnapshotRecord } from "../../../brick/cluster/cluster-state.ts";
import { listText } from "../../state/counted-text.ts";
import { snapshotIdsMax } from "../../state/snapshots/snapshot-schema.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import { untilKeysAreGone } from "../volumes/volume-deletion.ts";
import { namedSnapshot, snapshotsIn, snapshotViews, volumeNames } from "./snapshots.ts";

/** Deletes a list or a range of snapshots as one change: all of them, or none. */

interface Choice {
  readonly names?: readonly string[] | undefined;
  readonly from?: string | undefined;
  readonly to?: string | undefined;
  readonly volume?: string | undefined;
}

/** Returns the snapshots as they were, oldest first. */
export async function deleteSnapshots(admin: Admin, { names, from, to, volume }: Choice) {
  const all = await snapshotsIn(admin, volume);
  const { state } = admin;
  const find = (name: string) => namedSnapshot(state, all, { name, volume });
  const named = new Set(names?.map(find));
  const found = names
    ? all.filter((snapshot) => named.has(snapshot))
    : rangeOf(all, ...[from, to].map((name) => (name === undefined ? undefined : find(name))));
  if (found.length > snapshotIdsMax) {
    const message = `cannot delete ${found.length} snapshots at once: the limit is ${snapshotIdsMax}`;
    throw new Refusal("invalid", message);
  }
  const group = found.find(({ volumes }) => Object.keys(volumes).length > 1);
  if (volume !== undefined && group !== undefined) {
    const members = listText(volumeNames(state, Object.keys(group.volumes)));
    const message = `cannot delete snapshot ${group.name} of ${volume} alone: it is one snapshot of ${members}; to delete it for all, give only its id, ${group.id}`;
    throw new Refusal("conflict", message);
  }
  const uuids = new Set(found.flatMap(({ volumes }) => Object.keys(volumes)));
  const destroyed = [...uuids].flatMap((uuid) => state.destroyed?.[uuid] ?? []);
  const were = await snapshotViews(admin, found);
  await admin.submit({ type: "deleteSnapshots", ids: found.map(({ id }) => id), why: "asked" });
  await untilKeysAreGone(admin, destroyed);
  return were;
}

/** The snapshots from `first` to `last` that have the same volumes. One end may be open. */
function rangeOf(all: readonly SnapshotRecord[], first?: SnapshotRecord, last?: SnapshotRecord) {
  const end = first ?? last;
  if (end === undefined) throw new Refusal("invalid", "give names, or a range with from or to");
  const volumesOf = ({ volumes }: SnapshotRecord) => Object.keys(volumes).sort().join();
  const series = all.filter((snapshot) => volumesOf(snapshot) === volumesOf(end));
  const fromAt = first ? series.indexOf(first) : 0;
  const toAt = last ? series.indexOf(last) : series.length - 1;
  if (fromAt <= toAt) return series.slice(fromAt, toAt + 1);
  const why =
    toAt < 0 ? "they are snapshots of different volumes" : `${last!.name} is the older one`;
  throw new Refusal("invalid", `${first!.name} to ${last!.name} is no range: ${why}`);
}
