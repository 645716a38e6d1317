import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { type SiteRecord, siteAddressesMax } from "../../brick/cluster/records/sites.ts";
import type { ClusterSecrets } from "../../brick/crypt/cluster-secrets.ts";
import type { Clock } from "../../brick/platform/platform.ts";
import type { Pairing, SiteConnection, SiteNetwork } from "../../brick/platform/site-network.ts";
import { printable } from "../../brick/printable.ts";
import {
  openSiteSecret,
  sealIvBytes,
  sealSiteSecret,
  secretFor,
  secretInForce,
} from "../api/secret-seal.ts";
import type { Control } from "../control.ts";
import type { CommandFault } from "../state/command-result.ts";
import { credentialIdOf } from "../state/hosts/credential-commands.ts";
import { pairingRefusal } from "../state/mirrors/site-commands.ts";
import { dialAny } from "./dial-any.ts";
import { answerMsMax, askOnce, siteOfferMessage, siteVersionRefusal } from "./site-messages.ts";
import type { SiteToken } from "./site-token.ts";

/**
 * Two clusters must come to share a secret that no file or mail has ever held, although either may
 * lose power at any step. Side 1 makes a token, and side 2 uses it:
 *
 * 1. Side 2 connects with the token. Any fault up to here leaves no trace.
 * 2. Side 2 draws the pairing's secret, and commits the site.
 * 3. Side 2 offers that secret. Side 1 commits the site, and the same command deletes the token.
 *
 * After a cut between steps 2 and 3, side 2 has a site that does not answer. Repeating the command
 * offers the same secret again. If side 1 refuses, side 2 removes the site.
 */

export interface PairingDeps {
  readonly clock: Clock;
  readonly network: SiteNetwork;
  readonly control: Pick<
    Control,
    "state" | "isStateKnown" | "leader" | "submit" | "refresh" | "members" | "expel"
  >;
  readonly secrets: ClusterSecrets;
  random(bytes: number): Buffer;
}

export const noSitePort: CommandFault = {
  code: "not_now",
  message:
    "no brick of this cluster has a site port; both sites need one, so start the bricks with --site-listen HOST:PORT",
};

/** The site ports that other sites are told of, those of running bricks first. Null if none. */
export function ownAddresses({ bricks }: ClusterState): string[] | null {
  const addresses = Object.values(bricks)
    .filter(({ status }) => status !== "removed")
    .sort((a, b) => Number(b.reachable) - Number(a.reachable))
    .flatMap(({ siteAddress }) => siteAddress ?? []);
  return addresses.length === 0 ? null : [...new Set(addresses)].slice(0, siteAddressesMax);
}

/** Null if there is no such site, or this brick cannot open its secret. */
export function pairingOf({ control, secrets }: PairingDeps, id: string): Pairing | null {
  const state = control.state();
  const site = state.sites[id];
  const secret = site && openSiteSecret(secretFor(secrets, state, site.sealed), site);
  return secret ? { id, secret, side: site.side } : null;
}

/** Pairs as side 2, and returns the fault, if any. `by` names the operator for the event log. */
export async function pairWith(
  deps: PairingDeps,
  { name, token, by }: { name: string; token: SiteToken; by: string | undefined },
): Promise<CommandFault | null> {
  const { clock, control, random } = deps;
  const { id, clusterId } = token;
  const state = control.state();
  const known = state.sites[id];
  const refusal = pairingRefusal(state, { id, name, clusterId })?.result;
  if (refusal?.ok === false) return refusal.fault;
  if (known !== undefined && known.name !== name) {
    return { code: "taken", message: `this token has been used for site ${known.name}` };
  }
  const addresses = ownAddresses(state);
  if (addresses === null) return noSitePort;

  const connection = await dialWithToken(deps, token);
  if ("code" in connection) return connection;

  const site = { id, name, clusterId, side: 2, addresses: token.addresses } as const;
  const added = await commitSite(deps, site, random(32), by);
  // The committed secret is offered, which may be that of an earlier attempt.
  const secret = pairingOf(deps, id)?.secret.toString("hex");
  if (secret === undefined) {
    connection.close();
    return added.ok ? unfinished : added.fault;
  }

  const offered = { clusterId: state.clusterId, addresses, secret };
  const reply = await askOnce(clock, connection, siteOfferMessage, offered).catch(
    ({ message }: Error) => ({ outcome: "refused", why: message }),
  );
  if (reply?.outcome === "paired") return null;
  if (reply?.outcome !== "refused") return unfinished;
  await control.submit({ type: "removeSite", id }, by);
  return { code: "not_now", message: `the token's site has refused: ${printable(reply.why)}` };
}

