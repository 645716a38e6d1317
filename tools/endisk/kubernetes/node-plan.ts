import { type BrickRecord, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { numbersOf } from "../../../brick/cluster/placement/failure-domain.ts";
import { mayHoldChunks } from "../../../brick/cluster/placement/placement.ts";
import { fits } from "../../../control/api/space/fit.ts";
import { drainNeed } from "../../../control/api/space/space-needs.ts";
import { pausingVolumes, stopObstacles } from "../../../control/health/bricks/stopping.ts";
import {
  downBricks,
  type Facts,
  isCounted,
  lacksCopiesOutside,
  volumesNeeding,
} from "../../../control/health/safety.ts";
import { bricksText, listText } from "../../../control/state/counted-text.ts";

/**
 * Kubernetes drains a node both to reboot it and to destroy it, and does not say which. So a drain
 * needs what `endisk brick can-stop` needs, and also that the node may never return.
 */

export interface DrainRules {
  /** The nodes whose drain has been allowed. Their bricks may stop at any time. */
  readonly unguarded: readonly string[];
  /** The administrator accepts that volumes with one copy are lost with a node. */
  readonly allowsOneCopy: boolean;
}

export function nodeOf(brick: BrickRecord): string {
  return brick.machine?.name ?? "";
}

/** Why the node must not be drained now. Empty if it may be. */
export function drainObstacles(facts: Facts, node: string, rules: DrainRules): string[] {
  const bricks = Object.values(facts.state.bricks);
  const members = neededBricks(facts);
  const own = members.filter((brick) => nodeOf(brick) === node);
  if (own.length === 0) return [];
  const others = members.filter((brick) => !own.includes(brick));
  const drained = others.filter((brick) => rules.unguarded.includes(nodeOf(brick)));
  const staying = others.filter((brick) => isReachable(brick) && !drained.includes(brick));
  const rebuilding = bricks.filter((brick) => !mayHoldChunks(brick) && brick.moving);
  const single = rules.allowsOneCopy ? [] : pausingVolumes(facts, numbersOf(own));

  const reasons = stopObstacles(facts, numbersOf([...own, ...drained]));
  if (new Set(staying.map(nodeOf)).size < 2) reasons.push("fewer than two nodes would be left");
  if (reasons.length > 0 && drained.length > 0) {
    const nodes = listText([...new Set(drained.map(nodeOf))]);
    reasons.unshift(`${nodes} must first be back and uncordoned, or be replaced`);
    const down = drained.filter((brick) => !isReachable(brick));
    reasons.push(...down.flatMap((brick) => spaceObstacle(facts, brick) ?? []));
  }
  if (rebuilding.length > 0) {
    reasons.unshift(`the data of ${bricksText(numbersOf(rebuilding))} are not rebuilt yet`);
  }
  if (single.length > 0) {
    const how = `run \`endisk brick drain\` for ${bricksText(numbersOf(own))}, or set guard.allowOneCopy`;
    reasons.push(`it may have the only copy of ${listText(single)}: ${how}`);
  }
  return reasons;
}

/** The bricks that have data or a vote, or may get them. */
export function neededBricks({ state }: Facts): BrickRecord[] {
  return Object.values(state.bricks).filter((brick) => mayHoldChunks(brick) && !isEmptied(brick));
}

/** Whether `endisk brick drain` has left nothing on the brick. */
function isEmptied({ status, moving, voter }: BrickRecord): boolean {
  return status === "draining" && !moving && !voter;
}

/**
 * Why a brick whose node or disk is gone is not declared lost yet; null if it is to be. A mistaken
 * `kubectl delete node` must neither give data up, nor fill the other bricks.
 */
export function rebuildObstacle(facts: Facts, brick: BrickRecord): string | null {
  if (!isCounted(facts)) return "END is still checking that all data has its copies";
  const down = downBricks(facts.state);
  const isNeeded = volumesNeeding(facts, down).some(({ copies }) => copies > 1);
  if (down.includes(brick.number) && (isNeeded || lacksCopiesOutside(facts, down))) {
    return `some data may be only on ${bricksText(down)}`;
  }
  return spaceObstacle(facts, brick);
}

function spaceObstacle(facts: Facts, brick: BrickRecord): string | null {
  if (fits(drainNeed(facts, brick))) return null;
  return `the other bricks lack the space to rebuild brick ${brick.number}: add a node`;
}
