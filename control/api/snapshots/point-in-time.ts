import {
  type Point,
  snapshotById,
  type VolumeRecord,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import { type Labels, labelled } from "../../../brick/cluster/records/labels.ts";
import { mirrorOf } from "../../../brick/cluster/records/mirrors.ts";
import type { CommandOf } from "../../state/commands.ts";
import { accessObstacle } from "../../state/hosts/access.ts";
import { rollbackObstacle } from "../../state/mirrors/mirror-rules.ts";
import { deepRollbackRefusal, pastOf } from "../../state/snapshots/clone-commands.ts";
import { type PointInTime, pointInTimeAt } from "../../state/snapshots/points-in-time.ts";
import { snapshotsOf } from "../../state/snapshots/snapshot-commands.ts";
import { clientId, undoPrefix } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal, refusalOf, replyOf, unwrap } from "../admin/refusal.ts";
import type { GivenTime } from "../read-time.ts";
import { timeOf } from "../resources/fields.ts";
import { checkFormFits } from "../space/fit.ts";
import {
  classAsked,
  limitsAsked,
  madeBefore,
  protectionAskedFor,
  requireSchedules,
  uuidTaken,
} from "../volumes/volume-changes.ts";
import { checkUse } from "../volumes/volume-use.ts";
import { isCalled, onlySnapshot, takeSnapshot, volumeWithPast } from "./snapshots.ts";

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

type CloneCommand = Omit<CommandOf<"cloneVolume">, "from">;
type CloneRequest = PointChoice &
  Parameters<typeof protectionAskedFor>[1] &
  Pick<CloneCommand, "readOnly" | "sizeBytes" | "limits" | "project" | "loopback"> & {
    as: string;
    labels?: Record<string, string> | undefined;
    uuid?: string | undefined;
  };

interface RollbackRequest extends PointChoice {
  readonly force: boolean;
  readonly id?: string | undefined;
  readonly undoLabels?: Labels | undefined;
  readonly ifAccessVersion?: number | undefined;
}

/** A repeated call, with the same uuid and values, returns the clone that the first one made. */
export async function cloneVolume(admin: Admin, request: CloneRequest) {
  const { as: name, readOnly, sizeBytes, limits, project, loopback } = request;
  const { uuid = admin.newId() } = request;
  const command: CloneCommand = {
    ...{ type: "cloneVolume", uuid, name, readOnly, sizeBytes, limits, project, loopback },
    ...protectionAskedFor(admin.state, request),
    labels: request.labels,
  };
  const first = await replyOf(async () => {
    const takenMs = isPresent(request)
      ? await clonePresent(admin, request, command)
      : await clonePast(admin, request, command);
    return { volume: await admin.showVolume(uuid), takenAt: timeOf(takenMs) };
  });
  // A repeat finds the name taken, or the source deleted meanwhile.
  if (first.ok || !["exists", "not_found"].includes(first.fault.code)) return unwrap(first);
  const volume = await madeBefore(admin, command, settingsOf(request, command));
  if (volume === null) return unwrap<never>(first);
  const wanted = await namedPoint(admin, request);
  const from = admin.volume(uuid).clonedFrom;
  const sourceUuid =
    clientId.safeParse(request.name).data ?? volumeNamed(admin.state, request.name)?.uuid;
  const isSame =
    from !== undefined &&
    from.uuid === (sourceUuid ?? from.uuid) &&
    isPresent(request) === (from.branch === undefined) &&
    (wanted === undefined || isSamePoint(wanted.point, from));
  if (!isSame) throw uuidTaken(volume, "it began as something else");
  return { volume, takenAt: wanted && timeOf(wanted.point.takenMs) };
}

function isPresent({ snapshot, at }: PointChoice): boolean {
  return snapshot === undefined && at === undefined;
}

/** Creates the clone, and returns the time of its content. */
async function clonePast(admin: Admin, choice: PointChoice, command: CloneCommand) {
  const { source, point } = await chosenPoint(admin, choice);
  const from = { uuid: source.uuid, branch: point.branch, generation: point.generation };
  await checkClone(admin, source, command);
  await admin.submit({ ...command, from });
  return point.takenMs;
}

/**
 * One command turns a pending snapshot into the clone. So there never is a snapshot to delete, and
 * if this brick dies, the leader aborts the pending one.
 */
