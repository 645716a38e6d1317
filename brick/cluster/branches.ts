import type { BrickNumber } from "../sizes.ts";
import { ownBranch } from "./branch-numbers.ts";
import {
  type ClusterState,
  keptVolume,
  keptVolumes,
  type Point,
  type SnapshotRecord,
  type VolumeRecord,
} from "./cluster-state.ts";
import { mergedGeneration } from "./flattening.ts";
import { sharedClass } from "./placement/device-classes.ts";
import type { ClassPreference } from "./records/class-preference.ts";
import { backedUpGeneration, type GrainRange, unrestoredGrains } from "./records/restore.ts";
import { lineSummary } from "./recovery-points.ts";

/**
 * Finds the volumes, snapshots and clones that read each branch (one line of a volume's history) in
 * the address map. Branch numbers are never reused, so an unread branch is garbage for good.
 */

/** Stands for a volume's live data where a generation (snapshot counter) is expected. */
export const liveGeneration = 2 ** 32 - 1;

/** A full copy of a volume and its snapshots on one brick (pins.ts). */
export interface PinnedCopy {
  readonly uuid: string;
  readonly brick: BrickNumber;
}

/** How cold data should be stored. The fields are those of a volume. */
export type ColdForm = Pick<VolumeRecord, "dataFragments" | "compress" | "coldAtMs">;

/** How many copies are wanted and where, and how many all data have. That is fewer in a raise. */
export type Copies = Required<Pick<VolumeRecord, "copies" | "copiesMade">> & ClassPreference;

/** How many copies all data of the volume have been given. Lost bricks are not subtracted. */
export function copiesMadeOf(volume: VolumeRecord): number {
  return volume.copiesMade ?? volume.copies;
}

/** A user of address map data: a volume, a snapshot, or a series of recovery points. */
export interface Reader extends Copies {
  readonly form: ColdForm;
  /** Absent if the volume has no pinned copy. */
  readonly pin?: PinnedCopy;
  /** Where to look for a grain, in order: the reader's own history, then that of each ancestor. */
  readonly points: readonly Point[];
  /**
   * Only for a series of recovery points: their generations (snapshot counters), ascending.
   * `points` has just the oldest, since ancestor data that is overwritten there is also overwritten
   * later.
   */
  readonly recoveryPoints?: Uint32Array;
}

interface BranchReaders {
  readonly readers: readonly Reader[];
  /** The versions (generations) that the volume, snapshots and recovery points read. Sorted. */
  readonly direct: readonly ArrayLike<number>[];
  /** The versions (generations) of this branch that clones are based on, ascending. */
  readonly asOrigin: readonly number[];
  /** The highest number of copies that any reader needs. */
  readonly copies: number;
  /** The copies that readers want of these versions (generations), ascending. Null means of all. */
  readonly demands: readonly (Copies & { readonly generations: readonly number[] | null })[];
  readonly form: ColdForm;
  /** For each pinned copy, the versions (generations) that it must hold, in ascending lists. */
  readonly pins: readonly {
    readonly pin: PinnedCopy;
    readonly generations: readonly ArrayLike<number>[];
  }[];
}

/** What the cluster state records about a writable branch. */
type WrittenBranch = Pick<VolumeRecord, "uuid" | "generation" | "origins" | "restore">;

type ReadersByBranch = ReadonlyMap<number, BranchReaders>;

/** A copy count above any real one, assumed for data too new to appear in the cluster state. */
const copiesUnknown = 255;

export class Branches {
  #state: ClusterState | null = null;
  /** One index from branch to readers for each kind of reader in the cluster state. */
  #tables: readonly ReadersByBranch[] = [];
  /** The last answer of `#find`. A walk asks for the same branch millions of times. */
  #found: { readonly branch: number; readonly readers: readonly BranchReaders[] } | null = null;
  /** The branches that receive writes, from a volume or from a restore, by branch number. */
  #written: ReadonlyMap<number, WrittenBranch> = new Map();

  /**
   * The most copies that any reader asks of any data of a branch (one line of a volume's history).
   * Null if nothing reads it; `unknown` if it is too new to appear in `state`.
   * `mapBranch` may carry the flags of branch-numbers.ts.
   */
  copiesOf(state: ClusterState, mapBranch: number, unknown = copiesUnknown): number | null {
    const branch = ownBranch(mapBranch);
    const found = this.#find(state, branch);
    if (found.length > 0) return Math.max(...found.map(({ copies }) => copies));
    return isUnknown(state, branch) ? unknown : null;
  }

