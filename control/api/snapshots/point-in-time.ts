import { snapshotById, type VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { type PointInTime, pointInTimeAt } from "../../state/points-in-time.ts";
import { snapshotsOf } from "../../state/snapshot-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal, replyOf } from "../admin/refusal.ts";
import type { GivenTime } from "../read-time.ts";
import { timeOf } from "../resources/fields.ts";
import { madeBefore, uuidTaken } from "../volumes/volume-changes.ts";
import { checkUse } from "../volumes/volume-use.ts";
import { isCalled, takeSnapshot } from "./snapshots.ts";

/** Point-in-time recovery: clones and rollbacks, from a snapshot or a journal's recovery point. */

/** The clock skew that is tolerated between the caller and this brick. */
const clockSlackMs = 60_000;
/** The longest that a rollback's reply waits for every reachable brick to apply it. */
const settleMsMax = 10_000;

/** A volume, and either one of its snapshots or a time. */
interface PointChoice {
  readonly name: string;
  readonly snapshot?: string | undefined;
  readonly at?: GivenTime | undefined;
}

export async function cloneVolume(
  admin: Admin,
  request: PointChoice & { as: string; readOnly: boolean; uuid?: string | undefined },
) {
  const { as: name, readOnly, uuid = admin.newId() } = request;
  const made = request.uuid && (await madeBefore(admin, name, uuid, { readOnly }));
  if (made) {
    // This is a retry, so check that it names the same source, unless that has been deleted since.
    const from = await replyOf(() => chosenPoint(admin, request));
    if (!from.ok) return { volume: made };
    const { source, point } = from.value;
    const [origin] = admin.volume(name).origins;
    const expected = source.readOnly ? source.origins[0] : point;
    if (origin?.branch !== expected?.branch || origin?.generation !== expected?.generation) {
      throw uuidTaken(made, "it began as something else");
    }
    return { volume: made, takenAt: timeOf(point.takenMs) };
  }
  const { source, point } = await chosenPoint(admin, request);
  const from = { uuid: source.uuid, branch: point.branch, generation: point.generation };
  const volume = await admin.changeVolume({ type: "cloneVolume", uuid, name, from, readOnly });
  return { volume, takenAt: timeOf(point.takenMs) };
}

/**
 * Rolls a volume back, after taking a snapshot with which the rollback can be undone. That snapshot
 * gets the caller's id, so a retry finds it and does not discard data written since.
 */
export async function rollbackVolume(
  admin: Admin,
  request: PointChoice & { force: boolean; id?: string | undefined },
) {
  const { name, force, id = admin.newId() } = request;
  const { source, point } = await chosenPoint(admin, request);
  const { uuid } = source;
  const earlier = snapshotById(admin.state, id);
  if (earlier !== undefined && !(earlier.name.startsWith(undoPrefix) && uuid in earlier.volumes)) {
    throw new Refusal("exists", `id ${id} is that of snapshot ${earlier.name}: choose another id`);
  }
  const oldBranch = earlier?.volumes[uuid]?.branch ?? source.branch;
  if (oldBranch === source.branch) {
    await checkUse(admin.node, "roll back", source, force);
    // The snapshot of an interrupted attempt may be stale, so a retry takes a new one.
    const undo = earlier === undefined ? id : admin.newId();
    await takeSnapshot(admin, undo, undoName(admin, uuid), [uuid]);
    const to = { branch: point.branch, generation: point.generation };
    await admin.submit({ type: "rollbackVolume", uuid, to, undo });
  } else {
    const origin = originAfter(admin, source, oldBranch);
    if (origin?.branch !== point.branch || origin.generation !== point.generation) {
      throw new Refusal("exists", `id ${id} is that of another rollback: choose another id`);
    }
  }
  if (!(await admin.node.volumes.units.settle(uuid, settleMsMax))) {
    const message = `volume ${name} is rolled back, but not every brick has said that it acts on it; log in to the volume again before you use it`;
    throw new Refusal("unavailable", message);
  }
  const volume = await admin.showVolume(name);
  const undo = snapshotsOf(admin.state, uuid).findLast(
    ({ name, volumes }) => name.startsWith(undoPrefix) && volumes[uuid]!.branch === oldBranch,
  );
  return { volume, takenAt: timeOf(point.takenMs), undo: undo?.name };
}

/** The target of the rollback that ended `oldBranch`, even if later rollbacks have followed. */
function originAfter({ state }: Admin, volume: VolumeRecord, oldBranch: number) {
  const past = snapshotsOf(state, volume.uuid).map(({ volumes }) => volumes[volume.uuid]!);
  return [...past, volume].find(({ branch }) => branch > oldBranch)?.origins[0];
}

const undoPrefix = "before-rollback-";

/** Names the undo snapshot, like "before-rollback-2026-12-24-130507" (UTC), numbered if taken. */
function undoName(admin: Admin, uuid: string): string {
  const taken = new Set(snapshotsOf(admin.state, uuid).map(({ name }) => name));
  const time = timeOf(admin.wallMs()).slice(0, 19).replace("T", "-").replaceAll(":", "");
  let name = `${undoPrefix}${time}`;
  for (let count = 2; taken.has(name); count += 1) name = `${undoPrefix}${time}-${count}`;
  return name;
}

async function chosenPoint(
  admin: Admin,
  { name, snapshot, at }: PointChoice,
): Promise<{ source: VolumeRecord; point: PointInTime }> {
  if ((snapshot === undefined) === (at === undefined)) {
    throw new Refusal("invalid", "give either `snapshot` or `at`, and not both");
  }
  const source = await admin.freshVolume(name);
  return {
    source,
    point: at ? pointAt(admin, source, at.lastMs) : pointIn(admin, source, snapshot!),
  };
}

function pointIn({ state }: Admin, { uuid, name }: VolumeRecord, given: string): PointInTime {
  const found = snapshotsOf(state, uuid).find((snapshot) => isCalled(snapshot, given));
  if (found !== undefined) return { ...found.volumes[uuid]!, takenMs: found.takenMs };
  throw new Refusal("not_found", `volume ${name} has no snapshot ${given}`);
}

function pointAt(admin: Admin, { uuid, name }: VolumeRecord, atMs: number): PointInTime {
  if (atMs > admin.wallMs() + clockSlackMs) {
    const message = `volume ${name} cannot go to ${timeOf(atMs)}: that time is in the future`;
    throw new Refusal("invalid", message);
  }
  const found = pointInTimeAt(admin.state, uuid, atMs);
  if (found !== null) return found;
  const message = `volume ${name} has no snapshot or recovery point from that time or before; \`endisk snapshot list --volume ${name}\` shows what there is`;
  throw new Refusal("not_found", message);
}
