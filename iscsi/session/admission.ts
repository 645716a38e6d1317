import { oldestOfBusiest } from "../../brick/rpc/eviction.ts";
import type { ConnectionLimits } from "./connection-limits.ts";
import type { Connection, Session } from "./session-state.ts";

/** The connection to close for a new one, or undefined if the portal has space for both. */
export function connectionToEvict(
  connections: ReadonlySet<Connection>,
  limits: ConnectionLimits,
): Connection | undefined {
  const transient = [...connections].filter(
    (connection) => isStranger(connection) || connection.closing !== null,
  );
  if (transient.length < limits.transientMax) return undefined;
  // A genuine login takes milliseconds, so it is rarely the oldest of its address. A connection
  // that lingers before it closes can be evicted, too: its initiator decides how long it lingers.
  const open = transient.filter(({ closing }) => closing !== "now");
  return oldestOfBusiest(open);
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
