import { generateIdentity } from "age-encryption";
import { ArchiveReader } from "../backup-reader.ts";
import {
  type ArchiveRecord,
  type NamedArchive,
  parsed,
  repositoryFile,
  scoreInName,
  takenMsInName,
} from "../backup-record.ts";
import { archiveVolume, SnapshotGoneError } from "../backup-run.ts";
import type { ArchivedVolume, SnapshotSource } from "../backup-data.ts";
import {
  expireArchives,
  listArchives,
  lockArchive,
  locksIn,
  removeArchive,
  reserveArchive,
} from "../keeping.ts";
import type { KnownBlocks } from "../known-blocks.ts";
import { prune } from "../prune.ts";
import { DamagedArchiveError, Repository } from "../repository.ts";
import { scoreOfSource } from "../source-digest.ts";
import { type ArchiveStore, StoreError } from "../store/backup-store.ts";
import { PacedStore } from "../store/paced-store.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import { testStore } from "../store/test-store.ts";
import { verifyArchives } from "../verify.ts";
import type { Clock } from "../../host/host.ts";
import { progressOf } from "../../metrics/progress.ts";
import type { StoreCheck } from "../../../control/api/backup-api.ts";
import type {
  ArchiveRun,
  ArchiveRunDone,
  ArchiveWorker,
  FoundArchive,
  KeptArchives,
  VolumeToArchive,
} from "./backup-worker.ts";

export interface LocalWorkerDeps {
  readonly clock: Clock;
  /** Unpredictable bytes. */
  random(bytes: number): Buffer;
  openStore(access: RepositoryAccess): ArchiveStore;
  /** The cache of what the repository of that id has. */
  openKnown(repository: string): Promise<KnownBlocks>;
  /** Files that tell how to read a repository without END. */
  readonly guide: ReadonlyMap<string, Buffer>;
}

/** The speed is that of the last seconds. */
const speedMs = 10_000;
const readersMax = 16;
const reserveEveryMs = 12 * 3_600_000;
/** A repository whose key nobody has seen can be made anew for this long. */
const anewMsMax = 3_600_000;

/** Does all work on repositories in this process. */
export class LocalWorker implements ArchiveWorker {
  readonly #deps: LocalWorkerDeps;
  /** Archives that volumes are restored from, the one that was read last at the end. */
  readonly #readers = new Map<string, Promise<ArchiveReader>>();
  /** When they were last reserved. */
  readonly #reservedMs = new Map<string, number>();

  constructor(deps: LocalWorkerDeps) {
    this.#deps = deps;
  }

  async make(access: RepositoryAccess, encrypt: boolean): Promise<RepositoryAccess> {
    const { openStore, random, clock, guide } = this.#deps;
    const store = openStore(access);
    if (access.identity !== "" || !(await isNew(store, clock.wallMs()))) {
      await Repository.open(store, access.identity);
      return access;
    }
    if (!encrypt && access.address.startsWith("rooms:")) {
      throw new StoreError("wrong", "a repository in rooms of others must be encrypted");
    }
    const identity = encrypt ? await generateIdentity() : "";
    const about = { id: random(16).toString("hex"), madeMs: clock.wallMs() };
    await Repository.create(store, identity, about, guide);
    return { ...access, identity };
  }

  test(access: RepositoryAccess): Promise<StoreCheck[]> {
    const { openStore, clock, random } = this.#deps;
    return testStore(openStore(access), clock, random);
  }

