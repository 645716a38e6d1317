import { z } from "zod";
import { volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { isOfferOpen, type SiteRecord, siteNamed } from "../../../brick/cluster/records/sites.ts";
import { printable } from "../../../brick/printable.ts";
import { noSitePort, ownAddresses } from "../../site/pairing.ts";
import { parseSiteToken, siteTokenText, tokenPairing } from "../../site/site-token.ts";
import { mirrorNamesOf, siteAddresses, siteProjects } from "../../state/mirrors/site-commands.ts";
import { snapshotVolumesMax } from "../../state/snapshots/snapshot-schema.ts";
import { siteName, volumeName } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal, refusalOf } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { carryOut } from "../mirrors/mirror-routes.ts";
import { about, bytes, listOf, problems, time, timeOf, tokenMinutes } from "../resources/fields.ts";

const quotaBytes = about(
  bytes,
  "the most that the volumes which it mirrors to here may add up to; 0: no limit",
);
const mayTakeOver = about(z.boolean(), "whether a failover there may stop this site's primaries");
const projectsText = "the projects here that its mirrors may put volumes into";

const site = z
  .object({
    name: z.string(),
    addresses: about(z.array(z.string()), "the site ports of its bricks"),
    quotaBytes,
    mayTakeOver,
    projects: about(z.array(z.string()), projectsText),
    offers: about(
      z.array(z.object({ volume: z.string(), until: time })),
      "the volumes here that its mirrors may adopt",
    ),
    mirrors: about(z.array(z.string()), "the names of the mirrors to and from it"),
    answers: about(z.boolean().optional(), "absent unless the site was called"),
    fault: about(z.string().optional(), "why it does not answer"),
    problems,
  })
  .meta({ id: "Site" });
export type Site = z.infer<typeof site>;

export const siteRoutes = {
  "POST /v1/site-tokens": route({
    summary: "Make a token with which one other site can pair; only this reply has it",
    role: "admin",
    commands: ["site token"],
    input: z.object({
      name: about(siteName.optional(), "this cluster's name for the site that uses the token"),
      minutes: tokenMinutes,
    }),
    reply: z.object({ token: z.string(), validUntil: time, addresses: z.array(z.string()) }),
    act: async (admin, { name, minutes }) => {
      const state = await admin.fresh();
      const addresses = ownAddresses(state);
      if (addresses === null) throw refusalOf(noSitePort);
      const [id, nowMs] = [admin.newId(), Math.floor(admin.wallMs())];
      const { maker, expiresMs } = admin.madeByCaller(nowMs + minutes * 60_000);
      const lifeMs = Math.max(0, expiresMs - nowMs);
      await admin.change({ type: "addSiteToken", id, name, lifeMs, maker });
      const secret = tokenPairing(admin.clusterSecret, id).secret.toString("hex");
      const token = siteTokenText({ id, secret, clusterId: state.clusterId, addresses, expiresMs });
      return { token, validUntil: timeOf(expiresMs), addresses };
    },
  }),
  "POST /v1/sites": route({
    summary: "Pair with the site that has made a token",
    role: "admin",
    commands: ["site add"],
    input: z.object({ name: siteName, token: z.string().max(8192) }),
    reply: site,
    act: async (admin, { name, token: text }) => {
      const token = parseSiteToken(text);
      if (token === null) {
        const message =
          "this is not a site token, or it is damaged; copy the whole file that `endisk site token` wrote";
        throw new Refusal("invalid", message);
      }
      await admin.fresh();
      const fault = await admin.node.sites.pair(name, token, admin.requester.caller?.by);
      if (fault !== null) throw refusalOf(fault);
      return siteView(admin, await freshSite(admin, name));
    },
  }),
  "GET /v1/sites": route({
    summary: "List the paired sites",
    role: "viewer",
    commands: ["site list"],
    input: z.object({
      ...pageInput,
      check: about(z.boolean().default(false), "call each site, to see whether it answers"),
    }),
    reply: listOf(site),
    act: async (admin, input) => {
      const page = pageOf(Object.values((await admin.fresh()).sites), ({ name }) => name, input);
      const items = page.items.map(async (record): Promise<Site> => {
        if (!input.check) return siteView(admin, record);
        const fault = printable((await admin.node.sites.greet(record.id)) ?? "");
        return { ...siteView(admin, record), answers: fault === "", ...(fault && { fault }) };
      });
      return { ...page, items: await Promise.all(items) };
    },
  }),
  "POST /v1/sites/{name}/set": route({
    summary: "Change a site's name, its addresses, or what it may do here",
    role: "admin",
    commands: ["site set"],
    input: z.object({
      name: siteName,
      to: about(siteName.optional(), "the new name"),
      addresses: about(siteAddresses.optional(), "where it is now; it then reports its own again"),
      quotaBytes: quotaBytes.optional(),
      mayTakeOver: mayTakeOver.optional(),
      projects: about(siteProjects.optional(), projectsText),
    }),
    reply: site,
    act: async (admin, { name, to = name, ...settings }) => {
      const { id } = await freshSite(admin, name);
      await admin.submit({ type: "changeSite", id, name: to, ...settings });
      return siteView(admin, await freshSite(admin, to));
    },
  }),
  "POST /v1/sites/{name}/offer": route({
    summary: "Let a site's mirrors adopt volumes as their copies, and so read and overwrite them",
    role: "admin",
    commands: ["site offer"],
    input: z.object({
      name: siteName,
      volumes: z.array(volumeName).min(1, "name at least one volume").max(snapshotVolumesMax),
      withdraw: about(z.boolean().default(false), "take the offer back"),
    }),
    reply: site,
    act: async (admin, { name, volumes, withdraw }) => {
      const { id } = await freshSite(admin, name);
      const uuids = volumes.map((volume) => admin.volume(volume).uuid);
      await carryOut(admin, (submit) => admin.node.mirrors.offer(id, uuids, withdraw, submit));
      return siteView(admin, await freshSite(admin, name));
    },
  }),
  "POST /v1/sites/{name}/remove": route({
    summary: "End the pairing with a site that has no mirrors",
    role: "admin",
    commands: ["site remove"],
    input: z.object({ name: siteName }),
    reply: z.object({}),
    act: async (admin, { name }) =>
      admin.change({ type: "removeSite", id: (await freshSite(admin, name)).id }),
  }),
};

async function freshSite(admin: Admin, name: string): Promise<SiteRecord> {
  const record = siteNamed(await admin.fresh(), name);
  if (record === undefined) throw new Refusal("not_found", `there is no site ${name}`);
  return record;
}

export function siteView(admin: Admin, record: SiteRecord): Site {
  const { state } = admin;
  const { id, name, addresses, quotaBytes, mayTakeOver } = record;
  const mirrors = mirrorNamesOf(state, id);
  const now = { clusterTimeMs: state.clusterTimeMs, wallTimeMs: admin.wallMs() };
  const offers = Object.entries(record.offers ?? {}).flatMap(([uuid, offer]) => {
    const volume = volumeByUuid(state, uuid)?.name;
    return volume && isOfferOpen(offer, now) ? { volume, until: timeOf(offer.untilMs) } : [];
  });
  const projects = [...(record.projects ?? [])];
  return { name, addresses: [...addresses], quotaBytes, mayTakeOver, projects, offers, mirrors };
}
