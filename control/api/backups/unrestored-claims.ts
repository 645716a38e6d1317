import { type RepositoryRecord, workKeyOf } from "../../../brick/cluster/records/backups.ts";
import { wasUsedByClaim } from "../../../brick/cluster/records/labels.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { type Claims, claimKey, claimKeyOf, claimsAmong } from "../../backup/foreign-claims.ts";
import type { Admin, AdminDeps } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";

/** Tells the CSI driver whether a claim is new or was lost (backup/foreign-claims.ts). */

interface Listing {
  /** Null if the repository cannot be read. */
  readonly claims: Promise<Claims | null>;
  untilMs: number;
}

/** A listing reads the record of every backup, so all claims share it for this long. */
const reuseMs = 10 * 60_000;
/** A longer listing goes on, and serves a retry. */
const waitMsMax = 5000;
/** Each brick's listings, by `workKeyOf`. */
const listingsAt = new WeakMap<AdminDeps, Map<string, Listing>>();

/** The time of the backup that the claim "NAMESPACE/NAME" should be restored from, or 0. */
export async function unrestoredBackupMs(admin: Admin, claim: string): Promise<number> {
  const { volumes, deleted } = await admin.fresh();
  const key = claimKey(admin.project, claim);
  const here = [...Object.values(volumes), ...Object.values(deleted)];
  if (here.some((volume) => wasUsedByClaim(volume) && claimKeyOf(volume) === key)) return 0;
  // A project sees no repository, and learns here only of backups that bear its name.
  const repositories = Object.values(admin.node.control.state().repositories);
  const found = await Promise.all(repositories.map((it) => claimsIn(admin, it)));
  if (found.some((claims) => claims?.served.has(key))) return 0;
  const times = found.flatMap((claims) => claims?.foreignMs.get(key) ?? []);
  if (times.length > 0) return Math.max(...times);
  // The outage of a store stops no claim unless the store may have a lost one.
  if (repositories.every((it, at) => found[at] || !it.hasForeignClaims)) return 0;
  throw new Refusal("conflict", `a repository that may have a backup of ${claim} is not readable`);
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
