import { BackupReader } from "../../../brick/backup/backup-reader.ts";
import { type BackupMetadata, backUpVolume } from "../../../brick/backup/backup-run.ts";
import { fanOut } from "../../../brick/backup/digest.ts";
import { KnownBlocks } from "../../../brick/backup/known-blocks.ts";
import { prune } from "../../../brick/backup/prune.ts";
import { Repository } from "../../../brick/backup/repository.ts";
import { listBackups, removeBackup } from "../../../brick/backup/retention.ts";
import type { BackupStore } from "../../../brick/backup/store/backup-store.ts";
import { MemoryStore } from "../../../brick/backup/store/testing/memory-store.ts";
import {
  BackupScene,
  createRepository,
  type MemorySnapshot,
  MemoryVolume,
} from "../../../brick/backup/testing/backup-scene.ts";
import { memoryKv } from "../../../brick/backup/testing/memory-kv.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import type { Clock } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { SimClock } from "../platform/sim-clock.ts";

/**
 * Two clusters back up to one repository for weeks, and two machines prune it. They share only the
 * store. Each process is killed at random steps and restarts. Every backup that was published and
 * not deleted must restore the content of its snapshot.
 */

const hour = 3_600_000;
const day = 24 * hour;
/** Few distinct blocks, so that backups share them and deleted blocks reappear. */
const contents = 3;
const places = 3;
/** The volume is large enough for a backup to save a checkpoint before it finishes. */
const volumeBytes = 400 * MiB;
const { seal } = new BackupScene();

export interface BackupHistoryResult {
  /** Describes the data that a backup failed to restore. Null if nothing was lost. */
  readonly loss: string | null;
  readonly backups: number;
  readonly kills: number;
  readonly freedBytes: number;
}

class BackupHistory {
  readonly #clock = new SimClock();
  readonly #prng: Prng;
  readonly #host: Clock;
  readonly #store: MemoryStore;
  /** The content that each backup must restore, by snapshot id. */
  readonly #snapshots = new Map<string, MemorySnapshot>();
  readonly #endMs: number;
  #loss: string | null = null;
  #backups = 0;
  #kills = 0;
  #freedBytes = 0;

  constructor(seed: number, days: number) {
    this.#prng = new Prng(seed);
    this.#endMs = days * day;
    const startMs = Date.UTC(2027, 0, 1);
    const after = (delayMs: number, action: () => void) => {
      const event = this.#clock.schedule(delayMs, null, 2, 0, action);
      return { cancel: () => this.#clock.cancel(event) };
    };
    this.#host = {
      nowMs: () => this.#clock.nowMs,
      wallMs: () => startMs + this.#clock.nowMs,
      after,
      soon: (action) => void after(0, action),
    };
    this.#store = new MemoryStore(this.#host, this.#prng.fork());
    this.#store.faults.delayMs = 20_000;
  }

  async run(): Promise<BackupHistoryResult> {
    let isOver = false;
    const all = (async () => {
      await createRepository(this.#store, seal);
      const actors = [this.#cluster(1), this.#cluster(2), this.#pruner(), this.#pruner()];
      await Promise.all(actors);
      await this.#checkAll();
      isOver = true;
    })();
    await this.#clock.run({ until: () => isOver || this.#loss !== null });
    if (isOver) await all;
    return {
      loss: this.#loss,
      backups: this.#backups,
      kills: this.#kills,
      freedBytes: this.#freedBytes,
    };
  }

  /** Backs up one volume repeatedly, and deletes some old backups. */
  async #cluster(number: number): Promise<void> {
    const prng = this.#prng.fork();
    const clusterId = String(number).repeat(32);
    const volume = new MemoryVolume(number, volumeBytes);
    const known = new KnownBlocks(memoryKv(), Buffer.alloc(32));
    let last: MemorySnapshot | null = null;
    let lastId = "";
    for (let count = 1; this.#clock.nowMs < this.#endMs; count += 1) {
      await pauseFor(this.#host, prng.between(1, 40) * hour);
      change(volume, prng);
      const snapshot = volume.snapshot();
      const id = `${number}${count}`.padStart(32, "0");
      this.#snapshots.set(id, snapshot);
      const { name, uuid } = volume;
      const taken = { id, name: `daily-${count}`, takenMs: this.#host.wallMs(), volumeCount: 1 };
      const what: BackupMetadata = {
        volume: { name, uuid },
        clusterId,
        snapshot: taken,
        isScheduled: true,
        sequence: count,
      };
      await this.#untilDone(prng, async (store) => {
        const repository = await Repository.open(store, seal);
        const backups = await listBackups(repository);
        const base = backups.find(({ record }) => record.snapshot.id === lastId) ?? null;
        const deps = {
          repository,
          known,
          clock: this.#host,
          random: (bytes: number) => prng.fill(Buffer.alloc(bytes)),
          confirm: async () => true,
          signal: new AbortController().signal,
          progress: () => {},
        };
        await backUpVolume(deps, what, snapshot.since(base === null ? null : last), base);
      });
      this.#backups += 1;
      last = snapshot;
      lastId = id;
      if (prng.chance(0.7)) await this.#untilDone(prng, (store) => deleteSome(store, prng));
    }
  }

  async #pruner(): Promise<void> {
    const prng = this.#prng.fork();
    while (this.#clock.nowMs < this.#endMs) {
      await pauseFor(this.#host, prng.between(1, 30) * hour);
      await this.#untilDone(prng, async (store) => {
        const repository = await Repository.open(store, seal);
        const random = (bytes: number) => prng.fill(Buffer.alloc(bytes));
        const { freedBytes } = await prune({ repository, random });
        this.#freedBytes += freedBytes;
      });
      if (prng.chance(0.2)) await this.#checkAll();
    }
  }

  /** Runs `work`, and restarts it each time its process is killed. */
  async #untilDone(prng: Prng, work: (store: BackupStore) => Promise<void>): Promise<void> {
    for (;;) {
      const isKilled = prng.chance(0.4);
      const callsLeft = isKilled ? prng.between(1, 60) : Number.POSITIVE_INFINITY;
      const pause = () => pauseFor(this.#host, prng.between(1, 60) * hour);
      const killable = new KillableStore(this.#store, callsLeft, {
        suspend: async () => {
          if (prng.chance(suspendChance)) await pause();
        },
        // Some processes only seemed dead, and later resume alongside their replacement.
        wake: prng.chance(0.4) ? pause : null,
      });
      const ended = work(killable).then(
        () => "done" as const,
        (error: Error) => {
          // A run that is suspended too often gives up, and its brick starts it again.
          if (!/keeps losing or pruning/.test(error.message)) throw error;
        },
      );
      // A process that resumes late may fail on changes that others made meanwhile.
      if (isKilled) ended.catch(() => {});
      if ((await Promise.race([ended, killable.killed])) === "done") return;
      this.#kills += 1;
      await pauseFor(this.#host, prng.between(0, 3 * day));
    }
  }

  async #checkAll(): Promise<void> {
    const repository = await Repository.open(this.#store, seal);
    for (const { name, record } of await listBackups(repository)) {
      const fault = await faultOf(repository, name, this.#snapshots.get(record.snapshot.id)!);
      if (fault !== null) this.#loss ??= `${name}: ${fault}`;
    }
  }
}

