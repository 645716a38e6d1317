import { type BrickRecord, type ClusterState, keptVolumes } from "../cluster/cluster-state.ts";

/**
 * Key domains in the cluster state. Each number is used once:
 *
 *     (new) ──reserveKeyDomain──▶ pending ──createVolume, rekeyVolume,──▶ live
 *                                   │       createRepository              │
 *                                   │ not used in time                    │ rekeyed, destroyed,
 *                                   │                                     │ forgotten
 *                                   └────────────▶ retired ◀──────────────┘
 *
 * A used number that is neither pending nor live is retired for good, and no brick may keep its
 * key. So the state need not list retired domains.
 */
export interface WantedKey {
  readonly domain: number;
  /** The volume or repository that the key was made for. */
  readonly uuid: string;
  /** The key's check value, from `keyCheckOf`. */
  readonly check: string;
}

/**
 * The encryption keys still needed: those of repositories and of all volumes whose data are kept.
 * Clones share a key. Snapshots need no entry, because their volume's record stays while they do.
 */
export function liveKeys(state: ClusterState): WantedKey[] {
  return [...liveKeysByDomain(state).values()];
}

/** Each brick looks up all its keys after each change of the state, so this must be cached. */
const liveByState = new WeakMap<ClusterState, ReadonlyMap<number, WantedKey>>();

function liveKeysByDomain(state: ClusterState): ReadonlyMap<number, WantedKey> {
  const known = liveByState.get(state);
  if (known !== undefined) return known;
  const live = new Map<number, WantedKey>();
  for (const { keyDomain, keyCheck, keyUuid } of keptVolumes(state)) {
    if (keyDomain === undefined || keyCheck === undefined || keyUuid === undefined) continue;
    live.set(keyDomain, { domain: keyDomain, uuid: keyUuid, check: keyCheck });
  }
  for (const { id: uuid, keyDomain: domain, keyCheck: check } of Object.values(
    state.repositories,
  )) {
    live.set(domain, { domain, uuid, check });
  }
  liveByState.set(state, live);
  return live;
}

/** The record of the key with number `domain`, or null if that key has been retired. */
export function wantedKey(state: ClusterState, domain: number): WantedKey | null {
  const pending = state.pendingKeys[domain];
  if (pending !== undefined) return { domain, uuid: pending.uuid, check: pending.check };
  return liveKeysByDomain(state).get(domain) ?? null;
}

/** Whether key number `domain` must be destroyed. False if it is too new to be in `state`. */
export function isRetired(state: ClusterState, domain: number): boolean {
  return domain < state.keyDomainNext && wantedKey(state, domain) === null;
}

/** The bricks that store keys and must destroy retired ones: those up, down or draining. */
export function keepers(state: ClusterState): BrickRecord[] {
  return Object.values(state.bricks).filter(
    ({ status }) => status === "up" || status === "down" || status === "draining",
  );
}

/**
 * How many bricks must durably store a new key before it is used: a majority, and at least as many
 * as the volume has copies. With fewer than three bricks, all of them.
 */
export function keepersNeeded(keeperCount: number, copies: number): number {
  if (keeperCount < 3) return keeperCount;
  return Math.max(Math.floor(keeperCount / 2) + 1, Math.min(copies, keeperCount));
}
