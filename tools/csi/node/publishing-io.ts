import { lstat, rmdir, unlink, writeFile } from "node:fs/promises";
import { findMap } from "../../linux/attach/multipath-map-io.ts";
import { CsiError } from "../csi-error.ts";
import { hashOf } from "../request-hash.ts";
import { liveTargets, mount, ownMountAt, requireNoMountAt, unmount } from "./mounts-io.ts";
import { type NodeDeps, readRecord, saveRecord, type VolumeRecord } from "./node-state-io.ts";
import { makeReadOnlyView } from "./read-only-view-io.ts";
import { makeFolder, type StageRequest, stage } from "./staging-io.ts";

/** Publishing gives one pod the staged file system or device, by a bind mount. */

export interface PublishRequest extends StageRequest {
  readonly targetPath: string;
  readonly isReadOnly: boolean;
}

/**
 * The kubelet skips staging if it believes that the volume is staged, also after a failed unstaging
 * or for a newer publication. So this stages whatever is not.
 */
export async function publish(deps: NodeDeps, request: PublishRequest): Promise<void> {
  const { targetPath: path, use } = request;
  const record = await stage(deps, request);
  const target = { path, isReadOnly: request.isReadOnly, useHash: hashOf(use) };
  const live = liveTargets(deps, record);
  const others = live.filter((other) => other.path !== path);
  const known = live.find((other) => other.path === path);
  // CSI, NodePublishVolume: the table for a second call on the same node.
  if (known && (known.isReadOnly !== target.isReadOnly || known.useHash !== target.useHash)) {
    throw new CsiError("ALREADY_EXISTS", `the volume is published at ${path} with other values`);
  }
  if (use.format !== record.format) {
    const message = `the volume is staged as ${record.format}, not as ${use.format}`;
    throw new CsiError("FAILED_PRECONDITION", message);
  }
  if (!known && others.length > 0 && !use.isMultiPod) {
    const message = `the access mode allows one pod, and the volume is in use at ${others[0]!.path}`;
    throw new CsiError("FAILED_PRECONDITION", message);
  }
  const isReadOnly = request.isReadOnly || use.isReadOnly || record.isReadOnly;
  if (known) {
    if (!isReadOnly || ownMountAt(deps, record, path)!.options.includes("ro")) return;
    // mount(8) may bind and then remount, and was killed between the two.
    await unmount(deps, record, path);
  }
  requireNoMountAt(path);
  saveRecord(deps, { ...record, targets: [...others, target] });
  if (record.format === "block") await bindDevice(deps, record, path, isReadOnly);
  else await bindFileSystem(deps, record, path, isReadOnly);
}

async function bindDevice(deps: NodeDeps, record: VolumeRecord, path: string, isReadOnly: boolean) {
  const { wwn } = record.grant;
  const map = findMap(deps.host, wwn)!;
  const device = isReadOnly ? await makeReadOnlyView(deps.host, wwn, map) : map.blockDevice;
  const found = await lstat(path).catch(() => null);
  if (found === null) await writeFile(path, "", { flag: "wx", mode: 0o600 });
  else if (!found.isFile()) throw new CsiError("INVALID_ARGUMENT", `${path} is no plain file`);
  await mount(deps, ["-o", isReadOnly ? "bind,ro" : "bind", `/dev/${device}`, path]);
}

async function bindFileSystem(
  deps: NodeDeps,
  record: VolumeRecord,
  path: string,
  isReadOnly: boolean,
): Promise<void> {
  await makeFolder(path);
  // A remount for "ro" would clear flags such as nosuid, unless they are named again.
  const { options } = ownMountAt(deps, record, record.stagingPath)!;
  const added = isReadOnly ? [...options.filter((option) => option !== "rw"), "ro"] : [];
  await mount(deps, ["-o", ["bind", ...added].join(","), record.stagingPath, path]);
}

/** Undoes `publish`. It deletes only an empty directory or an empty file. */
export async function unpublish(deps: NodeDeps, id: string, path: string): Promise<void> {
  const record = readRecord(deps, id);
  if (record !== null && path !== record.stagingPath) await unmount(deps, record, path);
  requireNoMountAt(path);
  const found = await lstat(path).catch(() => null);
  if (found === null) return;
  if (found.isFile() && found.size === 0) return unlink(path);
  await rmdir(path).catch(({ code }: NodeJS.ErrnoException) => {
    const message = `${path} is unmounted, but is no empty directory (${code}), so it is left alone`;
    throw new CsiError("FAILED_PRECONDITION", message);
  });
}
