import fs from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { syncFolder } from "../../linux/durable-files-io.ts";
import type { ImageFormat } from "./image-checks.ts";
import { requireQemuImg, volumeOptions } from "./qemu-img-io.ts";
import { copyAsHost, type TransferDeps, withTransfer } from "./transfer-io.ts";

export interface ExportRequest {
  readonly name: string;
  readonly file: string;
  readonly format: ImageFormat;
  /** Null exports the present state, from a snapshot that is taken for the purpose. */
  readonly snapshot: string | null;
}

/**
 * Copies a volume, as it was at one time, into a new file with mode 0600. The file gets its name
 * last, so a file of that name is always complete. Returns the image's virtual size.
 */
export async function exportImage(deps: TransferDeps, request: ExportRequest): Promise<number> {
  const { ask } = deps;
  const { name, format } = request;
  const path = resolve(request.file);
  // A VMDK file contains its own name, so the unfinished file has that name in another folder.
  const folder = `${path}.part`;
  refuseExisting(path, "choose another name");
  refuseExisting(folder, "another export is writing there; if that was killed, remove the folder");
  fs.accessSync(dirname(path), fs.constants.W_OK);
  await requireQemuImg();
  return withTransfer(deps, "export", name, async (names) => {
    const { id } = names;
    const isOwn = request.snapshot === null;
    if (isOwn) await ask("POST /v1/snapshots", { name: names.snapshot, volumes: [name], id });
    const clone = { name, snapshot: request.snapshot ?? id, as: names.volume, uuid: id };
    const access = { readOnly: true, loopback: false } as const;
    const { volume } = await ask("POST /v1/volumes/{name}/clone", { ...clone, ...access });
    if (isOwn) await ask("POST /v1/snapshots/{name}/delete", { name: id });
    await inPrivateFolder(folder, basename(path), async (unfinished) => {
      await copyAsHost(deps, names, volume, (login) => [
        ...["--image-opts", volumeOptions(login), "-O", format, unfinished],
      ]);
      publish(unfinished, path);
    });
    return volume.sizeBytes;
  });
}

/**
 * Makes the folder with an empty file in it, runs `act` on that file, and removes what is left.
 * Another user may own the parent, and replace the folder with a link to make root write elsewhere.
 * So the folder is held open, and the file's path leads through that descriptor.
 */
async function inPrivateFolder(folder: string, name: string, act: (file: string) => Promise<void>) {
  fs.mkdirSync(folder, { mode: 0o700 });
  const held = fs.openSync(folder, fs.constants.O_DIRECTORY | fs.constants.O_NOFOLLOW);
  const file = `/proc/${process.pid}/fd/${held}/${name}`;
  try {
    const made = fs.openSync(file, "wx", 0o600);
    // NFS and FAT may report another owner than this user, but then also for the new file.
    const isOwn = fs.fstatSync(made).uid === fs.fstatSync(held).uid;
    fs.closeSync(made);
    if (!isOwn) throw new CommandError(exitCode.conflict, `another user has replaced ${folder}`);
    await act(file);
  } finally {
    fs.rmSync(file, { force: true });
    fs.closeSync(held);
    if (fs.lstatSync(folder, { throwIfNoEntry: false })?.isDirectory()) fs.rmdirSync(folder);
  }
}

function refuseExisting(path: string, advice: string): void {
  if (fs.lstatSync(path, { throwIfNoEntry: false }) === undefined) return;
  throw new CommandError(exitCode.conflict, `${path} exists: ${advice}`);
}

/** Makes the file durable, and moves it to `path` unless something has appeared there. */
function publish(unfinished: string, path: string): void {
  const file = fs.openSync(unfinished, "r+");
  try {
    fs.fsyncSync(file);
  } finally {
    fs.closeSync(file);
  }
  refuseExisting(path, "it has appeared during the export");
  fs.renameSync(unfinished, path);
  syncFolder(dirname(path));
}
