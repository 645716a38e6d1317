import type { BrickNumber } from "../../sizes.ts";
import { impairments } from "../brick-reports.ts";
import {
  type BrickRecord,
  type ClusterState,
  isReachable,
  replicasWanted,
} from "../cluster-state.ts";
import { isOutOfSpace } from "../space/brick-space.ts";
import { inOtherDomains, isLasting } from "./failure-domain.ts";

/**
 * Every write waits for the slowest of its bricks. So an impaired brick is *bypassed*: it leaves
 * its shards' views, and gets a chunk only if no other brick can take it. It stays up, and still
 * counts towards the copies that a write must make. A wrong verdict therefore costs time, never
 * safety (docs/internals/handover.md).
 */

/** The impaired bricks that writes can do without: they keep their copies and failure domains. */
export function bricksToBypass(state: ClusterState): Set<BrickNumber> {
  const up = Object.values(state.bricks).filter(isReachable);
  const copies = replicasWanted(state);
  let writing = up.filter((it) => isLasting(it) && !isOutOfSpace(it)).map(({ number }) => number);
  const bypassed = new Set<BrickNumber>();
  for (const impairment of impairments) {
    for (const { number } of up.filter((brick) => brick.impairment === impairment)) {
      const others = writing.filter((other) => other !== number);
      const isNeeded =
        others.length < copies || inOtherDomains(state, others, copies, [number]).length > 0;
      if (isNeeded) continue;
      writing = others;
      bypassed.add(number);
    }
  }
  return bypassed;
}

export function hasSickDisk({ impairment }: BrickRecord): boolean {
  return impairment === "hung" || impairment === "slow";
}

export function hasBadLinks({ impairment }: BrickRecord): boolean {
  return impairment === "mtu" || impairment === "lossy";
}

/** Whether a write may wait for this brick: it is up, and not bypassed. */
export function isInWritePath(brick: BrickRecord | undefined): boolean {
  return isReachable(brick) && !brick!.isBypassed;
}

/** Whether the brick gives its volumes to others, and must not be given any. */
export function shedsVolumes({ status, isStopping, isBypassed, impairment }: BrickRecord): boolean {
  const isGoingDown = isBypassed === true && impairment === "hung";
  return status === "draining" || isStopping === true || isGoingDown;
}

/** Whether the brick may be given volumes, or the lead of Raft. */
export function takesWork({ status, witness, isStopping, impairment }: BrickRecord): boolean {
  return status === "up" && !witness && !isStopping && impairment === undefined;
}
