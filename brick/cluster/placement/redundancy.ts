import type { BrickNumber } from "../../sizes.ts";
import { isPastBranch, ownBranch } from "../branch-numbers.ts";
import { type Branches, type Copies, liveGeneration, type PinnedCopy } from "../branches.ts";
import { brickOf, type ClusterState, isReachable } from "../cluster-state.ts";
import { sharedClass, type Wanted } from "./device-classes.ts";
import {
  areTogether,
  domainCount,
  domainsOf,
  inOtherDomains,
  isLasting,
  lacksSecondDomain,
  numbersOf,
  spreadOverDomains,
} from "./failure-domain.ts";
import { leavingForSpace } from "./full-bricks.ts";
import { openPin } from "./pins.ts";
import { stays, takesNew } from "./placement.ts";

/**
 * Repair adds copies, rebalancing moves them, and garbage collection drops those that are surplus.
 * If they disagreed on where a chunk belongs, each would undo the work of another for ever. So they
 * all ask here: `redundancyOf` says what a map record's chunks need, and `compare` says which
 * bricks meet that need. The callers only rank the bricks (placement.ts).
 */

export interface Redundancy extends Wanted {
  /** Bricks that must each have a copy, so that their pinned copies are complete. */
  readonly pins: readonly BrickNumber[];
}

/** What the chunks of one map record need. */
export interface RecordRedundancy extends Pick<Redundancy, "pins">, Copies {
  /** Applies to coded chunks instead. A branch has one code, which all its readers decide. */
  readonly coded: Copies;
}

/** The key of a map record, and the generation in which it last changed. */
export interface MapRecord {
  readonly branch: number;
  readonly generation: number;
  readonly value: { readonly generation: number };
}

/**
 * The most that the record's own readers ask of its chunks, so a new write needs just the copies of
 * its volume (docs/internals/copies.md, "How many copies stay"). Null if nothing uses its branch.
 * For `unknownCopies`, see `Branches.copiesOf`.
 */
export function redundancyOf(
  branches: Branches,
  state: ClusterState,
  record: MapRecord,
  unknownCopies?: number,
): RecordRedundancy | null {
  const copies = branches.copiesOf(state, record.branch, unknownCopies);
  if (copies === null) return null;
  const branch = ownBranch(record.branch);
  const coded = branches.copiesBetween(state, branch, 0, liveGeneration) ?? {
    copies,
    copiesMade: copies,
  };
  const own =
    branches.copiesBetween(state, branch, record.value.generation, lastReaderOf(record)) ?? coded;
  const pins = pinsOfRecord(branches, state, record).map(({ brick }) => brick);
  return { ...own, coded, pins };
}

/** The newest generation that reads the record. */
function lastReaderOf({ branch, generation }: MapRecord): number {
  return isPastBranch(branch) ? generation : liveGeneration;
}

/**
 * The copies that one chunk of a record should get, and those that it has had and must keep. A
 * coded chunk counts as one copy more than it has parity fragments.
 */
export function copiesFor(
  wanted: RecordRedundancy,
  chunk: { readonly holders: readonly BrickNumber[]; readonly dataFragments?: number | undefined },
): Copies {
  const { copies, copiesMade } = chunk.dataFragments === undefined ? wanted : wanted.coded;
  const namedCount = chunk.holders.length - (chunk.dataFragments ?? 1) + 1;
  return { copies, copiesMade: Math.min(copies, Math.max(copiesMade, namedCount)) };
}

/** The pinned copies (full copies of a volume on one brick) that must hold this record's data. */
export function pinsOfRecord(
  branches: Branches,
  state: ClusterState,
  record: MapRecord,
): PinnedCopy[] {
  const { branch, value } = record;
  return branches.pinsBetween(state, ownBranch(branch), value.generation, lastReaderOf(record));
}

/** The redundancy of a chunk that several records share: the most that any of them needs. */
export function strictestOf(all: readonly Redundancy[]): Redundancy {
  const copies = Math.max(0, ...all.map(({ copies }) => copies));
  const deviceClass = all.map((it) => it.deviceClass).reduce(sharedClass, undefined);
  return { copies, deviceClass, pins: [...new Set(all.flatMap(({ pins }) => pins))] };
}

/**
 * Chooses a chunk's bricks among its `holders` and the `others` that could take a copy, both ranked
 * best first. It takes the pinned bricks, then one brick of each further failure domain, then any.
 * Pinned bricks that share a failure domain count as one copy while another domain is on offer.
 */
export function compare(
  state: ClusterState,
  { copies, pins }: Redundancy,
  holders: readonly BrickNumber[],
  others: readonly BrickNumber[] = [],
): Record<"kept" | "missing" | "surplus", BrickNumber[]> {
  const all = [...holders, ...others.filter((brick) => !holders.includes(brick))];
  const pinned = all.filter((brick) => pins.includes(brick));
  const rest = all.filter((brick) => !pinned.includes(brick));
  const apartCounts = domainsOf(state).tiers.map(
    ({ of }) => Math.min(copies, domainCount(state, all, of)) - domainCount(state, pinned, of),
  );
  const count = Math.max(copies, pinned.length + Math.max(0, ...apartCounts));
  const chosen = [...pinned, ...spreadOverDomains(state, pinned, rest)].slice(0, count);
  return {
    kept: chosen.filter((brick) => holders.includes(brick)),
    missing: chosen.filter((brick) => !holders.includes(brick)),
    surplus: holders.filter((brick) => !chosen.includes(brick)),
  };
}

