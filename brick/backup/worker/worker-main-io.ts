import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { constants, setPriority } from "node:os";
import { join } from "node:path";
import type { SnapshotSource } from "../../cluster/snapshot-source.ts";
import { cFunction } from "../../platform/linux/c-function.ts";
import { openRealKv } from "../../platform/linux/kv-io.ts";
import { realClock } from "../../platform/linux/platform-io.ts";
import type { Kv } from "../../platform/platform.ts";
import { MiB } from "../../sizes.ts";
import { openStore } from "../store/open-store-io.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type { BackupRunDone, VolumeToBackUp } from "./backup-worker.ts";
import { withHeartbeat } from "./heartbeat.ts";
import { LocalWorker } from "./local-worker.ts";
import type { OnTrouble } from "./store-troubles.ts";
import {
  aliveEveryMs,
  type BrickCalls,
  connect,
  type RunOrder,
  type WorkerCalls,
} from "./worker-calls.ts";

/** The entry point of a backup worker process. It exits when the brick disconnects. */

/** A low CPU priority keeps backups from slowing down the hosts' I/O. */
const niceness = 10;
setPriority(niceness);

// A store can inflate its answers. If memory runs out, the kernel shall kill this process and not
// the brick. Some containers forbid the setting.
writeFile("/proc/self/oom_score_adj", "1000").catch(() => {});

const worker = realWorker(process.argv[2]!, (...trouble) => void brick.trouble.asEvent(...trouble));
const stops = new Map<number, AbortController>();
const brick = connect<BrickCalls, WorkerCalls>(process, {
  invoke: (method, args) => Reflect.apply(worker[method], worker, args),
  run,
  abort: (number) => stops.get(number)?.abort(),
  digest: (number, sizeBytes) => worker.digest(sourceFrom(number, "", sizeBytes)),
  sizeOf: async (access, backup) => (await worker.open(access, backup)).sizeBytes,
  read: async (access, backup, ...range) => (await worker.open(access, backup)).read(...range),
  nextData: async (access, backup, grain) => (await worker.open(access, backup)).nextData(grain),
  progressAt: async (access, backup, grain) =>
    (await worker.open(access, backup)).progressAt?.(grain),
});
const sayAlive = (): void => void brick.alive.asEvent();
setInterval(sayAlive, aliveEveryMs).unref();
// An ordinary exit would wait for threads that hang in a dead mount.
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
// With PR_SET_PDEATHSIG, the kernel ends this process with the brick even if its thread is stuck.
const setParentDeathSignal = 1;
cFunction("int prctl(int option, long value)")?.(setParentDeathSignal, constants.signals.SIGKILL);
// Ignore signals to the process group: only the brick stops this process.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1"]) process.on(signal, () => {});

/** Returns a snapshot whose reads are forwarded to the brick. */
function sourceFrom(number: number, uuid: string, sizeBytes: number): SnapshotSource {
  return {
    sizeBytes,
    look: (...asked) => brick.look(number, uuid, ...asked),
    stretchAt: (...asked) => brick.stretchAt(number, uuid, ...asked),
    read: (grains) => brick.read(number, uuid, grains),
  };
}

async function run(
  access: RepositoryAccess,
  number: number,
  order: RunOrder,
): Promise<BackupRunDone> {
  const stop = new AbortController();
  stops.set(number, stop);
  const volumes = order.volumes.map(({ sizeBytes, ...volume }): VolumeToBackUp => {
    return { ...volume, source: sourceFrom(number, volume.uuid, sizeBytes) };
  });
  try {
    return await worker.run(access, {
      ...order,
      volumes,
      signal: stop.signal,
      confirm: () => brick.confirm(number),
      report: (report) => void brick.report(number, report).catch(() => {}),
    });
  } finally {
    stops.delete(number);
  }
}

/** A small cache is enough: a miss takes microseconds, far less than uploading a block. */
const kvMemory = { kvCacheBytes: 32 * MiB, kvMemtableBytes: 16 * MiB, kvThreads: 1 } as const;

/** `cacheFolder` holds the block cache of each repository. It may be deleted at any time. */
function realWorker(cacheFolder: string, onTrouble: OnTrouble): LocalWorker {
  const caches = new Map<string, Promise<Kv>>();
  const openCache = (name: string) => {
    let cache = caches.get(name);
    if (cache === undefined) {
      cache = openRealKv(join(cacheFolder, name), kvMemory).then((kv) =>
        withHeartbeat(kv, realClock, sayAlive),
      );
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
