import {
  type ClusterState,
  type DeletedVolume,
  type VolumeRecord,
  volumeCalled,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import type { Labels } from "../../../brick/cluster/records/labels.ts";
import { isRetired } from "../../../brick/crypt/key-domains.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { keepDeletedMs } from "../../state/volumes/deletion-commands.ts";
import type { Admin } from "../admin/admin.ts";
import type { Step } from "../admin/one-change.ts";
import { onlyMatch, Refusal } from "../admin/refusal.ts";
import type { Volume } from "../resources/cluster-resources.ts";
import { checkUse } from "./volume-use.ts";

/** How long destroying a volume waits for the bricks to destroy its encryption key. */
const keyGoneMsMax = 10_000;

interface Deletion extends Record<"force" | "now" | "keepSnapshots" | "unattended", boolean> {
  readonly name: string;
  readonly withSnapshots?: boolean | undefined;
  readonly ifAccessVersion?: number | undefined;
}

/**
 * Deletes a volume, and returns its uuid. `force` deletes it even while hosts use it. `now`
 * destroys its data at once, and `withSnapshots` its snapshots too.
 */
export async function deleteVolume(admin: Admin, request: Deletion): Promise<string> {
  const { name, force, now, keepSnapshots, withSnapshots, unattended } = request;
  const state = await admin.fresh();
  const deleted = deletedCalled(state, name);
  if (volumeCalled(state, name) === undefined && deleted.length > 0) {
    const message = `volume ${name} is already deleted; \`endisk volume destroy ${name}\` frees its space at once`;
    throw new Refusal("not_found", message);
  }
  const volume = admin.volume(name);
  const { uuid } = volume;
  // The operator may mean a deleted volume of that name, and this could not be undone.
  if (now) onlyMatch(name, "volume", [volume, ...deleted], (one) => choiceText(state, one));
  const sessions = await checkUse(admin.node, "delete", volume, force);
  // A host that logs in after this check loses the volume when the command is applied. Its
  // writes are kept, unless the operator wants the data destroyed.
  const keepMs = now && !withSnapshots ? 0 : keepDeletedMs;
  const { ifAccessVersion } = request;
  await admin.submitAll([
    { type: "deleteVolume", uuid, keepMs, sessions, keepSnapshots, unattended, ifAccessVersion },
    // Only a deleted volume takes its snapshots along.
    ...(withSnapshots ? [{ type: "destroyVolume", uuid, why: "asked" } as const] : []),
  ]);
  await untilKeysAreGone(admin, [volume]);
  return uuid;
}

/** Destroys a deleted volume, and returns its uuid. It never takes a live one. */
export async function destroyVolume(admin: Admin, given: string, keepSnapshots: boolean) {
  const volume = chosenDeleted(await admin.fresh(), given);
  await admin.submit({ type: "destroyVolume", uuid: volume.uuid, why: "asked", keepSnapshots });
  await untilKeysAreGone(admin, [volume]);
  return volume.uuid;
}

/**
 * Waits until the reachable bricks have destroyed the volumes' keys, except for those that a clone,
 * a snapshot or a deleted volume still uses. Bricks that are down destroy them when they return.
 */
export async function untilKeysAreGone(admin: Admin, volumes: readonly VolumeRecord[]) {
  const domains = new Set(volumes.flatMap(({ keyDomain }) => keyDomain ?? []));
  if (domains.size === 0) return;
  await admin.fresh();
  const { control, keys } = admin.node;
  const retired = [...domains].filter((domain) => isRetired(control.state(), domain));
  await Promise.all(retired.map((domain) => keys.goneWhereReachable(domain, keyGoneMsMax)));
}

/** Restores a deleted volume, by its name or uuid. */
export async function undeleteVolume(
  admin: Admin,
  given: string,
  as?: string,
  set?: Labels,
): Promise<Volume> {
  const state = await admin.fresh();
  const volume = chosenDeleted(state, given);
  const name = as ?? volume.name;
  if (as === undefined && volumeNamed(state, name) !== undefined) {
    const message = `cannot restore volume ${name}: another volume has that name now; give a new one with --as`;
    throw new Refusal("exists", message);
  }
  const { uuid } = volume;
  await admin.submitAll([
    { type: "restoreVolume", uuid, name },
    ...(set ? [{ type: "labelVolume", name: uuid, set, remove: [] } satisfies Step] : []),
  ]);
  return admin.showVolume(uuid);
}

function chosenDeleted(state: ClusterState, given: string): DeletedVolume {
  const found = deletedCalled(state, given);
  const volume = onlyMatch(given, "deleted volume", found, (one) => choiceText(state, one));
  if (volume !== undefined) return volume;
  const why = volumeCalled(state, given) ? "; the volume of that name is not deleted" : "";
  throw new Refusal("not_found", `there is no deleted volume ${given}${why}`);
}

function choiceText({ deleted, clusterTimeMs }: ClusterState, { uuid }: VolumeRecord): string {
  if (deleted[uuid] === undefined) return `${uuid} (live)`;
  return `${uuid} (deleted ${durationText(clusterTimeMs - deleted[uuid].deletedMs)} ago)`;
}

/** The deleted volumes with this name or uuid, newest first. */
function deletedCalled({ deleted }: ClusterState, given: string): DeletedVolume[] {
  const byUuid = Object.hasOwn(deleted, given) ? deleted[given] : undefined;
  if (byUuid !== undefined) return [byUuid];
  const named = Object.values(deleted).filter(({ name }) => name === given);
  return named.sort((a, b) => b.deletedMs - a.deletedMs || b.branch - a.branch);
}
