import type { AdminReply } from "../../control/api/api.ts";
import { dryRunAt } from "../../control/api/client/api-call.ts";
import type { Volume } from "../../control/api/resources/cluster-resources.ts";
import { CommandError, exitCode, exitOfFault } from "../exit-codes.ts";
import type { Call, SnapshotSubject } from "./call.ts";
import {
  destroyVolume,
  findDisk,
  findVolume,
  hasFault,
  ifUnchanged,
  requireDisk,
  unwrap,
  unwrapFound,
} from "./cluster.ts";
import { leftoverHosts, type NodeFacts } from "./fencing.ts";
import { guestNumberOf, labelKeys, shortHash, snapshotNameOf } from "./names.ts";
import { deleteUndoSnapshots, undoCountMax, undoSnapshots } from "./undo-snapshots.ts";

/**
 * Proxmox's snapshots are END's. Hosts cannot log in to a snapshot, so a node reads one through a
 * read-only clone of its own. Proxmox does not always deactivate that, so the clones also go with
 * their snapshot or disk, or once their readers have ended (snapshot-readers-io.ts).
 */

/** Proxmox takes this snapshot for a container's backup, and forgets it if its deletion fails. */
const backupSnapshot = "vzdump";

export async function takeSnapshot(call: Call, subject: SnapshotSubject): Promise<void> {
  const { disk, snapshot } = subject;
  const volume = await requireDisk(call, disk);
  const name = snapshotNameOf(snapshot);
  const take = () => call.api("POST /v1/snapshots", { id: call.id, name, volumes: [volume.uuid] });
  let reply = await take();
  if (hasFault(reply, "exists") && snapshot === backupSnapshot) {
    await deleteSnapshot(call, subject);
    reply = await take();
  }
  if (hasFault(reply, "quota_exceeded") && (await hasSpaceLeft(call))) {
    // The quota does not count a disk's newest undo snapshot.
    await deleteUndoSnapshots(call, {}, { count: 1 });
    reply = await take();
  }
  if (hasFault(reply, "exists")) {
    const message = `${disk} has a snapshot ${snapshot} already; if Proxmox does not show it, run \`endisk snapshot delete ${name} --volume ${volume.name}\``;
    throw new CommandError(exitCode.conflict, message);
  }
  unwrapInQuota(reply, "those of removed disks count too, until `endisk volume destroy`");
}

async function hasSpaceLeft({ api, project: name }: Call): Promise<boolean> {
  const project = unwrap(await api("GET /v1/projects/{name}", { name }));
  return project.usedBytes < (project.quotaBytes ?? Infinity);
}

/** Like `unwrap`. `hidden` names a use of the quota that Proxmox does not show. */
function unwrapInQuota<Value>(reply: AdminReply<Value>, hidden: string): Value {
  if (reply.ok || !hasFault(reply, "quota_exceeded")) return unwrap(reply);
  throw new CommandError(exitOfFault(reply.fault), `${reply.fault.message}; ${hidden}`);
}

/**
 * Throws what `rollBack` would throw, and changes nothing. The guest may still be running, so the
 * nodes that the rollback would fence do not count as users.
 */
export async function checkRollback(call: Call, { disk, snapshot, nodes }: SnapshotSubject) {
  const volume = await requireDisk(call, disk);
  const fields = { name: volume.uuid, snapshot: await requireSnapshot(call, volume, snapshot) };
  const fenced = leftoverHosts(volume, nodes);
  const other = volume.connected.find(({ host }) => !fenced.includes(host));
  if (other !== undefined) {
    const message = `volume ${volume.name} is used by host ${other.host}; log out there first`;
    throw new CommandError(exitCode.inUse, message);
  }
  const undoLabels = { [labelKeys.rollback]: call.id };
  const request = { ...fields, undoLabels, force: fenced.length > 0 };
  const reply = await dryRunAt(call.api, "POST /v1/volumes/{name}/rollback", request);
  // A brick that has not been upgraded knows no dry run.
  if (hasFault(reply, "invalid")) return;
  if (!reply.ok && reply.fault.message.includes("quota of snapshots")) {
    // The rollback would delete these to make space.
    const undos = await undoSnapshots(call, { volume: volume.uuid });
    if (undos.some(({ lockedUntil }) => !lockedUntil)) return;
  }
  unwrap(reply);
}

