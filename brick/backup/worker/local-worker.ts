import { blake3 } from "../../blake3.ts";
import type { SnapshotSource, VolumeBackup } from "../../cluster/snapshot-source.ts";
import { progressOf } from "../../metrics/progress.ts";
import type { Clock, Kv, TimerHandle } from "../../platform/platform.ts";
import { BackupReader } from "../backup-reader.ts";
import { backupIdOf, backupsFolder, type NamedBackup } from "../backup-record.ts";
import { backUpVolume, SnapshotGoneError } from "../backup-run.ts";
import { sampledDataBytes } from "../data-sample.ts";
import { describeBackups, type FoundBackup, foundBackups } from "../found-backup.ts";
import { KnownBlocks } from "../known-blocks.ts";
import { prune, pruneNow } from "../prune.ts";
import { RecordCache } from "../record-cache.ts";
import { DamagedBackupError, Repository, unlessDamagedBackup } from "../repository.ts";
import { type Guide, readRepositoryFile, writeRepositoryFile } from "../repository-file.ts";
import {
  type BackupsLeft,
  backupsOf,
  expireBackups,
  listBackups,
  lockBackup,
  removeBackup,
  reserveBackup,
  unlessDenied,
} from "../retention.ts";
import { isForked } from "../series.ts";
import { digestOfSource } from "../source-digest.ts";
import { type BackupStore, isRefusal, StoreError } from "../store/backup-store.ts";
import { PacedStore } from "../store/paced-store.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import { keyFor, newIdentity } from "../store/repository-key.ts";
import type { StoreCheck } from "../store/test-store.ts";
import { testStore } from "../store/test-store.ts";
import { WatchedStore } from "../store/watched-store.ts";
import { verifyBackups } from "../verify.ts";
import type {
  BackupRun,
  BackupRunDone,
  BackupWorker,
  KeptBackups,
  MadeBackup,
  VerifiedBackups,
  VolumeToBackUp,
} from "./backup-worker.ts";
import { type OnTrouble, placeKey, StoreTroubles } from "./store-troubles.ts";

/** What the volumes of one run share. */
interface RunRepository {
  readonly repository: Repository;
  readonly known: KnownBlocks;
  /** The backups that the run has found in the repository, and when it last looked. */
  listed: readonly NamedBackup[];
  listedMs: number;
}

export interface LocalWorkerDeps {
  readonly clock: Clock;
  /** Returns cryptographically random bytes. */
  random(bytes: number): Buffer;
  openStore(access: RepositoryAccess): BackupStore;
  /** Opens the store of a dedup cache, which has a name of 32 hex digits. */
  openCache(name: string): Promise<Kv>;
  readonly guide: Guide;
  /** Passes each change of `troubles` on, for a worker that runs in a child process. */
  readonly onTrouble?: OnTrouble;
}

/** The window over which the reported speed is measured. */
const speedMs = 10_000;
const readersMax = 16;
/**
 * A copy of the cluster notices a backup only if it gets the highest number, or that of the copy's
 * newest. So the number is chosen from a list that is much younger than a schedule's period.
 */
const listedMsMax = 60_000;
/** How long a backup counts as unreadable unasked. Short, since an accepted loss relies on it. */
const unreadableMs = 1000;
const reserveEveryMs = 12 * 3_600_000;
/** During a long call, backup servers that sent wrong data are reported this often. */
const damageEveryMs = 10_000;

/** A backup whose record or top page is damaged or gone. */
const unreadableBackup: VolumeBackup = {
  sizeBytes: 0,
  read: async (_first, count) => new Array(count).fill("damaged"),
  nextData: async (grain) => grain,
};

