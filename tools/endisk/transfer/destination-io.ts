import fs from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { basename, dirname, resolve } from "node:path";
import { layoutBytes, layoutFaults, layoutOf } from "../../../brick/logical-unit/disk-layout.ts";
import { exactSizeText, sizeText } from "../../../brick/metrics/size-text.ts";
import { spaceOf } from "../../../brick/platform/linux/file-system-space.ts";
import { refusePlantedLinks } from "../../../brick/platform/linux/foreign-names-io.ts";
import { secretFileName } from "../../../control/api/api-secret-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { syncFolder } from "../../linux/durable-files-io.ts";
import { HeldName } from "../../linux/held-name-io.ts";
import { failureOf } from "../command-line/failure.ts";
import { UsageError } from "../command-line/options.ts";
import { masterKeyFileName } from "../keys/key-files-io.ts";
import { sealedKeysFileName } from "../keys/sealed-keys.ts";
import { type Copy, copyChecked, type MappedDrive, mapped } from "./checked-copy-io.ts";
import { type Destination, subformats } from "./destination-options.ts";
import { driverOf, type ImageFormat } from "./image-checks.ts";
import { heldPath, namelessFile, openUnused } from "./local-disk-io.ts";
import { imageDrive, type QemuDeps, requireQemuImg } from "./qemu-img-io.ts";
import {
  flushToDisk,
  type RawTarget,
  readAt,
  streamTarget,
  writeChecked,
} from "./raw-target-io.ts";

/**
 * An export, a restore and a rescue differ only in where a disk's bytes come from. This file writes
 * for all of them, so they take the same destinations, refuse the same, and check their result.
 */

export interface OutgoingDisk {
  readonly sizeBytes: number;
  /** The bytes that take space in a sparse file. */
  dataBytes(): Promise<number>;
  /** Makes the target read as the disk. */
  writeRaw(target: RawTarget): Promise<void>;
  /** Present if `qemu-img` can read the disk. Then only streams need `writeRaw`. */
  readonly source?: MappedDrive;
  /** `writeRaw` skips what the target has. So a raw file is written in place, and never removed. */
  readonly isResumable?: true;
}

type Deps = QemuDeps & { note(text: string): void };
type Kind = "new" | "file" | "device" | "stream";

const spaceAdvice = "free some, or write to - and pipe that elsewhere or into zstd";

/** Throws if the destination can take no disk at all. It changes nothing. */
export async function checkDestination({ file, format, overwrite }: Destination): Promise<Kind> {
  const kind = kindOf(file);
  if (format !== "raw" && (kind === "stream" || kind === "device")) {
    throw new UsageError(`${file} is a ${kind}, which takes only raw: write ${format} to a file`);
  }
  if (format !== "raw") await requireQemuImg();
  if (kind === "new") checkFolderOf(file);
  if (kind === "new" || kind === "stream") return kind;
  if ([secretFileName, masterKeyFileName, sealedKeysFileName].includes(basename(file))) {
    refuseExisting(file, "it may be a key of a brick; choose another name");
  }
  if (!overwrite)
    refuseExisting(file, "choose another name, or give --overwrite to lose what is in it");
  await (await openUnused(file, "write")).file.close();
  return kind;
}

/** Throws a UsageError if the destination is the file `input` under any name, or a file in it. */
export function refuseOwnInput({ file }: Destination, input: string, what: string): void {
  const [target, source] = [file, input].map((path) =>
    fs.statSync(path, { throwIfNoEntry: false }),
  );
  if (file === "-" || !target?.isFile() || source === undefined) return;
  const isInput = source.isDirectory()
    ? fs.realpathSync(file).startsWith(`${fs.realpathSync(input)}/`)
    : target.dev === source.dev && target.ino === source.ino;
  if (isInput) throw new UsageError(`--to ${file} is ${what}: choose another name`);
}

/**
 * Writes the disk. Except in a stream, the result is durable and has been read back on return. A
 * new file has mode 0600.
 * @throws CommandError if the destination is in use or too small, or if writing fails.
 */
export async function writeDisk(deps: Deps, disk: OutgoingDisk, to: Destination): Promise<void> {
  const kind = await checkDestination(to);
  const isResumable = disk.isResumable && to.format === "raw" && kind !== "stream";
  try {
    if (kind === "stream") await writeStream(disk, to.file);
    else if (kind === "device") await writeDevice(deps, disk, to.file);
    else if (!isResumable)
      await inHeldFolder(to, (file) => writeImage(deps, disk, { ...to, file }));
    else await inHeldFolder(to, (file) => writeInPlace(disk, file, kind === "new"));
  } catch (error) {
    // The system's error for an open file does not name it.
    const { code, syscall = "" } = error as NodeJS.ErrnoException;
    if (!["write", "ftruncate", "fsync"].includes(syscall)) throw error;
    const path = to.file === "-" ? "the output" : to.file;
    const { text, exit } = failureOf(Object.assign(error as Error, { path }));
    const resume = isResumable && code !== "EFBIG" ? "; --overwrite resumes it" : "";
    const size = exactSizeText(disk.sizeBytes);
    throw new CommandError(exit, `${text}; the copy of ${size} is incomplete${resume}`);
  }
}

