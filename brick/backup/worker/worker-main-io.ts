import { writeFile } from "node:fs/promises";
import { setPriority } from "node:os";
import { grainsPerShardRun } from "../../cluster/cluster-state.ts";
import type { SnapshotSource } from "../../cluster/snapshot-source.ts";
import { grainBytes } from "../../sizes.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type { BackupRunDone, VolumeToBackUp } from "./backup-worker.ts";
import { realWorker } from "./real-worker-io.ts";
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
});
setInterval(() => void brick.alive.asEvent(), aliveEveryMs).unref();
// An ordinary exit would wait for threads that hang in a dead mount.
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
// Ignore signals to the process group: only the brick stops this process.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => {});

/** A sequential scan prefetches the change status of this many grains (4 GiB) in one call. */
const lookAheadGrains = 64 * grainsPerShardRun;

/** Returns a snapshot whose reads are forwarded to the brick. */
function sourceFrom(number: number, uuid: string, sizeBytes: number): SnapshotSource {
  let ahead: { first: number; isFull: boolean; states: Promise<Uint8Array> } | null = null;
  return {
    sizeBytes,
    look: async (first, count, isFull) => {
      if (count < grainsPerShardRun) return brick.look(number, uuid, first, count, isFull);
      const begin = first - (first % lookAheadGrains);
      if (ahead?.first !== begin || ahead.isFull !== isFull) {
        const end = Math.min(sizeBytes / grainBytes, begin + lookAheadGrains);
        ahead = {
          first: begin,
          isFull,
          states: brick.look(number, uuid, begin, end - begin, isFull),
        };
      }
      return (await ahead.states).subarray(first - begin, first - begin + count);
    },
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
