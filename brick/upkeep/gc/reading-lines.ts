import { haveSameReaders, liveGeneration } from "../../cluster/branches.ts";
import {
  type ClusterState,
  keptVolumes,
  type Point,
  type VolumeRecord,
} from "../../cluster/cluster-state.ts";
import { lineSummary } from "../../cluster/recovery-points.ts";
import { mayBeConverted } from "../../cluster/volume-codes.ts";
import { recordsOfGrain } from "../../map/replica/grain-records.ts";
import { readPoint } from "../../map/replica/read-points.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { Extent } from "../../map/table/grain.ts";
import { sectorsPerGrain } from "../../sizes.ts";

/**
 * To say whose space a sector is, a count must know who reads it. A volume, its snapshots and its
 * recovery points on one branch form a *line*. A sector's readers are consecutive in each line: on
 * its own branch from its write to its overwrite, and on a clone's branch from the start until the
 * clone has covered it. So two generations describe them, however many they are.
 */
export interface Line {
  readonly uuid: string;
  readonly branch: number;
  readonly origins: readonly Point[];
  /** The volume itself is on this line. */
  isLive: boolean;
  /** The ids of the snapshots, and their generations in ascending order. */
  readonly ids: string[];
  readonly generations: number[];
  readonly recoveryPoints: Uint32Array[];
}

/** The lines that may read a branch: those on it, and then those that have it as an origin. */
export class BranchLines {
  readonly branch: number;
  readonly lines: Line[] = [];
  /** A volume or a restore writes the branch. */
  isWritten = false;
  /** Its data may be coded or compressed, so only the records tell what they take. */
  isConverted = false;
  #fingerprint: string | undefined;

  constructor(branch: number) {
    this.branch = branch;
  }

  /** Whether anything but the map's count of sectors is needed to know the present records. */
  get needsPresent(): boolean {
    const isOrigin = this.lines.some(({ branch }) => branch !== this.branch);
    return !this.isWritten || this.isConverted || isOrigin;
  }

  /** It is equal in two states only if the same readers read the same records. */
  get fingerprint(): string {
    this.#fingerprint ??= JSON.stringify([
      [this.isWritten, this.isConverted],
      this.lines.map(({ branch, origins, isLive, generations, recoveryPoints }) => {
        const journal = recoveryPoints.map((list) => [list.length, list[0], list.at(-1)]);
        return [branch, origins, isLive, generations, journal];
      }),
    ]);
    return this.#fingerprint;
  }
}

/** Finds the lines of each branch, and reuses them while the readers stay the same. */
export class ReadingLines {
  #known: { state: ClusterState; branches: ReadonlyMap<number, BranchLines> } | null = null;

  in(state: ClusterState): ReadonlyMap<number, BranchLines> {
    const known = this.#known;
    const isSame = known !== null && haveSameReaders(known.state, state);
    this.#known = { state, branches: isSame ? known.branches : byBranch(state) };
    return this.#known.branches;
  }
}

function byBranch(state: ClusterState): Map<number, BranchLines> {
  const branches = new Map<number, BranchLines>();
  const at = (branch: number) =>
    branches.getOrInsertComputed(branch, () => new BranchLines(branch));
  const volumes = new Map(keptVolumes(state).map((volume) => [volume.uuid, volume]));
  const lines = linesIn(state);
  for (const line of lines) {
    const volume = volumes.get(line.uuid);
    at(line.branch).lines.push(line);
    at(line.branch).isConverted ||= volume !== undefined && mayBeConverted(volume);
  }
  for (const line of lines) for (const { branch } of line.origins) at(branch).lines.push(line);
  for (const branch of volumes.values().flatMap(branchesWrittenBy)) at(branch).isWritten = true;
  return branches;
}

export function branchesWrittenBy({ branch, restore }: VolumeRecord): number[] {
  return restore === undefined ? [branch] : [branch, restore.branch];
}

/** The lines of the volumes come first. */
function linesIn(state: ClusterState): Line[] {
  const lines = new Map<string, Line>();
  const lineOf = (uuid: string, { branch, origins }: Pick<Line, "branch" | "origins">) => {
    const key = `${branch} ${origins.map((it) => `${it.branch}@${it.generation}`)}`;
    return lines.getOrInsertComputed(key, () => {
      return { uuid, branch, origins, isLive: false, ids: [], generations: [], recoveryPoints: [] };
    });
  };
  for (const volume of keptVolumes(state)) lineOf(volume.uuid, volume).isLive = true;
  const parts = state.snapshots.flatMap(({ id, volumes }) =>
    Object.entries(volumes).map(([uuid, part]) => ({ id, uuid, part })),
  );
  for (const { id, uuid, part } of parts.sort((a, b) => a.part.generation - b.part.generation)) {
    const line = lineOf(uuid, part);
    line.ids.push(id);
    line.generations.push(part.generation);
  }
  for (const [uuid, journal] of Object.entries(state.journals)) {
    for (const part of journal.lines) {
      lineOf(uuid, part).recoveryPoints.push(lineSummary(part).generations);
    }
  }
  return [...lines.values()];
}

/**
 * For each sector of a grain, the last generation of the line that sees through to its origin
 * `branch`. It is 0 where a nearer origin has the sector.
 */
export function seenUntil(replica: Replica, line: Line, branch: number, grain: number) {
  const generations = new Uint32Array(sectorsPerGrain).fill(liveGeneration);
  const cover = (extents: readonly Extent[], generation: number) => {
    for (const { firstSector, sectorCount } of extents) {
      for (let at = firstSector; at < firstSector + sectorCount; at += 1) {
        generations[at] = Math.min(generations[at]!, generation);
      }
    }
  };
  for (const { value } of recordsOfGrain(replica, line.branch, grain)) {
    cover(value.extents, value.generation);
  }
  for (const origin of line.origins) {
    if (origin.branch === branch) break;
    for (const { value } of readPoint(replica, origin, grain, 1)) cover(value.extents, 0);
  }
  return generations;
}
