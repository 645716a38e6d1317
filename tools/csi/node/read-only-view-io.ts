import { randomBytes } from "node:crypto";
import { rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { GiB } from "../../../brick/sizes.ts";
import {
  type HostMachine,
  namesAt,
  sizeBytesOf,
  textAt,
} from "../../linux/attach/host-machine-io.ts";
import type { MultipathMap } from "../../linux/attach/multipath-map-io.ts";
import { outputOf } from "../../linux/run-program-io.ts";
import { CsiError } from "../csi-error.ts";
import type { NodeDeps } from "./node-state-io.ts";

/**
 * A read-only mount of a device node does not stop writes to the device, and another pod may need
 * the map itself writable. So a pod that may only read gets a read-only device on top of the map.
 *
 * A snapshot of a mounted file system has its newest changes in the journal, which cannot be
 * replayed on a read-only disk. Its view is a transient snapshot of the device mapper, which keeps
 * the replay's writes in a sparse file on this node. The volume itself never changes. It may be
 * encrypted, so dm-crypt lies between the snapshot and the file, with a key that nobody keeps.
 */

/** The largest journal has 40 GiB. The file takes only the space that the replay writes. */
const replayBytesMax = 64 * GiB;
const replayChunkSectors = 32;

const nameOf = (wwn: string) => `endisk-read-only-${wwn}`;
const cipherNameOf = (wwn: string) => `endisk-replay-${wwn}`;
const replayFileOf = (wwn: string) => `/volumes/${wwn}.replay`;

/** Returns its block device, such as "dm-1". */
export function findReadOnlyView(host: HostMachine, wwn: string): string | undefined {
  return findMapped(host, nameOf(wwn));
}

function findMapped(host: HostMachine, mapName: string): string | undefined {
  return namesAt(host, "/sys/block").find(
    (name) => textAt(host, `/sys/block/${name}/dm/name`) === mapName,
  );
}

/** Makes the view, or gives it the map's present size. Returns its block device. */
export async function makeReadOnlyView(host: HostMachine, wwn: string, map: MultipathMap) {
  const dmsetup = (verb: string, ...args: string[]) =>
    outputOf(host.run, "dmsetup", [verb, nameOf(wwn), ...args]);
  const sizeBytes = sizeBytesOf(host, map.blockDevice);
  const table = ["--readonly", "--table", `0 ${sizeBytes / 512} linear /dev/${map.blockDevice} 0`];
  const view = findReadOnlyView(host, wwn);
  if (view === undefined) await dmsetup("create", ...table);
  else if (sizeBytesOf(host, view) !== sizeBytes) {
    await dmsetup("reload", ...table);
    await dmsetup("resume");
  }
  return view ?? findReadOnlyView(host, wwn)!;
}

/** Makes a view in which a journal can be replayed. Returns its block device. */
export async function makeReplayView(deps: NodeDeps, wwn: string, map: MultipathMap) {
  const { host, run, stateFolder } = deps;
  const file = join(stateFolder, replayFileOf(wwn));
  const sizeBytes = sizeBytesOf(host, map.blockDevice);
  writeFileSync(file, "", { flag: "wx", mode: 0o600 });
  const fileBytes = Math.min(sizeBytes, replayBytesMax);
  truncateSync(file, fileBytes);
  try {
    const loop = (await outputOf(run, "losetup", ["--find", "--show", file])).trim();
    const key = randomBytes(64).toString("hex");
    const input = `0 ${fileBytes / 512} crypt aes-xts-plain64 ${key} 0 ${loop} 0`;
    await outputOf(host.run, "dmsetup", ["create", cipherNameOf(wwn)], { input });
    const changes = findMapped(host, cipherNameOf(wwn));
    const target = `snapshot /dev/${map.blockDevice} /dev/${changes} N ${replayChunkSectors}`;
    const table = ["--table", `0 ${sizeBytes / 512} ${target}`];
    await outputOf(host.run, "dmsetup", ["create", nameOf(wwn), ...table]);
  } catch (error) {
    const needs =
      "cannot replay the journal, which needs the modules loop, dm_crypt and dm_snapshot";
    throw new CsiError("FAILED_PRECONDITION", `${needs}: ${(error as Error).message}`);
  }
  return findReadOnlyView(host, wwn)!;
}

/** Removes either kind of view, or any part of it. Throws if the view is open. */
export async function removeReadOnlyView({ host, run, stateFolder }: NodeDeps, wwn: string) {
  for (const mapName of [nameOf(wwn), cipherNameOf(wwn)]) {
    if (findMapped(host, mapName) === undefined) continue;
    await outputOf(host.run, "dmsetup", ["remove", "--retry", mapName]);
  }
  for (const name of namesAt(host, "/sys/block")) {
    // The path's beginning changes when the container that made the device ends.
    if (!textAt(host, `/sys/block/${name}/loop/backing_file`).includes(replayFileOf(wwn))) continue;
    await outputOf(run, "losetup", ["--detach", `/dev/${name}`]);
  }
  rmSync(join(stateFolder, replayFileOf(wwn)), { force: true });
}
