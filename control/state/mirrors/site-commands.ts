import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { brickOf, type ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { voidBookmark } from "../../../brick/cluster/records/mirrors.ts";
import {
  hasExpelledAll,
  type SiteRecord,
  siteAddressesMax,
  siteNamed,
} from "../../../brick/cluster/records/sites.ts";
import { raftLimits } from "../../raft/raft-limits.ts";
import { maker } from "../accounts/account-schema.ts";
import { isSealedBefore, refuseOldSeal, sealedSecret } from "../bricks/secret-commands.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import {
  addingCommand,
  brickNumber,
  type CommandIn,
  counter,
  id128,
  plainCommand,
} from "../command-row.ts";
import { makerRefusal } from "../hosts/credential-commands.ts";
import { limits } from "../limits/limits.ts";
import { unknownProject } from "../projects/project-commands.ts";
import { projectName, reachableAddress, siteName, tokenValidMsMax } from "../values.ts";
import { withMirror } from "./mirror-rules.ts";

/** The commands that pair this cluster with other sites. site/pairing.ts describes the steps. */

const sitesMax = limits.sites.max;

export const siteAddresses = z.array(reachableAddress).min(1).max(siteAddressesMax).readonly();
export const siteProjects = z.array(projectName).max(256).readonly();
export const expulsionNotice = z.object({
  bricks: z.array(brickNumber).min(1).max(raftLimits.membersMax).readonly(),
  proof: z.string().regex(/^[0-9a-f]{64}$/, "64 lower-case hex digits"),
});

export const siteCommands = {
  addSiteToken: addingCommand(addSiteToken, {
    id: id128,
    name: siteName.optional(),
    lifeMs: counter.max(tokenValidMsMax),
    maker,
  }),
  /** At side 1, this uses up the token with the same id. */
  addSite: addingCommand(addSite, {
    id: id128,
    name: siteName,
    clusterId: id128,
    side: z.literal([1, 2]),
    addresses: siteAddresses,
    sealed: sealedSecret,
  }),
  changeSite: plainCommand(changeSite, {
    id: id128,
    name: siteName.optional(),
    addresses: siteAddresses.optional(),
    quotaBytes: counter.optional(),
    mayTakeOver: z.boolean().optional(),
    projects: siteProjects.optional(),
  }),
  /** Records that a site's quorum was forced, and makes its mirrors compare all data. */
  fenceSiteBricks: plainCommand(fenceSiteBricks, { id: id128, expelled: expulsionNotice }),
  removeSite: plainCommand(removeSite, { id: id128 }),
  /** Records where other sites reach a brick. Null means that its site port is closed. */
  setSiteAddress: plainCommand(setSiteAddress, {
    number: brickNumber,
    siteAddress: reachableAddress.nullable(),
  }),
};
type CommandOf<Type> = CommandIn<typeof siteCommands, Type>;

function addSiteToken(state: ClusterState, command: CommandOf<"addSiteToken">): Applied {
  const { id, name, lifeMs, maker } = command;
  const refusal = makerRefusal(state, maker) ?? nameRefusal(state, id, name);
  if (refusal !== null) return refusal;
  if (id in state.siteTokens || id in state.sites) {
    return refuse(state, "taken", "this site token exists already; make a new one");
  }
  const token = {
    expiresMs: state.clusterTimeMs + lifeMs,
    ...(name && { name }),
    ...(maker && { maker }),
  };
  return done({ ...state, siteTokens: { ...state.siteTokens, [id]: token } });
}

function addSite(state: ClusterState, { type: _, ...given }: CommandOf<"addSite">): Applied {
  const { [given.id]: token, ...siteTokens } = state.siteTokens;
  if (state.sites[given.id]?.clusterId === given.clusterId) {
    return refuse(state, "no_change", "the sites are paired already");
  }
  if (given.id in state.sites || (given.side === 1 && token === undefined)) {
    return refuse(state, "token_refused", "the token was used or revoked, or has expired");
  }
  const refusal = pairingRefusal(state, given);
  if (refusal !== null) return refusal;
  if (isSealedBefore(state, given.sealed)) return refuseOldSeal(state);
  return done(withSite({ ...state, siteTokens }, { ...given, mayTakeOver: true, quotaBytes: 0 }));
}

