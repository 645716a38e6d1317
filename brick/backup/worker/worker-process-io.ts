import { type ChildProcess, fork } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import type { BirpcReturn } from "birpc";
import type { SnapshotSource, VolumeBackup } from "../../cluster/snapshot-source.ts";
import { machineMemoryBytes } from "../../memory/machine-memory-io.ts";
import type { Log } from "../../platform/log-levels.ts";
import { MiB } from "../../sizes.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type { BackupRun, BackupRunDone, BackupWorker } from "./backup-worker.ts";
import { type Place, placeKey, StoreTroubles } from "./store-troubles.ts";
import {
  aliveEveryMs,
  type BrickCalls,
  connect,
  type PlainMethod,
  type WorkerCalls,
} from "./worker-calls.ts";

const program = fileURLToPath(new URL("worker-main-io.ts", import.meta.url));
/** A prune needs about 40 MiB of heap for each TiB. A flooding store must not get all memory. */
const heapMiB = Math.max(256, Math.min(4096, Math.floor(machineMemoryBytes() / 8 / MiB)));
/** By default, V8 lets garbage grow with the limit. */
const heapFlags = [`--max-old-space-size=${heapMiB}`, "--heap-growing-percent=30"];
const idleMsMax = 2 * 60_000;
/** Idle children are stopped early while there are more children than this. */
const childrenUsual = 4;
/** A child that has sent nothing for this long is reported like a store that hangs. */
const silentMsMax = 45_000;
/** A child is killed once it or its store has hung for this long, which fails its calls. */
const hangMsMax = 5 * 60_000;
/** More than a run's calls to a folder, so that a slow disk can still answer a probe. */
const fileThreads = 16;
const silentText = "its worker process is stuck, or gets no processor time";
/** The place of the child that computes digests, which uses no store. */
const noPlace: Place = { address: "", endpoint: "" };

interface ServedRun extends Pick<BackupRun, "confirm" | "report"> {
  readonly volumes: readonly { readonly uuid: string; readonly source: SnapshotSource }[];
}

interface Child {
  readonly process: ChildProcess;
  readonly calls: BirpcReturn<WorkerCalls, BrickCalls>;
  readonly place: Place;
  callsInFlight: number;
  /** When it was last called, last heard from, and last known not to hang. */
  usedMs: number;
  heardMs: number;
  wellMs: number;
}

/**
 * Runs the backup worker in one child process for each repository, so that a store which hangs or
 * floods its process harms no other. A child starts on demand and stops when idle.
 */
export class WorkerProcess implements BackupWorker {
  readonly troubles = new StoreTroubles();
  readonly examine = this.#forward("examine");
  readonly initialize = this.#forward("initialize");
  readonly test = this.#forward("test");
  readonly list = this.#forward("list");
  readonly remove = this.#forward("remove");
  readonly lock = this.#forward("lock");
  readonly expire = this.#forward("expire");
  readonly prune = this.#forward("prune");
  readonly storedBytes = this.#forward("storedBytes");
  readonly measure = this.#forward("measure");
  readonly verify = this.#forward("verify");
  readonly #cacheFolder: string;
  readonly #log: Log;
  /** The runs whose snapshots the child process may read, by run number. */
  readonly #runs = new Map<number, ServedRun>();
  #runNext = 1;
  /** The children, by the place of their repository. */
  readonly #children = new Map<string, Child>();
  readonly #timer = setInterval(() => this.#checkChildren(), aliveEveryMs).unref();
  #closed = false;

  /** In `cacheFolder`, the child caches which blocks each repository holds. */
  constructor(cacheFolder: string, log: Log) {
    this.#cacheFolder = cacheFolder;
    this.#log = log;
  }

  async run(access: RepositoryAccess, run: BackupRun): Promise<BackupRunDone> {
    const { clusterId, snapshot, isScheduled, schedule, rateBytes, signal } = run;
    signal.throwIfAborted();
    const number = this.#serveRun(run);
    const volumes = run.volumes.map(({ source: { sizeBytes }, ...volume }) => {
      return { ...volume, sizeBytes };
    });
    const order = { clusterId, snapshot, isScheduled, schedule, rateBytes, volumes };
    const stop = () => void this.#call(access, (child) => child.abort(number)).catch(() => {});
    signal.addEventListener("abort", stop, { once: true });
    try {
      return await this.#call(access, (child) => child.run(access, number, order));
    } finally {
      signal.removeEventListener("abort", stop);
      this.#runs.delete(number);
    }
  }

