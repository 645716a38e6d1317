import { type ChildProcess, fork } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import type { BirpcReturn } from "birpc";
import { grainsPerShardRun } from "../../cluster/cluster-state.ts";
import type { SnapshotSource, VolumeBackup } from "../backup-data.ts";
import { inParallel } from "../pack-reader.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type { BackupRun, BackupRunDone, BackupWorker } from "./backup-worker.ts";
import { type BrickCalls, connect, type PlainMethod, type WorkerCalls } from "./worker-calls.ts";

const program = fileURLToPath(new URL("worker-main-io.ts", import.meta.url));
/** The child's heap limit. Most of its memory is in Buffers, which lie outside the heap. */
const heapMiB = 256;
const idleMsMax = 2 * 60_000;
const looksAtOnce = 8;

interface ServedRun extends Pick<BackupRun, "confirm" | "report"> {
  readonly volumes: readonly { readonly uuid: string; readonly source: SnapshotSource }[];
}

interface Child {
  readonly process: ChildProcess;
  readonly calls: BirpcReturn<WorkerCalls, BrickCalls>;
  callsInFlight: number;
}

/** Runs the backup worker in a child process, which starts on demand and stops when idle. */
export class WorkerProcess implements BackupWorker {
  readonly make = this.#forward("make");
  readonly test = this.#forward("test");
  readonly list = this.#forward("list");
  readonly remove = this.#forward("remove");
  readonly lock = this.#forward("lock");
  readonly expire = this.#forward("expire");
  readonly prune = this.#forward("prune");
  readonly verify = this.#forward("verify");
  readonly #cacheFolder: string;
  readonly #log: (line: string) => void;
  /** The runs whose snapshots the child process may read, by run number. */
  readonly #runs = new Map<number, ServedRun>();
  #runNext = 1;
  #child: Child | null = null;
  #idle: NodeJS.Timeout | null = null;
  #closed = false;

  /** In `cacheFolder`, the child caches which blocks each repository holds. */
  constructor(cacheFolder: string, log: (line: string) => void) {
    this.#cacheFolder = cacheFolder;
    this.#log = log;
  }

  async run(access: RepositoryAccess, run: BackupRun): Promise<BackupRunDone> {
    const { clusterId, snapshot, isScheduled, rateBytes, signal } = run;
    signal.throwIfAborted();
    const number = this.#serveRun(run);
    const volumes = run.volumes.map(({ uuid, name, base, source: { sizeBytes } }) => {
      return { uuid, name, base, sizeBytes };
    });
    const order = { clusterId, snapshot, isScheduled, rateBytes, volumes };
    const stop = () => void this.#call((child) => child.abort(number)).catch(() => {});
    signal.addEventListener("abort", stop, { once: true });
    try {
      return await this.#call((child) => child.run(access, number, order));
    } finally {
      signal.removeEventListener("abort", stop);
      this.#runs.delete(number);
    }
  }

  async digest(source: SnapshotSource): Promise<string> {
    const volumes = [{ uuid: "", source }];
    const number = this.#serveRun({ volumes, confirm: async () => true, report: () => {} });
    try {
      return await this.#call((child) => child.digest(number, source.sizeBytes));
    } finally {
      this.#runs.delete(number);
    }
  }

  async open(access: RepositoryAccess, backup: string): Promise<VolumeBackup> {
    return {
      sizeBytes: await this.#call((child) => child.sizeOf(access, backup)),
      read: (first, count) => this.#call((child) => child.read(access, backup, first, count)),
    };
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#stop();
  }

  #forward<Method extends PlainMethod>(method: Method): BackupWorker[Method] {
    const forward = (...args: unknown[]) => this.#call((child) => child.invoke(method, args));
    return forward as BackupWorker[Method];
  }

  #serveRun(run: ServedRun): number {
    const number = this.#runNext;
    this.#runNext += 1;
    this.#runs.set(number, run);
    return number;
  }

  async #call<Value>(call: (child: Child["calls"]) => Promise<Value>): Promise<Value> {
    if (this.#closed) throw new Error("this brick is stopping");
    this.#child ??= this.#start();
    const child = this.#child;
    child.callsInFlight += 1;
    try {
      return await call(child.calls);
    } finally {
      child.callsInFlight -= 1;
      if (this.#idle !== null) clearTimeout(this.#idle);
      this.#idle = setTimeout(() => {
        if (this.#child?.callsInFlight === 0) this.#stop();
      }, idleMsMax).unref();
    }
  }

  #start(): Child {
    const child = fork(program, [this.#cacheFolder], {
      serialization: "advanced",
      execArgv: ["--no-warnings", `--max-old-space-size=${heapMiB}`],
      stdio: ["ignore", "pipe", "pipe", "ipc"],
    });
    const calls = connect<WorkerCalls, BrickCalls>(child, {
      look: (run, uuid, first, count) => lookFar(this.#sourceOf(run, uuid), first, count),
      read: (run, uuid, grains) => this.#sourceOf(run, uuid).read(grains),
      confirm: (run) => this.#runOf(run).confirm(),
      report: (run, report) => this.#runOf(run).report(report),
    });
    const gone = (why: string) => {
      calls.$close(new Error(`the backup worker process has exited: ${why}`));
      if (this.#child?.process === child) this.#child = null;
    };
    for (const stream of [child.stdout!, child.stderr!]) {
      createInterface({ input: stream }).on("line", (line) => this.#log(`backups: ${line}`));
    }
    child.on("error", (error) => gone(error.message));
    child.on("exit", (code, signal) => gone(signal ?? `exit code ${code}`));
    return { process: child, calls, callsInFlight: 0 };
  }

  /** Rejects the calls in flight and disconnects, which makes the child exit. */
  #stop(): void {
    const child = this.#child;
    this.#child = null;
    child?.calls.$close(new Error("the backup worker process was stopped"));
    if (child?.process.connected) child.process.disconnect();
  }

  #runOf(number: number): ServedRun {
    const run = this.#runs.get(number);
    if (run === undefined) throw new Error("the run has ended");
    return run;
  }

  #sourceOf(number: number, uuid: string): SnapshotSource {
    return this.#runOf(number).volumes.find((volume) => volume.uuid === uuid)!.source;
  }
}

/** Gets the change status of many grains, by splitting the range into parallel map lookups. */
async function lookFar(source: SnapshotSource, first: number, count: number): Promise<Uint8Array> {
  const states = new Uint8Array(count);
  const runs = Array.from({ length: Math.ceil(count / grainsPerShardRun) }, (_, run) => run);
  await inParallel(
    runs,
    async (run) => {
      const at = run * grainsPerShardRun;
      const part = await source.look(first + at, Math.min(grainsPerShardRun, count - at));
      states.set(part, at);
    },
    looksAtOnce,
  );
  return states;
}