const unfinished: CommandFault = {
  code: "unavailable",
  message: "the pairing was interrupted; repeat the command with the same token to finish it",
};

async function dialWithToken(
  deps: PairingDeps,
  token: SiteToken,
): Promise<SiteConnection | CommandFault> {
  const pairing = { id: token.id, secret: Buffer.from(token.secret, "hex"), side: 2 } as const;
  try {
    return (await dialAny(deps, token.addresses, pairing)).connection;
  } catch (error) {
    if (deps.clock.wallMs() < token.expiresMs) {
      return { code: "not_now", message: `cannot pair: ${(error as Error).message}` };
    }
    const message = `the token expired at ${new Date(token.expiresMs).toISOString()}; make a new one with \`endisk site token\``;
    return { code: "token_refused", message };
  }
}

/** Serves, as side 1, a connection that has proved the token with this id. */
export function awaitOffer(deps: PairingDeps, id: string, connection: SiteConnection): void {
  const timer = deps.clock.after(2 * answerMsMax, () => connection.close());
  let hasOffered = false;
  const answer = async (type: number, body: Buffer) => {
    const offered =
      type === siteOfferMessage.type && !hasOffered ? siteOfferMessage.request.decode(body) : null;
    hasOffered = true;
    const why = siteVersionRefusal(body);
    const { encode } = siteOfferMessage.reply;
    if (offered !== null) connection.send(type, encode(await takeOffer(deps, id, offered)));
    else if (why !== null) connection.send(type, encode({ outcome: "refused", why }));
    timer.cancel();
    connection.close();
  };
  connection.handle({
    message: (type, body) => void answer(type, body),
    closed: () => timer.cancel(),
  });
}

type Offer = NonNullable<ReturnType<typeof siteOfferMessage.request.decode>>;

async function takeOffer(deps: PairingDeps, id: string, { secret, ...other }: Offer) {
  const name = deps.control.state().siteTokens[id]?.name ?? `site-${other.clusterId.slice(0, 6)}`;
  const site = { ...other, id, name, side: 1 } as const;
  const by = `site token ${credentialIdOf(id)}`;
  const result = await commitSite(deps, site, Buffer.from(secret, "hex"), by);
  if (result.ok || result.fault.code === "no_change")
    return { outcome: "paired", why: "" } as const;
  const { code, message } = result.fault;
  const isUnknown = code === "unavailable" || code === "expired";
  return { outcome: isUnknown ? "unknown" : "refused", why: message.slice(0, 300) } as const;
}

type NewSite = Pick<SiteRecord, "id" | "name" | "clusterId" | "side" | "addresses">;

/** Adds the site with its secret sealed, and waits until this brick has applied that. */
async function commitSite(deps: PairingDeps, site: NewSite, secret: Buffer, by?: string) {
  const { control, secrets, random } = deps;
  const clusterSecret = secretInForce(secrets, control.state());
  const sealed = sealSiteSecret(clusterSecret, site.id, secret, random(sealIvBytes));
  const result = await control.submit({ type: "addSite", ...site, sealed }, by);
  await control.refresh();
  return result;
}