/** Describes how a backup differs from its snapshot. Null if it matches or was deleted. */
async function faultOf(
  repository: Repository,
  name: string,
  was: MemorySnapshot,
): Promise<string | null> {
  try {
    const backup = await repository.backup(name);
    if (backup === null) return null;
    const reader = await BackupReader.open(repository, backup.record);
    const blocks = await reader.read(0, was.sizeBytes / grainBytes);
    for (const [grain, block] of blocks.entries()) {
      const wanted = was.grains.get(grain) ?? zeros;
      if (!(block ?? zeros).equals(wanted)) return `grain ${grain} has other data`;
    }
    return null;
  } catch (error) {
    return (await repository.backup(name)) === null ? null : String(error);
  }
}

const zeros = Buffer.alloc(grainBytes);

function change(volume: MemoryVolume, prng: Prng): void {
  for (let count = prng.between(0, 12); count > 0; count -= 1) {
    const grain = prng.between(0, volume.grainCount - 1);
    const at = prng.chance(0.05) ? grain : grain - (grain % fanOut) + (grain % places);
    if (prng.chance(0.2)) volume.unmap(at);
    else if (prng.chance(0.1)) volume.writeZeros(at);
    else volume.write(at, prng.between(1, contents));
  }
}

async function deleteSome(store: BackupStore, prng: Prng): Promise<void> {
  const repository = await Repository.open(store, seal);
  const backups = await listBackups(repository);
  for (const { name } of backups) if (prng.chance(0.5)) await removeBackup(repository, name);
}

/** Chance that a process is suspended for hours or days before a store call. */
const suspendChance = 0.01;

interface ProcessFaults {
  /** Called before each store call. */
  suspend(): Promise<void>;
  /** Resolves when a process that seemed dead resumes. Null if it really is dead. */
  readonly wake: (() => Promise<void>) | null;
}

/** Wraps a store and kills the calling process after a set number of calls. */
class KillableStore implements BackupStore {
  readonly killed: Promise<"killed">;
  readonly #store: BackupStore;
  readonly #life: ProcessFaults;
  #callsLeft: number;
  #kill: () => void = () => {};

  constructor(store: BackupStore, callsLeft: number, life: ProcessFaults) {
    this.#store = store;
    this.#life = life;
    this.#callsLeft = callsLeft;
    this.killed = new Promise((resolve) => {
      this.#kill = () => resolve("killed");
    });
  }

  get address(): string {
    return this.#store.address;
  }

  put(name: string, parts: readonly Buffer[]): Promise<void> {
    return this.#alive(() => this.#store.put(name, parts));
  }

  get(...asked: Parameters<BackupStore["get"]>) {
    return this.#alive(() => this.#store.get(...asked));
  }

  async *list(prefix: string) {
    await this.#alive(async () => {});
    yield* this.#store.list(prefix);
  }

  remove(names: readonly string[]): Promise<void> {
    return this.#alive(() => this.#store.remove(names));
  }

  lock(name: string, untilMs: number): Promise<void> {
    return this.#alive(() => this.#store.lock(name, untilMs));
  }

  /** The last call may still take effect, but the killed process never sees its result. */
  async #alive<Result>(call: () => Promise<Result>): Promise<Result> {
    this.#callsLeft -= 1;
    const { suspend, wake } = this.#life;
    if (this.#callsLeft < 0 && wake === null) return new Promise(() => {});
    await suspend();
    const result = await call();
    if (this.#callsLeft > 0) return result;
    this.#kill();
    if (wake === null) return new Promise(() => {});
    if (this.#callsLeft === 0) await wake();
    return result;
  }
}

export function runBackupHistory(seed: number, days: number): Promise<BackupHistoryResult> {
  return new BackupHistory(seed, days).run();
}