/** Refuses a new site that this cluster cannot have, whatever its token is worth. */
export function pairingRefusal(
  state: ClusterState,
  { id, name, clusterId }: Pick<SiteRecord, "id" | "name" | "clusterId">,
): Applied | null {
  if (clusterId === state.clusterId) {
    const message = "a cluster cannot be paired with itself: use the token at the other site";
    return refuse(state, "bad_value", message);
  }
  const others = Object.values(state.sites).filter((site) => site.id !== id);
  const same = others.find((site) => site.clusterId === clusterId);
  if (same !== undefined) {
    const message = `the two clusters are paired already, as site ${same.name}; to pair them anew, run \`endisk site remove\` at both`;
    return refuse(state, "taken", message);
  }
  if (others.length < sitesMax) return nameRefusal(state, id, name);
  return refuse(state, "limit", `there are ${sitesMax} sites already; remove one`);
}

function nameRefusal(state: ClusterState, id: string, name = ""): Applied | null {
  if ((siteNamed(state, name)?.id ?? id) === id) return null;
  return refuse(state, "taken", `there is a site ${name} already; choose another name`);
}

function changeSite(state: ClusterState, command: CommandOf<"changeSite">): Applied {
  const site = state.sites[command.id];
  if (site === undefined) return refuse(state, "unknown", "the site has been removed");
  const { name = site.name, addresses = site.addresses } = command;
  const { quotaBytes = site.quotaBytes, mayTakeOver = site.mayTakeOver } = command;
  const { projects } = command;
  const unknown = projects?.find((project) => !Object.hasOwn(state.projects, project));
  if (unknown !== undefined) return unknownProject(state, unknown);
  const changed = {
    ...site,
    name,
    addresses,
    quotaBytes,
    mayTakeOver,
    ...(projects && { projects }),
  };
  if (isDeepStrictEqual(changed, site)) {
    return refuse(state, "no_change", `site ${name} has these settings already`);
  }
  return nameRefusal(state, site.id, name) ?? done(withSite(state, changed));
}

/**
 * The expelled bricks may have taken or sent writes until now, so no bookmark holds, and no command
 * of their sessions may count. The epoch stays, because a new one would drop what a secondary has
 * received but not yet stored.
 */
function fenceSiteBricks(
  state: ClusterState,
  { id, expelled }: CommandOf<"fenceSiteBricks">,
): Applied {
  const site = state.sites[id];
  if (site === undefined) return refuse(state, "unknown", "the site has been removed");
  const known = site.expelled?.bricks;
  if (hasExpelledAll(known, expelled.bricks)) {
    return refuse(state, "no_change", `these bricks of site ${site.name} are fenced already`);
  }
  if (!hasExpelledAll(expelled.bricks, known)) {
    return refuse(state, "stale", `other bricks of site ${site.name} have forced a quorum`);
  }
  let after = withSite(state, { ...site, expelled });
  for (const mirror of Object.values(state.mirrors)) {
    if (mirror.site !== id) continue;
    after = withMirror(after, {
      ...mirror,
      members: mirror.members.map((member) => ({ ...member, bookmark: voidBookmark })),
      revision: mirror.revision + 1,
      session: [mirror.session[0], mirror.session[1] + 1],
      isProtected: false,
      ...(mirror.beforeHandover && {
        beforeHandover: { ...mirror.beforeHandover, isProtected: false },
      }),
    });
  }
  return done(after);
}

function removeSite(state: ClusterState, { id }: CommandOf<"removeSite">): Applied {
  const { [id]: site, ...sites } = state.sites;
  if (site === undefined) return refuse(state, "no_change", "the site has been removed already");
  const names = mirrorNamesOf(state, id);
  if (names.length === 0) return done({ ...state, sites });
  const message = `cannot remove site ${site.name}: it has mirrors (${names.join(", ")}); delete them first with \`endisk mirror delete\``;
  return refuse(state, "not_now", message);
}

export function mirrorNamesOf({ mirrors }: ClusterState, siteId: string): string[] {
  const ofSite = Object.values(mirrors).filter(({ site }) => site === siteId);
  return ofSite.map(({ name }) => name).sort();
}

function setSiteAddress(state: ClusterState, command: CommandOf<"setSiteAddress">): Applied {
  const { number, siteAddress } = command;
  const brick = brickOf(state, number);
  if (brick === undefined) return refuse(state, "unknown", `there is no brick ${number}`);
  const { siteAddress: old = null, ...rest } = brick;
  if (old === siteAddress) return refuse(state, "no_change", "the address is known already");
  const changed = siteAddress === null ? rest : { ...rest, siteAddress };
  return done({ ...state, bricks: { ...state.bricks, [number]: changed } });
}

export function withSite(state: ClusterState, site: SiteRecord): ClusterState {
  return { ...state, sites: { ...state.sites, [site.id]: site } };
}
