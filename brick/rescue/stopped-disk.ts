import { type Disk, DiskError, type DiskFile, type Kv } from "../platform/platform.ts";
import type { KeyRange } from "./key-range.ts";

/** The readable part of a damaged key-value store, copied into a new one. */
export interface SalvagedKv {
  readonly kv: Kv;
  /** Key ranges whose pairs may be missing or stale. `end` is null if the extent is unknown. */
  readonly gaps: readonly { readonly first: Buffer; readonly end: Buffer | null }[];
}

/** Read-only access to the files of a stopped brick, for a rescue. */
export interface StoppedFiles {
  open(path: string): Promise<Pick<DiskFile, "read" | "sizeBytes" | "close">>;
  /** Names in a folder, sorted; empty when the folder does not exist. */
  list(folder: string): Promise<string[]>;
  /** Opens a copy of the key-value store in this folder. The copy may be changed. */
  copyKv(folder: string): Promise<Kv>;
  /** Copies the readable pairs in `wanted` out of a store that cannot be opened or read. */
  salvageKv(folder: string, wanted: KeyRange): Promise<SalvagedKv>;
  /** Opens an empty key-value store, in place of one that cannot be opened. */
  emptyKv(): Promise<Kv>;
}

/** Presents a stopped brick's files as a read-only `Disk`. Every write is refused. */
export function stoppedDisk(files: StoppedFiles): Disk {
  const refuse = async (): Promise<never> => {
    throw new DiskError("EROFS", "the folder of a stopped brick is only read");
  };
  return {
    open: async (path) => {
      const file = await files.open(path);
      return {
        read: (offsetBytes, lengthBytes) => file.read(offsetBytes, lengthBytes),
        sizeBytes: () => file.sizeBytes(),
        close: () => file.close(),
        write: refuse,
        sync: refuse,
        truncate: refuse,
      };
    },
    list: (folder) => files.list(folder),
    openKv: (folder) => files.copyKv(folder),
    remove: refuse,
    rename: refuse,
    syncFolder: refuse,
    freeBytes: refuse,
  };
}
