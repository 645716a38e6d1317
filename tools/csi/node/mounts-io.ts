import { readFileSync } from "node:fs";
import { realpath } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { type HostMachine, textAt } from "../../linux/attach/host-machine-io.ts";
import { findMap } from "../../linux/attach/multipath-map-io.ts";
import { CsiError } from "../csi-error.ts";
import type { NodeDeps, VolumeRecord } from "./node-state-io.ts";
import { findReadOnlyView } from "./read-only-view-io.ts";

/**
 * Even a stat(2) may hang on a volume whose cluster is away. So what is mounted is read from the
 * kernel's table, and all that touches a volume is done by other programs.
 */

/** A line of /proc/self/mountinfo; see proc_pid_mountinfo(5). */
export interface Mount {
  /** MAJOR:MINOR of the file system. */
  readonly device: string;
  /** What is mounted, as a path in that file system: "/dm-3" for a device node. */
  readonly root: string;
  readonly path: string;
  readonly options: readonly string[];
  readonly fileSystemOptions: readonly string[];
}

/** Making, mounting or resizing a large file system takes this long at most. */
export const slowWork = { timeoutMs: 600_000 };
const stackedMountsMax = 8;

function parseMounts(mountinfo: string): Mount[] {
  const unescaped = (text: string) =>
    text.replaceAll(/\\([0-7]{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8)));
  return mountinfo
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => {
      const fields = line.split(" ").map(unescaped);
      const [, , device = "", root = "", path = "", options = ""] = fields;
      const fileSystemOptions = fields.at(-1)!.split(",");
      return { device, root, path, options: options.split(","), fileSystemOptions };
    });
}

/** The topmost mount at a path. */
function mountAt(path: string): Mount | undefined {
  const mounts = parseMounts(readFileSync("/proc/self/mountinfo", "utf8"));
  return mounts.findLast((mount) => mount.path === path);
}

/** The path as the mount table spells it. Only its folder is looked at, never the volume. */
export async function tablePathOf(path: string): Promise<string> {
  return join(await realpath(dirname(path)).catch(() => dirname(path)), basename(path));
}

/** The mount at a path, if it is this volume's file system or device node. */
export function ownMountAt({ host }: NodeDeps, record: VolumeRecord, path: string) {
  const mount = mountAt(path);
  if (mount === undefined) return undefined;
  const devices = devicesOf(host, record);
  if (record.format !== "block") {
    const isOwn = devices.some((name) => mount.device === textAt(host, `/sys/block/${name}/dev`));
    return isOwn ? mount : undefined;
  }
  // A mount of a device node does not hold the device, so somebody may have removed the map.
  const isOrphan =
    mount.root.endsWith("//deleted") && record.targets.some((target) => target.path === path);
  return isOrphan || devices.includes(mount.root.slice(1)) ? mount : undefined;
}

/** The volume's map and its view, as far as they exist. */
function devicesOf(host: HostMachine, { grant: { wwn } }: VolumeRecord): string[] {
  return [findMap(host, wwn)?.blockDevice ?? [], findReadOnlyView(host, wwn) ?? []].flat();
}

/** How many errors a mounted ext4 has met since its last check; 0 for anything else. */
export function errorCountOf({ host }: NodeDeps, record: VolumeRecord): number {
  const countOf = (name: string) => Number(textAt(host, `/sys/fs/ext4/${name}/errors_count`));
  return Math.max(0, ...devicesOf(host, record).map(countOf));
}

/** The recorded targets at which the volume is mounted now. */
export function liveTargets(deps: NodeDeps, record: VolumeRecord): VolumeRecord["targets"] {
  return record.targets.filter(({ path }) => ownMountAt(deps, record, path));
}

export function requireNoMountAt(path: string): void {
  if (mountAt(path) === undefined) return;
  const message = `what is mounted at ${path} is not known as this volume, so it is left alone`;
  throw new CsiError("FAILED_PRECONDITION", message);
}

/** CSI: mount flags may be secret. So unlike `outputOf`, this does not quote the command. */
export async function mount({ run }: NodeDeps, args: readonly string[]) {
  const { exit, stderr } = await run("mount", ["--no-canonicalize", ...args], slowWork);
  if (exit === 0) return;
  throw new CsiError("INTERNAL", `cannot mount the volume: ${stderr.split("\n")[0]}`);
}

/** Never by force and never lazily: the last unmount writes what is still in memory. */
export async function unmount(deps: NodeDeps, record: VolumeRecord, path: string): Promise<void> {
  for (let count = 0; count < stackedMountsMax && ownMountAt(deps, record, path); count++) {
    const { exit, stderr } = await deps.run("umount", ["--no-canonicalize", path]);
    if (exit === 0) continue;
    const code = exit === null ? "UNAVAILABLE" : "FAILED_PRECONDITION";
    throw new CsiError(code, `cannot unmount ${path}: ${stderr.trim()}`);
  }
}