/** Throws a CommandError with both figures if the folder's file system lacks the space. */
export function requireFreeSpace(folder: string, neededBytes: number, advice: string): void {
  const space = spaceOf(fs.statfsSync(folder));
  const freeBytes = process.getuid?.() === 0 ? space.freeForRootBytes : space.freeBytes;
  // Some file systems in user space report no size at all.
  if (neededBytes <= freeBytes || space.sizeBytes === 0) return;
  const message = `the image needs ${sizeText(neededBytes)} of space, and ${resolve(folder)} has ${sizeText(freeBytes)} free: ${advice}`;
  throw new CommandError(exitCode.conflict, message);
}

/** Root can create a file in /dev, which fills the memory and is gone after a reboot. */
function checkFolderOf(file: string): void {
  if (/^\/dev\/(?!shm\/)/.test(`${fs.realpathSync(dirname(file))}/`)) {
    throw new UsageError(`there is no device ${file}: \`lsblk\` lists those that exist`);
  }
  fs.accessSync(dirname(file), fs.constants.W_OK);
}

function kindOf(path: string): Kind {
  if (path === "-") return "stream";
  refusePlantedLinks(dirname(path));
  const name = fs.lstatSync(path, { throwIfNoEntry: false });
  if (name === undefined) return "new";
  // By such a name, the owner of a folder could read the disk, or make root overwrite any file.
  if ((name.isSymbolicLink() || name.isFIFO()) && ![0, process.getuid?.()].includes(name.uid)) {
    refuseExisting(path, "it is a link or pipe of another user; choose another name");
  }
  const found = name.isSymbolicLink() ? fs.statSync(path) : name;
  if (found.isFIFO() || found.isCharacterDevice()) return "stream";
  if (found.isBlockDevice()) return "device";
  if (!name.isFile()) refuseExisting(path, "it is a folder or a link; name the file itself");
  return "file";
}

/** Gives `write` a path to the destination that no other user can redirect. */
async function inHeldFolder({ file }: Destination, write: (path: string) => Promise<void>) {
  using folder = new HeldName(dirname(file));
  await write(`${folder.path}/${basename(file)}`).catch((error: unknown) => {
    throw folder.explain(error);
  });
}

function replaced(path: string): CommandError {
  const message = `${path} was replaced after its check: choose a folder that only you can change`;
  return new CommandError(exitCode.conflict, message);
}

async function writeStream(disk: OutgoingDisk, path: string): Promise<void> {
  if (path === "-") return disk.writeRaw(streamTarget(process.stdout));
  using held = new HeldName(path);
  const found = fs.statSync(held.path);
  // A shell's pipe has no name that anybody could have planted.
  const isOurs =
    [0, process.getuid?.()].includes(found.uid) || fs.readlinkSync(held.path).startsWith("pipe:");
  if (!found.isCharacterDevice() && !(found.isFIFO() && isOurs)) throw replaced(path);
  const file = await fs.promises.open(held.path, fs.constants.O_WRONLY).catch((error: unknown) => {
    throw held.explain(error);
  });
  // Each write reports its own error.
  const stream = file.createWriteStream().on("error", () => {});
  await disk.writeRaw(streamTarget(stream)).finally(() => stream.destroy());
}

async function writeDevice(deps: Deps, disk: OutgoingDisk, path: string): Promise<void> {
  await using device = await openUnused(path, "write");
  const { file, sizeBytes, sectorBytes } = device;
  if (!(await file.stat()).isBlockDevice()) throw replaced(path);
  if (sizeBytes < disk.sizeBytes) {
    const [has, needs] = [sizeBytes, disk.sizeBytes].map(exactSizeText);
    const message = `${path} has ${has}, and the volume ${needs}: choose a larger disk, or a file`;
    throw new CommandError(exitCode.conflict, message);
  }
  if (disk.source === undefined) await writeChecked(file, { path, isNew: false }, disk.writeRaw);
  else await copyChecked(deps, disk.source, copyIn(file, heldPath(file), "raw", ["-n"]));
  const layout = layoutOf(await readAt(file, 0, layoutBytes));
  for (const fault of layoutFaults(layout, sizeBytes, sectorBytes)) deps.note(fault);
}

