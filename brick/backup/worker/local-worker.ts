import { generateIdentity } from "age-encryption";
import type { Clock } from "../../host/host.ts";
import { progressOf } from "../../metrics/progress.ts";
import type { SnapshotSource, VolumeBackup } from "../backup-data.ts";
import { BackupReader } from "../backup-reader.ts";
import {
  type BackupRecord,
  digestInName,
  type NamedBackup,
  parsed,
  repositoryFile,
  takenMsInName,
} from "../backup-record.ts";
import { backUpVolume, SnapshotGoneError } from "../backup-run.ts";
import type { KnownBlocks } from "../known-blocks.ts";
import { prune } from "../prune.ts";
import { DamagedBackupError, Repository } from "../repository.ts";
import {
  expireBackups,
  listBackups,
  lockBackup,
  locksIn,
  removeBackup,
  reserveBackup,
} from "../retention.ts";
import { digestOfSource } from "../source-digest.ts";
import { type BackupStore, StoreError } from "../store/backup-store.ts";
import { PacedStore } from "../store/paced-store.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import type { StoreCheck } from "../store/test-store.ts";
import { testStore } from "../store/test-store.ts";
import { verifyBackups } from "../verify.ts";
import type {
  BackupRun,
  BackupRunDone,
  BackupWorker,
  FoundBackup,
  KeptBackups,
  VolumeToBackUp,
} from "./backup-worker.ts";

export interface LocalWorkerDeps {
  readonly clock: Clock;
  /** Returns cryptographically random bytes. */
  random(bytes: number): Buffer;
  openStore(access: RepositoryAccess): BackupStore;
  /** Opens the block cache for the repository with this id. */
  openKnown(repository: string): Promise<KnownBlocks>;
  /** Files that tell how to read a repository without END. */
  readonly guide: ReadonlyMap<string, Buffer>;
}

/** The window over which the reported speed is measured. */
const speedMs = 10_000;
const readersMax = 16;
const reserveEveryMs = 12 * 3_600_000;
/** For this long, a new and empty repository may be recreated, since its key may have been lost. */
const anewMsMax = 3_600_000;

