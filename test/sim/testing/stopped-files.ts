import { DiskError } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import type { StoppedFiles } from "../../../brick/rescue/stopped-disk.ts";
import { StoppedBricks } from "../../../tools/endisk/rescue/stopped-bricks.ts";
import type { SimDiskStore } from "../platform/sim-disk.ts";
import { openSimKv, SimKvStore } from "../platform/sim-kv.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** The files of a stopped simulated machine. Paths that begin with `lost` appear to be missing. */
export function stoppedFiles(disk: SimDiskStore, lost: string | null = null): StoppedFiles {
  const isLost = (path: string) => lost !== null && path.startsWith(lost);
  const openKv = (store: SimKvStore) => {
    const dials = { kvErrorChance: 0 };
    const guard = () => {};
    const hasSpace = () => true;
    return openSimKv(store, { dials, prng: new Prng(1), guard, hasSpace, later: setImmediate });
  };
  return {
    open: async (path) => {
      const file = isLost(path) ? undefined : disk.file(path);
      if (file === undefined) throw new DiskError("ENOENT", `there is no ${path}`);
      return {
        read: async (offsetBytes, lengthBytes) => {
          if (file.isReadable(offsetBytes, lengthBytes)) return file.read(offsetBytes, lengthBytes);
          throw new DiskError("EIO", `a sector of ${path} cannot be read`);
        },
        sizeBytes: async () => file.sizeBytes,
        close: async () => {},
      };
    },
    list: async (folder) => {
      const inside = disk.paths().filter((path) => path.startsWith(`${folder}/`) && !isLost(path));
      return [...new Set(inside.map((path) => path.slice(folder.length + 1).split("/")[0]!))];
    },
    copyKv: async (folder) => {
      const kv = isLost(folder) ? undefined : disk.kv(folder);
      if (kv === undefined) throw new DiskError("ENOENT", `there is no ${folder}`);
      return openKv(kv.copy());
    },
    salvageKv: async (folder) => {
      throw new DiskError("ENOENT", `${folder} is never damaged, but it may be missing`);
    },
    emptyKv: async () => openKv(new SimKvStore()),
  };
}

/** Opens the disks of stopped bricks as `endisk rescue` does. `lost` is as for `stoppedFiles`. */
export function openStopped(
  cluster: SimCluster,
  bricks = cluster.bricks,
  lost: string | null = null,
): Promise<StoppedBricks> {
  const stopped = bricks.map((brick) => ({
    files: stoppedFiles(cluster.world.machine(brick).disk, lost),
    identity: null,
  }));
  return StoppedBricks.open({ log: () => {} }, stopped);
}
