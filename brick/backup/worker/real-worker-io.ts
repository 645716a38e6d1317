import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { openRealKv } from "../../platform/linux/kv-io.ts";
import { realClock } from "../../platform/linux/platform-io.ts";
import type { Kv } from "../../platform/platform.ts";
import { MiB } from "../../sizes.ts";
import { openStore } from "../store/open-store-io.ts";
import { LocalWorker } from "./local-worker.ts";
import type { OnTrouble } from "./store-troubles.ts";

/** A small cache is enough: a miss takes microseconds, far less than uploading a block. */
const kvMemory = { kvCacheBytes: 32 * MiB, kvMemtableBytes: 16 * MiB, kvThreads: 1 } as const;

/** `cacheFolder` holds the block cache of each repository. It may be deleted at any time. */
export function realWorker(cacheFolder: string, onTrouble: OnTrouble): LocalWorker {
  const caches = new Map<string, Promise<Kv>>();
  const openCache = (name: string) => {
    let cache = caches.get(name);
    if (cache === undefined) {
      cache = openRealKv(join(cacheFolder, name), kvMemory);
      caches.set(name, cache);
      cache.catch(() => caches.delete(name));
    }
    return cache;
  };
  const deps = { clock: realClock, random: randomBytes, openStore, openCache, onTrouble };
  return new LocalWorker({ ...deps, guide: guide() });
}

/** The files copied into every repository, so that it can be read without END. */
function guide(): Map<string, Buffer> {
  const names = ["README.txt", "restore.py"];
  return new Map(
    names.map((name) => [name, readFileSync(new URL(`guide/${name}`, import.meta.url))]),
  );
}
