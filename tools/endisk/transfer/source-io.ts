import fs from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { dirname, extname, join } from "node:path";
import {
  cutDataText,
  type DiskLayout,
  layoutBytes,
  layoutOf,
} from "../../../brick/logical-unit/disk-layout.ts";
import {
  isForeign,
  pathOfOpen,
  tracePath,
} from "../../../brick/platform/linux/foreign-names-io.ts";
import { sectorBytes } from "../../../brick/sizes.ts";
import { namesAt } from "../../linux/optional-files-io.ts";
import { UsageError } from "../command-line/options.ts";
import type { MappedDrive } from "./checked-copy-io.ts";
import { download, partsOf, shownUrl, stagingFor } from "./download-io.ts";
import { openDrive } from "./drive-reader-io.ts";
import {
  disguiseFault,
  foreignExtentText,
  formatOfDriver,
  formatOfName,
  type ImageFormat,
  type ImageInfo,
  imageFault,
  imageFormat,
  imageInfo,
  kindOfFile,
} from "./image-checks.ts";
import { headerFault } from "./image-headers.ts";
import { type LocalDisk, namelessFile, openUnused } from "./local-disk-io.ts";
import { missingQcow2End } from "./qcow2-end.ts";
import { askQemuImg, type Drive, imageDrive, mapDrive, nameOf, reasonIn } from "./qemu-img-io.ts";
import { readAt } from "./raw-target-io.ts";
import { passedImagePath, type Sandbox, sandboxFor } from "./sandbox-io.ts";
import type { TransferDeps } from "./transfer-io.ts";
import { vmdkTablesEnd } from "./vmdk.ts";

/**
 * `qemu-img` takes any file for a raw disk, and reads a missing end as zeros. Comparing the copy
 * with its source finds neither mistake, so the source is checked before anything is copied.
 */

const checkMsMax = 3_600_000;
/** Exit codes of `qemu-img check`: sound, sound but wasting space, and a format without checks. */
const soundExits: readonly (number | null)[] = [0, 3, 63];

/** By QEMU's name for the format of a file. A VMDK that is its own extent has the empty one. */
const tablesEnds: Readonly<Record<string, typeof missingQcow2End>> = {
  qcow2: missingQcow2End,
  SPARSE: vmdkTablesEnd,
  "": vmdkTablesEnd,
};

export interface SourceRequest {
  /** A file, a block device, a URL, or "-" for standard input. */
  readonly file: string;
  readonly format: ImageFormat | null;
  /** An image that seems cut short is only noted. */
  readonly acceptLoss?: boolean | undefined;
  /** The volume is encrypted, so no copy of the image may reach a disk. */
  readonly isSecret?: boolean | undefined;
  /** The image, if it was unpacked already. `file` then only names it. */
  readonly unpacked?: FileHandle;
}

export interface Source extends MappedDrive {
  readonly sizeBytes: number;
  /** An upper bound of the bytes that are not zeros. */
  readonly dataBytes: number;
  readonly layout: DiskLayout;
}

type Deps = Pick<TransferDeps, "signal" | "note">;
type Opened = Omit<LocalDisk, typeof Symbol.asyncDispose> & { readonly path: string };

/**
 * Opens and checks an image. Its files stay open until `held` is disposed of.
 * @throws UsageError if it is damaged, cut short, of an unknown format, or names other files.
 * @throws CommandError if it is in use, or cannot be fetched.
 */
