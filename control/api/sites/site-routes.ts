import { z } from "zod";
import { type SiteRecord, siteNamed } from "../../../brick/cluster/records/sites.ts";
import { printable } from "../../../brick/printable.ts";
import { noSitePort, ownAddresses } from "../../site/pairing.ts";
import { parseSiteToken, siteTokenText, tokenPairing } from "../../site/site-token.ts";
import { mirrorNamesOf, siteAddresses } from "../../state/mirrors/site-commands.ts";
import { siteName } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal, refusalOf } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { about, bytes, listOf, time, timeOf, tokenMinutes } from "../resources/fields.ts";

const quotaBytes = about(
  bytes,
  "the most that the volumes which it mirrors to here may add up to; 0: no limit",
);
const mayTakeOver = about(z.boolean(), "whether a failover there may stop this site's primaries");

const site = z
  .object({
    name: z.string(),
    addresses: about(z.array(z.string()), "the site ports of its bricks"),
    quotaBytes,
    mayTakeOver,
    mirrors: about(z.array(z.string()), "the names of the mirrors to and from it"),
    answers: about(z.boolean().optional(), "absent unless the site was called"),
    fault: about(z.string().optional(), "why it does not answer"),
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
    }),
    reply: site,
    act: async (admin, { name, to = name, ...settings }) => {
      const { id } = await freshSite(admin, name);
      await admin.submit({ type: "changeSite", id, name: to, ...settings });
      return siteView(admin, await freshSite(admin, to));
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

function siteView({ state }: Admin, record: SiteRecord): Site {
  const { id, name, addresses, quotaBytes, mayTakeOver } = record;
  const mirrors = mirrorNamesOf(state, id);
  return { name, addresses: [...addresses], quotaBytes, mayTakeOver, mirrors };
}
