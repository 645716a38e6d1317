import {
  type ClusterState,
  type DeletedVolume,
  keptVolumes,
  type VolumeRecord,
  volumeCalled,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import type { CommandFault } from "../../state/command-result.ts";
import type { Command } from "../../state/commands.ts";
import { keepDeletedMs } from "../../state/deletion-commands.ts";
import type { AdminFault, DeletedVolumeSummary } from "../api.ts";
import { checkUse } from "./volume-use.ts";

/** The reply to a destruction waits this long until all bricks have destroyed the volume's key. */
const keyGoneMsMax = 10_000;

export interface DeletionWish {
  /** Delete it even while initiators use it. */
  readonly force: boolean;
  /** Destroy the data at once. */
  readonly now: boolean;
  /** Who asks, for the event log. */
  readonly by?: string | undefined;
}

/** The deleted volume, or why nothing was deleted. */
export type Deletion =
  | { readonly fault: AdminFault }
  | { readonly refused: CommandFault }
  | { readonly uuid: string };

const fault = (code: AdminFault["code"], message: string) => ({ fault: { code, message } });

/**
 * Deletes a volume by its name; with `now` also one that is already deleted. The state must be as
 * new as the call.
 */
export async function deleteVolume(
  node: BrickNode,
  name: string,
  wish: DeletionWish,
): Promise<Deletion> {
  const volume = volumeCalled(node.control.state(), name);
  return volume === undefined ? destroyDeleted(node, name, wish) : deleteUsed(node, volume, wish);
}

async function deleteUsed(
  node: BrickNode,
  { uuid, name, keyDomain }: VolumeRecord,
  { force, now, by }: DeletionWish,
): Promise<Deletion> {
  const use = await checkUse(node, "delete", { uuid, name }, force);
  if (!use.ok) return { fault: use.fault };
  // An initiator that logs in after this check loses the volume when the command is applied. Its
  // writes are kept, unless the operator wants the data destroyed.
  const keepMs = now ? 0 : keepDeletedMs;
  const sessions = use.value;
  return submit(node, { type: "deleteVolume", uuid, keepMs, sessions }, by, keyDomain);
}

async function destroyDeleted(
  node: BrickNode,
  given: string,
  { now, by }: DeletionWish,
): Promise<Deletion> {
  const found = deletedCalled(node.control.state(), given);
  const [volume] = found;
  if (volume === undefined) return fault("not_found", `there is no volume ${given}`);
  if (!now) {
    const message = `volume ${given} is already deleted; \`endisk volume delete ${given} --now\` destroys it at once`;
    return fault("not_found", message);
  }
  // A destruction cannot be undone, so an ambiguous name is refused.
  if (found.length > 1) {
    const uuids = found.map(({ uuid }) => uuid).join(", ");
    const message = `${found.length} deleted volumes had the name ${given}: choose one by its uuid (${uuids})`;
    return fault("conflict", message);
  }
  const { uuid, keyDomain } = volume;
  return submit(node, { type: "destroyVolume", uuid, why: "asked" }, by, keyDomain);
}

/**
 * Restores a deleted volume by its name or uuid; if several had that name, the last one deleted.
 */
export function restoreVolume(
  node: BrickNode,
  given: string,
  { as, by }: { as: string; by: string | undefined },
): Promise<Deletion> {
  const state = node.control.state();
  const [volume] = deletedCalled(state, given);
  if (volume === undefined) {
    const why =
      volumeNamed(state, given) === undefined ? "" : "; the volume of that name is in use";
    return Promise.resolve(fault("not_found", `there is no deleted volume ${given}${why}`));
  }
  const name = as === "" ? volume.name : as;
  if (as === "" && volumeNamed(state, name) !== undefined) {
    const message = `cannot restore volume ${name}: another volume has that name now; give a new one with --as`;
    return Promise.resolve(fault("exists", message));
  }
  return submit(node, { type: "restoreVolume", uuid: volume.uuid, name }, by);
}

async function submit(
  { control, keys }: BrickNode,
  command: Command & { uuid: string },
  by: string | undefined,
  keyDomain?: number,
): Promise<Deletion> {
  const { uuid } = command;
  const result = await control.submit(command, by);
  if (!result.ok) return { refused: result.fault };
  const isGone = control.state().deleted[uuid] === undefined;
  const hasHeir = keptVolumes(control.state()).some(
    (volume) => volume.keyDomain === keyDomain && volume.uuid !== uuid,
  );
  // Bricks that are down now destroy the key when they return. Clones still need it.
  if (keyDomain !== undefined && isGone && !hasHeir) {
    await keys.goneWhereReachable(keyDomain, keyGoneMsMax);
  }
  return { uuid };
}

/** Newest first. */
function deletedCalled({ deleted }: ClusterState, given: string): DeletedVolume[] {
  const byUuid = Object.hasOwn(deleted, given) ? deleted[given] : undefined;
  if (byUuid !== undefined) return [byUuid];
  const named = Object.values(deleted).filter(({ name }) => name === given);
  return named.sort((a, b) => b.deletedMs - a.deletedMs || b.branch - a.branch);
}

export function deletedSummary(
  volume: DeletedVolume,
  { usedBytes, clusterMs, wallMs }: { usedBytes: number; clusterMs: number; wallMs: number },
): DeletedVolumeSummary {
  const { name, uuid, sizeBytes, copies, deletedMs, endsMs } = volume;
  const wallOf = (ms: number) => Math.max(0, wallMs + ms - clusterMs);
  const times = { deletedMs: wallOf(deletedMs), untilMs: wallOf(endsMs) };
  return { name, uuid, sizeBytes, copies, usedBytes, ...times };
}