  /**
   * The copies of the branch's versions (generations) in (`after`, `upTo`]. Null if `state` knows
   * of no reader. A clone counts only for the version that it began as. The branch's own volume
   * counts for all, because it may have snapshots that are too new for `state`.
   */
  copiesBetween(state: ClusterState, branch: number, after: number, upTo: number): Copies | null {
    let most: Copies | null = null;
    for (const { demands } of this.#find(state, branch)) {
      for (const demand of demands) {
        if (demand.generations !== null && !hasBetween(demand.generations, after, upTo)) continue;
        most = sharedCopies(most ?? demand, demand);
      }
    }
    return most?.copies ? most : null;
  }

  /** The form that the branch's cold data should have. Null if `state` knows of no reader. */
  coldFormOf(state: ClusterState, mapBranch: number): ColdForm | null {
    const found = this.#find(state, ownBranch(mapBranch));
    return found.length === 0 ? null : found.map(({ form }) => form).reduce(sharedForm);
  }

  /** The pinned copies that need any version (generation) of the branch in (`after`, `upTo`]. */
  pinsBetween(state: ClusterState, branch: number, after: number, upTo: number): PinnedCopy[] {
    const found: PinnedCopy[] = [];
    for (const { pins } of this.#find(state, branch)) {
      for (const { pin, generations } of pins) {
        if (found.some(({ uuid }) => uuid === pin.uuid)) continue;
        if (generations.some((list) => hasBetween(list, after, upTo))) found.push(pin);
      }
    }
    return found;
  }

  /** Whether a volume or restore writes the branch. Also true if it is too new for `state`. */
  isWritten(state: ClusterState, branch: number): boolean {
    this.#follow(state);
    return this.#written.has(branch) || isUnknown(state, branch);
  }

  /**
   * The ancestors that supply the data never written in this branch, as for a clone. Null if no
   * volume has the branch: it is too new for `state`, or its volume was rolled back or destroyed.
   */
  originsOf(state: ClusterState, branch: number): readonly Point[] | null {
    this.#follow(state);
    return this.#written.get(branch)?.origins ?? null;
  }

  /** The origins of a branch that a volume, snapshot or journal is on. Null if none is. */
  pastOriginsOf(state: ClusterState, branch: number): readonly Point[] | null {
    for (const { readers } of this.#find(state, branch)) {
      const reader = readers.find(({ points }) => points[0]!.branch === branch);
      if (reader !== undefined) return reader.points.slice(1);
    }
    return null;
  }

  /** The grains that a restore from backup has yet to write. A stale `state` overestimates them. */
  unrestoredIn(state: ClusterState, branch: number): GrainRange {
    this.#follow(state);
    return unrestoredGrains(this.#written.get(branch)?.restore);
  }

  /**
   * Whether anything reads a version (generation) of the branch in (`after`, `upTo`]. `state` may
   * be stale, so versions too new to appear in it count as read.
   */
  isReadBetween(state: ClusterState, branch: number, after: number, upTo: number): boolean {
    if (this.isReadDirectlyBetween(state, branch, after, upTo)) return true;
    return this.#find(state, branch).some(({ asOrigin }) => hasBetween(asOrigin, after, upTo));
  }

  /** Like `isReadBetween`, but ignores reads by clones. */
  isReadDirectlyBetween(state: ClusterState, branch: number, after: number, upTo: number): boolean {
    if (isUnknown(state, branch)) return true;
    const found = this.#find(state, branch);
    const known = this.#written.get(branch)?.generation;
    if (known !== undefined && upTo !== liveGeneration && upTo > known) return true;
    return found.some(({ direct }) => direct.some((list) => hasBetween(list, after, upTo)));
  }

  /** The clones and their snapshots that read a version of the branch in (`after`, `upTo`]. */
  clonesBetween(state: ClusterState, branch: number, after: number, upTo: number): Reader[] {
    return this.readersOf(state, branch).filter(({ points }) =>
      points.some((point, at) => {
        const isBetween = point.generation > after && point.generation <= upTo;
        return at > 0 && point.branch === branch && isBetween;
      }),
    );
  }

  /** The uuid of the volume that writes the branch, if any. */
  writerOf(state: ClusterState, branch: number): string | undefined {
    this.#follow(state);
    return this.#written.get(branch)?.uuid;
  }

  /** The branch's current generation (snapshot counter), or 0 if no volume writes to it. */
  generationOf(state: ClusterState, branch: number): number {
    this.#follow(state);
    return this.#written.get(branch)?.generation ?? 0;
  }

  /** All readers of the branch, direct or through a clone. */
  readersOf(state: ClusterState, branch: number): readonly Reader[] {
    return this.#find(state, branch).flatMap(({ readers }) => readers);
  }

  #find(state: ClusterState, branch: number): readonly BranchReaders[] {
    this.#follow(state);
    if (this.#found?.branch !== branch) {
      const merged = state.flattenings?.find((flattening) => flattening.branch === branch);
      const read = merged === undefined ? branch : merged.origins[0]!.branch;
      const found = this.#tables.flatMap((table) => table.get(read) ?? []);
      const readers = merged ? found.map((some) => asMerged(some, merged.origins[0]!)) : found;
      this.#found = { branch, readers };
    }
    return this.#found.readers;
  }