async function clonePresent(admin: Admin, choice: PointChoice, command: CloneCommand) {
  const { uuid, branch } = await admin.freshVolume(choice.name);
  // A snapshot delays the source's writes, which a repeat need not do.
  if (volumeNamed(admin.state, command.name) !== undefined) {
    throw new Refusal("exists", `there is a volume ${command.name} already`);
  }
  await checkClone(admin, admin.volume(uuid), command);
  const cut = admin.newId();
  const commit = (generation: number) => {
    const whole = admin.scoped({ ...command, cut, from: { uuid, branch, generation } });
    return admin.node.control.submit(whole, admin.requester.caller?.by);
  };
  await takeSnapshot(admin, cut, "", [uuid], { kind: "clone", commit });
  // During a resync, the clone of a secondary's volume gets its last consistent state.
  const state = admin.node.control.state();
  return snapshotById(state, mirrorOf(state, uuid)?.recovery ?? "")?.takenMs ?? admin.wallMs();
}

async function checkClone(admin: Admin, source: VolumeRecord, command: CloneCommand) {
  await checkFormFits(admin, source, command);
  const project = command.project === null ? undefined : (command.project ?? source.project);
  await requireSchedules(admin, { ...command, project }, source.keyDomain !== undefined);
}

/** The settings that a request names, as a volume shows them. The others are the source's. */
function settingsOf({ code }: CloneRequest, command: CloneCommand) {
  const { readOnly, sizeBytes, copies, compress, limits, project } = command;
  return {
    readOnly,
    ...(project !== undefined && { project: project ?? undefined }),
    ...(sizeBytes !== undefined && { sizeBytes }),
    ...(copies !== undefined && { copies }),
    ...(code && { code: code === "off" ? undefined : code }),
    ...(compress !== undefined && { compress: compress || undefined }),
    ...classAsked(command),
    ...(limits && limitsAsked(limits)),
  };
}

/**
 * Rolls a volume back, after taking a snapshot with which the rollback can be undone. That snapshot
 * gets the caller's id, so a retry finds it and does not discard data written since. Each
 * rollback gives the volume a new branch, which is how a repeat knows that the first one is done.
 */
export async function rollbackVolume(admin: Admin, request: RollbackRequest) {
  const { name, force, ifAccessVersion, id = admin.newId() } = request;
  const source = await admin.freshVolume(name);
  const { uuid } = source;
  const earlier = snapshotById(admin.state, id);
  if (earlier !== undefined && !(earlier.name.startsWith(undoPrefix) && uuid in earlier.volumes)) {
    throw new Refusal("exists", `id ${id} is that of snapshot ${earlier.name}: choose another id`);
  }
  const oldBranch = earlier?.volumes[uuid]?.branch ?? source.branch;
  const isDone = oldBranch !== source.branch;
  const { point } =
    (isDone ? await namedPoint(admin, request) : await chosenPoint(admin, request)) ?? {};
  if (!isDone) {
    const obstacle = rollbackObstacle(admin.state, uuid) ?? accessObstacle(source, ifAccessVersion);
    if (obstacle) throw new Refusal("conflict", `cannot roll back volume ${name}: ${obstacle}`);
    // This is checked first, or each attempt would leave a snapshot behind.
    const past = pastOf(admin.state, source, point!);
    const deep = past && deepRollbackRefusal(admin.state, source, past)?.result;
    if (deep?.ok === false) throw refusalOf(deep.fault);
    await checkUse(admin.node, "roll back", source, force);
    // The snapshot of an interrupted attempt may be stale, so a retry takes a new one.
    const undo = earlier === undefined ? id : admin.newId();
    await takeSnapshot(admin, undo, undoName(admin, uuid), [uuid], labelled(request.undoLabels));
    const to = { branch: point!.branch, generation: point!.generation };
    // A simultaneous call may have rolled the volume back since it was read above.
    if (snapshotById(await admin.fresh(), undo)?.volumes[uuid]?.branch === oldBranch) {
      await admin.submit({ type: "rollbackVolume", uuid, to, undo, ifAccessVersion });
    }
  }
  const origin = originAfter(admin, await admin.freshVolume(uuid), oldBranch);
  if (point !== undefined && !isSamePoint(point, origin)) {
    const why = isDone
      ? `id ${id} is that of another rollback: choose another id`
      : `another request changed volume ${name} at the same time`;
    throw new Refusal(isDone ? "exists" : "conflict", why);
  }
  if (!(await admin.node.volumes.units.settle(uuid, settleMsMax))) {
    const message = `volume ${name} is rolled back, but not every brick has said that it acts on it; log in to the volume again before you use it`;
    throw new Refusal("unavailable", message);
  }
  const volume = await admin.showVolume(name);
  const undo = snapshotsOf(admin.state, uuid).findLast(
    ({ name, volumes }) => name.startsWith(undoPrefix) && volumes[uuid]!.branch === oldBranch,
  );
  return { volume, takenAt: point && timeOf(point.takenMs), undo: undo?.name };
}

