import { assert } from "../../assert.ts";
import type { ChunkCache } from "../../chunk/chunk-cache.ts";
import {
  type ClusterState,
  grainsPerShardRun,
  keptVolume,
  runOf,
  type SnapshotVolume,
  snapshotById,
  type VolumeRecord,
  volumeByUuid,
} from "../../cluster/cluster-state.ts";
import type { ByteRange } from "../../cluster/records/loss-records.ts";
import type { Bookmark } from "../../cluster/records/mirrors.ts";
import { grainState, type SnapshotSource, type Stretch } from "../../cluster/snapshot-source.ts";
import type { CipherSource, VolumeCipher } from "../../crypt/volume-cipher.ts";
import type { Extent } from "../../map/table/grain.ts";
import { nextTurn, pauseFor } from "../../platform/pause.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import { grainBytes, sectorBytes } from "../../sizes.ts";
import type { ChunkContext } from "../chunks/chunk-context.ts";
import type { ChunkReader } from "../chunks/chunk-reader.ts";
import { lossName } from "../chunks/fetch-outcome.ts";
import { healIfListed } from "../chunks/missing-copies.ts";
import { GrainChunks, type GrainRead } from "./grain-chunks.ts";
import { SnapshotFault } from "./snapshot-fault.ts";
import { type GrainRange, type Pace, SnapshotMap } from "./snapshot-map.ts";

/** The number of grains read in one batch (2 MiB). */
const batchGrains = 32;
/** The widest range of grains that one map look-up covers. */
const rangeGrainsMax = 64;
/** Looks into a stretch that is known to be uniform need no I/O. This many take about 1 ms. */
const looksPerTurn = 256;
const againMs = 100;
const notCompared = { since: 0, end: 0 };

type OnLost = (grain: number, range: ByteRange) => void;

export interface SnapshotReaderDeps {
  readonly context: ChunkContext;
  readonly chunks: ChunkCache;
  readonly reader: ChunkReader;
  readonly keys: CipherSource;
  readonly share: TimeShare;
  /** Brings the cluster state up to date. Resolves false if the control plane is unreachable. */
  refresh(): Promise<boolean>;
}

/** In place of a snapshot's id: the content of a read-only clone, which never changes either. */
export const wholeClone = "clone";

/** Selects a snapshot by its id, and a volume in it by its uuid. */
export interface SnapshotChoice {
  readonly snapshot: string;
  readonly volume: string;
  /** An older snapshot of the volume or a bookmark to compare with, or "" for none. */
  readonly older: string | Bookmark;
  /** These reads do not rest as background work does, for instance because hosts wait for them. */
  readonly isUrgent?: boolean;
}

/**
 * Reads a volume as it was in a snapshot, at any brick. It needs no attachment, because snapshots
 * never change. All reads reject with a SnapshotFault.
 *
 * If the snapshot is deleted meanwhile, its data may be gone and read as zeros. So what was read
 * counts only if `confirm` says afterwards that the snapshot still exists.
 */
export class SnapshotReader implements SnapshotSource {
  readonly sizeBytes: number;
  readonly #deps: SnapshotReaderDeps;
  readonly #choice: SnapshotChoice;
  readonly #map: SnapshotMap;
  readonly #grains: GrainChunks;
  readonly #pace: Pace;
  /** For incremental reads: the older snapshot's generation, and the grain at which it ends. */
  readonly #compared: { readonly since: number; readonly end: number };
  #lookCount = 0;

  /** Returns null if the volume has no such snapshot. */
  static open(deps: SnapshotReaderDeps, choice: SnapshotChoice): SnapshotReader | null {
    const state = deps.context.state();
    const part = partOf(state, choice.snapshot, choice.volume);
    const volume = keptVolume(state, choice.volume);
    if (part === undefined || volume === undefined) return null;
    const older =
      typeof choice.older === "string" ? partOf(state, choice.older, choice.volume) : choice.older;
    return new SnapshotReader(deps, choice, volume, part, older);
  }

  private constructor(
    deps: SnapshotReaderDeps,
    choice: SnapshotChoice,
    volume: VolumeRecord,
    part: SnapshotVolume,
    older: Bookmark | undefined,
  ) {
    assert(!volume.isNew, "a snapshot fixes the volume's shards");
    const { context, chunks, reader } = deps;
    const { clock } = context.platform;
    const { branch, generation, origins, sizeBytes } = part;
    this.sizeBytes = sizeBytes;
    this.#deps = deps;
    this.#choice = choice;
    this.#pace = (step) => (choice.isUrgent ? step() : deps.share.run(step));
    const points = [{ branch, generation }, ...origins];
    this.#map = new SnapshotMap(context, volume, points, () => this.#volume());
    this.#grains = new GrainChunks(chunks, reader, (action) => clock.soon(action));
    this.#compared =
      older !== undefined && isEarlier(older, part)
        ? { since: older.generation, end: older.sizeBytes / grainBytes }
        : notCompared;
  }