/** The newer snapshots stay. */
export async function rollBack(call: Call, { disk, snapshot, nodes }: SnapshotSubject) {
  const { id } = call;
  const volume = await requireDisk(call, disk);
  const fields = { snapshot: await requireSnapshot(call, volume, snapshot), id };
  const withdrawn = await call.devices.withdraw(call, volume, nodes);
  const undoLabels = { [labelKeys.rollback]: id };
  const request = { ...fields, undoLabels, ...ifUnchanged(withdrawn) };
  const send = () => call.api("POST /v1/volumes/{name}/rollback", request);
  const ofDisk = { volume: volume.uuid };
  let reply = await send();
  if (hasFault(reply, "quota_exceeded")) {
    await deleteUndoSnapshots(call, ofDisk, { callId: id });
    reply = await send();
  }
  unwrap(reply);
  await deleteUndoSnapshots(call, ofDisk, { count: undoCountMax });
}

/** A snapshot that does not exist counts as deleted. */
export async function deleteSnapshot(call: Call, { disk, snapshot, nodes }: SnapshotSubject) {
  const volume = await findDisk(call, disk);
  if (volume === null) return;
  await removeSnapshotClones(call, volume, nodes, snapshot);
  const found = await findSnapshot(call, volume, snapshot);
  // A late request must not hit a newer snapshot of that name.
  if (found) unwrapFound(await call.api("POST /v1/snapshots/{name}/delete", { name: found.id }));
}

async function findSnapshot({ api }: Call, { uuid }: Volume, snapshot: string) {
  const fields = { name: snapshotNameOf(snapshot), volume: uuid };
  return unwrapFound(await api("GET /v1/snapshots/{name}", fields));
}

/** Returns the snapshot's id. */
export async function requireSnapshot(call: Call, volume: Volume, snapshot: string) {
  const found = await findSnapshot(call, volume, snapshot);
  if (found !== null) return found.id;
  throw new CommandError(exitCode.notFound, `volume ${volume.name} has no snapshot ${snapshot}`);
}

/** Returns this node's clone of the snapshot, and makes it if there is none. */
export async function snapshotClone(call: Call, { disk, snapshot, nodes }: SnapshotSubject) {
  const source = await requireDisk(call, disk);
  const id = await requireSnapshot(call, source, snapshot);
  const as = `${call.project}.snap-${guestNumberOf(disk)}-${shortHash(`${id} ${nodes.here}`)}`;
  const known = await findVolume(call, as);
  if (known !== null) return known;
  const reply = await call.api("POST /v1/volumes/{name}/clone", {
    ...{ name: source.uuid, snapshot: id, as, readOnly: true, loopback: false as const },
    labels: {
      [labelKeys.temporary]: "true",
      [labelKeys.source]: source.uuid,
      [labelKeys.snapshot]: snapshot,
    },
  });
  // Another call may have been faster.
  const made = reply.ok ? null : await findVolume(call, as);
  return made ?? unwrapInQuota(reply, "a snapshot is read through a clone, which counts").volume;
}

/** Removes the clones that any node has of one snapshot of `source`, or of all. */
export async function removeSnapshotClones(
  call: Call,
  source: Volume,
  nodes: NodeFacts,
  snapshot?: string,
) {
  const label = `${labelKeys.source}=${source.uuid}`;
  for (const clone of unwrap(await call.api("GET /v1/volumes", { label })).items) {
    if (!clone.readOnly || (snapshot && clone.labels?.[labelKeys.snapshot] !== snapshot)) continue;
    await destroyVolume(call, await call.devices.withdraw(call, clone, nodes));
  }
}
