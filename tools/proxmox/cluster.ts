import { z } from "zod";
import type { AdminFaultCode, AdminReply } from "../../control/api/api.ts";
import { type AttachGrant, attachGrant } from "../../control/api/attach-protocol.ts";
import type { Api } from "../../control/api/client/api-call.ts";
import type { Volume } from "../../control/api/resources/cluster-resources.ts";
import { initiatorName } from "../../control/state/hosts/access-schema.ts";
import { clientId } from "../../control/state/values.ts";
import { CommandError, exitCode, exitOfFault } from "../exit-codes.ts";
import { fenceHosts } from "../linux/attach/fence-hosts.ts";
import { namingOf, tokenNameOf } from "./names.ts";

/** An END cluster, as one call for one storage sees it. `api` throws once the caller has gone. */
export interface Cluster {
  readonly api: Api;
  readonly project: string;
}

/** Returns a reply's value, or throws its fault. */
export function unwrap<Value>(reply: AdminReply<Value>): Value {
  if (reply.ok) return reply.value;
  throw new CommandError(exitOfFault(reply.fault), reply.fault.message);
}

export function hasFault(reply: AdminReply<unknown>, ...codes: AdminFaultCode[]): boolean {
  return !reply.ok && codes.includes(reply.fault.code);
}

/** Like `unwrap`, but returns null if the thing does not exist. */
export function unwrapFound<Value>(reply: AdminReply<Value>): Value | null {
  return hasFault(reply, "not_found") ? null : unwrap(reply);
}

/** Whether the plugin should retry the call. */
export function isTransient(error: unknown): error is CommandError {
  return error instanceof CommandError && error.exit === exitCode.unavailable;
}

/**
 * Two clusters of Proxmox would each take the other's guest 100 for its own, and destroy its disks.
 * So the first one binds the token, and this throws at any other. Returns false if the token cannot
 * be bound, as before `endisk upgrade --finish`.
 */
export async function bindToken({ api, project }: Cluster, client: string): Promise<boolean> {
  const name = tokenNameOf(project);
  const reply = await api("POST /v1/api-tokens/{name}/bind", { name, client });
  if (hasFault(reply, "not_found", "forbidden", "conflict")) return false;
  if (hasFault(reply, "exists")) {
    const message = `another cluster of Proxmox keeps its disks in project ${project}; choose another project, or, if that cluster is gone or was reinstalled, run \`endisk proxmox token ${project} --replace --out FILE\` at a brick, and \`endisk proxmox add STORAGE --token-file FILE\` here`;
    throw new CommandError(exitCode.conflict, message);
  }
  unwrap(reply);
  return true;
}

/** Root writes these into the names of files, and into udev's rules. */
const identity = z.object({
  uuid: clientId,
  target: initiatorName,
  wwn: z.string().regex(/^0x[0-9a-f]{32}$/),
});

/** `name` is END's name, or a uuid. */
export async function findVolume({ api }: Cluster, name: string): Promise<Volume | null> {
  const volume = unwrapFound(await api("GET /v1/volumes/{name}", { name }));
  if (volume === null || identity.safeParse(volume).success) return volume;
  throw new CommandError(exitCode.failed, `the cluster's reply for volume ${name} is malformed`);
}

export function findDisk(cluster: Cluster, disk: string): Promise<Volume | null> {
  return findVolume(cluster, namingOf(cluster.project, disk).name);
}

export async function requireDisk(cluster: Cluster, disk: string): Promise<Volume> {
  const volume = await findDisk(cluster, disk);
  if (volume !== null) return volume;
  throw new CommandError(exitCode.notFound, `there is no disk ${disk}`);
}

/** Reads a volume again after a wait. If it is gone, a retry finds what has taken its place. */
export async function rereadVolume(cluster: Cluster, uuid: string): Promise<Volume> {
  const volume = await findVolume(cluster, uuid);
  if (volume?.uuid === uuid) return volume;
  throw new CommandError(exitCode.unavailable, `volume ${uuid} was deleted meanwhile`);
}

/** The volume's target and all its portals, checked like its `identity`. */
export async function portalsOf({ api }: Cluster, { uuid: name }: Volume): Promise<AttachGrant> {
  return attachGrant.parse(unwrap(await api("GET /v1/volumes/{name}/portals", { name })));
}

/** Unwraps a change of a volume's access. One that has lost a race is worth a retry. */
export async function unwrapAccess(cluster: Cluster, before: Volume, reply: AdminReply<Volume>) {
  if (reply.ok || reply.fault.code !== "conflict") return unwrap(reply);
  const after = await findVolume(cluster, before.uuid);
  if (after?.accessVersion === before.accessVersion) return unwrap<Volume>(reply);
  throw new CommandError(exitCode.unavailable, reply.fault.message);
}

export async function fence(cluster: Cluster, volume: Volume, hosts: readonly string[]) {
  return unwrapAccess(cluster, volume, await fenceHosts(cluster.api, volume, hosts));
}

/**
 * The fields that name a volume as it was read. A frozen brick may hold a request back, and carry
 * it out after a retry, or after a guest has got the volume again. Both raise the access version.
 */
export function ifUnchanged({ uuid, accessVersion }: Volume) {
  return { name: uuid, ifAccessVersion: accessVersion };
}

/** The volume can be undeleted for a day, unless a full cluster needs its space. */
export async function deleteVolume({ api }: Cluster, volume: Volume): Promise<void> {
  const fields = { ...ifUnchanged(volume), unattended: true };
  unwrapFound(await api("POST /v1/volumes/{name}/delete", fields));
}

/** Frees the space at once, unless END has snapshots of the volume. */
export async function destroyVolume(cluster: Cluster, volume: Volume): Promise<void> {
  const fields = { ...ifUnchanged(volume), now: true };
  const reply = await cluster.api("POST /v1/volumes/{name}/delete", fields);
  if (hasFault(reply, "conflict")) await deleteVolume(cluster, volume);
  else unwrapFound(reply);
}