  async digest(source: SnapshotSource): Promise<string> {
    const volumes = [{ uuid: "", source }];
    const number = this.#serveRun({ volumes, confirm: async () => true, report: () => {} });
    try {
      return await this.#call(noPlace, (child) => child.digest(number, source.sizeBytes));
    } finally {
      this.#runs.delete(number);
    }
  }

  async open(access: RepositoryAccess, backup: string): Promise<VolumeBackup> {
    return {
      sizeBytes: await this.#call(access, (child) => child.sizeOf(access, backup)),
      read: (first, count) =>
        this.#call(access, (child) => child.read(access, backup, first, count)),
      nextData: (grain) => this.#call(access, (child) => child.nextData(access, backup, grain)),
      progressAt: (grain) => this.#call(access, (child) => child.progressAt(access, backup, grain)),
    };
  }

  async close(): Promise<void> {
    this.#closed = true;
    clearInterval(this.#timer);
    for (const child of this.#children.values())
      this.#stop(child, "the backup worker process was stopped");
  }

  #forward<Method extends PlainMethod>(method: Method): BackupWorker[Method] {
    const forward = (access: RepositoryAccess, ...args: unknown[]) =>
      this.#call(access, (child) => child.invoke(method, [access, ...args]));
    return forward as BackupWorker[Method];
  }

  #serveRun(run: ServedRun): number {
    const number = this.#runNext;
    this.#runNext += 1;
    this.#runs.set(number, run);
    return number;
  }

  async #call<Value>(
    place: Place,
    call: (child: Child["calls"]) => Promise<Value>,
  ): Promise<Value> {
    if (this.#closed) throw new Error("this brick is stopping");
    const child = this.#children.get(placeKey(place)) ?? this.#start(place);
    child.callsInFlight += 1;
    try {
      return await call(child.calls);
    } finally {
      child.callsInFlight -= 1;
      child.usedMs = performance.now();
    }
  }

  #checkChildren(): void {
    const nowMs = performance.now();
    for (const child of this.#children.values()) {
      const { place, callsInFlight } = child;
      const isUnneeded = nowMs - child.usedMs >= idleMsMax || this.#children.size > childrenUsual;
      if (callsInFlight === 0 && isUnneeded) this.#stop(child, "");
      if (callsInFlight > 0 && nowMs - child.heardMs >= silentMsMax) {
        this.troubles.note(place, "hang", silentText);
      }
      const hang = this.troubles.of(place, "hang");
      if (callsInFlight === 0 || hang === "") child.wellMs = nowMs;
      else if (nowMs - child.wellMs >= hangMsMax) this.#stop(child, hang);
    }
  }

  #start({ address, endpoint }: Place): Child {
    const place = { address, endpoint };
    const started = fork(program, [this.#cacheFolder], {
      serialization: "advanced",
      execArgv: ["--no-warnings", ...heapFlags],
      env: { ...process.env, UV_THREADPOOL_SIZE: String(fileThreads) },
      stdio: ["ignore", "pipe", "pipe", "ipc"],
    });
    const calls = connect<WorkerCalls, BrickCalls>(started, {
      look: (run, uuid, ...asked) => this.#sourceOf(run, uuid).look(...asked),
      stretchAt: (run, uuid, ...asked) => this.#sourceOf(run, uuid).stretchAt(...asked),
      read: (run, uuid, grains) => this.#sourceOf(run, uuid).read(grains),
      confirm: (run) => this.#runOf(run).confirm(),
      report: (run, report) => this.#runOf(run).report(report),
      trouble: (_place, kind, text) => this.troubles.note(place, kind, text),
      alive: () => {
        child.heardMs = performance.now();
        if (this.troubles.of(place, "hang") === silentText) this.troubles.note(place, "hang", "");
      },
    });
    const nowMs = performance.now();
    const times = { usedMs: nowMs, heardMs: nowMs, wellMs: nowMs };
    const child: Child = { process: started, calls, place, callsInFlight: 0, ...times };
    const gone = (why: string) => this.#stop(child, `the backup worker process has exited: ${why}`);
    for (const stream of [started.stdout!, started.stderr!]) {
      createInterface({ input: stream }).on("line", (line) =>
        this.#log(`backups: ${line}`, "warn"),
      );
    }
    started.on("error", (error) => gone(error.message));
    started.on("exit", (code, signal) => gone(signal ?? `exit code ${code}`));
    this.#children.set(placeKey(place), child);
    return child;
  }

  /** Kills the child, and rejects its calls in flight with `why`. Its cache survives a kill. */
  #stop(child: Child, why: string): void {
    if (this.#children.get(placeKey(child.place)) !== child) return;
    this.#children.delete(placeKey(child.place));
    child.calls.$close(new Error(why));
    if (child.process.connected) child.process.disconnect();
    child.process.kill("SIGKILL");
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