export async function openSource(
  deps: Deps,
  request: SourceRequest,
  held: AsyncDisposableStack,
): Promise<Source> {
  const { named, ...main } = await openFile(deps, request, held);
  const paths = [main.path, ...((named ?? "vmdk") === "vmdk" ? extentsBeside(main.path) : [])];
  const sandbox = await sandboxFor({ imageFd: main.file.fd, paths }, deps.note);
  const { format, info } = await identify(request, { ...main, sandbox }, named);
  const drive = { ...imageDrive(main.path, format), sandbox };
  const sizeBytes = info["virtual-size"];
  const { map, shortFile } = await mapFiles(deps, { drive, info, main }, held);
  const judge = (cut: string | null) => {
    if (cut === null || request.acceptLoss) return;
    const advice = "copy it again, or give --accept-loss to import what is there";
    throw refusal(request, `it is cut short: ${cut}; ${advice}`);
  };
  judge(shortFile);
  if (shortFile !== null) deps.note(`${shortFile}: the volume lacks those data`);
  else {
    const check = ["check", "-q", nameOf(drive)];
    const { exit, stderr } = await askQemuImg(sandbox, check, { timeoutMs: checkMsMax });
    if (!soundExits.includes(exit) && !(info["dirty-flag"] && isOnlyRefcounts(stderr))) {
      const repair = format === "qcow2" ? ", or repair a copy with `qemu-img check -r all`" : "";
      throw refusal(request, `it is damaged (${reasonIn(stderr)}); copy it again${repair}`);
    }
  }
  await using reader = await openDrive(deps, drive);
  const head = await reader.read(0, Math.min(layoutBytes, sizeBytes));
  const layout = layoutOf(head, format === "raw" ? main.sectorBytes : sectorBytes);
  judge(cutDataText(layout, sizeBytes));
  if (info.snapshots?.length) deps.note("the image's own snapshots are not imported");
  // The map of a VHDX file shows no holes.
  const dataBytesMax = format === "vhdx" ? main.sizeBytes : sizeBytes;
  return { drive, map, sizeBytes, dataBytes: Math.min(map.dataBytes, dataBytesMax), layout };
}

/**
 * With lazy refcounts, QEMU marks a qcow2 image as dirty and counts again after a crash. Reads use
 * no refcounts. The last line may be cut off, since a large image has millions.
 */
function isOnlyRefcounts(stderr: string): boolean {
  const lines = stderr.split("\n").slice(0, -1);
  return lines.length > 0 && lines.every((line) => / refcount=\d/.test(line));
}

export function refusal({ file }: Pick<SourceRequest, "file">, why: string): UsageError {
  return new UsageError(`cannot import ${shownUrl(file) ?? file}: ${why}`);
}

/** `named` is the format, unless the content must tell it. */
async function openFile(deps: Deps, request: SourceRequest, held: AsyncDisposableStack) {
  const staged = async (file: FileHandle, named: ImageFormat | null) => {
    return { file, sizeBytes: (await file.stat()).size, sectorBytes, path: passedImagePath, named };
  };
  if (request.unpacked !== undefined) return staged(request.unpacked, request.format);
  const url = shownUrl(request.file);
  const name = url ?? request.file;
  const stats = url === null && name !== "-" ? fs.statSync(name) : null;
  if (stats !== null && !stats.isFile() && !stats.isBlockDevice()) {
    throw refusal(request, "it is neither a file nor a disk; - reads a pipe from standard input");
  }
  const named = request.format ?? formatOfName(name) ?? (stats?.isBlockDevice() ? "raw" : null);
  if (named === null && name !== "-" && extname(name) !== ".img") {
    const advice = "unpack it if it is packed, or give --format";
    throw refusal(request, `its name does not tell its format; ${advice}`);
  }
  const local = stats && held.use(await openUnused(name, "read"));
  // QEMU opens the image again for each step. After the checks, another user could replace it, or
  // give it a backing file. A raw disk names no file, so it only has to be held open.
  if (local !== null) {
    const real = pathOfOpen(local.file.fd);
    const { uid } = await local.file.stat();
    const outer = tracePath(real).foreign[0];
    if (!isForeign(uid) && outer === undefined) return { ...local, path: real, named };
    if (named === "vmdk") {
      deps.note(
        `${outer?.path ?? real} is another user's, so root reads no extent beside the image`,
      );
    }
    if (named === "raw" || !isForeign(uid)) return { ...local, path: passedImagePath, named };
    deps.note(
      `user ${uid} could change ${name}, so it is copied to ${stagingFor(request.isSecret).folder} first; \`chown root\` avoids that`,
    );
  }
  const staging = stagingFor(request.isSecret);
  const file = held.use(await namelessFile(staging.folder));
  const parts = partsOf(request.file, staging, deps.signal, local?.file);
  await download(request.file, parts, { ...staging, file });
  return staged(file, named);
}

