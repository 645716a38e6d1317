import {
  type ClusterState,
  type DeletedVolume,
  type VolumeRecord,
  volumeCalled,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import { isRetired } from "../../../brick/crypt/key-domains.ts";
import { keepDeletedMs } from "../../state/volumes/deletion-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import type { Volume } from "../resources/cluster-resources.ts";
import { checkUse } from "./volume-use.ts";

/** How long destroying a volume waits for the bricks to destroy its encryption key. */
const keyGoneMsMax = 10_000;

/**
 * Deletes a volume, and returns its uuid. `force` deletes it even while hosts use it. `now`
 * destroys its data at once, and also takes the name or uuid of a volume that is deleted already.
 */
export async function deleteVolume(
  admin: Admin,
  request: { name: string; force: boolean; now: boolean; keepSnapshots: boolean },
): Promise<string> {
  const { name, force, now, keepSnapshots } = request;
  const state = await admin.fresh();
  const inUse = volumeCalled(state, name);
  const volume = inUse ?? toDestroy(state, name, now);
  const { uuid } = volume;
  if (inUse === undefined) {
    await admin.submit({ type: "destroyVolume", uuid, why: "asked", keepSnapshots });
  } else {
    const sessions = await checkUse(admin.node, "delete", volume, force);
    // A host that logs in after this check loses the volume when the command is applied. Its
    // writes are kept, unless the operator wants the data destroyed.
    await admin.submit({
      type: "deleteVolume",
      uuid,
      keepMs: now ? 0 : keepDeletedMs,
      sessions,
      keepSnapshots,
    });
  }
  await untilKeysAreGone(admin, [volume]);
  return uuid;
}

function toDestroy(state: ClusterState, given: string, now: boolean): DeletedVolume {
  const found = deletedCalled(state, given);
  if (found.length === 0) throw new Refusal("not_found", `there is no volume ${given}`);
  if (!now) {
    const message = `volume ${given} is already deleted; \`endisk volume delete ${given} --now\` destroys it at once`;
    throw new Refusal("not_found", message);
  }
  // A destruction cannot be undone, so an ambiguous name is refused.
  if (found.length > 1) {
    const uuids = found.map(({ uuid }) => uuid).join(", ");
    const message = `${found.length} deleted volumes had the name ${given}: choose one by its uuid (${uuids})`;
    throw new Refusal("conflict", message);
  }
  return found[0]!;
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

/** Takes a name or a uuid. If several deleted volumes had the name, the newest is restored. */
export async function undeleteVolume(admin: Admin, given: string, as?: string): Promise<Volume> {
  const state = await admin.fresh();
  const [volume] = deletedCalled(state, given);
  if (volume === undefined) {
    const why =
      volumeNamed(state, given) === undefined ? "" : "; the volume of that name is in use";
    throw new Refusal("not_found", `there is no deleted volume ${given}${why}`);
  }
  const name = as ?? volume.name;
  if (as === undefined && volumeNamed(state, name) !== undefined) {
    const message = `cannot restore volume ${name}: another volume has that name now; give a new one with --as`;
    throw new Refusal("exists", message);
  }
  return admin.changeVolume({ type: "restoreVolume", uuid: volume.uuid, name });
}

/** The deleted volumes with this name or uuid, newest first. */
function deletedCalled({ deleted }: ClusterState, given: string): DeletedVolume[] {
  const byUuid = Object.hasOwn(deleted, given) ? deleted[given] : undefined;
  if (byUuid !== undefined) return [byUuid];
  const named = Object.values(deleted).filter(({ name }) => name === given);
  return named.sort((a, b) => b.deletedMs - a.deletedMs || b.branch - a.branch);
}
