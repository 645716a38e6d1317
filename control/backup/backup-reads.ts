import { z } from "zod";
import { assert } from "../../brick/assert.ts";
import { StoreError } from "../../brick/backup/store/backup-store.ts";
import type { RepositoryAccess } from "../../brick/backup/store/repository-access.ts";
import type { BackupWorker } from "../../brick/backup/worker/backup-worker.ts";
import type { ClusterState, VolumeRecord } from "../../brick/cluster/cluster-state.ts";
import { repositoryById } from "../../brick/cluster/records/backups.ts";
import type {
  BackupGrain,
  DataProgress,
  VolumeBackup,
} from "../../brick/cluster/snapshot-source.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message, rawBytes } from "../../brick/rpc/message.ts";
import { grainBytes } from "../../brick/sizes.ts";
import type { BackupSource } from "../../brick/volume/restore/volume-restore.ts";
import type { RepositoryKeys } from "./repository-keys.ts";

/**
 * Reads backup data for restores and mounts. Any brick sends its reads to the one brick that
 * serves the repository. The reply is big-endian:
 *
 *     status[1] = 0, kind[count] (`grainKind`), the data of the grains that have any
 *     status[1] = 1, the reason in UTF-8
 *
 * A count of 0 asks for the next grain that may have data. The reply is status[1] = 0, grain[6].
 */

export interface BackupReadsDeps {
  readonly calls: Calls;
  readonly worker: BackupWorker;
  readonly keys: RepositoryKeys;
  state(): ClusterState;
}

/** Limits a reply to 1 MiB of data. */
const grainsPerMessage = 16;
/** A brick keeps at most this many backups open. */
const openMax = 8;
const grainNumberBytes = 6;
const grainKind = { zeros: 0, data: 1, damaged: 2 } as const;

const readRequest = z.object({
  /** The repository's id. */
  repository: z.string(),
  /** The backup's name in the repository. */
  backup: z.string(),
  firstGrain: z.int().min(0),
  count: z.int().min(0).max(grainsPerMessage),
});
type ReadRequest = z.infer<typeof readRequest>;

/** Reads grains of the backup from which a volume is being restored. */
export const backupReadMessage = message({
  type: 10,
  level: 1,
  timeoutMs: 30_000,
  request: json(readRequest),
  reply: rawBytes,
});

export class BackupReads implements BackupSource {
  readonly #deps: BackupReadsDeps;
  /** An LRU cache of open backups by repository and name; the most recently read is last. */
  readonly #open = new Map<string, Promise<VolumeBackup>>();
  /** By the volume's uuid: the offset that its restore has reported, and the data before that. */
  readonly #counted = new Map<
    string,
    { passedBytes: number; progress?: DataProgress | undefined }
  >();

