import { oldestOfBusiest } from "../../brick/rpc/eviction.ts";
import { KiB } from "../../brick/sizes.ts";
import type { ConnectionLimits } from "./connection-limits.ts";
import type { Connection, Session } from "./session-state.ts";

/** Within these limits, a login takes less memory than an idle session. */
const smallLogin = { bytesMax: 4 * KiB, keysMax: 64 };

/**
 * The connection to close, or undefined if the portal has space for all and `added` new ones. A
 * host may log in to all its volumes at once, so small logins use the free places of sessions.
 */
export function connectionToEvict(
  connections: ReadonlySet<Connection>,
  limits: ConnectionLimits,
  added = 1,
): Connection | undefined {
  if (connections.size + added <= limits.transientMax) return undefined;
  const open = [...connections].filter(({ closing }) => closing !== "now");
  // A connection that lingers before it closes counts too: its initiator decides how long.
  const transient = open.filter((each) => isStranger(each) || each.closing !== null);
  const large = transient.filter((each) => !isSmallLogin(each));
  // A genuine login takes milliseconds, so it is rarely the oldest of its address.
  if (large.length + added > limits.transientMax) return oldestOfBusiest(large);
  const freePlaces = Math.max(0, limits.sessionsMax - (open.length - transient.length));
  const fits = transient.length + added <= limits.transientMax + freePlaces;
  return fits ? undefined : oldestOfBusiest(transient);
}

export function isSmallLogin({ login, closing }: Connection): boolean {
  if (login === null || closing !== null) return false;
  const { receivedBytes, negotiation } = login;
  return receivedBytes <= smallLogin.bytesMax && negotiation.seen.size <= smallLogin.keysMax;
}

/** Whether the connection is logging in or discovering targets, which anybody may do. */
export function isStranger({ session }: Connection): boolean {
  return session === null || session.identity.discovery;
}

/**
 * Why a further session of a host is refused, or null if it is admitted. Any project can make a
 * grant with a secret for any name, so the sessions of such grants count by their address alone.
 * A project can add hosts at will, so all sessions to its volumes get as much as one host.
 */
export function sessionRefusal(
  sessions: Iterable<Session>,
  limits: ConnectionLimits,
  host: { initiatorName: string; address: string; provenGrantId?: number | undefined },
  project?: string,
): string | null {
  let allSessions = 0;
  let hostSessions = 0;
  let projectSessions = 0;
  for (const { identity, connection, provenGrantId, attachedUnits } of sessions) {
    if (identity.discovery) continue;
    allSessions += 1;
    if (project && attachedUnits[0]?.unit.volume.info.project === project) projectSessions += 1;
    const isByName = provenGrantId === undefined && host.provenGrantId === undefined;
    const isSame = isByName && identity.initiatorName === host.initiatorName;
    if (isSame || connection.address === host.address) hostSessions += 1;
  }
  const why = `as many as the brick's ${limits.boundBy} allow`;
  if (allSessions >= limits.sessionsMax) return `the portal has ${allSessions} sessions, ${why}`;
  const most = Math.max(hostSessions, projectSessions);
  if (most < limits.sessionsPerHostMax) return null;
  const ofAll = `${most} of the ${limits.sessionsMax} sessions that the portal takes`;
  return `its ${most === hostSessions ? "host" : "project"} has ${ofAll}, ${why}`;
}
