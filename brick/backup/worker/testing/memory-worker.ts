import { blake3 } from "../../../blake3.ts";
import { grainsPerShardRun } from "../../../cluster/cluster-state.ts";
import { keptBy } from "../../../cluster/records/keep-rule.ts";
import { grainState, type SnapshotSource } from "../../../cluster/snapshot-source.ts";
import { progressOf } from "../../../metrics/progress.ts";
import { grainBytes } from "../../../sizes.ts";
import { backupIdStart } from "../../backup-record.ts";
import { sampledDataBytes } from "../../data-sample.ts";
import type { FoundBackup } from "../../found-backup.ts";
import { digestOfSource } from "../../source-digest.ts";
import { StoreError, type StoreFault } from "../../store/backup-store.ts";
import type { RepositoryAccess } from "../../store/repository-access.ts";
import type {
  BackupRun,
  BackupRunDone,
  BackupWorker,
  KeptBackups,
  VolumeToBackUp,
} from "../backup-worker.ts";
import { StoreTroubles } from "../store-troubles.ts";

/** The content of a simulated backup: the data of each non-zero grain, by grain number. */
type Content = ReadonlyMap<number, Buffer>;
type StoredBackup = FoundBackup & { readonly content: Content };

/** Simulated repositories, which survive brick crashes and can be made unreachable. */
export class MemoryRepositories {
  /** The backups of each created repository, by its address. */
  readonly backups = new Map<string, StoredBackup[]>();
  readonly identities = new Map<string, string>();
  /** If set, every call fails with this fault. */
  fault: StoreFault | null = null;
  /** Counters of the runs started and the grains that they read. */
  runs = 0;
  grainsRead = 0;

  of({ address, identity }: RepositoryAccess): StoredBackup[] {
    if (this.fault !== null) throw new StoreError(this.fault, `the store is ${this.fault}`);
    const found = this.backups.get(address);
    if (found === undefined) throw new StoreError("wrong", `there is no repository at ${address}`);
    if (this.identities.get(address) !== identity) throw new StoreError("wrong", "a wrong key");
    return found;
  }
}

export const memoryIdentity = `AGE-SECRET-KEY-1${"M".repeat(58)}`;

/** A backup worker for simulated bricks. It calls `pause` between steps to let time pass. */
export class MemoryWorker implements BackupWorker {
  readonly troubles = new StoreTroubles();
  readonly #repositories: MemoryRepositories;
  readonly #pause: () => Promise<void>;

  constructor(repositories: MemoryRepositories, pause: () => Promise<void>) {
    this.#repositories = repositories;
    this.#pause = pause;
  }

  async examine(access: RepositoryAccess): Promise<RepositoryAccess> {
    const { backups, fault } = this.#repositories;
    if (access.identity !== "") return this.#repositories.of(access) && access;
    if (fault !== null) throw new StoreError(fault, `the store is ${fault}`);
    if (backups.has(access.address)) throw new StoreError("wrong", "the place is not empty");
    return { ...access, identity: memoryIdentity };
  }

  async initialize(access: RepositoryAccess): Promise<string> {
    const { backups, identities } = this.#repositories;
    if (!backups.has(access.address)) {
      backups.set(access.address, []);
      identities.set(access.address, access.identity);
    }
    this.#repositories.of(access);
    return "5c".repeat(32);
  }

  async test(access: RepositoryAccess) {
    this.#repositories.of(access);
    return [{ what: "write and read back", ok: true, result: "at once" }];
  }

  async list(access: RepositoryAccess): Promise<FoundBackup[]> {
    const found = this.#repositories.of(access).map(({ content: _content, ...about }) => about);
    return found.sort((a, b) => b.takenMs - a.takenMs);
  }

  async remove(access: RepositoryAccess, backup: string): Promise<void> {
    const found = this.#repositories.of(access);
    const at = found.findIndex((stored) => stored.backup === backup);
    if (at >= 0 && found[at]!.lockedUntilMs > 0) throw new StoreError("locked", "it is locked");
    if (at >= 0) found.splice(at, 1);
  }

  async lock(access: RepositoryAccess, backup: string, untilMs: number): Promise<boolean> {
    const found = this.#repositories.of(access).find((stored) => stored.backup === backup)!;
    found.lockedUntilMs = Math.max(found.lockedUntilMs, untilMs);
    return true;
  }

  async expire(access: RepositoryAccess, { uuids, keep, used, only, clusterId }: KeptBackups) {
    const left = [];
    for (const uuid of uuids) {
      const listed = async () => (await this.list(access)).filter((found) => found.uuid === uuid);
      const [newest, ...others] = await listed();
      const kept = keptBy(keep, newest === undefined ? [] : [newest, ...others]);
      const due: string[] = [];
      for (const older of others) {
        if (kept.includes(older) || used.includes(older.backup) || older.lockedUntilMs > 0)
          continue;
        if (only?.includes(older.backup) ?? true) await this.remove(access, older.backup);
        else due.push(older.backup);
      }
      const own = (await listed()).filter((found) => found.clusterId === clusterId);
      left.push({ uuid, found: own.map(({ backup }) => backup), due });
    }
    return left;
  }