function isSamePoint(a: Point, b: Partial<Point> | undefined): boolean {
  return a.branch === b?.branch && a.generation === b.generation;
}

/**
 * The point that a repeated call can be compared by: that of a snapshot which still exists. A time
 * may lead to another point now, because journals thin out and snapshots are added.
 */
async function namedPoint(admin: Admin, choice: PointChoice) {
  if (choice.snapshot === undefined) return undefined;
  const found = await replyOf(() => chosenPoint(admin, choice));
  return !found.ok && found.fault.code === "not_found" ? undefined : unwrap(found);
}

/** The target of the rollback that ended `oldBranch`, even if later rollbacks have followed. */
function originAfter({ state }: Admin, volume: VolumeRecord, oldBranch: number) {
  const past = snapshotsOf(state, volume.uuid).map(({ volumes }) => volumes[volume.uuid]!);
  return [...past, volume].find(({ branch }) => branch > oldBranch)?.origins[0];
}

/** Names the undo snapshot, like "before-rollback-2026-12-24-130507" (UTC), numbered if taken. */
function undoName(admin: Admin, uuid: string): string {
  const taken = new Set(snapshotsOf(admin.state, uuid).map(({ name }) => name));
  const time = timeOf(admin.wallMs()).slice(0, 19).replace("T", "-").replaceAll(":", "");
  let name = `${undoPrefix}${time}`;
  for (let count = 2; taken.has(name); count += 1) name = `${undoPrefix}${time}-${count}`;
  return name;
}

export async function chosenPoint(
  admin: Admin,
  { name, snapshot, at }: PointChoice,
): Promise<{ source: VolumeRecord; point: PointInTime }> {
  if ((snapshot === undefined) === (at === undefined)) {
    throw new Refusal("invalid", "give either `snapshot` or `at`, and not both");
  }
  await admin.fresh();
  const source = volumeWithPast(admin, name);
  return {
    source,
    point: at ? await pointAt(admin, source, at.lastMs) : pointIn(admin, source, snapshot!, name),
  };
}

function pointIn(
  { state }: Admin,
  source: VolumeRecord,
  name: string,
  volume: string,
): PointInTime {
  const found = snapshotsOf(state, source.uuid).filter((snapshot) => isCalled(snapshot, name));
  if (found.length === 0) {
    throw new Refusal("not_found", `volume ${source.name} has no snapshot ${name}`);
  }
  const { volumes, takenMs } = onlySnapshot(state, { name, volume }, found);
  return { takenMs, ...volumes[source.uuid]! };
}

export async function requirePast(admin: Admin, name: string, atMs: number): Promise<void> {
  const isAfter = (nowMs: number) => atMs > nowMs + clockSlackMs;
  const knownMs = Math.max(admin.wallMs(), admin.state.wallTimeMs);
  if (isAfter(knownMs) && isAfter(await admin.agreedWallMs(atMs))) {
    const message = `volume ${name} cannot go to ${timeOf(atMs)}: that time is in the future`;
    throw new Refusal("invalid", message);
  }
}

async function pointAt(admin: Admin, { uuid, name }: VolumeRecord, atMs: number) {
  await requirePast(admin, name, atMs);
  const found = pointInTimeAt(admin.state, uuid, atMs);
  if (found !== null) return found;
  const message = `volume ${name} has no snapshot or recovery point from that time or before; \`endisk snapshot list --volume ${name}\` shows what there is`;
  throw new Refusal("not_found", message);
}