/** VMware keeps a disk as a small descriptor with its extents beside it. */
function extentsBeside(path: string): string[] {
  const beside = namesAt(dirname(path)).map((name) => join(dirname(path), name));
  return beside.filter((at) => {
    const stats = formatOfName(at) === "vmdk" ? fs.lstatSync(at, { throwIfNoEntry: false }) : null;
    return stats?.isFile() === true && !isForeign(stats.uid) && isReadable(at);
  });
}

function isReadable(path: string): boolean {
  try {
    fs.accessSync(path, fs.constants.R_OK);
    return true;
  } catch {
    return false;
  }
}

async function identify(
  request: SourceRequest,
  main: Opened & { sandbox: Sandbox },
  named: ImageFormat | null,
) {
  const { file, path, sizeBytes, sandbox } = main;
  const read = readAt.bind(null, file);
  const first = await read(0, sectorBytes);
  const last = await read(Math.max(0, sizeBytes - sectorBytes), sectorBytes);
  const describe = async (name: string) => {
    const found = await askQemuImg(sandbox, ["info", "--output=json", name]);
    if (found.exit === 0) return imageInfo.parse(JSON.parse(found.stdout));
    const denied = /.*Could not open '(.*)': Permission denied/.exec(found.stderr)?.[1];
    if (denied && !sandbox.paths.includes(denied))
      throw refusal(request, foreignExtentText(denied));
    const likely = named ?? imageFormat.safeParse(kindOfFile(first, last)).data ?? "raw";
    const cause = await headerFault(likely, read, sizeBytes, null);
    throw refusal(request, cause ?? reasonIn(found.stderr));
  };
  const driver = named ?? (await describe(path)).format;
  const format = named ?? formatOfDriver(driver);
  if (format === undefined) {
    const advice = "turn it into qcow2 with `qemu-img convert`, or keep it as it is: --format raw";
    throw refusal(request, `its format is ${driver}; ${advice}`);
  }
  const info = await describe(nameOf(imageDrive(path, format)));
  const isGuessedRaw = request.format === null && format === "raw";
  const fault =
    imageFault(info, sandbox.paths) ??
    (await headerFault(format, read, sizeBytes, info)) ??
    (isGuessedRaw ? disguiseFault(first, last) : null);
  if (fault !== null) throw refusal(request, fault);
  return { format, info };
}

/** Counts the image's data, and describes a file of it that ends before its data do. */
async function mapFiles(
  deps: Deps,
  { drive, info, main }: { drive: Drive; info: ImageInfo; main: Opened },
  held: AsyncDisposableStack,
) {
  const whole = { ...info, filename: main.path };
  const files: { name: string; diskEnd: number; sizeBytes: number; neededBytes: number }[] = [];
  for (const { filename, ...extent } of info["format-specific"]?.data.extents ?? [whole]) {
    const isMain = filename === main.path;
    const { file, sizeBytes } = isMain ? main : held.use(await openUnused(filename, "read"));
    const diskEnd = (files.at(-1)?.diskEnd ?? 0) + extent["virtual-size"];
    const tablesEnd = tablesEnds[extent.format];
    const neededBytes = (await tablesEnd?.(readAt.bind(null, file), sizeBytes)) ?? 0;
    files.push({ name: isMain ? "the file" : filename, diskEnd, sizeBytes, neededBytes });
  }
  const map = await mapDrive(deps, drive, ({ start, length, offset, data }) => {
    // A qcow2 cluster that is marked as zeros may keep a place that is never read.
    if (offset === undefined || (!data && info.format === "qcow2")) return;
    const file = files.find(({ diskEnd }) => start < diskEnd)!;
    file.neededBytes = Math.max(file.neededBytes, offset + length);
  });
  const short = files.find(({ sizeBytes, neededBytes }) => sizeBytes < neededBytes);
  const shortFile = short
    ? `${short.name} has ${short.sizeBytes} bytes, and needs at least ${short.neededBytes}`
    : null;
  return { map, shortFile };
}