/**
 * A copy bypasses the page cache where its file system allows that. Filling the cache took several
 * times the CPU time, and would evict what the bricks of this machine have there.
 */
function copyIn(file: FileHandle, path: string, format: ImageFormat, options: string[]): Copy {
  const direct = allowsDirectIo(path);
  // QEMU would flush the other formats for each new block, and pad them to the disk's sectors.
  const cache = direct && (format === "raw" || format === "qcow2") ? ["-t", "none"] : [];
  return {
    drive: { ...imageDrive(path, format), file: { filename: path, cache: { direct } } },
    args: ["-O", driverOf(format), ...cache, ...options, path],
    flush: () => flushToDisk(file),
  };
}

function allowsDirectIo(path: string): boolean {
  try {
    fs.closeSync(fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_DIRECT));
    return true;
  } catch {
    return false;
  }
}

async function writeInPlace(disk: OutgoingDisk, path: string, isNew: boolean): Promise<void> {
  const heldBytes = isNew ? 0 : 512 * fs.statSync(path).blocks;
  requireFreeSpace(dirname(path), (await disk.dataBytes()) - heldBytes, spaceAdvice);
  await using file = isNew
    ? await fs.promises.open(path, "wx+", 0o600)
    : (await openUnused(path, "write", fs.constants.O_NOFOLLOW)).file;
  await file.truncate(disk.sizeBytes);
  await writeChecked(file, { path, isNew }, disk.writeRaw);
  syncFolder(dirname(path));
}

/** The file gets its name last, so a file of that name is always complete. */
async function writeImage(deps: Deps, disk: OutgoingDisk, to: Destination): Promise<void> {
  const { file: path, format } = to;
  const needsRawCopy = disk.source === undefined && format !== "raw";
  requireFreeSpace(dirname(path), (await disk.dataBytes()) * (needsRawCopy ? 2 : 1), spaceAdvice);
  await inPrivateFolder(path, async (unfinished, file) => {
    await using rawCopy = needsRawCopy ? await namelessFile(dirname(unfinished)) : null;
    const raw = rawCopy ?? (format === "raw" ? file : null);
    await raw?.truncate(disk.sizeBytes);
    if (disk.source === undefined) await writeChecked(raw!, { path, isNew: true }, disk.writeRaw);
    const source =
      rawCopy === null ? disk.source : await mapped(deps, imageDrive(heldPath(rawCopy), "raw"));
    if (source !== undefined) {
      // A VHD would be rounded up to whole cylinders.
      const exactly = format === "vhd" ? ["-o", "force_size=on"] : [];
      const variant = to.subformat ? ["-o", subformats[to.subformat].options] : [];
      await copyChecked(deps, source, copyIn(file, unfinished, format, [...exactly, ...variant]));
    }
    if (to.overwrite) await checkDestination(to);
    else refuseExisting(path, "it has appeared meanwhile");
    fs.renameSync(unfinished, path);
    syncFolder(dirname(path));
  });
}

/**
 * Makes the folder PATH.part with an empty file in it, runs `act` on that, and removes what is
 * left. The file has its final name already, because a VMDK file contains its own name.
 *
 * Another user may own the parent, and replace the folder with a link to make root write elsewhere.
 * So the folder is held open, and the file's path leads through that descriptor.
 */
async function inPrivateFolder(
  path: string,
  act: (unfinished: string, file: FileHandle) => Promise<void>,
): Promise<void> {
  const folder = `${path}.part`;
  refuseExisting(folder, "another command is writing there; if that was killed, remove the folder");
  fs.mkdirSync(folder, { mode: 0o700 });
  const fd = fs.openSync(folder, fs.constants.O_DIRECTORY | fs.constants.O_NOFOLLOW);
  const unfinished = `${heldPath({ fd })}/${basename(path)}`;
  const remove = () => {
    process.off("exit", remove);
    fs.rmSync(unfinished, { force: true });
    fs.closeSync(fd);
    if (fs.lstatSync(folder, { throwIfNoEntry: false })?.isDirectory()) fs.rmdirSync(folder);
  };
  process.on("exit", remove);
  try {
    await using file = await fs.promises.open(unfinished, "wx+", 0o600);
    // NFS and FAT may report another owner than this user, but then also for the new file.
    const isOwn = fs.fstatSync(file.fd).uid === fs.fstatSync(fd).uid;
    if (!isOwn) throw new CommandError(exitCode.conflict, `another user has replaced ${folder}`);
    await act(unfinished, file);
  } finally {
    remove();
  }
}

function refuseExisting(path: string, advice: string): void {
  if (fs.lstatSync(path, { throwIfNoEntry: false }) === undefined) return;
  throw new CommandError(exitCode.conflict, `${path} exists: ${advice}`);
}
