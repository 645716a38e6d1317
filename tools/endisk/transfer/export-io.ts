import fs from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { CommandError, exitCode } from "../command-line/exit-codes.ts";
import { syncFolder } from "../data-folder/sync-folder-io.ts";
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
  const unfinished = join(folder, basename(path));
  refuseExisting(path, "choose another name");
  refuseExisting(folder, "another export is writing there; if that was killed, remove the folder");
  fs.accessSync(dirname(path), fs.constants.W_OK);
  await requireQemuImg();
  return withTransfer(deps, "export", name, async (names) => {
    const { id } = names;
    const isOwn = request.snapshot === null;
    if (isOwn) await ask("POST /v1/snapshots", { name: names.snapshot, volumes: [name], id });
    const clone = { name, snapshot: request.snapshot ?? id, as: names.volume, uuid: id };
    const { volume } = await ask("POST /v1/volumes/{name}/clone", { ...clone, readOnly: true });
    if (isOwn) await ask("POST /v1/snapshots/{name}/delete", { name: id });
    fs.mkdirSync(folder, { mode: 0o700 });
    try {
      fs.writeFileSync(unfinished, "", { mode: 0o600 });
      await copyAsHost(deps, names, volume, (login) => [
        ...["--image-opts", volumeOptions(login), "-O", format, unfinished],
      ]);
      publish(unfinished, path);
    } finally {
      fs.rmSync(folder, { recursive: true });
    }
    return volume.sizeBytes;
  });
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
