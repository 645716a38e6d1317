import { constants } from "node:fs";
import { type FileHandle, mkdir, open, readlink } from "node:fs/promises";
import { StoreError } from "./backup-store.ts";
import { ignoring, orNull } from "./folder-faults.ts";

/**
 * Others may write into a repository's folder, and a symbolic link there could make END read or
 * delete any file of this machine. Checking a path before using it leaves a race. So each folder is
 * opened without following links, and its entries are then reached through its file descriptor.
 */

const { O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = constants;
/** Only the owner gets access, because backups may hold whole disks unencrypted. */
const folderMode = 0o700;

export class SafeFolder {
  readonly #handle: FileHandle;

  /**
   * Opens an absolute, normalized path. Returns null if it is missing, and rejects if any part of
   * it is a link: the owner of a share can also replace the repository's own folder by one.
   */
  static async open(path: string): Promise<SafeFolder | null> {
    const handle = await orNull(open(path, O_RDONLY | O_DIRECTORY));
    if (handle === null) return null;
    const opened = await readlink(`/proc/self/fd/${handle.fd}`).catch(() => "");
    // exFAT and SMB may spell a name in another case.
    if (opened.toLowerCase() === path.toLowerCase()) return new SafeFolder(handle);
    await handle.close();
    const text = `${path} leads through a symbolic link, which END does not follow`;
    throw new StoreError("wrong", `${text}: if the link is yours, give the path that it points to`);
  }

  private constructor(handle: FileHandle) {
    this.#handle = handle;
  }

  /** A path for calls that do not follow a final link: lstat, unlink, rename and exclusive open. */
  pathOf(entry: string): string {
    return `/proc/self/fd/${this.#handle.fd}/${entry}`;
  }

  /** Opens a subfolder. Returns null if it is missing, and rejects if it is a link or a file. */
  async folder(entry: string, isCreated = false): Promise<SafeFolder | null> {
    const path = this.pathOf(entry);
    if (isCreated) await mkdir(path, { mode: folderMode }).catch(ignoring("EEXIST", "ENOENT"));
    const handle = await orNull(open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW));
    return handle && new SafeFolder(handle);
  }

  /** Opens a regular file for reading. Returns null if it is missing or a folder. */
  async file(entry: string): Promise<{ file: FileHandle; sizeBytes: number } | null> {
    // Without O_NONBLOCK, opening a FIFO would wait for a writer.
    const file = await orNull(open(this.pathOf(entry), O_RDONLY | O_NOFOLLOW | O_NONBLOCK));
    if (file === null) return null;
    const stats = await file.stat().catch((error) => error as Error);
    if (!(stats instanceof Error) && stats.isFile()) return { file, sizeBytes: stats.size };
    await file.close();
    if (stats instanceof Error) throw stats;
    if (stats.isDirectory()) return null;
    throw new StoreError("wrong", `${entry} is a special file, which END did not make: remove it`);
  }

  async sync(): Promise<void> {
    // Some network file systems cannot fsync a folder.
    await this.#handle.sync().catch(ignoring("EINVAL", "ENOTSUP"));
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}
