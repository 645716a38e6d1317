import type { ClusterState, PendingKey } from "../../../brick/cluster/cluster-state.ts";
import { type Applied, refuse } from "../command-result.ts";

/** A key is reserved for a volume until the volume takes it, or the reservation expires. */

/** The time allowed for sending a reserved key to every brick and assigning it to its volume. */
export const pendingKeyLifeMs = 60_000;

/** Consumes the reservation. Returns null if it has expired, or belongs to another volume. */
export function takePending(
  state: ClusterState,
  uuid: string,
  domain: number,
): { readonly state: ClusterState; readonly pending: PendingKey } | null {
  const { [String(domain)]: pending, ...pendingKeys } = state.pendingKeys;
  if (pending === undefined || pending.uuid !== uuid) return null;
  return { state: { ...state, pendingKeys }, pending };
}

export function pendingUnknown(state: ClusterState, name: string, domain: number): Applied {
  const message = `key ${domain} is not, or no longer, reserved for volume ${name}; try again`;
  return refuse(state, "stale", message);
}

/** Drops expired reservations. The bricks then destroy those keys. */
export function withoutStaleKeys(state: ClusterState, toMs: number): ClusterState {
  const { pendingKeys } = state;
  const live = Object.entries(pendingKeys).filter(([, { expiresMs }]) => expiresMs > toMs);
  if (live.length === Object.keys(pendingKeys).length) return state;
  return { ...state, pendingKeys: Object.fromEntries(live) };
}