  async look(firstGrain: number, count: number, isFull = false): Promise<Uint8Array> {
    this.#lookCount += 1;
    if (this.#lookCount % looksPerTurn === 0) await nextTurn(this.#deps.context.platform.clock);
    const { since, end } = isFull ? notCompared : this.#compared;
    // Compare only the grains that the older snapshot has: the volume may have grown since.
    const comparedCount = Math.min(count, Math.max(0, end - firstGrain));
    const parts = [
      { range: { firstGrain, grainCount: comparedCount }, since },
      {
        range: { firstGrain: firstGrain + comparedCount, grainCount: count - comparedCount },
        since: 0,
      },
    ];
    const states = new Uint8Array(count);
    for (const { range, since } of parts) {
      if (range.grainCount === 0) continue;
      const found = await this.#map.changes(range, since, this.#pace);
      states.set(found, range.firstGrain - firstGrain);
    }
    return states;
  }

  /**
   * The first run from `first` on that may have changed since the older snapshot or, with `isFull`,
   * that may have data. It is the number of runs if there is none.
   */
  nextRun(first: number, isFull: boolean): Promise<number> {
    const grainCount = this.sizeBytes / grainBytes;
    const runCount = runOf(grainCount - 1) + 1;
    if (isFull) return this.#map.skip({ first, end: runCount }, grainState.empty, 0, this.#pace);
    const { since, end } = this.#compared;
    const runs = { first, end: end >= grainCount ? runCount : runOf(end) };
    return this.#map.skip(runs, grainState.same, since, this.#pace);
  }

  async stretchAt(firstGrain: number, isFull: boolean): Promise<Stretch | null> {
    const first = runOf(firstGrain);
    const upTo = (run: number, state: Stretch["state"]) => {
      const endGrain = Math.min(run, runOf(this.sizeBytes / grainBytes)) * grainsPerShardRun;
      return endGrain > firstGrain ? { state, endGrain } : null;
    };
    const isCompared = !isFull && firstGrain < this.#compared.end;
    const same = isCompared ? upTo(await this.nextRun(first, false), grainState.same) : null;
    if (same !== null) return same;
    const end = await this.nextRun(first, true);
    if (!isCompared || end === first) return upTo(end, grainState.empty);
    // A primary that has restarted knows only that its runs are empty, and the others that theirs
    // are unchanged. But a run that was trimmed must not take the unchanged ones behind it along.
    const known = await this.#map.skip({ first, end }, null, this.#compared.since, this.#pace);
    return upTo(known, grainState.empty);
  }

  /** With `onLost`, lost bytes read as zeros, and are reported to it. */
  async read(grains: readonly number[], onLost?: OnLost): Promise<Buffer[]> {
    const read: Buffer[] = [];
    for (let at = 0; at < grains.length; at += batchGrains) {
      const batch = grains.slice(at, at + batchGrains);
      read.push(...(await this.#pace(() => this.#readBatch(batch, onLost))));
    }
    return read;
  }

  /** The extents that overlap a range within one grain. */
  async extentsIn(offsetBytes: number, lengthBytes: number): Promise<Extent[]> {
    const firstGrain = Math.floor(offsetBytes / grainBytes);
    const first = (offsetBytes % grainBytes) / sectorBytes;
    const end = first + lengthBytes / sectorBytes;
    const extents = (await this.#map.extents({ firstGrain, grainCount: 1 })).get(firstGrain) ?? [];
    return extents.filter((it) => it.firstSector < end && first < it.firstSector + it.sectorCount);
  }

  /**
   * Whether the snapshot still exists in an up-to-date cluster state. If so, all earlier reads are
   * valid. Rejects if the control plane is unreachable.
   */
  async confirm(): Promise<boolean> {
    if (!(await this.#deps.refresh())) {
      throw new SnapshotFault("unavailable", "the control plane does not answer");
    }
    const state = this.#deps.context.state();
    return partOf(state, this.#choice.snapshot, this.#choice.volume) !== undefined;
  }

  /** The volume's current record. Throws if the snapshot is deleted or still being restored. */
  #volume(): VolumeRecord {
    const { snapshot, volume: uuid } = this.#choice;
    const state = this.#deps.context.state();
    const volume = keptVolume(state, uuid);
    if (volume === undefined || partOf(state, snapshot, uuid) === undefined) throw deleted();
    if (volume.restore === undefined) return volume;
    const { name } = volume;
    throw new SnapshotFault("unavailable", `volume ${name} is still being restored from a backup`);
  }

  #cipher(): VolumeCipher | null {
    const volume = this.#volume();
    const { keys } = this.#deps;
    if (keys.hasKey(volume)) return keys.cipherOf(volume);
    throw new SnapshotFault("unavailable", `this brick lacks the key of volume ${volume.name}`);
  }

  async #readBatch(grains: readonly number[], onLost?: OnLost): Promise<Buffer[]> {
    const cipher = this.#cipher();
    const found = await Promise.all(rangesOf(grains).map((range) => this.#map.extents(range)));
    const extents = new Map(found.flatMap((grainExtents) => [...grainExtents]));
    return Promise.all(
      grains.map((grain) => this.#readGrain(grain, extents.get(grain) ?? [], cipher, onLost)),
    );
  }

  /**
   * A chunk that is not found may have been replaced by compaction, so the map is looked up
   * again. The data is lost only if the map still references the same chunk in the same form.
   */
  async #readGrain(
    grain: number,
    extents: readonly Extent[],
    cipher: VolumeCipher | null,
    onLost?: OnLost,
  ): Promise<Buffer> {
    const { platform, calls, options, hooks } = this.#deps.context;
    let deadlineMs = platform.clock.nowMs() + options.operationDeadlineMs;
    let lostName: string | null = null;
    const skipped = new Set<string>();
    const isSkipped = (extent: Extent) => skipped.size > 0 && skipped.has(lossName(extent));
    let found = extents;
    let read = await this.#grains.read(grain, found, cipher, true);
    while (!read.ok) {
      if (read.fault === "lost" && lostName === read.name) {
        // This brick's cluster state may not show yet that the snapshot is deleted.
        if (!(await this.confirm())) throw deleted();
        if (onLost === undefined) throw lost(grain);
        skipped.add(read.name);
        deadlineMs = platform.clock.nowMs() + options.operationDeadlineMs;
      } else {
        if (read.fault === "lost") lostName = read.name;
        if (platform.clock.nowMs() >= deadlineMs) throw unreadable(grain, read);
        await pauseFor(platform.clock, againMs);
        found = (await this.#map.extents({ firstGrain: grain, grainCount: 1 })).get(grain) ?? [];
      }
      read = await this.#grains.read(
        grain,
        found.filter((extent) => !isSkipped(extent)),
        cipher,
      );
    }
    for (const { key, firstSector, sectorCount } of found.filter(isSkipped)) {
      const offsetBytes = grain * grainBytes + firstSector * sectorBytes;
      hooks.chunkLost?.(key);
      onLost!(grain, [offsetBytes, offsetBytes + sectorCount * sectorBytes]);
    }
    if (read.missing.length > 0) {
      const now = await this.#map.extents({ firstGrain: grain, grainCount: 1 });
      healIfListed(calls, read.missing, now.get(grain) ?? []);
    }
    return read.bytes;
  }
}

function lost(grain: number): SnapshotFault {
  const offset = `${grain * grainBytes}`;
  return new SnapshotFault("lost", `no brick has the data at byte ${offset} of the snapshot`);
}

function deleted(): SnapshotFault {
  return new SnapshotFault("deleted", "the snapshot was deleted");
}

function unreadable(grain: number, { fault }: Exclude<GrainRead, { ok: true }>): SnapshotFault {
  const why =
    fault === "malformed"
      ? `the map record of grain ${grain} does not fit its chunk`
      : `the bricks that have the data at byte ${grain * grainBytes} do not answer`;
  return new SnapshotFault("unavailable", why);
}

function partOf(state: ClusterState, id: string, uuid: string): SnapshotVolume | undefined {
  if (id !== wholeClone) return snapshotById(state, id)?.volumes[uuid];
  const {
    readOnly,
    sizeBytes,
    origins: [first, ...origins] = [],
  } = volumeByUuid(state, uuid) ?? {};
  return readOnly && first ? { ...first, origins, sizeBytes: sizeBytes! } : undefined;
}

/**
 * Whether the map can compute the changes between the two snapshots. A rollback starts a new
 * branch, after which all data counts as changed.
 */
function isEarlier(older: Bookmark, newer: SnapshotVolume): boolean {
  return older.branch === newer.branch && older.generation <= newer.generation;
}

/** Groups these grains into ranges, one per map look-up. */
function rangesOf(grains: readonly number[]): GrainRange[] {
  const ranges: { firstGrain: number; grainCount: number }[] = [];
  for (const grain of grains) {
    const last = ranges.at(-1);
    const isNear =
      last !== undefined &&
      grain >= last.firstGrain &&
      grain < last.firstGrain + rangeGrainsMax &&
      runOf(grain) === runOf(last.firstGrain);
    if (!isNear) ranges.push({ firstGrain: grain, grainCount: 1 });
    else last.grainCount = Math.max(last.grainCount, grain + 1 - last.firstGrain);
  }
  return ranges;
}
