import type { FoundBackup } from "../../../brick/backup/found-backup.ts";
import { type RepositoryRecord, workKeyOf } from "../../../brick/cluster/records/backups.ts";
import { claimOf, type Labels, wasUsedByClaim } from "../../../brick/cluster/records/labels.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import type { Admin, AdminDeps } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";

/**
 * After a disaster, a Kubernetes claim that was lost looks like a new one to the CSI driver. The
 * repositories tell them apart: another cluster has backed the lost one up, and this cluster has
 * never served it. A claim that this cluster has served was deleted here, and is new.
 */

/** What one repository has, by `keyOf`. */
interface Claims {
  /** The time of the newest backup by another cluster. */
  readonly foreignMs: ReadonlyMap<string, number>;
  readonly served: ReadonlySet<string>;
}

interface Listing {
  /** Null if the repository cannot be read. */
  readonly claims: Promise<Claims | null>;
  untilMs: number;
}

type Claimed = { readonly project?: string | undefined; readonly labels?: Labels | undefined };

/** A listing reads the record of every backup, so all claims share it for this long. */
const reuseMs = 10 * 60_000;
/** A longer listing goes on, and serves a retry. */
const waitMsMax = 5000;
/** Each brick's listings, by `workKeyOf`. */
const listingsAt = new WeakMap<AdminDeps, Map<string, Listing>>();

/** The time of the backup that the claim "NAMESPACE/NAME" should be restored from, or 0. */
export async function unrestoredBackupMs(admin: Admin, claim: string): Promise<number> {
  const { volumes, deleted } = await admin.fresh();
  const key = `${admin.project} ${claim}`;
  const here = [...Object.values(volumes), ...Object.values(deleted)];
  if (here.some((volume) => wasUsedByClaim(volume) && keyOf(volume) === key)) return 0;
  // A project sees no repository, and learns here only of backups that bear its name.
  const repositories = Object.values(admin.node.control.state().repositories);
  const found = await Promise.all(repositories.map((it) => claimsIn(admin, it)));
  if (found.some((claims) => claims?.served.has(key))) return 0;
  const times = found.flatMap((claims) => claims?.foreignMs.get(key) ?? []);
  if (times.length > 0) return Math.max(...times);
  // The outage of a store stops no claim if its last check has shown that it can have none.
  if (repositories.every((it, at) => found[at] || it.hasForeignClaims === false)) return 0;
  throw new Refusal("conflict", `a repository that may have a backup of ${claim} is not readable`);
}

function keyOf(volume: Claimed): string {
  return `${volume.project} ${claimOf(volume)}`;
}

function claimsIn({ deps, node }: Admin, repository: RepositoryRecord): Promise<Claims | null> {
  const { clock } = node.platform;
  const listings = listingsAt.get(deps) ?? new Map<string, Listing>();
  listingsAt.set(deps, listings);
  for (const [key, { untilMs }] of listings) if (untilMs <= clock.nowMs()) listings.delete(key);
  const listing: Listing = listings.get(workKeyOf(repository)) ?? {
    untilMs: Number.POSITIVE_INFINITY,
    claims: node.backups.work.ask(repository, { name: "list" }).then((listed) => {
      listing.untilMs = clock.nowMs() + (listed.ok ? reuseMs : 0);
      return listed.ok ? claimsAmong(listed.value, node.control.state().clusterId) : null;
    }),
  };
  listings.set(workKeyOf(repository), listing);
  return Promise.race([listing.claims, pauseFor(clock, waitMsMax).then(() => null)]);
}

function claimsAmong(newestFirst: readonly FoundBackup[], clusterId: string): Claims {
  const foreign = newestFirst.filter((backup) => backup.clusterId !== clusterId).reverse();
  const own = newestFirst.filter((backup) => backup.clusterId === clusterId);
  return {
    foreignMs: new Map(foreign.map((backup) => [keyOf(backup), backup.takenMs])),
    served: new Set(own.filter(wasUsedByClaim).map(keyOf)),
  };
}
