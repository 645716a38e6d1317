import { setPriority } from "node:os";
import { grainsPerShardRun } from "../../cluster/cluster-state.ts";
import { grainBytes } from "../../sizes.ts";
import type { SnapshotSource } from "../backup-data.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type { KeptBackups, VolumeToBackUp } from "./backup-worker.ts";
import { realWorker } from "./real-worker-io.ts";
import { type LinkMessage, WorkerLink } from "./worker-link.ts";
import type { RunOrder } from "./worker-process-io.ts";

/** The process that works on repositories for a brick. It ends when the brick does. */

/** Initiators come first. */
const niceness = 10;
setPriority(niceness);

const worker = realWorker(process.argv[2]!);
const stops = new Map<number, AbortController>();
const link = new WorkerLink((message) => process.send!(message), serve);
process.on("message", (message: LinkMessage) => link.receive(message));
process.on("disconnect", () => process.exit());
// The brick decides when this process ends.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => {});

async function serve(name: string, args: unknown[]): Promise<unknown> {
  if (name === "stop") return stops.get(args[0] as number)?.abort();
  if (name === "digest") return worker.digest(sourceFrom(args[0] as number, "", args[1] as number));
  const [access, ...rest] = args as [RepositoryAccess, ...unknown[]];
  switch (name) {
    case "make":
      return worker.make(access, rest[0] as boolean);
    case "test":
      return worker.test(access);
    case "list":
      return worker.list(access);
    case "remove":
      return worker.remove(access, rest[0] as string);
    case "lock":
      return worker.lock(access, rest[0] as string, rest[1] as number);
    case "expire":
      return worker.expire(access, rest[0] as KeptBackups);
    case "prune":
      return worker.prune(access);
    case "verify":
      return worker.verify(access, rest[0] as number);
    case "run":
      return run(access, rest[0] as number, rest[1] as RunOrder);
    case "open":
      return (await worker.open(access, rest[0] as string)).sizeBytes;
    case "get": {
      const opened = await worker.open(access, rest[0] as string);
      return opened.read(rest[1] as number, rest[2] as number);
    }
    default:
      throw new Error(`there is no call ${name}`);
  }
}

/** Grains that one call asks for, if a run looks at all of them in order: 4 GiB of a volume. */
const lookAheadGrains = 64 * grainsPerShardRun;

/** A snapshot that the brick reads. */
function sourceFrom(number: number, uuid: string, sizeBytes: number): SnapshotSource {
  const call = (first: number, count: number) =>
    link.call<Uint8Array>("look", number, uuid, first, count);
  let ahead: { readonly first: number; readonly states: Promise<Uint8Array> } | null = null;
  return {
    sizeBytes,
    look: async (first, count) => {
      if (count < grainsPerShardRun) return call(first, count);
      const begin = first - (first % lookAheadGrains);
      if (ahead?.first !== begin) {
        const end = Math.min(sizeBytes / grainBytes, begin + lookAheadGrains);
        ahead = { first: begin, states: call(begin, end - begin) };
      }
      return (await ahead.states).subarray(first - begin, first - begin + count);
    },
    read: async (grains) => {
      const blocks = await link.call<Uint8Array[]>("read", number, uuid, grains);
      return blocks.map((block) => Buffer.from(block.buffer, block.byteOffset, block.byteLength));
    },
  };
}

async function run(access: RepositoryAccess, number: number, order: RunOrder) {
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
      confirm: () => link.call<boolean>("confirm", number),
      report: (report) => void link.call("report", number, report).catch(() => {}),
    });
  } finally {
    stops.delete(number);
  }
}
