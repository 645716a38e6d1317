/**
 * A brick's lease: its right to serve as primary or gateway. The lease runs from the time the
 * keepalive was sent, so it expires before the leader assumes that it has. A grant takes effect
 * only once the brick's cluster state is as new as the leader's was, so that a returning brick does
 * not act on stale views.
 */
interface Lease {
  untilMs: number;
  /** The newest lease grant that is deferred until the brick's cluster state has caught up. */
  waiting: { untilMs: number; stateVersion: number } | null;
}

export function noLease(): Lease {
  return { untilMs: Number.NEGATIVE_INFINITY, waiting: null };
}

interface LeaseGrant {
  readonly sentMs: number;
  readonly leaseMs: number;
  readonly stateVersion: number;
}

/** Applies a grant. Returns whether it extended the lease. */
export function takeGrant(lease: Lease, grant: LeaseGrant, ownVersion: number): boolean {
  const untilMs = grant.sentMs + grant.leaseMs;
  if (untilMs <= lease.untilMs) return false;
  if (ownVersion >= grant.stateVersion) {
    lease.untilMs = untilMs;
    return true;
  }
  // Answers may be reordered, so keep only the grant that lasts longest.
  if (lease.waiting === null || lease.waiting.untilMs < untilMs) {
    lease.waiting = { untilMs, stateVersion: grant.stateVersion };
  }
  return false;
}

/** Activates a deferred grant if the state has caught up. Returns whether the lease grew. */
export function reachVersion(lease: Lease, ownVersion: number): boolean {
  const { waiting } = lease;
  if (waiting === null || ownVersion < waiting.stateVersion) return false;
  lease.waiting = null;
  if (waiting.untilMs <= lease.untilMs) return false;
  lease.untilMs = waiting.untilMs;
  return true;
}

/** Ends the lease early. The caller must take no further grant. */
export function endLease(lease: Lease, nowMs: number): void {
  lease.untilMs = Math.min(lease.untilMs, nowMs);
  lease.waiting = null;
}

export function isLeaseValid(lease: Lease, nowMs: number): boolean {
  return nowMs < lease.untilMs;
}
