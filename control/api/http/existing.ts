import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { volumeNamed } from "../../../brick/cluster/cluster-state.ts";
import { own, tokenNamed } from "../../../brick/cluster/records/accounts.ts";
import type { ChapRecord } from "../../../brick/cluster/records/initiator-records.ts";
import { parseSiteToken } from "../../site/site-token.ts";
import type { accountRoutes } from "../accounts/account-routes.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal, replyOf, unwrap } from "../admin/refusal.ts";
import type { Route } from "../admin/route.ts";
import type { repositoryRoutes } from "../backups/backup-routes.ts";
import { existingRepository } from "../backups/repositories.ts";
import type { creatingRoutes } from "../creating-routes.ts";
import { type hostRoutes, showHost } from "../hosts/host-routes.ts";
import type { mirrorRoutes } from "../mirrors/mirror-routes.ts";
import type { projectRoutes } from "../projects/project-routes.ts";
import { existingReceiver, type receiverRoutes } from "../receivers/receiver-routes.ts";
import { about, knownTime, timeOf } from "../resources/fields.ts";
import { type siteRoutes, siteView } from "../sites/site-routes.ts";
import type { snapshotRoutes } from "../snapshots/snapshot-routes.ts";
import { showSnapshot, uuidsOf } from "../snapshots/snapshots.ts";
import { hostAddition } from "../volumes/chap-fields.ts";
import type { volumeRoutes } from "../volumes/volume-routes.ts";

/**
 * A script must be able to run twice. So every route that creates something with a name takes
 * `existOk`. If the name is taken, the call then changes nothing: it succeeds if the thing is as
 * asked, and is refused with `exists` and the differences if not. Secrets are never shown again.
 */

type Rows = typeof volumeRoutes &
  typeof snapshotRoutes &
  typeof mirrorRoutes &
  typeof projectRoutes &
  typeof hostRoutes &
  typeof siteRoutes &
  typeof accountRoutes &
  typeof repositoryRoutes &
  typeof receiverRoutes;
type Name = (typeof creatingRoutes)[number];
type Input<Of extends Name> = z.output<Rows[Of]["input"]>;
type Reply<Of extends Name> = z.output<Rows[Of]["reply"]>;

/** What has the name. `fields` has pairs of what it has, and of what the request asks for. */
interface Existing<Shown> {
  readonly fields?: Readonly<Record<string, readonly [has: unknown, asked: unknown]>>;
  readonly show: () => Shown | Promise<Shown>;
}

/** Returns undefined if the name is free. A `repeat` with the thing's own id compares by itself. */
type Finder<Of extends Name> = (
  admin: Admin,
  input: Input<Of>,
  repeat: (input: Input<Of>) => Promise<Reply<Of>>,
) => Existing<Reply<Of>> | undefined | Promise<Existing<Reply<Of>> | undefined>;

const dayMs = 24 * 3_600_000;