  async prune(access: RepositoryAccess) {
    this.#repositories.of(access);
    return { freedBytes: 0, laterBytes: 0 };
  }

  async verify(access: RepositoryAccess, share: number) {
    await this.#pause();
    const bytes = this.#repositories.of(access).length * grainBytes;
    return { readBytes: Math.round(bytes * share), checked: await this.list(access), damaged: [] };
  }

  async run(access: RepositoryAccess, run: BackupRun): Promise<BackupRunDone> {
    this.#repositories.runs += 1;
    const backups: { uuid: string; digest: string }[] = [];
    let sentBytes = 0;
    for (const volume of run.volumes) {
      const content = await this.#read(access, run, volume);
      const { uuid, name, project, labels, source } = volume;
      sentBytes += content.size * grainBytes;
      const progress = progressOf(source.sizeBytes, 0, 0);
      run.report({ uuid, progress, sentBytes });
      if (!(await run.confirm())) throw new Error("the snapshot was deleted");
      run.signal.throwIfAborted();
      const sorted = [...content].sort(([a], [b]) => a - b);
      const parts = sorted.flatMap(([grain, bytes]) => [Buffer.from(`${grain} `), bytes]);
      const digest = blake3([Buffer.from(`${source.sizeBytes} `), ...parts]).toString("hex");
      const { id, takenMs } = run.snapshot;
      const about = {
        digest,
        volume: name,
        project,
        labels,
        sizeBytes: source.sizeBytes,
        takenMs: volume.takenMs ?? takenMs,
        uuid,
        snapshot: id,
      };
      const stored = this.#repositories.of(access);
      const backup = backupIdStart(id, uuid).padEnd(32, "0");
      const isThere = stored.some((known) => known.backup === backup);
      const { clusterId } = run;
      if (!isThere) stored.push({ ...about, backup, clusterId, lockedUntilMs: 0, content });
      backups.push({ uuid, digest });
    }
    return { backups, sentBytes };
  }

  async #read(
    access: RepositoryAccess,
    { signal }: BackupRun,
    { uuid, base, source }: VolumeToBackUp,
  ): Promise<Content> {
    const stored = this.#repositories.of(access);
    const old = stored.findLast((known) => known.uuid === uuid && known.digest === base)?.content;
    const content = new Map<number, Buffer>();
    const grainCount = source.sizeBytes / grainBytes;
    for (let first = 0; first < grainCount; first += grainsPerShardRun) {
      await this.#pause();
      signal.throwIfAborted();
      const count = Math.min(grainsPerShardRun, grainCount - first);
      const states = await source.look(first, count, old === undefined);
      const grains = Array.from({ length: count }, (_, at) => first + at);
      const changed = grains.filter((grain) => states[grain - first] === grainState.changed);
      for (const grain of grains) {
        const known = states[grain - first] === grainState.same ? old!.get(grain) : undefined;
        if (known !== undefined) content.set(grain, known);
      }
      this.#repositories.grainsRead += changed.length;
      const read = await source.read(changed);
      for (const [at, grain] of changed.entries()) content.set(grain, read[at]!);
    }
    return content;
  }

  async digest(source: SnapshotSource): Promise<string> {
    return (await digestOfSource(source)).toString("hex");
  }

  async storedBytes(access: RepositoryAccess): Promise<number> {
    return this.#repositories.of(access).reduce((sum, it) => sum + it.content.size * grainBytes, 0);
  }

  async measure(access: RepositoryAccess, backup: string): Promise<number> {
    const found = this.#repositories.of(access).find((stored) => stored.backup === backup)!;
    return sampledDataBytes(found.sizeBytes, async (grain) => found.content.get(grain) ?? null);
  }

  async open(access: RepositoryAccess, backup: string) {
    const found = this.#repositories.of(access).find((stored) => stored.backup === backup);
    if (found === undefined) throw new StoreError("wrong", `there is no backup ${backup}`);
    return {
      sizeBytes: found.sizeBytes,
      read: async (firstGrain: number, count: number) => {
        await this.#pause();
        this.#repositories.of(access);
        return Array.from({ length: count }, (_, at) => found.content.get(firstGrain + at) ?? null);
      },
      nextData: async (grain: number) =>
        Math.min(
          found.sizeBytes / grainBytes,
          ...[...found.content.keys()].filter((at) => at >= grain),
        ),
    };
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}
