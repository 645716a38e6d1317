import { type BirpcReturn, createBirpc } from "birpc";
import type { BackupGrain, DataProgress, Stretch } from "../../cluster/snapshot-source.ts";
import { StoreError, type StoreFault } from "../store/backup-store.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type {
  BackupReport,
  BackupRun,
  BackupRunDone,
  BackupWorker,
  VolumeToBackUp,
} from "./backup-worker.ts";
import type { OnTrouble } from "./store-troubles.ts";

/**
 * The calls between a brick and its backup worker process. Node's "advanced" serialization carries
 * Buffers but no functions, so the brick keeps a run's callbacks and snapshots under a run number.
 */

/** The methods of `BackupWorker` whose arguments and results are plain data. */
export type PlainMethod = Exclude<
  keyof BackupWorker,
  "run" | "digest" | "open" | "close" | "troubles"
>;

export const aliveEveryMs = 5000;

/** The serializable part of a `BackupRun`. */
export interface RunOrder extends Omit<BackupRun, "volumes" | "report" | "confirm" | "signal"> {
  readonly volumes: readonly (Omit<VolumeToBackUp, "source"> & { readonly sizeBytes: number })[];
}

/** The RPC methods that the backup worker process offers to the brick. */
export interface WorkerCalls {
  invoke(method: PlainMethod, args: unknown[]): Promise<unknown>;
  run(access: RepositoryAccess, run: number, order: RunOrder): Promise<BackupRunDone>;
  abort(run: number): void;
  digest(run: number, sizeBytes: number): Promise<string>;
  sizeOf(access: RepositoryAccess, backup: string): Promise<number>;
  read(
    access: RepositoryAccess,
    backup: string,
    first: number,
    count: number,
  ): Promise<BackupGrain[]>;
  nextData(access: RepositoryAccess, backup: string, grain: number): Promise<number>;
  progressAt(
    access: RepositoryAccess,
    backup: string,
    grain: number,
  ): Promise<DataProgress | undefined>;
}

/** The RPC methods that the brick offers to the backup worker process. */
export interface BrickCalls {
  look(
    run: number,
    uuid: string,
    first: number,
    count: number,
    isFull: boolean,
  ): Promise<Uint8Array>;
  stretchAt(run: number, uuid: string, first: number, isFull: boolean): Promise<Stretch | null>;
  read(run: number, uuid: string, grains: readonly number[]): Promise<Buffer[]>;
  confirm(run: number): Promise<boolean>;
  report(run: number, report: BackupReport): void;
  trouble: OnTrouble;
  /** Sent every few seconds, to show that the process is neither stuck nor starved. */
  alive(): void;
}

/** Serves `functions` over a process's IPC channel, and returns the other side's functions. */
export function connect<Remote extends object, Local extends object>(
  channel: NodeJS.EventEmitter & { send?(message: object): unknown },
  functions: Local,
): BirpcReturn<Remote, Local> {
  return createBirpc<Remote, Local>(functions, {
    post: (message) => channel.send!(message),
    on: (receive) => void channel.on("message", receive),
    // No RPC timeout, because a backup may take hours.
    timeout: -1,
    // Encode errors (birpc's field `e`) by hand, or serialization would drop `StoreError.fault`.
    serialize: (message) => (message.e ? { ...message, e: encodeError(message.e) } : message),
    deserialize: (message) => (message.e ? { ...message, e: decodeError(message.e) } : message),
    // A result that cannot be serialized fails its call, and must not crash this process.
    onGeneralError: (_error, servedFunction) => servedFunction !== undefined,
  });
}

function encodeError(error: unknown): { fault: StoreFault | null; message: string } {
  const fault = error instanceof StoreError ? error.fault : null;
  return { fault, message: error instanceof Error ? error.message : String(error) };
}

function decodeError({ fault, message }: ReturnType<typeof encodeError>): Error {
  return fault === null ? new Error(message) : new StoreError(fault, message);
}
