import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import type { ClusterState, VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { uuidsOf } from "../../../brick/cluster/records/mirrors.ts";
import { isOfferOpen } from "../../../brick/cluster/records/sites.ts";
import { exactSizeText } from "../../../brick/metrics/size-text.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import {
  addingCommand,
  type CommandIn,
  counter,
  id128,
  plainCommand,
  uuids,
} from "../command-row.ts";
import { wrongVolumeSize } from "../values.ts";
import { withVolume } from "../volumes/volume-commands.ts";
import { holderOf, memberFault, quotaFault, waitingMirror } from "./mirror-commands.ts";
import { offeredVolume, withPrimaryNames } from "./mirror-copies.ts";
import { withNewEpoch, withOneHolder } from "./mirror-rules.ts";
import { followedMember, sessionId } from "./mirror-schema.ts";
import { withSite } from "./site-commands.ts";

/** The commands for a secondary's volumes. mirror-copies.ts has their rules. */

/** A forgotten offer must not let another site overwrite a volume months later. */
const offerMs = 24 * 3_600_000;

export const mirrorVolumeCommands = {
  /** Lets a site's mirrors adopt these volumes, once and within a day, or withdraws that. */
  offerVolumes: plainCommand(offerVolumes, { site: id128, uuids, withdraw: z.boolean() }),
  /** Makes an offered volume the secondary's copy of the primary's volume of the same name. */
  adoptMirrorVolume: addingCommand(adoptMirrorVolume, {
    mirror: id128,
    session: sessionId,
    member: followedMember,
    sizeBytes: counter,
    isEncrypted: z.boolean(),
    /** The id for the snapshot that the next resync keeps of it. */
    adoption: id128,
  }),
  /** Gives these volumes of a secondary the names that they have at the primary. */
  renameMirrorVolumes: plainCommand(renameMirrorVolumes, {
    mirror: id128,
    session: sessionId,
    uuids,
  }),
};
type CommandOf<Type> = CommandIn<typeof mirrorVolumeCommands, Type>;

function offerVolumes(state: ClusterState, command: CommandOf<"offerVolumes">): Applied {
  const { uuids, withdraw } = command;
  const site = state.sites[command.site];
  if (site === undefined) return refuse(state, "unknown", "the site has been removed");
  const offers = Object.entries(site.offers ?? {}).filter(
    ([uuid, offer]) => !uuids.includes(uuid) && isOfferOpen(offer, state),
  );
  for (const uuid of withdraw ? [] : uuids) {
    const fault = memberFault(state, uuid);
    if (fault !== null) return refuse(state, fault.code, `cannot make the offer: ${fault.message}`);
    offers.push([
      uuid,
      { untilMs: state.wallTimeMs + offerMs, expiresMs: state.clusterTimeMs + offerMs },
    ]);
  }
  return done(withSite(state, { ...site, offers: Object.fromEntries(offers) }));
}

/** Returns why the volume cannot be the copy of the primary's, in words for that site. */
export function adoptionObstacle(
  state: ClusterState,
  { uuid, name, sizeBytes, keyDomain, project }: VolumeRecord,
  wanted: {
    readonly sizeBytes: number;
    readonly isEncrypted: boolean;
    readonly project?: string | undefined;
  },
): string | null {
  // A project chooses its volumes' names, and can read whatever a mirror writes into them.
  if (project !== undefined && project !== wanted.project) {
    return `its volume ${name} belongs to a project that the primary's is not in, which would get its data; take it out there with \`endisk volume move\``;
  }
  if (sizeBytes > wanted.sizeBytes) {
    return `its volume ${name} has ${exactSizeText(sizeBytes)}, and the primary's only ${exactSizeText(wanted.sizeBytes)}; resize one of the two`;
  }
  if (wanted.isEncrypted && keyDomain === undefined) {
    return `its volume ${name} is not encrypted, but the primary's is; delete the one there`;
  }
  return wrongVolumeSize(wanted.sizeBytes) ?? memberFault(state, uuid)?.message ?? null;
}

function adoptMirrorVolume(state: ClusterState, command: CommandOf<"adoptMirrorVolume">): Applied {
  const { member, sizeBytes, adoption } = command;
  const mirror = waitingMirror(state, command);
  const volume = mirror && offeredVolume(state, mirror.site, member.nameThere);
  if (!volume) return refuse(state, "stale", `volume ${member.nameThere} is not offered any more`);
  const why =
    adoptionObstacle(state, volume, { ...command, project: member.projectThere }) ??
    quotaFault(state, mirror, [{ ...member, sizeBytes }])?.message;
  if (why) return refuse(state, "not_now", why);
  const { uuid } = volume;
  const members = [
    ...mirror.members,
    { ...member, uuid, isCopied: false, bookmark: null, adoption },
  ];
  const joined = { ...mirror, members, revision: mirror.revision + 1 };
  const used = offerVolumes(state, {
    type: "offerVolumes",
    site: mirror.site,
    uuids: [uuid],
    withdraw: true,
  }).state;
  const gathered = withOneHolder(withVolume(used, { ...volume, sizeBytes }), uuidsOf(joined));
  if (gathered === null) return refuse(state, "stale", `volume ${volume.name} is still moving`);
  // New attachments keep the last writes of this site's hosts from landing during the resync.
  return done(withNewEpoch(gathered, joined, holderOf(gathered, joined)));
}

function renameMirrorVolumes(
  state: ClusterState,
  command: CommandOf<"renameMirrorVolumes">,
): Applied {
  const mirror = state.mirrors[command.mirror];
  if (mirror?.role !== "secondary" || !isDeepStrictEqual(mirror.session, command.session)) {
    return refuse(state, "stale", "the mirror has changed meanwhile");
  }
  const members = mirror.members.filter(({ uuid }) => command.uuids.includes(uuid));
  const after = withPrimaryNames(state, mirror.site, members);
  return after === state ? refuse(state, "no_change", "no volume can be renamed") : done(after);
}