/** The `BackupWorker` that runs repository operations in the current process. */
export class LocalWorker implements BackupWorker {
  readonly #deps: LocalWorkerDeps;
  /** An LRU cache of readers of the backups that are being restored, most recent last. */
  readonly #readers = new Map<string, Promise<BackupReader>>();
  /** When each backup being restored was last locked against deletion. */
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
    if (!encrypt && access.address.startsWith("servers:")) {
      throw new StoreError("wrong", "a repository on backup servers must be encrypted");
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

  async list(access: RepositoryAccess): Promise<FoundBackup[]> {
    return this.#with(access, async (repository) => {
      const locks = await locksIn(repository);
      const backups = await repository.backups();
      return backups
        .map((backup) => foundBackup(backup, locks))
        .sort((a, b) => b.takenMs - a.takenMs);
    });
  }

  remove(access: RepositoryAccess, backup: string): Promise<void> {
    return this.#with(access, (repository) => removeBackup(repository, backup));
  }

  async lock(access: RepositoryAccess, backup: string, untilMs: number): Promise<void> {
    await this.#with(access, (repository) => lockBackup(repository, backup, untilMs));
  }

  expire(access: RepositoryAccess, { clusterId, uuids, ...kept }: KeptBackups): Promise<void> {
    return this.#with(access, async (repository) => {
      for (const uuid of uuids) await expireBackups(repository, { clusterId, uuid }, kept);
    });
  }

  async prune(access: RepositoryAccess): Promise<{ freedBytes: number; laterBytes: number }> {
    const { random, openStore } = this.#deps;
    // Run the upkeep first, because a single damaged backup makes every prune fail.
    await openStore(access).tend?.();
    return this.#with(access, (repository) => prune({ repository, random }));
  }

  verify(
    access: RepositoryAccess,
    share: number,
  ): Promise<{ readBytes: number; damaged: FoundBackup[] }> {
    return this.#with(access, async (repository) => {
      const turn = this.#deps.random(4).readUInt32BE() / 2 ** 32;
      const { random } = this.#deps;
      const { readBytes, damaged } = await verifyBackups(repository, share, turn, random);
      const found = await this.list(access);
      return { readBytes, damaged: found.filter(({ backup }) => damaged.includes(backup)) };
    });
  }

  run(access: RepositoryAccess, run: BackupRun): Promise<BackupRunDone> {
    return this.#with(
      access,
      async (repository) => {
        const known = await this.#deps.openKnown(repository.file.id);
        const backups: { uuid: string; digest: string }[] = [];
        let sentBytes = 0;
        for (const volume of run.volumes) {
          const before = sentBytes;
          const backup = await this.#backup(repository, known, run, volume, (bytes) => {
            sentBytes = before + bytes;
            return sentBytes;
          });
          backups.push({ uuid: volume.uuid, digest: backup.record.digest });
        }
        return { backups, sentBytes };
      },
      run.rateBytes,
    );
  }

  async #backup(
    repository: Repository,
    known: KnownBlocks,
    run: BackupRun,
    { uuid, name, base, source }: VolumeToBackUp,
    sent: (bytes: number) => number,
  ): Promise<NamedBackup> {
    const { clock, random } = this.#deps;
    const { clusterId, snapshot, isScheduled, signal } = run;
    const older = (await listBackups(repository)).find(
      ({ record }) => record.digest === base && record.volume.uuid === uuid,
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
    return backUpVolume(deps, about, source, older ?? null);
  }

  async digest(source: SnapshotSource): Promise<string> {
    return (await digestOfSource(source)).toString("hex");
  }

  async open(access: RepositoryAccess, backup: string): Promise<VolumeBackup> {
    const name = `${access.address} ${backup}`;
    let reader = this.#readers.get(name);
    if (reader === undefined) {
      reader = this.#with(access, async (repository) => {
        const found = await repository.backup(backup);
        if (found !== null) return BackupReader.open(repository, found.record);
        throw new StoreError("wrong", `the backup was deleted from ${access.address}`);
      });
      reader.catch(() => this.#readers.delete(name));
    }
    this.#readers.delete(name);
    this.#readers.set(name, reader);
    for (const [oldest] of this.#readers) {
      if (this.#readers.size > readersMax) this.#readers.delete(oldest);
    }
    const opened = await reader;
    await this.#reserve(access, backup);
    const read = (first: number, count: number) => asStoreError(opened.read(first, count));
    return { sizeBytes: opened.sizeBytes, read };
  }

  /** Keeps the backup from being deleted while a volume is restored from it. */
  async #reserve(access: RepositoryAccess, backup: string): Promise<void> {
    const nowMs = this.#deps.clock.nowMs();
    const name = `${access.address} ${backup}`;
    if (nowMs - (this.#reservedMs.get(name) ?? Number.NEGATIVE_INFINITY) < reserveEveryMs) return;
    this.#reservedMs.set(name, nowMs);
    try {
      await this.#with(access, (repository) => reserveBackup(repository, backup));
    } catch {
      // Ignore a failure to lock: the store may be read-only, and real faults fail the restore.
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

/** Converts backup errors to StoreErrors, whose messages are shown to the user. */
async function asStoreError<Result>(result: Promise<Result>): Promise<Result> {
  try {
    return await result;
  } catch (error) {
    if (error instanceof DamagedBackupError || error instanceof SnapshotGoneError) {
      throw new StoreError("wrong", error.message, { cause: error });
    }
    throw error;
  }
}

/** Whether no repository exists. A recently created, empty one is removed and counts as none. */
async function isNew(store: BackupStore, wallMs: number): Promise<boolean> {
  const found = await store.get("repository.json");
  if (found === null) return true;
  const file = parsed(repositoryFile, found.bytes);
  if (file === null || wallMs - file.madeMs > anewMsMax) return false;
  // An empty repository may be recreated: its creator may have died before showing the key.
  for await (const _ of store.list("blocks/")) return false;
  for await (const _ of store.list("archives/")) return false;
  await store.remove(["repository.json"]);
  return true;
}

function foundBackup(
  { name, record }: { readonly name: string; readonly record: BackupRecord | null },
  locks: ReadonlyMap<string, number>,
): FoundBackup {
  const lockedUntilMs = locks.get(name) ?? 0;
  if (record === null) {
    // The backup's record is damaged, so take the digest and time from its object name.
    const about = { digest: digestInName(name), takenMs: takenMsInName(name) };
    const unknown = { volume: "(damaged)", uuid: "", sizeBytes: 0, clusterId: "" };
    return { backup: name, ...about, ...unknown, lockedUntilMs };
  }
  return {
    backup: name,
    digest: record.digest,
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

  /** Returns the speed in bytes per second, given the total bytes done so far. */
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
