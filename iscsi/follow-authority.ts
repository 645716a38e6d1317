import { askToLogOut, beginDrain, endDrain } from "./drain.ts";
import { isRevoked } from "./scsi/logical-unit.ts";
import { endSession, isProofStale, mustProve } from "./session/portal-group.ts";
import { refreshLuns } from "./session/session-luns.ts";
import type { PortalGroup, Session } from "./session/session-state.ts";

/**
 * Applies changed access rules to live sessions. A session ends if its initiator may no longer use
 * the target, or now has to authenticate and has not. Other sessions gain and lose logical units. A
 * session is asked to log out when its last volume was deleted, or when this portal redirects
 * logins to another portal.
 */
export function followAuthority(portalGroup: PortalGroup): { stop(): void } {
  let isDue = false;
  return portalGroup.authority.onChange(() => {
    if (isDue) return;
    isDue = true;
    // Batch all access changes that arrive in one event-loop tick.
    portalGroup.clock.soon(() => {
      isDue = false;
      if (portalGroup.authority.redirect("") !== null) beginDrain(portalGroup);
      else if (!portalGroup.draining) endDrain(portalGroup);
      for (const session of [...portalGroup.sessions.values()]) {
        if (session.ended) continue;
        if (!portalGroup.authority.isReady()) endSession(session, "this brick is out of service");
        else if (session.identity.discovery) {
          if (hasLostName(session)) endSession(session, "its host was added or removed");
        } else if (isForbidden(session)) endSession(session, "it has lost access");
        else if (hasLostGrant(session)) endSession(session, "its grant has ended");
        else if (wouldReturnUnproven(session)) endSession(session, "its secret is no longer valid");
        else if (!refreshLuns(session)) askToLogOut(session);
        else if (mustProve(portalGroup, session)) endSession(session, "it must authenticate now");
      }
    });
  });
}

function isForbidden({ portalGroup, identity }: Session): boolean {
  return portalGroup.authority.target(identity, identity.targetName) === "forbidden";
}

/** A session of a volume's own target never goes on under a later grant of its host. */
function hasLostGrant({ attachedUnits, identity }: Session): boolean {
  return attachedUnits.some(
    ({ unit, nexus }) => unit.targetName === identity.targetName && isRevoked(unit, nexus),
  );
}

/** A session that lost its unit by a rename has no nexus that could notice the end of its grant. */
function wouldReturnUnproven(session: Session): boolean {
  const { portalGroup, identity, luns } = session;
  if (luns.size > 0) return false;
  const target = portalGroup.authority.target(identity, identity.targetName);
  return target !== "absent" && isProofStale(portalGroup, session);
}

/** Whether a discovery session could list the targets of a later host of the same name. */
function hasLostName({ portalGroup, identity, proven }: Session): boolean {
  const proof = portalGroup.authority.proof(identity, null);
  return proof.method === "none" ? proven : !proven || proof.account === null;
}
