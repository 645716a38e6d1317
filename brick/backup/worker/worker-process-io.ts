import { type ChildProcess, fork } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { grainsPerShardRun } from "../../cluster/cluster-state.ts";
import type { SnapshotSource, VolumeBackup } from "../backup-data.ts";
import { inParallel } from "../pack-reader.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type { StoreCheck } from "../store/test-store.ts";
import type {
  BackupReport,
  BackupRun,
  BackupRunDone,
  BackupWorker,
  FoundBackup,
  KeptBackups,
} from "./backup-worker.ts";
import { type LinkMessage, WorkerLink } from "./worker-link.ts";

const program = fileURLToPath(new URL("worker-main-io.ts", import.meta.url));
/** Most of its memory is in buffers, which do not count here. */
const heapMiB = 256;
const idleMsMax = 2 * 60_000;
const looksAtOnce = 8;

/** A run without what only this process can do. */
export interface RunOrder
  extends Pick<BackupRun, "clusterId" | "snapshot" | "isScheduled" | "rateBytes"> {
  readonly volumes: readonly {
    readonly uuid: string;
    readonly name: string;
    readonly base: string;
    readonly sizeBytes: number;
  }[];
}

interface ServedRun extends Pick<BackupRun, "confirm" | "report"> {
  readonly volumes: readonly { readonly uuid: string; readonly source: SnapshotSource }[];
}

/** Works on repositories in a child process, which runs only while there is something to do. */
export class WorkerProcess implements BackupWorker {
  readonly #cacheFolder: string;
  readonly #log: (line: string) => void;
  /** What the child process reads from this one. */
  readonly #runs = new Map<number, ServedRun>();
  #runNext = 1;
  #child: { readonly process: ChildProcess; readonly link: WorkerLink } | null = null;
  #idle: NodeJS.Timeout | null = null;
  #closed = false;

  /** `cacheFolder`: where it may keep what repositories have already. */
  constructor(cacheFolder: string, log: (line: string) => void) {
    this.#cacheFolder = cacheFolder;
    this.#log = log;
  }

  make(access: RepositoryAccess, encrypt: boolean): Promise<RepositoryAccess> {
    return this.#call("make", access, encrypt);
  }

  test(access: RepositoryAccess): Promise<StoreCheck[]> {
    return this.#call("test", access);
  }

  list(access: RepositoryAccess): Promise<FoundBackup[]> {
    return this.#call("list", access);
  }

  remove(access: RepositoryAccess, backup: string): Promise<void> {
    return this.#call("remove", access, backup);
  }

  lock(access: RepositoryAccess, backup: string, untilMs: number): Promise<void> {
    return this.#call("lock", access, backup, untilMs);
  }

  expire(access: RepositoryAccess, kept: KeptBackups): Promise<void> {
    return this.#call("expire", access, kept);
  }

  prune(access: RepositoryAccess): Promise<{ freedBytes: number; laterBytes: number }> {
    return this.#call("prune", access);
  }

  verify(
    access: RepositoryAccess,
    share: number,
  ): Promise<{ readBytes: number; damaged: FoundBackup[] }> {
    return this.#call("verify", access, share);
  }

  async run(access: RepositoryAccess, run: BackupRun): Promise<BackupRunDone> {
    const { clusterId, snapshot, isScheduled, rateBytes, signal } = run;
    signal.throwIfAborted();
    const number = this.#serveRun(run);
    const volumes = run.volumes.map(({ uuid, name, base, source: { sizeBytes } }) => {
      return { uuid, name, base, sizeBytes };
    });
    const order: RunOrder = { clusterId, snapshot, isScheduled, rateBytes, volumes };
    const stop = () => void this.#call("stop", number).catch(() => {});
    signal.addEventListener("abort", stop, { once: true });
    try {
      return await this.#call("run", access, number, order);
    } finally {
      signal.removeEventListener("abort", stop);
      this.#runs.delete(number);
    }
  }

  async digest(source: SnapshotSource): Promise<string> {
    const exists = () => Promise.resolve(true);
    const volumes = [{ uuid: "", source }];
    const number = this.#serveRun({ volumes, confirm: exists, report: () => {} });
    try {
      return await this.#call("digest", number, source.sizeBytes);
    } finally {
      this.#runs.delete(number);
    }
  }

  #serveRun(run: ServedRun): number {
    const number = this.#runNext;
    this.#runNext += 1;
    this.#runs.set(number, run);
    return number;
  }

  async open(access: RepositoryAccess, backup: string): Promise<VolumeBackup> {
    const sizeBytes = await this.#call<number>("open", access, backup);
    return {
      sizeBytes,
      read: async (first, count) => {
        const blocks = await this.#call<(Uint8Array | null)[]>("get", access, backup, first, count);
        return blocks.map((block) => block && asBuffer(block));
      },
    };
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#stop();
  }

  async #call<Value>(name: string, ...args: unknown[]): Promise<Value> {
    if (this.#closed) throw new Error("this brick is stopping");
    this.#child ??= this.#start();
    const { link } = this.#child;
    try {
      return await link.call<Value>(name, ...args);
    } finally {
      if (this.#idle !== null) clearTimeout(this.#idle);
      this.#idle = setTimeout(() => {
        if (this.#child?.link.callCount === 0) this.#stop();
      }, idleMsMax);
      this.#idle.unref();
    }
  }

  #start(): { process: ChildProcess; link: WorkerLink } {
    const child = fork(program, [this.#cacheFolder], {
      serialization: "advanced",
      execArgv: ["--no-warnings", `--max-old-space-size=${heapMiB}`],
      stdio: ["ignore", "pipe", "pipe", "ipc"],
    });
    const link = new WorkerLink(
      (message) => child.send(message),
      (name, args) => this.#serve(name, args),
    );
    const gone = (why: string) => {
      link.end(`the process that works on repositories has ended: ${why}`);
      if (this.#child?.process === child) this.#child = null;
    };
    for (const stream of [child.stdout!, child.stderr!]) {
      createInterface({ input: stream }).on("line", (line) => this.#log(`backups: ${line}`));
    }
    child.on("message", (message: LinkMessage) => link.receive(message));
    child.on("error", (error) => gone(error.message));
    child.on("exit", (code, signal) => gone(signal ?? `exit code ${code}`));
    return { process: child, link };
  }

  /** The process ends by itself once it has lost its parent. */
  #stop(): void {
    const child = this.#child;
    this.#child = null;
    child?.link.end("it was stopped");
    if (child?.process.connected) child.process.disconnect();
  }

  async #serve(name: string, args: unknown[]): Promise<unknown> {
    const [number, ...rest] = args as [number, ...unknown[]];
    const run = this.#runs.get(number);
    if (run === undefined) throw new Error("the run has ended");
    if (name === "confirm") return run.confirm();
    if (name === "report") return run.report(rest[0] as BackupReport);
    const { source } = run.volumes.find(({ uuid }) => uuid === rest[0])!;
    if (name === "look") return lookFar(source, rest[1] as number, rest[2] as number);
    return source.read(rest[1] as number[]);
  }
}

/** One call of the child process may ask for many runs of the map. */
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

function asBuffer({ buffer, byteOffset, byteLength }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength);
}