  async list(access: RepositoryAccess): Promise<FoundArchive[]> {
    return this.#with(access, async (repository) => {
      const locks = await locksIn(repository);
      const archives = await repository.archives();
      return archives
        .map((archive) => foundArchive(archive, locks))
        .sort((a, b) => b.takenMs - a.takenMs);
    });
  }

  remove(access: RepositoryAccess, archive: string): Promise<void> {
    return this.#with(access, (repository) => removeArchive(repository, archive));
  }

  async lock(access: RepositoryAccess, archive: string, untilMs: number): Promise<void> {
    await this.#with(access, (repository) => lockArchive(repository, archive, untilMs));
  }

  expire(access: RepositoryAccess, { clusterId, uuids, ...kept }: KeptArchives): Promise<void> {
    return this.#with(access, async (repository) => {
      for (const uuid of uuids) await expireArchives(repository, { clusterId, uuid }, kept);
    });
  }

  async prune(access: RepositoryAccess): Promise<{ freedBytes: number; laterBytes: number }> {
    const { random, openStore } = this.#deps;
    // First, because a single damaged archive makes every prune fail.
    await openStore(access).tend?.();
    return this.#with(access, (repository) => prune({ repository, random }));
  }

  verify(
    access: RepositoryAccess,
    share: number,
  ): Promise<{ readBytes: number; damaged: FoundArchive[] }> {
    return this.#with(access, async (repository) => {
      const turn = this.#deps.random(4).readUInt32BE() / 2 ** 32;
      const { random } = this.#deps;
      const { readBytes, damaged } = await verifyArchives(repository, share, turn, random);
      const found = await this.list(access);
      return { readBytes, damaged: found.filter(({ archive }) => damaged.includes(archive)) };
    });
  }

  run(access: RepositoryAccess, run: ArchiveRun): Promise<ArchiveRunDone> {
    return this.#with(
      access,
      async (repository) => {
        const known = await this.#deps.openKnown(repository.file.id);
        const archives: { uuid: string; score: string }[] = [];
        let sentBytes = 0;
        for (const volume of run.volumes) {
          const before = sentBytes;
          const archive = await this.#archive(repository, known, run, volume, (bytes) => {
            sentBytes = before + bytes;
            return sentBytes;
          });
          archives.push({ uuid: volume.uuid, score: archive.record.score });
        }
        return { archives, sentBytes };
      },
      run.rateBytes,
    );
  }

  async #archive(
    repository: Repository,
    known: KnownBlocks,
    run: ArchiveRun,
    { uuid, name, base, source }: VolumeToArchive,
    sent: (bytes: number) => number,
  ): Promise<NamedArchive> {
    const { clock, random } = this.#deps;
    const { clusterId, snapshot, isScheduled, signal } = run;
    const older = (await listArchives(repository)).find(
      ({ record }) => record.score === base && record.volume.uuid === uuid,
    );
    const speed = new Speed(clock);
    const deps = {
      repository,
      known,
      clock,
      random,
      signal,
      confirm: () => run.confirm(),
      progress: (doneBytes: number, totalBytes: number, sentBytes: number) => {
        const progress = progressOf(doneBytes, totalBytes - doneBytes, speed.after(doneBytes));
        run.report({ uuid, progress, sentBytes: sent(sentBytes) });
      },
    };
    const about = { volume: { name, uuid }, clusterId, snapshot, isScheduled };
    return archiveVolume(deps, about, source, older ?? null);
  }

  async score(source: SnapshotSource): Promise<string> {
    return (await scoreOfSource(source)).toString("hex");
  }

  async open(access: RepositoryAccess, archive: string): Promise<ArchivedVolume> {
    const name = `${access.address} ${archive}`;
    let reader = this.#readers.get(name);
    if (reader === undefined) {
      reader = this.#with(access, async (repository) => {
        const found = await repository.archive(archive);
        if (found !== null) return ArchiveReader.open(repository, found.record);
        throw new StoreError("wrong", `the archive was deleted from ${access.address}`);
      });
      reader.catch(() => this.#readers.delete(name));
    }
    this.#readers.delete(name);
    this.#readers.set(name, reader);
    for (const [oldest] of this.#readers) {
      if (this.#readers.size > readersMax) this.#readers.delete(oldest);
    }
    const opened = await reader;
    await this.#reserve(access, archive);
    const read = (first: number, count: number) => asStoreError(opened.read(first, count));
    return { sizeBytes: opened.sizeBytes, read };
  }

  /** Keeps the archive from being deleted while a volume is restored from it. */
  async #reserve(access: RepositoryAccess, archive: string): Promise<void> {
    const nowMs = this.#deps.clock.nowMs();
    const name = `${access.address} ${archive}`;
    if (nowMs - (this.#reservedMs.get(name) ?? Number.NEGATIVE_INFINITY) < reserveEveryMs) return;
    this.#reservedMs.set(name, nowMs);
    try {
      await this.#with(access, (repository) => reserveArchive(repository, archive));
    } catch {
      // Perhaps the store may only be read. The restore itself tells what is wrong.
    }
  }

  async close(): Promise<void> {}

  async #with<Result>(
    access: RepositoryAccess,
    act: (repository: Repository) => Promise<Result>,
    rateBytes = 0,
  ): Promise<Result> {
    const { openStore, clock } = this.#deps;
    const store = openStore(access);
    const paced = rateBytes === 0 ? store : new PacedStore(store, rateBytes, clock);
    return asStoreError(Repository.open(paced, access.identity).then(act));
  }
}

/** What a damaged archive means is for people to read, like the faults of the store. */
async function asStoreError<Result>(result: Promise<Result>): Promise<Result> {
  try {
    return await result;
  } catch (error) {
    if (error instanceof DamagedArchiveError || error instanceof SnapshotGoneError) {
      throw new StoreError("wrong", error.message, { cause: error });
    }
    throw error;
  }
}

/** Whether there is no repository yet, or one that was begun just now and has nothing in it. */
async function isNew(store: ArchiveStore, wallMs: number): Promise<boolean> {
  const found = await store.get("repository.json");
  if (found === null) return true;
  const file = parsed(repositoryFile, found.bytes);
  if (file === null || wallMs - file.madeMs > anewMsMax) return false;
  // The brick that began it may have died before anybody saw its key.
  for await (const _ of store.list("blocks/")) return false;
  for await (const _ of store.list("archives/")) return false;
  await store.remove(["repository.json"]);
  return true;
}

function foundArchive(
  { name, record }: { readonly name: string; readonly record: ArchiveRecord | null },
  locks: ReadonlyMap<string, number>,
): FoundArchive {
  const lockedUntilMs = locks.get(name) ?? 0;
  if (record === null) {
    // Its name is all that is left of the record.
    const about = { score: scoreInName(name), takenMs: takenMsInName(name) };
    const unknown = { volume: "(damaged)", uuid: "", sizeBytes: 0, clusterId: "" };
    return { archive: name, ...about, ...unknown, lockedUntilMs };
  }
  return {
    archive: name,
    score: record.score,
    volume: record.volume.name,
    uuid: record.volume.uuid,
    sizeBytes: record.sizeBytes,
    takenMs: record.snapshot.takenMs,
    clusterId: record.clusterId,
    lockedUntilMs,
  };
}

class Speed {
  readonly #clock: Clock;
  #sinceMs: number;
  #sinceBytes = 0;
  #last = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#sinceMs = clock.nowMs();
  }

  /** Bytes per second, once so many bytes are done. */
  after(doneBytes: number): number {
    const passedMs = this.#clock.nowMs() - this.#sinceMs;
    if (passedMs <= 0) return this.#last;
    const present = ((doneBytes - this.#sinceBytes) * 1000) / passedMs;
    if (passedMs < speedMs) return this.#last === 0 ? present : this.#last;
    this.#sinceMs += passedMs;
    this.#sinceBytes = doneBytes;
    this.#last = present;
    return present;
  }
}