const finders: { readonly [Of in Name]: Finder<Of> } = {
  "POST /v1/volumes": ({ state }, input, repeat) => {
    const known = volumeNamed(state, input.name);
    return known && { show: () => repeat({ uuid: known.uuid, ...input }) };
  },
  "POST /v1/volumes/{name}/clone": ({ state }, input, repeat) => {
    const known = volumeNamed(state, input.as);
    return known && { show: () => repeat({ uuid: known.uuid, ...input }) };
  },
  "POST /v1/mirrors": ({ state }, input, repeat) => {
    const known = Object.values(state.mirrors).find(({ name }) => name === input.name);
    return known && { show: () => repeat({ id: known.id, ...input }) };
  },
  "POST /v1/projects": ({ state }, input, repeat) =>
    own(state.projects, input.name) && { show: () => repeat(input) },
  "POST /v1/snapshots": async (admin, { name, volumes, labels = {} }) => {
    const uuids = await uuidsOf(admin, volumes);
    const known = admin.state.snapshots.find(
      (snapshot) => snapshot.name === name && uuids.some((uuid) => uuid in snapshot.volumes),
    );
    if (known === undefined) return undefined;
    const members = [new Set(Object.keys(known.volumes)), new Set(uuids)] as const;
    const fields = { volumes: members, labels: [{ ...known.labels }, labels] } as const;
    return { fields, show: () => showSnapshot(admin, known.id) };
  },
  "POST /v1/hosts": (admin, { name, chap, project = admin.project }) => {
    const known = own(admin.state.initiators, name);
    if (known === undefined) return undefined;
    // Any secret is as good as one that the cluster would make.
    const termsOf = (record: ChapRecord | null) => {
      const { user, weakest, secret, mutual } = record ?? {};
      const given = chap?.secret && secret?.fingerprint;
      return [user, weakest, given, mutual?.user, mutual?.secret.fingerprint];
    };
    const asked = termsOf(hostAddition(admin, name, chap).step.chap);
    return {
      fields: { project: [known.project, project], chap: [termsOf(known.chap), asked] },
      show: async () => ({ host: await showHost(admin, name) }),
    };
  },
  "POST /v1/sites": (admin, { name, token }) => {
    const known = Object.values(admin.state.sites).find((site) => site.name === name);
    if (known === undefined) return undefined;
    const cluster = [known.clusterId, parseSiteToken(token)?.clusterId] as const;
    return { fields: { cluster }, show: () => siteView(admin, known) };
  },
  "POST /v1/api-tokens": (admin, { name, role, project, days = 0 }) => {
    const known = tokenNamed(admin.state.accounts, name);
    if (known === undefined) return undefined;
    const { madeMs, expiresMs } = known;
    const times = { createdAt: timeOf(madeMs), validUntil: knownTime(expiresMs) };
    const fields = {
      role: [known.role, role],
      project: [known.project, project],
      days: [expiresMs && Math.round((expiresMs - madeMs) / dayMs), days],
      "having expired": [expiresMs !== 0 && expiresMs <= admin.wallMs(), false],
    } as const;
    return { fields, show: () => ({ name, role, project, ...times, token: "" }) };
  },
  "POST /v1/repositories": existingRepository,
  "POST /v1/receivers": existingReceiver,
};

const existOkField = about(
  z.boolean().default(false),
  "if the name is taken, change nothing, and succeed if all is as asked; secrets are then empty",
);

/** `replace` asks for the opposite, and the cluster does not remember the time of a clone. */
const rivals = ["replace", "at"];

export function withExistOk<Routes extends Readonly<Record<string, Route>>>(table: Routes): Routes {
  const rows = Object.entries(finders).map(([name, find]) => {
    const route = table[name]!;
    const rival = rivals.find((field) => field in route.input.shape);
    const excludes = { ...route.excludes, ...(rival && { existOk: rival }) };
    const input = route.input.extend({ existOk: existOkField });
    return [name, { ...route, input, excludes, act: actOf(route, find as Finder<never>) }];
  });
  return { ...table, ...Object.fromEntries(rows) };
}

function actOf(route: Route, find: Finder<never>): Route["act"] {
  return async (admin, { existOk, ...input }) => {
    if (!existOk) return route.act(admin, input);
    const existing = async () => {
      await admin.fresh();
      const found = await find(admin, input as never, (again) => route.act(admin, again) as never);
      return found && { ...(await showIfEqual(String(input.name), found)), existed: true };
    };
    const before = await existing();
    if (before !== undefined) return before;
    const made = await replyOf(() => route.act(admin, input));
    // Another caller may have created it meanwhile.
    const raced = !made.ok && made.fault.code === "exists" ? await existing() : undefined;
    return raced ?? unwrap(made);
  };
}

/** The message names no values, since some are secrets. */
function showIfEqual(name: string, { fields = {}, show }: Existing<object>) {
  const differing = Object.keys(fields).filter((field) => !isDeepStrictEqual(...fields[field]!));
  if (differing.length === 0) return show();
  const message = `${name} exists, and differs in ${differing.join(", ")}; change it, or choose another name`;
  throw new Refusal("exists", message);
}
