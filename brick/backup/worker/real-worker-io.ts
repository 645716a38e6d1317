import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { realClock } from "../../machine/host-io.ts";
import { openRealKv } from "../../machine/kv-io.ts";
import { MiB } from "../../sizes.ts";
import { KnownBlocks } from "../known-blocks.ts";
import { openStore } from "../store/open-store-io.ts";
import { LocalWorker } from "./local-worker.ts";

/** A small cache is enough: a miss takes microseconds, far less than uploading a block. */
const kvMemory = { kvCacheBytes: 32 * MiB, kvMemtableBytes: 16 * MiB, kvThreads: 1 } as const;

/** `cacheFolder` holds the block cache of each repository. It may be deleted at any time. */
export function realWorker(cacheFolder: string): LocalWorker {
  const caches = new Map<string, Promise<KnownBlocks>>();
  const openKnown = (repository: string) => {
    let cache = caches.get(repository);
    if (cache === undefined) {
      const folder = join(cacheFolder, repository);
      cache = openRealKv(folder, kvMemory).then((kv) => new KnownBlocks(kv));
      caches.set(repository, cache);
      cache.catch(() => caches.delete(repository));
    }
    return cache;
  };
  const clock = realClock;
  return new LocalWorker({ clock, random: randomBytes, openStore, openKnown, guide: guide() });
}

/** The files copied into every repository, so that it can be read without END. */
function guide(): Map<string, Buffer> {
  const names = ["README.txt", "restore.py"];
  return new Map(
    names.map((name) => [name, readFileSync(new URL(`guide/${name}`, import.meta.url))]),
  );
}
