import { asyncEvent, sendAsyncMessage } from "./session/outgoing-pdus.ts";
import { endSession } from "./session/portal-group.ts";
import type { PortalGroup, Session } from "./session/session-state.ts";
import { drainLogoutSeconds } from "./wire/limits.ts";

/**
 * A portal that drains asks its initiators to log out (RFC 7143 §11.9.1), and ends the remaining
 * sessions after a timeout. The login policy redirects or refuses new logins.
 */

function normalSessions(portalGroup: PortalGroup): Session[] {
  const all = [...portalGroup.sessions.values()];
  return all.filter((session) => !session.ended && !session.identity.discovery);
}

export function beginDrain(portalGroup: PortalGroup): void {
  if (portalGroup.drainDueMs !== null) return;
  portalGroup.drainDueMs = portalGroup.clock.nowMs() + drainLogoutSeconds * 1000;
  for (const session of normalSessions(portalGroup)) {
    sendAsyncMessage(session, asyncEvent.logoutRequest, { parameter3: drainLogoutSeconds });
  }
}

/** Cancels the drain. Sessions that were asked to log out may stay. */
export function endDrain(portalGroup: PortalGroup): void {
  portalGroup.drainDueMs = null;
}

/** Called once a second: ends sessions that did not log out in time. */
export function checkDrain(portalGroup: PortalGroup, nowMs: number): void {
  if (portalGroup.drainDueMs === null || nowMs < portalGroup.drainDueMs) return;
  for (const session of normalSessions(portalGroup))
    drop(session, "it did not log out of a portal that drains");
}

/**
 * Called when the session's last volume was deleted. Until the logout timeout, commands fail with
 * LOGICAL UNIT NOT SUPPORTED. If the connection were dropped instead, the initiator would queue its
 * writes and look for another path.
 */
export function askToLogOut(session: Session): void {
  if (session.leaving) return;
  session.leaving = true;
  sendAsyncMessage(session, asyncEvent.logoutRequest, { parameter3: drainLogoutSeconds });
  session.portalGroup.clock.after(drainLogoutSeconds * 1000, () => {
    session.leaving = false;
    // The volume may have been restored meanwhile.
    if (!session.ended && session.luns.size === 0) drop(session, "its volume was deleted");
  });
}

function drop(session: Session, why: string): void {
  // Time2Wait and Time2Retain are 0: the next login need not wait, and nothing is retained.
  const parameter1 = session.identity.connectionId;
  sendAsyncMessage(session, asyncEvent.dropConnection, { parameter1 });
  session.connection.closing ??= "afterFlush";
  endSession(session, why);
}
