import { withHostFor } from "../../brick/rpc/address.ts";
import type { TextPair } from "../wire/text-keys.ts";
import type { Session } from "./session-state.ts";

/** SendTargets (RFC 7143 appendix C). */

/** The targets that the initiator asked for and may use, each with every portal of the cluster. */
export function findTargets(session: Session, wanted: string): TextPair[] {
  const { portalGroup, connection, identity } = session;
  const portals = portalGroup.directory.portals();
  const announced =
    portals.length > 0 ? portals : [{ address: portalGroup.announce, tag: portalGroup.tag }];
  const addresses = announced.map(
    ({ address, tag }): TextPair => [
      "TargetAddress",
      `${withHostFor(address, connection.localHost)},${tag}`,
    ],
  );
  const wantedName = wanted.toLowerCase();
  const pairs: TextPair[] = [];
  // A target that takes a grant's own secret is not discovered, but its session may ask for it.
  const targets = identity.discovery
    ? portalGroup.authority.targets(identity)
    : [{ name: identity.targetName }];
  for (const { name } of targets) {
    if (wanted === "All" || wantedName === name) pairs.push(["TargetName", name], ...addresses);
  }
  return pairs;
}