  #follow(state: ClusterState): void {
    const last = this.#state;
    if (last === state) return;
    this.#state = state;
    this.#found = null;
    const { volumes, deleted, destroyed, pendingSnapshots, journals } = state;
    if (last?.volumes !== volumes || last.deleted !== deleted || last.destroyed !== destroyed) {
      this.#written = new Map(keptVolumes(state).flatMap(writtenBranches));
    }
    this.#tables = [
      readersFrom(volumes, () => Object.values(volumes).map(asReader)),
      readersFrom(deleted, () => Object.values(deleted).map(asReader)),
      destroyed ? readersFrom(destroyed, () => Object.values(destroyed).map(asReader)) : none,
      snapshotsFrom(state, last?.snapshots ?? []),
      readersFrom(pendingSnapshots, () => snapshotReaders(state, Object.values(pendingSnapshots))),
      readersFrom(journals, () => journalReaders(state)),
    ];
  }
}

const readerTables = [
  "volumes",
  "deleted",
  "destroyed",
  "snapshots",
  "pendingSnapshots",
  "journals",
  "flattenings",
] as const;

/** True only if the same records of the map are read in both states. */
export function haveSameReaders(a: ClusterState, b: ClusterState): boolean {
  return readerTables.every((table) => a[table] === b[table]);
}

/**
 * Nothing reads a flattening's new branch yet. All of it is kept for whatever reads the nearest of
 * the merged origins, in the copies, form and pinned copies that those readers want.
 */
function asMerged(read: BranchReaders, nearest: Point): BranchReaders {
  const { copies, form, pins } = read;
  // A clone of another version will not read the merged records. It still counts for their code.
  const demands = read.demands.map((demand) => {
    const isReader = demand.generations?.includes(nearest.generation) ?? true;
    return { ...demand, generations: isReader ? null : [liveGeneration] };
  });
  const generations = [[mergedGeneration]];
  const pinned = pins.map(({ pin }) => ({ pin, generations }));
  return { readers: [], direct: generations, asOrigin: [], copies, demands, form, pins: pinned };
}

function writtenBranches(volume: VolumeRecord): [number, WrittenBranch][] {
  const { branch, restore } = volume;
  if (restore === undefined) return [[branch, volume]];
  const backedUp = { uuid: volume.uuid, generation: backedUpGeneration, origins: [] };
  return [
    [branch, volume],
    [restore.branch, backedUp],
  ];
}

type History = Pick<VolumeRecord, "branch" | "origins">;
const snapshotsByVolume = new WeakMap<object, Map<string, [string, History][]>>();

/** The volume, its snapshots and its journal's lines. After a rollback their branches differ. */
export function historyOf({ snapshots, journals }: ClusterState, volume: VolumeRecord): History[] {
  let byVolume = snapshotsByVolume.get(snapshots);
  if (byVolume === undefined) {
    const parts = snapshots.flatMap(({ volumes }) => Object.entries(volumes));
    snapshotsByVolume.set(snapshots, (byVolume = Map.groupBy(parts, ([uuid]) => uuid)));
  }
  const own = (byVolume.get(volume.uuid) ?? []).map(([, part]) => part);
  return [volume, ...own, ...(journals[volume.uuid]?.lines ?? [])];
}

/** The branches whose records the volume or its history may read. */
export function branchesReadBy(state: ClusterState, volume: VolumeRecord): Set<number> {
  const points = historyOf(state, volume).flatMap((line) => [line, ...line.origins]);
  return new Set(points.map(({ branch }) => branch));
}

function asReader(volume: VolumeRecord): Reader {
  const { branch, origins } = volume;
  return { ...redundancyOf(volume), points: [{ branch, generation: liveGeneration }, ...origins] };
}

