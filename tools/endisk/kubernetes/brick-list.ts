import type { BrickRecord, ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { mayHoldChunks } from "../../../brick/cluster/placement/placement.ts";
import { reachableAddress } from "../../../control/state/values.ts";
import type { StoredData } from "./stored-data-io.ts";

/**
 * The ConfigMap NAME-bricks. It tells bricks and node plugins where the others are after addresses
 * have changed. It also tells the bricks of a deleted Node from those that run outside Kubernetes.
 *
 *     peer.UUID   a brick's address for other bricks; the brick writes it
 *     lost.UUID   since when a brick counts as lost; the leader writes it
 *     api         the API addresses of all bricks, with commas between; the leader writes it
 */

export function peerKey({ uuid }: { uuid: string }): string {
  return `peer.${uuid}`;
}

export function lostKey({ uuid }: BrickRecord): string {
  return `lost.${uuid}`;
}

export function listedPeers({ data }: StoredData): string[] {
  const peers = Object.keys(data).filter((key) => key.startsWith("peer."));
  return peers.flatMap((key) => reachableAddress.safeParse(data[key]).data ?? []);
}

export function apiAddressesOf({ bricks }: ClusterState): string[] {
  const members = Object.values(bricks).filter(mayHoldChunks);
  return [...new Set(members.map(({ apiAddress }) => apiAddress))];
}

/** The content that fits this state. `now` is a time in ISO 8601. */
export function mendedList({ data }: StoredData, state: ClusterState, now: string) {
  const mended: Record<string, string> = { api: apiAddressesOf(state).join() };
  for (const brick of Object.values(state.bricks)) {
    const peer = data[peerKey(brick)];
    if (peer === undefined || brick.status === "removed") continue;
    mended[peerKey(brick)] = peer;
    if (brick.status === "failed") mended[lostKey(brick)] = data[lostKey(brick)] ?? now;
  }
  return mended;
}
