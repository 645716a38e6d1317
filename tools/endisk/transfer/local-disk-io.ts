import { randomBytes } from "node:crypto";
import fs, { type Stats } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { refusePlantedLinks } from "../../../brick/platform/linux/foreign-names-io.ts";
import { printable } from "../../../brick/printable.ts";
import { sectorBytes } from "../../../brick/sizes.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { mountsIn } from "../../linux/mounts.ts";
import { namesAt, textAt } from "../../linux/optional-files-io.ts";

/**
 * A copy of a disk in use is torn, and a write to it destroys a file system. So every image and
 * block device that a command reads or replaces is opened here. O_EXCL keeps mounts away from a
 * device, also those of other namespaces. QEMU and loop devices claim nothing, so END looks for
 * them.
 */

export interface LocalDisk extends AsyncDisposable {
  readonly file: FileHandle;
  readonly sizeBytes: number;
  readonly sectorBytes: number;
}

interface Use {
  readonly text: string;
  readonly isReadOnly: boolean;
}

/**
 * Opens a file or block device, with further `flags` of open(2). Others may read what is only read.
 * @throws CommandError that names the mounts, devices and processes that use it.
 * @throws As `refusePlantedLinks`.
 */
export async function openUnused(
  path: string,
  purpose: "read" | "write",
  flags = 0,
): Promise<LocalDisk> {
  const { O_RDONLY, O_RDWR, O_EXCL } = fs.constants;
  const stats = fs.statSync(path);
  const entry = stats.isBlockDevice() ? entryOf(stats) : null;
  const mounts = entry === null ? [] : kernelUses(entry);
  const uses = [...mounts, ...openers(fs.realpathSync(path), entry)];
  const refusal = (how: string) => {
    const message = `${path} is in use: ${printable(how)}; unmount it, or stop what uses it`;
    return new CommandError(exitCode.inUse, message);
  };
  const obstacles = uses.filter(({ isReadOnly }) => purpose === "write" || !isReadOnly);
  if (obstacles.length > 0)
    throw refusal([...new Set(obstacles.map(({ text }) => text))].join(", "));
  const claim = entry !== null && mounts.length === 0 ? O_EXCL : 0;
  const file = await fs.promises
    .open(path, flags | claim | (purpose === "read" ? O_RDONLY : O_RDWR))
    .catch((error: NodeJS.ErrnoException) => {
      if (error.code !== "EBUSY") throw error;
      throw refusal("the kernel holds it, as for swap, a pool or a container's mount (EBUSY)");
    });
  try {
    refusePlantedLinks(path, file.fd);
  } catch (error) {
    await file.close();
    throw error;
  }
  const sizes = entry === null ? { sizeBytes: stats.size, sectorBytes } : sizesOf(entry);
  return { file, ...sizes, [Symbol.asyncDispose]: () => file.close() };
}

/** A private file that vanishes with this process, however that ends. */
export async function namelessFile(folder: string): Promise<FileHandle> {
  const path = join(folder, `endisk-${randomBytes(8).toString("hex")}`);
  const file = await fs.promises.open(path, "wx+", 0o600);
  fs.unlinkSync(path);
  return file;
}

/** The path by which another program opens the same file, whatever becomes of its name. */
export function heldPath({ fd }: { fd: number }): string {
  return `/proc/${process.pid}/fd/${fd}`;
}

/** A device's folder in /sys. The bits are those of makedev(3). */
function entryOf({ rdev }: Stats): string {
  return `/sys/dev/block/${(rdev >>> 8) & 0xfff}:${(rdev & 0xff) | ((rdev >>> 12) & 0xfff00)}`;
}

function wholeDiskOf(entry: string): string {
  return fs.existsSync(`${entry}/partition`) ? `${entry}/..` : entry;
}

function sizesOf(entry: string) {
  const numberAt = (path: string) => Number(fs.readFileSync(path, "utf8"));
  return {
    sizeBytes: 512 * numberAt(`${entry}/size`),
    sectorBytes: numberAt(`${wholeDiskOf(entry)}/queue/logical_block_size`),
  };
}

/** The folders in /sys of a device and its partitions. */
function partsOf(entry: string): string[] {
  const children = namesAt(entry).map((name) => `${entry}/${name}`);
  return [entry, ...children.filter((child) => fs.existsSync(`${child}/partition`))];
}

function nodeOf(entry: string): string {
  return `/dev/${/^DEVNAME=(.*)/m.exec(textAt(`${entry}/uevent`))?.[1]}`;
}

function kernelUses(entry: string): Use[] {
  const mounts = mountsIn(textAt("/proc/self/mountinfo"));
  return partsOf(entry).flatMap((part) => {
    const [node, number] = [nodeOf(part), textAt(`${part}/dev`)];
    // Btrfs makes up a device number.
    const own = mounts.filter(({ device, source }) => device === number || source === node);
    return [
      ...own.map(({ point, options }) => {
        return { text: `${node} is mounted at ${point}`, isReadOnly: !options.includes("rw") };
      }),
      ...namesAt(`${part}/holders`).map((holder) => {
        const name = textAt(`${part}/holders/${holder}/dm/name`) || holder;
        return { text: `${node} is a part of the device ${name}`, isReadOnly: false };
      }),
    ];
  });
}

/** The loop devices and other processes that have it open. Only root sees all processes. */
function openers(realPath: string, entry: string | null): Use[] {
  const overlapping = entry === null ? [] : [wholeDiskOf(entry), ...partsOf(entry)];
  const paths = [realPath, ...overlapping.map(nodeOf)];
  const loops = namesAt("/sys/block")
    .map((name) => `/sys/block/${name}`)
    .filter((loop) => paths.includes(textAt(`${loop}/loop/backing_file`)))
    .flatMap((loop) => [
      { text: `it is attached as ${nodeOf(loop)}`, isReadOnly: textAt(`${loop}/ro`) === "1" },
      ...kernelUses(loop),
    ]);
  const pids = namesAt("/proc").filter((name) => Number(name) > 0 && Number(name) !== process.pid);
  const processes = pids.flatMap((pid) =>
    namesAt(`/proc/${pid}/fd`).flatMap((fd) => {
      try {
        // Unlike stat, readlink does not hang on a dead file server.
        if (!paths.includes(fs.readlinkSync(`/proc/${pid}/fd/${fd}`))) return [];
        const isReadOnly = (fs.lstatSync(`/proc/${pid}/fd/${fd}`).mode & 0o200) === 0;
        // After each change of a device, udev reads it for an instant.
        if (isReadOnly && entry !== null) return [];
        return { text: `process ${pid} (${textAt(`/proc/${pid}/comm`)}) has it open`, isReadOnly };
      } catch {
        return []; // It was closed meanwhile.
      }
    }),
  );
  return [...loops, ...processes];
}