/** The volume's redundancy settings: its number of copies, its cold form and its pinned copy. */
function redundancyOf(volume: VolumeRecord | undefined): Omit<Reader, "points"> {
  if (volume === undefined) return { copies: 0, copiesMade: 0, form: {} };
  const { uuid, copies, pin } = volume;
  const wanted = sharedCopies({ copies, copiesMade: copiesMadeOf(volume) }, volume);
  const form = sharedForm(volume, volume);
  return { ...wanted, form, ...(pin !== undefined && { pin: { uuid, brick: pin } }) };
}

/** Data that two readers share get the most copies, and move if either reader's do. */
function sharedCopies(a: Copies, b: Partial<Copies>): Copies {
  const deviceClass = sharedClass(a.deviceClass, b.deviceClass);
  const classMove = a.classMove ?? b.classMove;
  return {
    copies: Math.max(a.copies, b.copies ?? 0),
    copiesMade: Math.max(a.copiesMade, b.copiesMade ?? 0),
    ...(deviceClass && { deviceClass }),
    ...(classMove && { classMove }),
  };
}

/** Data that two readers share get the smaller k, and are compressed only if both want that. */
function sharedForm(a: ColdForm, b: ColdForm): ColdForm {
  const { dataFragments } = (a.dataFragments ?? 1) < (b.dataFragments ?? 1) ? a : b;
  const coldAtMs = Math.max(a.coldAtMs ?? 0, b.coldAtMs ?? 0);
  return {
    ...(dataFragments && { dataFragments }),
    ...(a.compress && b.compress && { compress: true }),
    ...(coldAtMs > 0 && { coldAtMs }),
  };
}

/**
 * Snapshots inherit their volume's copy count and pinned brick. A change to either replaces the
 * snapshot records, which invalidates the caches below.
 */
function snapshotReaders(
  state: ClusterState,
  snapshots: readonly Pick<SnapshotRecord, "volumes">[],
): Reader[] {
  return snapshots.flatMap(({ volumes }) =>
    Object.entries(volumes).map(([uuid, { branch, generation, origins }]) => {
      return {
        ...redundancyOf(keptVolume(state, uuid)),
        points: [{ branch, generation }, ...origins],
      };
    }),
  );
}

function journalReaders(state: ClusterState): Reader[] {
  return Object.entries(state.journals).flatMap(([uuid, { lines }]) =>
    lines.map((line) => {
      const recoveryPoints = lineSummary(line).generations;
      const oldest = { branch: line.branch, generation: recoveryPoints[0]! };
      return {
        ...redundancyOf(keptVolume(state, uuid)),
        points: [oldest, ...line.origins],
        recoveryPoints,
      };
    }),
  );
}

/**
 * Caches the reader index of each (immutable) table of the cluster state. So adding a recovery
 * point does not reindex the snapshots.
 */
const derived = new WeakMap<object, ReadersByBranch>();

function readersFrom(table: object, list: () => readonly Reader[]): ReadersByBranch {
  let readers = derived.get(table);
  if (readers === undefined) {
    readers = byBranch(list());
    derived.set(table, readers);
  }
  return readers;
}

const none: ReadersByBranch = new Map();

/** Updates the index `before` with added and removed readers, touching only their branches. */
function byBranch(
  added: readonly Reader[],
  before = none,
  gone: ReadonlySet<Reader> = new Set(),
): ReadersByBranch {
  const changed = new Map<number, Reader[]>();
  for (const reader of gone) for (const { branch } of reader.points) changed.set(branch, []);
  for (const reader of added) {
    for (const { branch } of reader.points) {
      const there = changed.get(branch);
      if (there === undefined) changed.set(branch, [reader]);
      else there.push(reader);
    }
  }
  const after = new Map(before);
  for (const [branch, more] of changed) {
    const stay = before.get(branch)?.readers.filter((reader) => !gone.has(reader)) ?? [];
    if (stay.length + more.length === 0) after.delete(branch);
    else after.set(branch, summary(branch, [...stay, ...more]));
  }
  return after;
}

/** Caches readers by snapshot record, which is immutable. */
const readersOfSnapshot = new WeakMap<SnapshotRecord, readonly Reader[]>();

