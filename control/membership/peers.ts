import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../brick/sizes.ts";

/** A peer's network address. */
export interface PeerAddress {
  readonly address: string;
  /** The peer's boot number when this address was learned. A later boot's address replaces it. */
  readonly boot: number;
}

/**
 * The addresses of the other bricks, merged from the cluster state and from `learned`. The address
 * of the later boot wins: a brick changes its address only by restarting, and all bricks may have
 * moved since this brick's newest state.
 *
 * A joining or returning brick replays old states, in which the current leader may not exist yet.
 * It must keep the leader's address meanwhile, or it could not reply and replication would stall.
 * Brick numbers are never reused, so a number beyond the state's belongs to a later brick.
 */
export function peersOf(
  self: BrickNumber,
  state: ClusterState,
  learned: ReadonlyMap<BrickNumber, PeerAddress>,
): Map<BrickNumber, PeerAddress> {
  const peers = new Map<BrickNumber, PeerAddress>();
  for (const { number, status, peerAddress, boot } of Object.values(state.bricks)) {
    if (number === self || status === "removed") continue;
    const known = learned.get(number);
    const isNews = known === undefined || known.boot < boot;
    peers.set(number, isNews ? { address: peerAddress, boot } : known);
  }
  for (const [number, place] of learned) {
    if (number !== self && number >= state.brickNumberNext) peers.set(number, place);
  }
  return peers;
}
