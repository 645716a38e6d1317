import type { ConnectionLimits } from "./connection-limits.ts";
import type { Connection, Session } from "./session-state.ts";

/** The verdict on a new connection. `evict` is a login or discovery session to close for it. */
export type Admission = "admitted" | "refused" | { readonly evict: Connection };

/** Whether a new connection is admitted, before it is known which initiator it belongs to. */
export function admitConnection(
  connections: ReadonlySet<Connection>,
  limits: ConnectionLimits,
): Admission {
  let transientCount = 0;
  const byAddress = new Map<string, Connection[]>();
  for (const connection of connections) {
    const { address, session, closing } = connection;
    if (session !== null && !session.identity.discovery && closing === null) continue;
    transientCount += 1;
    if (closing !== null) continue;
    const sameAddress = byAddress.get(address);
    if (sameAddress === undefined) byAddress.set(address, [connection]);
    else sameAddress.push(connection);
  }
  if (transientCount < limits.transientMax) return "admitted";
  // Evict the oldest login or discovery connection of the address with the most, so that a flood
  // from one address evicts only itself. A genuine login takes milliseconds and is rarely oldest.
  let most: readonly Connection[] = [];
  for (const sameAddress of byAddress.values()) {
    if (sameAddress.length > most.length) most = sameAddress;
  }
  return most[0] === undefined ? "refused" : { evict: most[0] };
}

/** Why a further session of a host is refused, or null if it is admitted. */
export function sessionRefusal(
  sessions: Iterable<Session>,
  limits: ConnectionLimits,
  host: { initiatorName: string; address: string },
): string | null {
  let allSessions = 0;
  let hostSessions = 0;
  for (const { identity, connection } of sessions) {
    if (identity.discovery) continue;
    allSessions += 1;
    const isSame = identity.initiatorName === host.initiatorName;
    if (isSame || connection.address === host.address) hostSessions += 1;
  }
  const why = `as many as the brick's ${limits.boundBy} allow`;
  if (allSessions >= limits.sessionsMax) return `the portal has ${allSessions} sessions, ${why}`;
  if (hostSessions < limits.sessionsPerHostMax) return null;
  const ofAll = `${hostSessions} of the ${limits.sessionsMax} sessions that the portal takes`;
  return `its host has ${ofAll}, ${why}`;
}
