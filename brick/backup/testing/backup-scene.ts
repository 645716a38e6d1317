import { grainsPerShardRun, runOf } from "../../cluster/cluster-state.ts";
import { grainState, type SnapshotSource } from "../../cluster/snapshot-source.ts";
import type { Clock } from "../../platform/platform.ts";
import { Prng } from "../../platform/prng.ts";
import { grainBytes, MiB } from "../../sizes.ts";
import type { BackupMetadata, RunDeps } from "../backup-run.ts";
import { KnownBlocks } from "../known-blocks.ts";
import { prune } from "../prune.ts";
import { Repository } from "../repository.ts";
import { writeRepositoryFile } from "../repository-file.ts";
import type { BackupStore } from "../store/backup-store.ts";
import { newIdentity } from "../store/repository-key.ts";
import { type SealDeps, SealedStore } from "../store/sealed-store.ts";
import { MemoryStore } from "../store/testing/memory-store.ts";
import { memoryKv } from "./memory-kv.ts";

/** A volume in memory, whose snapshots can be backed up. */
export class MemoryVolume {
  readonly uuid: string;
  readonly name: string;
  sizeBytes: number;
  readonly prng: Prng;
  #grains = new Map<number, Buffer>();

  constructor(number: number, sizeBytes = 40 * MiB) {
    this.uuid = String(number).padStart(32, "0");
    this.name = `disk${number}`;
    this.sizeBytes = sizeBytes;
    this.prng = new Prng(number);
  }

  get grainCount(): number {
    return this.sizeBytes / grainBytes;
  }

  /** Fills a grain with text that compresses to about a fifth and differs for each `content`. */
  write(grain: number, content: number): void {
    const line = `grain ${grain} holds content ${content} of some volume, as a file system would;\n`;
    this.#grains.set(grain, Buffer.alloc(grainBytes, line));
  }

  /** Fills a grain with incompressible data. */
  writeRandom(grain: number): void {
    this.#grains.set(grain, this.prng.fill(Buffer.alloc(grainBytes)));
  }

  writeZeros(grain: number): void {
    this.#grains.set(grain, Buffer.alloc(grainBytes));
  }

  unmap(grain: number): void {
    this.#grains.delete(grain);
  }

  snapshot(): MemorySnapshot {
    return new MemorySnapshot(this.sizeBytes, new Map(this.#grains));
  }
}

export class MemorySnapshot {
  readonly sizeBytes: number;
  readonly grains: ReadonlyMap<number, Buffer>;

  constructor(sizeBytes: number, grains: ReadonlyMap<number, Buffer>) {
    this.sizeBytes = sizeBytes;
    this.grains = grains;
  }

  /**
   * A source that compares this snapshot with an older one. Like a real cluster, it reports a
   * wholly unchanged range as `same`, even where grains are empty.
   */
  since(older: MemorySnapshot | null): SnapshotSource & { readonly readGrains: number[] } {
    const readGrains: number[] = [];
    const stateOf = (grain: number, isFull: boolean) => {
      const bytes = this.grains.get(grain);
      if (bytes === undefined) return grainState.empty;
      return !isFull && older?.grains.get(grain) === bytes ? grainState.same : grainState.changed;
    };
    const isUnchanged = (first: number, count: number) => {
      if (older === null || (first + count) * grainBytes > older.sizeBytes) return false;
      const grains = Array.from({ length: count }, (_, at) => first + at);
      return grains.every((grain) => older.grains.get(grain) === this.grains.get(grain));
    };
    return {
      sizeBytes: this.sizeBytes,
      readGrains,
      look: async (first, count, isFull) => {
        if (!isFull && isUnchanged(first, count))
          return new Uint8Array(count).fill(grainState.same);
        return Uint8Array.from({ length: count }, (_, at) => stateOf(first + at, isFull));
      },
      stretchAt: async (first, isFull) => {
        const isCompared = !isFull && older !== null && first * grainBytes < older.sizeBytes;
        const sizeBytes = isCompared ? Math.min(older.sizeBytes, this.sizeBytes) : this.sizeBytes;
        const next = [...this.grains.keys(), ...(isCompared ? older.grains.keys() : [])]
          .filter((grain) => !isCompared || older.grains.get(grain) !== this.grains.get(grain))
          .reduce((low, at) => (at >= first ? Math.min(low, at) : low), sizeBytes / grainBytes);
        const endGrain = runOf(next) * grainsPerShardRun;
        const state = isCompared ? grainState.same : grainState.empty;
        return endGrain > first ? { state, endGrain } : null;
      },
      read: async (grains) => {
        readGrains.push(...grains);
        return grains.map((grain) => this.grains.get(grain) ?? Buffer.alloc(grainBytes));
      },
    };
  }

  bytes(): Buffer {
    const bytes = Buffer.alloc(this.sizeBytes);
    for (const [grain, block] of this.grains) block.copy(bytes, grain * grainBytes);
    return bytes;
  }
}

export async function createRepository(store: BackupStore, seal: SealDeps): Promise<Repository> {
  await writeRepositoryFile(store, seal, new Map());
  return Repository.open(store, seal);
}

const clusterId = "c".repeat(32);

export class BackupScene {
  /** The simulated wall-clock time, which the store uses too. */
  wallMs = Date.UTC(2027, 0, 1);
  readonly clock: Clock = {
    nowMs: () => this.wallMs,
    wallMs: () => this.wallMs,
    after: () => ({ cancel: () => {} }),
    soon: (action) => queueMicrotask(action),
  };
  readonly store = new MemoryStore(this.clock);
  readonly #prng = new Prng(7);
  #snapshots = 0;

  readonly random = (bytes: number): Buffer =>
    Buffer.from(Array.from({ length: bytes }, () => this.#prng.between(0, 255)));

  readonly seal: SealDeps = {
    identity: newIdentity(this.random),
    isEncrypted: false,
    random: this.random,
  };

  /** The name under which the store has an object. */
  stored(name: string): string {
    return new SealedStore(this.store, this.seal).storedName(name);
  }

  create(isEncrypted = false, store: BackupStore = this.store): Promise<Repository> {
    return createRepository(store, { ...this.seal, isEncrypted });
  }

  /** The dependencies of a backup run, with an empty block cache. */
  deps(repository: Repository): RunDeps {
    const known = new KnownBlocks(memoryKv(), Buffer.alloc(32));
    return {
      repository,
      known,
      clock: this.clock,
      random: this.random,
      confirm: async () => true,
      signal: new AbortController().signal,
      progress: () => {},
    };
  }

  /** Runs `count` prunes, each more than a day after the previous one. */
  async prunes(repository: Repository, count: number): Promise<void> {
    for (let done = 0; done < count; done += 1) {
      this.wallMs += 25 * 3_600_000;
      await prune({ repository, random: this.random });
    }
  }

  about({ name, uuid }: MemoryVolume): BackupMetadata {
    this.#snapshots += 1;
    const id = String(this.#snapshots).padStart(32, "5");
    const snapshot = { id, name: `daily-${this.#snapshots}`, takenMs: this.wallMs, volumeCount: 1 };
    return {
      volume: { name, uuid },
      clusterId,
      snapshot,
      isScheduled: true,
      sequence: this.#snapshots,
    };
  }
}

/** An empty repository, and a volume with data in its first 40 grains. */
export async function beginScene() {
  const scene = new BackupScene();
  const repository = await scene.create();
  const volume = new MemoryVolume(1);
  for (let grain = 0; grain < 40; grain += 1) volume.write(grain, 1);
  const snapshot = volume.snapshot();
  return { scene, repository, deps: scene.deps(repository), volume, snapshot };
}