  constructor(deps: BackupReadsDeps) {
    this.#deps = deps;
    deps.calls.serve(backupReadMessage, (_from, body, reply) => {
      const request = backupReadMessage.request.decode(body);
      if (request === null) return;
      this.#answer(request).then(
        (answer) => reply([Buffer.from([0]), ...answer]),
        (error: unknown) => {
          const why = error instanceof Error ? error.message : String(error);
          reply([Buffer.from([1]), Buffer.from(why)]);
        },
      );
    });
  }

  /** Opens the backup from which the volume is being restored. */
  async open({ restore }: VolumeRecord): Promise<VolumeBackup> {
    assert(restore !== undefined);
    return this.openBackup(restore);
  }

  /** The first read locks the backup for a few days. */
  openBackup(chosen: { repository: string; backup: string; sizeBytes: number }): VolumeBackup {
    const { repository, backup, sizeBytes } = chosen;
    const from = { repository, backup };
    return {
      sizeBytes,
      read: async (firstGrain, count) => {
        const parts: Promise<BackupGrain[]>[] = [];
        for (let at = 0; at < count; at += grainsPerMessage) {
          const part = Math.min(grainsPerMessage, count - at);
          const request = { ...from, firstGrain: firstGrain + at, count: part };
          parts.push(this.#ask(request, (answer) => decodeGrains(answer, part)));
        }
        return (await Promise.all(parts)).flat();
      },
      nextData: (firstGrain) => this.#ask({ ...from, firstGrain, count: 0 }, decodeGrainNumber),
    };
  }

  /** The progress in data of the restores that read from here. The state has only their offsets. */
  get restores(): (DataProgress & { uuid: string })[] {
    return [...this.#counted].flatMap(([uuid, { progress }]) =>
      progress ? { uuid, ...progress } : [],
    );
  }

  #count(found: VolumeBackup, { repository, backup }: ReadRequest): void {
    const restoring = Object.values(this.#deps.state().volumes).filter(({ restore }) => restore);
    for (const uuid of this.#counted.keys()) {
      if (!restoring.some((volume) => volume.uuid === uuid)) this.#counted.delete(uuid);
    }
    for (const { uuid, restore } of restoring) {
      if (restore?.repository !== repository || restore.backup !== backup) continue;
      const { passedBytes = restore.doneBytes } = restore.damage ?? {};
      if (this.#counted.get(uuid)?.passedBytes === passedBytes) continue;
      const counted = { ...this.#counted.get(uuid), passedBytes };
      this.#counted.set(uuid, counted);
      // The reads report a failure of the repository.
      found.progressAt?.(passedBytes / grainBytes).then(
        (progress) => Object.assign(counted, { progress }),
        () => this.#counted.delete(uuid),
      );
    }
  }

  /** `decode` returns null if the answer is malformed. */
  async #ask<Value>(
    request: ReadRequest,
    decode: (answer: Buffer) => Value | null,
  ): Promise<Value> {
    const { calls, state } = this.#deps;
    const repository = repositoryById(state(), request.repository);
    const brick = repository === undefined ? null : workerBrickOf(state(), repository);
    if (brick === null) throw unreachable("no brick serves the repository now");
    const failure = (why: string) => unreachable(`brick ${brick} cannot read the backup: ${why}`);
    const reply = await calls.request(brick, backupReadMessage, request);
    if (reply === null) throw failure("no answer in time");
    if (reply[0] !== 0) throw failure(reply.toString("utf8", 1) || "it gave no reason");
    const answer = decode(reply.subarray(1));
    if (answer === null) throw failure("its answer is malformed");
    return answer;
  }

  async #answer(request: ReadRequest): Promise<Buffer[]> {
    const { repository, backup, firstGrain, count } = request;
    // A repository may be moved to a sound copy while its old place still answers.
    const { address, endpoint, sealed } = repositoryById(this.#deps.state(), repository) ?? {};
    const name = [address, endpoint, sealed, backup].join(" ");
    const opened = this.#open.get(name) ?? this.#openBackup(repository, backup);
    this.#open.delete(name);
    this.#open.set(name, opened);
    for (const [oldest] of this.#open) {
      if (this.#open.size > openMax) this.#open.delete(oldest);
    }
    try {
      const found = await opened;
      this.#count(found, request);
      if (count === 0) return [encodeGrainNumber(await found.nextData(firstGrain))];
      // A backup of which nothing is left may be put back.
      if (found.sizeBytes === 0) this.#open.delete(name);
      return encodeGrains(await found.read(firstGrain, count));
    } catch (error) {
      // The worker process may have exited, so open the backup again on the next read.
      if (this.#open.get(name) === opened) this.#open.delete(name);
      throw error;
    }
  }

  async #openBackup(id: string, backup: string): Promise<VolumeBackup> {
    const { state, keys, worker } = this.#deps;
    const repository = repositoryById(state(), id);
    const access: RepositoryAccess | null =
      repository === undefined ? null : keys.accessTo(repository);
    if (access === null) throw unreachable("it lacks the key of the repository");
    return worker.open(access, backup);
  }
}

function unreachable(message: string): StoreError {
  return new StoreError("unreachable", message);
}

function encodeGrains(grains: readonly BackupGrain[]): Buffer[] {
  const kinds = grains.map(
    (grain) => grainKind[Buffer.isBuffer(grain) ? "data" : (grain ?? "zeros")],
  );
  return [Buffer.from(kinds), ...grains.filter((grain) => Buffer.isBuffer(grain))];
}

function decodeGrains(answer: Buffer, count: number): BackupGrain[] | null {
  let at = count;
  const grains = Array.from(answer.subarray(0, at), (kind): BackupGrain => {
    if (kind === grainKind.zeros) return null;
    if (kind === grainKind.damaged) return "damaged";
    at += grainBytes;
    return answer.subarray(at - grainBytes, at);
  });
  return at === answer.length && grains.length === count ? grains : null;
}

function encodeGrainNumber(grain: number): Buffer {
  const answer = Buffer.alloc(grainNumberBytes);
  answer.writeUIntBE(grain, 0, grainNumberBytes);
  return answer;
}

function decodeGrainNumber(answer: Buffer): number | null {
  return answer.length === grainNumberBytes ? answer.readUIntBE(0, grainNumberBytes) : null;
}
