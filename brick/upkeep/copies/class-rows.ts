import { ownBranch } from "../../cluster/branch-numbers.ts";
import { brickOf, type ClusterState, keptVolumes } from "../../cluster/cluster-state.ts";
import { lacksHeadroom, shedPartOf, unsettledBricks } from "../../cluster/placement/class-moves.ts";
import {
  classRank,
  classRankOf,
  isOfClass,
  mixOf,
} from "../../cluster/placement/device-classes.ts";
import type { Extent } from "../../map/table/grain.ts";
import { debtOfRecord } from "../../map/table/grain-splice.ts";
import { copyBytesOf, type HeldChunk, partBytesOf } from "../../map/table/stored-parts.ts";
import { type BrickNumber, grainBytes } from "../../sizes.ts";
import type { Relocation } from "../repair/chunk-mover.ts";
import { extentsByChunk } from "../repair/repair-plan.ts";
import type { Finding } from "./backlog.ts";
import { type ClassChange, planClassMoves } from "./class-plan.ts";
import type { CopyRow, RecordFacts } from "./copy-row.ts";

/** The two kinds of class move (placement/class-moves.ts). */

/** A move lists a chunk's holders anew, and must not drop one that repair has just added. */
const mayAct: CopyRow["mayAct"] = (_state, job) => !job.isRepairing;

/**
 * Counts the copies that lie outside their volume's class, and moves them if that was asked for.
 * The subjects are branches.
 */
export const classRow: CopyRow = {
  name: "device classes",
  urgency: "raise",
  counter: "classBytes",
  mayAct,
  goalsIn(state) {
    if (!mixOf(state).isMixed) return () => null;
    const volumes = keptVolumes(state).filter(({ deviceClass }) => deviceClass !== undefined);
    const unsettled = unsettledBricks(state);
    const goals = new Map<number, string>();
    for (const { branch, deviceClass, classMove, shards } of volumes) {
      const goal = `${branch} ${deviceClass} ${classMove && `${classMove} without ${unsettled}`};`;
      for (const shard of shards) goals.set(shard, (goals.get(shard) ?? "") + goal);
    }
    return (shard) => goals.get(shard) ?? null;
  },
  refreshIn: ({ bricks }) => `${Object.values(bricks).map(({ deviceClass }) => deviceClass)}`,
  plan(entry, facts) {
    const { state, wanted } = facts;
    const { deviceClass, classMove } = wanted;
    if (deviceClass === undefined) return [];
    const subject = ownBranch(entry.branch);
    const change = {
      mustLeave: (brick: BrickNumber) => !isOfClass(brickOf(state, brick), deviceClass),
      mayTake: (brick: BrickNumber) => classRankOf(state, deviceClass, brick) === classRank.suits,
    };
    return [...extentsByChunk(entry.value.extents)].flatMap<Finding>(([extent]) => {
      const moves = classMove === undefined ? [] : movesOf(extent!, facts, change);
      const strayCount = straysOf(extent!, facts).length;
      const movedCount = extent!.dataFragments ? moves.length : copiesLeaving(extent!, moves);
      const leftCount = strayCount - movedCount;
      const bytes = partBytesOf(extent!);
      return [
        { is: "done", subject, bytes: (extent!.holders.length - strayCount) * bytes },
        ...moves.map((move) => dueFinding(subject, move)),
        ...(leftCount > 0 ? [{ is: "elsewhere", subject, bytes: leftCount * bytes } as const] : []),
      ];
    });
  },
  judgeNew: ({ branch }, chunk, facts) =>
    straysOf(chunk, facts).length > 0 ? [{ is: "elsewhere", subject: ownBranch(branch) }] : [],
};

function movesOf(extent: Extent, facts: RecordFacts, change: ClassChange): Relocation[] {
  return facts.isLost(extent) ? [] : planClassMoves(facts.state, facts.wanted, extent, change);
}

function copiesLeaving({ holders }: HeldChunk, [move]: readonly Relocation[]): number {
  return holders.length - (move?.kept ?? holders).length;
}

/** A pinned copy is where it belongs, whatever its class. */
function straysOf({ holders }: HeldChunk, { state, wanted }: RecordFacts): BrickNumber[] {
  const isStray = (brick: BrickNumber) =>
    brick !== 0 && !isOfClass(brickOf(state, brick), wanted.deviceClass);
  return holders.filter((brick) => isStray(brick) && !wanted.pins.includes(brick));
}

/**
 * Gives flash its headroom back. Most of all it moves grains with one small chunk, which have no
 * debt, so that compaction leaves them. All findings have the subject 0.
 */
export const shedRow: CopyRow = {
  name: "flash headroom",
  urgency: "raise",
  counter: "classBytes",
  mayAct,
  goalsIn(state) {
    const moves = sheddingBricks(state).map(({ classMove }) => classMove);
    return () => moves.join() || null;
  },
  // The move may have to wait for an earlier one to end, and the flash goes on filling meanwhile.
  refreshIn: (state) => `${sheddingBricks(state).map(({ usedBytes }) => usedBytes)}`,
  plan(entry, facts) {
    const { state, wanted } = facts;
    // Compaction will take these, and would have to seek for each piece on a spinning disk.
    if (entry.generation === 0 && debtOfRecord(entry.bytes).bytes > 0) return [];
    const prefersFlash = wanted.deviceClass === "ssd";
    const part = shedPartOf(wanted.deviceClass);
    const change = {
      mustLeave: (number: BrickNumber) => {
        const brick = brickOf(state, number);
        return brick?.classMove !== undefined && lacksHeadroom(state, brick, part);
      },
      mayTake: (brick: BrickNumber) =>
        brickOf(state, brick)!.deviceClass === "hdd" &&
        classRankOf(state, "hdd", brick) === classRank.suits,
    };
    return [...extentsByChunk(entry.value.extents)]
      .filter(([extent]) => !prefersFlash || copyBytesOf(extent!) < grainBytes)
      .flatMap(([extent]) => movesOf(extent!, facts, change))
      .map((move) => dueFinding(0, move));
  },
};

function sheddingBricks({ bricks }: ClusterState) {
  return Object.values(bricks).filter(({ classMove }) => classMove !== undefined);
}

function dueFinding(subject: number, move: Relocation): Finding {
  return { is: "due", subject, bytes: move.targets.length * move.chunkBytes, move };
}
