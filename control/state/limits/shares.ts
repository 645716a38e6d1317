import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { sharePercentDefault } from "./default-share.ts";
import { type Limit, limits } from "./limits.ts";
import { looseHosts, tenantOf } from "./usage.ts";

/**
 * No tenant may use up a limit that others need. Fixed parts would add up to more than the whole,
 * so a tenant's share is a part of what the others leave, as with the dynamic thresholds of a
 * switch's buffer (Choudhury and Hahne, 1998). Like quotas, the rule refuses only what raises a
 * figure, so the way out is always open.
 */

/** How much of a limit is used, and may be. */
export interface Fill {
  /** A key of `Usage`, but "" stands for all tenants together. */
  readonly tenant: string;
  readonly used: number;
  readonly allowed: number;
}

/** The fill of the whole limit, and then that of each tenant's share. */
export function fillsOf(state: ClusterState, limit: Limit): Fill[] {
  const usage = [...limit.usage(state)];
  const total = usage.reduce((sum, [, used]) => sum + used, 0);
  const shares = usage.flatMap(([tenant, used]) => {
    const [kind, name] = tenant.split(" ");
    if (tenant === "" || (kind === "site" && state.sites[name!] === undefined)) return [];
    const project = kind === "project" ? own(state.projects, name!) : undefined;
    const left = Math.max(0, limit.max - (total - used));
    const share = Math.floor((left * (project?.sharePercent ?? sharePercentDefault)) / 100);
    return { tenant, used, allowed: Math.max(share, (limit.quota && project?.[limit.quota]) ?? 0) };
  });
  return [{ tenant: "", used: total, allowed: limit.max }, ...shares];
}

/** END's own snapshots are few for each volume. Backups and failovers must not depend on limits. */
const unlimitedKinds: ReadonlySet<unknown> = new Set([
  "backup",
  "mirror",
  "clone",
  "recoveryPoint",
]);

/** Returns why a command that adds to the state may not lead to `after`, or null if it may. */
export function exceededLimit(
  before: ClusterState,
  after: ClusterState,
  command: { readonly type: string; readonly kind?: unknown; readonly scope?: string | undefined },
): string | null {
  const { type, kind, scope } = command;
  if (type === "beginSnapshot" && unlimitedKinds.has(kind)) return null;
  const isAsking = (tenant: string) =>
    scope === undefined
      ? tenant !== looseHosts
      : ["", tenantOf({ project: scope })].includes(tenant);
  for (const limit of Object.values<Limit>(limits)) {
    const over = fillsOf(after, limit).filter((it) => it.used > it.allowed && isAsking(it.tenant));
    if (over.length === 0) continue;
    const had = new Map(fillsOf(before, limit).map(({ tenant, used }) => [tenant, used]));
    const raised = over.find(({ tenant, used }) => used > (had.get(tenant) ?? 0));
    if (raised === undefined) continue;
    const { bound, figures, advice } = fillTexts(after, limit, raised);
    return `this would exceed ${bound}, with ${figures}; ${advice}`;
  }
  return null;
}

/** The parts of a message about a fill. `subject` is as in problems and events. */
export function fillTexts(state: ClusterState, limit: Limit, { tenant, used, allowed }: Fill) {
  const { what, advice, text = String } = limit;
  const [kind, id] = tenant.split(" ");
  const name = kind === "site" ? `site ${state.sites[id!]!.name}` : tenant;
  const raises: Record<string, string> = {
    project: `, or have an admin run \`endisk project set ${id} --share PERCENT\``,
    site: ", or move some of that site's volumes into a project",
  };
  return {
    subject: tenant === "" || tenant === looseHosts ? "cluster" : name,
    bound: tenant === "" ? `the limit on ${what}` : `the share of ${what} for ${name}`,
    figures: `${text(used)} of ${text(allowed)}`,
    advice: advice + (raises[kind!] ?? ""),
  };
}

/** What grows unasked stops at this fill of the state, which leaves the rest to users' commands. */
const unaskedFillMax = 0.9;
const stateFills = new WeakMap<ClusterState, ReadonlyMap<string, number>>();

/** Whether the cluster state, or the tenant's share of it, is filled beyond `fillMax` (0 to 1). */
export function isCrowded(state: ClusterState, tenant: string, fillMax = unaskedFillMax): boolean {
  let fills = stateFills.get(state);
  if (fills === undefined) {
    fills = new Map(fillsOf(state, limits.state).map((it) => [it.tenant, it.used / it.allowed]));
    stateFills.set(state, fills);
  }
  return Math.max(fills.get("")!, fills.get(tenant) ?? 0) > fillMax;
}