/** Indexes the snapshots by the branches they read, by updating the index of the list `last`. */
function snapshotsFrom(state: ClusterState, last: readonly SnapshotRecord[]): ReadersByBranch {
  const { snapshots } = state;
  const known = derived.get(snapshots);
  if (known !== undefined) return known;
  const before = derived.get(last);
  const { gone, added } = difference(before === undefined ? [] : last, snapshots);
  for (const snapshot of added) {
    if (!readersOfSnapshot.has(snapshot)) {
      readersOfSnapshot.set(snapshot, snapshotReaders(state, [snapshot]));
    }
  }
  const readersIn = (some: readonly SnapshotRecord[]) =>
    some.flatMap((snapshot) => readersOfSnapshot.get(snapshot)!);
  const readers = byBranch(readersIn(added), before, new Set(readersIn(gone)));
  derived.set(snapshots, readers);
  return readers;
}

/** Diffs two snapshot lists in one pass: snapshots keep their order, and new ones come last. */
function difference(
  before: readonly SnapshotRecord[],
  after: readonly SnapshotRecord[],
): { readonly gone: SnapshotRecord[]; readonly added: SnapshotRecord[] } {
  const gone: SnapshotRecord[] = [];
  const added: SnapshotRecord[] = [];
  let at = 0;
  for (const snapshot of after) {
    while (before[at] !== snapshot && at < before.length && before[at]!.id !== snapshot.id) {
      gone.push(before[at]!);
      at += 1;
    }
    if (before[at] !== snapshot) {
      if (at < before.length) gone.push(before[at]!);
      added.push(snapshot);
    }
    at += 1;
  }
  return { gone: [...gone, ...before.slice(at)], added };
}

function summary(branch: number, readers: readonly Reader[]): BranchReaders {
  const points = new Set<number>();
  const asOrigin = new Set<number>();
  const recoveryPoints: Uint32Array[] = [];
  let copies = 0;
  for (const reader of readers) {
    copies = Math.max(copies, reader.copies);
    for (const [at, point] of reader.points.entries()) {
      if (point.branch !== branch) continue;
      if (at > 0) asOrigin.add(point.generation);
      else if (reader.recoveryPoints === undefined) points.add(point.generation);
      else recoveryPoints.push(reader.recoveryPoints);
    }
  }
  const direct = [ascending(points), ...recoveryPoints];
  return {
    readers,
    copies,
    demands: demandsIn(branch, readers),
    form: readers.map(({ form }) => form).reduce(sharedForm),
    direct,
    asOrigin: ascending(asOrigin),
    pins: pinsIn(branch, readers),
  };
}

function demandsIn(branch: number, readers: readonly Reader[]): BranchReaders["demands"] {
  const keyOf = (it: Reader) => `${it.copies} ${it.copiesMade} ${it.deviceClass} ${it.classMove}`;
  const alike = Map.groupBy(readers, keyOf);
  return [...alike.values()].map((some) => {
    const wanted = sharedCopies(some[0]!, {});
    const isOwn = some.some(({ points }) => points[0]!.branch === branch);
    if (isOwn) return { ...wanted, generations: null };
    const read = some.map(({ points }) => points.find((at) => at.branch === branch)!.generation);
    return { ...wanted, generations: ascending(new Set(read)) };
  });
}

function pinsIn(branch: number, readers: readonly Reader[]): BranchReaders["pins"] {
  const found = new Map<
    string,
    { pin: PinnedCopy; points: Set<number>; recoveryPoints: Uint32Array[] }
  >();
  for (const { pin, points, recoveryPoints } of readers) {
    if (pin === undefined) continue;
    const known = found.get(pin.uuid) ?? { pin, points: new Set<number>(), recoveryPoints: [] };
    found.set(pin.uuid, known);
    for (const [at, point] of points.entries()) {
      if (point.branch !== branch) continue;
      if (at === 0 && recoveryPoints !== undefined) known.recoveryPoints.push(recoveryPoints);
      else known.points.add(point.generation);
    }
  }
  return [...found.values()].map(({ pin, points, recoveryPoints }) => {
    return { pin, generations: [ascending(points), ...recoveryPoints] };
  });
}

function ascending(numbers: ReadonlySet<number>): number[] {
  return [...numbers].sort((a, b) => a - b);
}

/** Whether the branch was created after this version of the cluster state. */
function isUnknown({ branchNext }: ClusterState, branch: number): boolean {
  return branch >= branchNext;
}

/** Whether one of the ascending numbers is above `after` and not above `upTo`. */
export function hasBetween(numbers: ArrayLike<number>, after: number, upTo: number): boolean {
  const at = firstAbove(numbers, after);
  return at < numbers.length && numbers[at]! <= upTo;
}

/** The index of the first number above `after`. */
export function firstAbove(numbers: ArrayLike<number>, after: number): number {
  let low = 0;
  let high = numbers.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (numbers[middle]! > after) high = middle;
    else low = middle + 1;
  }
  return low;
}