/** The `BackupWorker` that runs repository operations in the current process. */
export class LocalWorker implements BackupWorker {
  readonly troubles = new StoreTroubles();
  readonly #deps: LocalWorkerDeps;
  /** The runs and immediate prunes in progress. A prune needs its repository to itself. */
  readonly #writers = new Set<{ readonly place: string; readonly isPrune: boolean }>();
  readonly #watches = new WeakMap<BackupStore, WatchedStore>();
  /** An LRU cache of readers of the backups that are being restored, most recent last. */
  readonly #readers = new Map<string, Promise<BackupReader | null>>();
  /** The backups just found unreadable. A restore opens those again for each MiB that it reads. */
  readonly #unreadable = new Set<string>();
  /** When each backup being restored was last locked against deletion. */
  readonly #reservedMs = new Map<string, number>();
  /** How often damage has been noted, by place. */
  readonly #damageCounts = new Map<string, number>();

  constructor(deps: LocalWorkerDeps) {
    this.#deps = deps;
  }

  async examine(access: RepositoryAccess): Promise<RepositoryAccess> {
    const { openStore, random } = this.#deps;
    if (!access.isEncrypted && access.address.startsWith("servers:")) {
      throw new StoreError("wrong", "a repository on backup servers must be encrypted");
    }
    if (access.identity !== "") {
      const file = await this.#with(access, ({ store }) =>
        readRepositoryFile(store, access.identity),
      );
      return typeof file === "string" ? access : { ...access, isEncrypted: file.isEncrypted };
    }
    const made = { ...access, identity: newIdentity(random) };
    const found = await this.#using(made, (store) => store.watch(openStore(made).anyContent!()));
    if (found === null) return made;
    const advice = "give the recovery file of the repository there, or choose an empty place";
    const what = `${access.address} is not empty, it has ${JSON.stringify(found)}`;
    throw new StoreError("wrong", `${what}: ${advice}`);
  }

  initialize(access: RepositoryAccess): Promise<string> {
    const { guide, random, openStore } = this.#deps;
    return this.#using(access, async (store) => {
      const file = await readRepositoryFile(store, access.identity);
      if (typeof file !== "string") {
        await openStore(access).claim?.(false);
        return file.scriptHash;
      }
      // Replace the file only if backups prove that the repository is ours. Otherwise this rejects.
      if (file === "foreign") await Repository.open(store, { ...access, random });
      try {
        return (await writeRepositoryFile(store, access, guide)).scriptHash;
      } catch (error) {
        // Leave a new place empty, or the next attempt would refuse it.
        if (
          isRefusal(error) &&
          !(await new Repository(store, { ...access, random }).hasBackups())
        ) {
          await unlessDenied(store.remove([...guide.keys()]));
        }
        throw error;
      }
    });
  }

  async test(access: RepositoryAccess): Promise<StoreCheck[]> {
    const { openStore, clock, random } = this.#deps;
    const checks = await this.#using(access, (store) =>
      store.watch(testStore(openStore(access), clock, random)),
    );
    const result = await this.#with(access, async () => "").catch((error: Error) => error.message);
    const what = "open it with its key";
    return [...checks, { what, ok: result === "", result: result || "it is this repository" }];
  }

  list(access: RepositoryAccess): Promise<FoundBackup[]> {
    return this.#with(access, foundBackups);
  }

  storedBytes(access: RepositoryAccess): Promise<number> {
    return this.#using(access, async (store) => {
      let sum = 0;
      for await (const { sizeBytes } of store.list("")) sum += sizeBytes;
      return sum;
    });
  }

  remove(access: RepositoryAccess, backup: string): Promise<void> {
    return this.#with(access, (repository) => removeBackup(repository, backupsFolder + backup));
  }

  lock(access: RepositoryAccess, backup: string, untilMs: number): Promise<boolean> {
    return this.#with(access, (repository) =>
      lockBackup(repository, backupsFolder + backup, untilMs),
    );
  }

  expire(access: RepositoryAccess, kept: KeptBackups): Promise<BackupsLeft> {
    const rule = { ...kept, used: kept.used.map((backup) => backupsFolder + backup) };
    return this.#with(access, (repository) => expireBackups(repository, kept, rule));
  }

  async prune(
    access: RepositoryAccess,
    isNow: boolean,
  ): Promise<{ freedBytes: number; laterBytes: number }> {
    const { random, openStore } = this.#deps;
    if (isNow) {
      return this.#writing(access, true, () =>
        this.#with(access, async (repository) => {
          await openStore(access).requireWhole?.();
          return pruneNow({ repository, random });
        }),
      );
    }
    // Run the upkeep first, because a single damaged backup makes every prune fail.
    await this.#using(access, async () => openStore(access).tend?.());
    return this.#with(access, (repository) => prune({ repository, random }));
  }

  async verify(access: RepositoryAccess, share: number, from = 0): Promise<VerifiedBackups> {
    const { random } = this.#deps;
    const turn = 1 - from;
    const notedCount = this.#damageCounts.get(placeKey(access));
    const verified = await this.#with(access, async (repository) => {
      const { readBytes, ...found } = await verifyBackups(repository, share, turn, random);
      const checked = await describeBackups(repository, found.checked);
      const ids = new Set(found.damaged.map(backupIdOf));
      return { readBytes, checked, damaged: checked.filter(({ backup }) => ids.has(backup)) };
    });
    // A full verification meets again all damage that still matters.
    const isSound = share === 1 && this.#damageCounts.get(placeKey(access)) === notedCount;
    if (isSound) this.#note(access, "damage", "");
    return { ...verified, isSound };
  }

  run(access: RepositoryAccess, run: BackupRun): Promise<BackupRunDone> {
    const backUp = async (repository: Repository) => {
      await this.#deps.openStore(access).claim?.(true);
      const known = new KnownBlocks(...(await this.#openCache(access)));
      const backups: MadeBackup[] = [];
      let sentBytes = 0;
      const listedMs = this.#deps.clock.nowMs();
      // The volumes share the list, because it has every record, and a run may have 64 volumes.
      const opened = { repository, known, listed: await listBackups(repository), listedMs };
      for (const volume of run.volumes) {
        const before = sentBytes;
        const backup = await this.#backup(access, opened, run, volume, (bytes) => {
          sentBytes = before + bytes;
          return sentBytes;
        });
        const [{ uuid, known: series }, { digest, sequence }] = [volume, backup.record];
        const isFirst = series && isForked(backupsOf(opened.listed, run.clusterId, uuid), series);
        backups.push({ uuid, digest, ...(isFirst && { firstSequence: sequence }) });
      }
      return { backups, sentBytes };
    };
    return this.#writing(access, false, () => this.#with(access, backUp, run.rateBytes));
  }

  /** A copy of a repository has the same key, so the cache's name depends on the address, too. */
  async #openCache(access: RepositoryAccess): Promise<[cache: Kv, secret: Buffer]> {
    const secret = keyFor(access.identity, "cache");
    const name = blake3([secret, Buffer.from(placeKey(access))]).toString("hex", 0, 16);
    return [await this.#deps.openCache(name), secret];
  }

  async #writing<Result>(access: RepositoryAccess, isPrune: boolean, act: () => Promise<Result>) {
    const writer = { place: placeKey(access), isPrune };
    if (
      [...this.#writers].some((other) => other.place === writer.place && (other.isPrune || isPrune))
    ) {
      const what = isPrune ? "still written to" : "being pruned";
      throw new StoreError("unreachable", `${access.address} is ${what}; try again shortly`);
    }
    this.#writers.add(writer);
    try {
      return await act();
    } finally {
      this.#writers.delete(writer);
    }
  }

  async #backup(
    access: RepositoryAccess,
    opened: RunRepository,
    run: BackupRun,
    wanted: VolumeToBackUp,
    sent: (bytes: number) => number,
  ): Promise<NamedBackup> {
    const { clock, random } = this.#deps;
    const { repository, known } = opened;
    const { uuid, name, project, labels, base, source, takenMs = run.snapshot.takenMs } = wanted;
    const { clusterId, isScheduled, schedule, signal } = run;
    const snapshot = { ...run.snapshot, takenMs };
    const earlier = () => opened.listed.filter(({ record }) => record.volume.uuid === uuid);
    const found = earlier().find(({ record }) => record.digest === base) ?? null;
    // Read again, since it may have been deleted and pruned while other volumes were backed up.
    const older = found && (await unlessDamagedBackup(() => repository.backup(found.name)));
    // While this brick was frozen, another may have ended the run and expired its base.
    const isLate = backupsOf(opened.listed, clusterId, uuid).some(
      ({ record }) => record.snapshot.id === snapshot.id,
    );
    if (base !== "" && older === null && !isLate) {
      this.#note(access, "damage", `the previous backup of ${name} is gone from ${access.address}`);
    }
    const least = Math.max(1, wanted.known?.firstSequence ?? 0);
    const next = () =>
      earlier().reduce((most, it) => Math.max(most, it.record.sequence + 1), least);
    const speed = new Speed(clock);
    const deps = {
      repository,
      known,
      clock,
      random,
      signal,
      confirm: () => run.confirm(),
      sequence: async () => {
        if (clock.nowMs() - opened.listedMs > listedMsMax) {
          opened.listedMs = clock.nowMs();
          opened.listed = await listBackups(repository, opened.listed);
        }
        return next();
      },
      progress: (doneBytes: number, totalBytes: number, sentBytes: number) => {
        const progress = progressOf(doneBytes, totalBytes - doneBytes, speed.after(doneBytes));
        run.report({ uuid, progress, sentBytes: sent(sentBytes) });
      },
    };
    const volume = { name, uuid, project, labels, protection: wanted.protection };
    const about = { volume, clusterId, snapshot, isScheduled, schedule, sequence: next() };
    return backUpVolume(deps, about, source, older);
  }

  async digest(source: SnapshotSource): Promise<string> {
    return (await digestOfSource(source)).toString("hex");
  }

  async measure(access: RepositoryAccess, backup: string): Promise<number | null> {
    const { sizeBytes, read } = await this.#openUnlocked(access, backup);
    if (sizeBytes === 0) return null;
    return sampledDataBytes(sizeBytes, async (grain) => {
      const [found] = await read(grain, 1);
      return found === "damaged" ? null : found!;
    });
  }

  async open(access: RepositoryAccess, backup: string): Promise<VolumeBackup> {
    if (this.#unreadable.has(readerKey(access, backup))) return unreadableBackup;
    const opened = await this.#openUnlocked(access, backup);
    if (opened !== unreadableBackup) await this.#reserve(access, backup);
    return opened;
  }

  async #openUnlocked(access: RepositoryAccess, backup: string): Promise<VolumeBackup> {
    const name = readerKey(access, backup);
    let reader = this.#readers.get(name);
    if (reader === undefined) {
      reader = this.#with(access, (repository) =>
        unlessDamagedBackup(async () => {
          const found = await repository.backup(backupsFolder + backup);
          return found && BackupReader.open(repository, found.record);
        }),
      );
      reader.catch(() => this.#readers.delete(name));
    }
    this.#readers.delete(name);
    this.#readers.set(name, reader);
    for (const [oldest] of this.#readers) {
      if (this.#readers.size > readersMax) this.#readers.delete(oldest);
    }
    const opened = await reader;
    if (opened === null) {
      this.#readers.delete(name);
      this.#unreadable.add(name);
      this.#deps.clock.after(unreadableMs, () => this.#unreadable.delete(name));
      return unreadableBackup;
    }
    this.#unreadable.delete(name);
    const read = async (first: number, count: number) => {
      const grains = await this.#using(access, () => opened.readSound(first, count));
      // An empty place lacks every pack, too. Opening the repository rejects then.
      if (grains.includes("damaged")) await this.#with(access, async () => {});
      return grains;
    };
    return {
      sizeBytes: opened.sizeBytes,
      read,
      nextData: (grain) => opened.nextData(grain),
      progressAt: (grain) => this.#using(access, () => opened.progressAt(grain)),
    };
  }

  /** Keeps the backup from being deleted while a volume is restored from it. */
  async #reserve(access: RepositoryAccess, backup: string): Promise<void> {
    const nowMs = this.#deps.clock.nowMs();
    const name = `${placeKey(access)} ${backup}`;
    if (nowMs - (this.#reservedMs.get(name) ?? Number.NEGATIVE_INFINITY) < reserveEveryMs) return;
    this.#reservedMs.set(name, nowMs);
    try {
      await this.#with(access, (repository) =>
        reserveBackup(repository, backupsFolder + backup, this.#deps.clock.wallMs()),
      );
    } catch {
      // Ignore a failure to lock: the store may be read-only, and real faults fail the restore.
    }
  }

  async close(): Promise<void> {}

  /** Opens the repository, and runs `act` on it. */
  #with<Result>(
    access: RepositoryAccess,
    act: (repository: Repository) => Promise<Result>,
    rateBytes = 0,
  ): Promise<Result> {
    const { clock, random } = this.#deps;
    const onDamage = (what: string) => this.#note(access, "damage", what);
    // A brick whose disk is full works without the cache.
    const openRecords = () =>
      this.#openCache(access).then(
        (opened) => new RecordCache(...opened),
        () => undefined,
      );
    return this.#using(access, (store) => {
      const paced = rateBytes === 0 ? store : new PacedStore(store, rateBytes, clock);
      return Repository.open(paced, { ...access, random, onDamage, openRecords }).then(act);
    });
  }

  /** Runs `act` on the store, and reports meanwhile if it hangs or one of its servers lies. */
  async #using<Result>(access: RepositoryAccess, act: (store: WatchedStore) => Promise<Result>) {
    const { openStore, clock } = this.#deps;
    const store = openStore(access);
    const noteServers = () => {
      const found = (store.links ?? []).flatMap((link) => {
        const what = link.takeDamage();
        return what === "" ? [] : [{ name: link.name, what }];
      });
      if (found.length === 0) return;
      const names = found.map(({ name }) => name).join(", ");
      this.#note(access, "damage", `backup server ${names}: ${found[0]!.what}`);
    };
    const repeat = (): TimerHandle =>
      clock.after(damageEveryMs, () => {
        noteServers();
        timer = repeat();
      });
    let timer = repeat();
    try {
      return await asStoreError(act(this.#watched(access, store)));
    } finally {
      timer.cancel();
      noteServers();
    }
  }

  /** All calls to a store share one watch, so that one that ends does not hide one that hangs. */
  #watched(access: RepositoryAccess, store: BackupStore): WatchedStore {
    const text = `${access.address} does not answer`;
    const onHang = (isHanging: boolean) => this.#note(access, "hang", isHanging ? text : "");
    const watched = this.#watches.get(store) ?? new WatchedStore(store, this.#deps.clock, onHang);
    this.#watches.set(store, watched);
    return watched;
  }

  readonly #note: OnTrouble = ({ address, endpoint }, kind, text) => {
    const place = placeKey({ address, endpoint });
    if (kind === "damage") this.#damageCounts.set(place, (this.#damageCounts.get(place) ?? 0) + 1);
    this.troubles.note({ address, endpoint }, kind, text);
    this.#deps.onTrouble?.({ address, endpoint }, kind, text);
  };
}

/** A reader keeps its credentials and backup servers. The key holds secrets: never log it. */
function readerKey(access: RepositoryAccess, backup: string): string {
  return JSON.stringify([access, backup]);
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