/**
 * Whether a chunk has too few copies, or has some in one failure domain while another could take
 * one. Unlike `compare`, it is cheap enough for every write.
 */
export function isShort(
  state: ClusterState,
  { copies }: Pick<Redundancy, "copies">,
  holders: readonly BrickNumber[],
): boolean {
  let stayingCount = 0;
  for (const brick of holders) if (stays(state, brick)) stayingCount += 1;
  if (stayingCount < copies) return true;
  if (!domainsOf(state).isShared) return false;
  const staying = holders.filter((brick) => stays(state, brick));
  if (!areTogether(state, staying, copies)) return false;
  if (needsDrainingCopy(state, holders, copies)) return true;
  const open = Object.values(state.bricks).flatMap((brick) =>
    takesNew(brick) ? brick.number : [],
  );
  return inOtherDomains(state, staying, copies, open).length > 0;
}

/** Whether draining bricks have the only copies outside one failure domain, and must keep them. */
export function needsDrainingCopy(
  state: ClusterState,
  holders: readonly BrickNumber[],
  copies: number,
): boolean {
  const staying = holders.filter((brick) => stays(state, brick));
  const draining = holders.filter((brick) => brickOf(state, brick)?.status === "draining");
  return lacksSecondDomain(state, staying, copies, [...staying, ...draining]);
}

/** The volume's pinned brick, if it lacks a chunk that a host writes and can take it now. */
export function missingPin(
  state: ClusterState,
  volume: { readonly pin?: BrickNumber },
  holders: readonly BrickNumber[],
): BrickNumber | null {
  const pin = openPin(state, volume);
  return pin === null || holders.includes(pin) ? null : pin;
}

/**
 * The most copies that the cluster could hold if all its bricks came back. Background work waits
 * for a brick that is away, but not for one that nobody has added, as at a small second site.
 */
export function copiesPossible({ bricks }: ClusterState): number {
  return Object.values(bricks).filter(({ status, spare }) => status !== "removed" && !spare).length;
}

/** Caches `writingBricks` for each version of the brick list, because every write needs it. */
const knownWriting = new WeakMap<
  ClusterState["bricks"],
  Record<"all" | "lasting", BrickNumber[]>
>();

/** The reachable bricks, except spares and those leaving because their file system is full. */
export function writingBricks(state: ClusterState) {
  let writing = knownWriting.get(state.bricks);
  if (writing === undefined) {
    const leaving = leavingForSpace(state);
    const all = Object.values(state.bricks).filter(
      (brick) => isReachable(brick) && !brick.spare && !leaving.has(brick.number),
    );
    writing = { all: numbersOf(all), lasting: numbersOf(all.filter(isLasting)) };
    knownWriting.set(state.bricks, writing);
  }
  return writing;
}

/** Counts the bricks that take part in writes, including those at their capacity. */
export function writingCount(state: ClusterState): number {
  return writingBricks(state).all.length;
}

/** Whether a write to just these bricks would be in one failure domain, while another is up. */
export function isWriteUnsafe(
  state: ClusterState,
  bricks: readonly BrickNumber[],
  copies: number,
): boolean {
  if (domainsOf(state).strictOf === null) return false;
  // A draining brick could not get rid of its copy again.
  const staying = bricks.filter((brick) => stays(state, brick));
  return lacksSecondDomain(state, staying, copies, writingBricks(state).lasting);
}

/** Whether these bricks offer the copies and the failure domains that a write must get now. */
export function canTakeWrite(
  state: ClusterState,
  volume: { copies: number; degradedWrites: boolean },
  bricks: readonly BrickNumber[],
): boolean {
  return (
    bricks.length >= copiesNeeded(state, volume) && !isWriteUnsafe(state, bricks, volume.copies)
  );
}

/** Like `canTakeWrite`, for a reference to existing copies. Those on draining bricks count. */
export function canReferTo(
  state: ClusterState,
  volume: { copies: number; degradedWrites: boolean },
  holders: readonly BrickNumber[],
): boolean {
  return (
    holders.length >= copiesNeeded(state, volume) &&
    !lacksSecondDomain(state, holders, volume.copies, writingBricks(state).lasting)
  );
}

/**
 * How many copies a write must make now. If the volume allows degraded writes, its copy count is
 * capped at the number of writable bricks in the committed cluster state.
 */
export function copiesNeeded(
  state: ClusterState,
  volume: { copies: number; degradedWrites: boolean },
): number {
  if (!volume.degradedWrites) return volume.copies;
  return Math.max(1, Math.min(volume.copies, writingCount(state)));
}
