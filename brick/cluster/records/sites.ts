import type { Made } from "./accounts.ts";

/** The most site ports of one site that another site is told of. */
export const siteAddressesMax = 8;

/** Another END cluster that this one is paired with, for mirrors in either direction. */
export interface SiteRecord {
  /** The pairing's id: 32 hex digits, the same at both sites. */
  readonly id: string;
  /** This cluster's name for the other site. */
  readonly name: string;
  /** The site ports of the other site's bricks, each as HOST:PORT. */
  readonly addresses: readonly string[];
  /** Whether the other site may stop this site's primaries, as a failover there needs. */
  readonly mayTakeOver: boolean;
  /** The most that the volumes which the other site mirrors to this one may add up to; 0: any. */
  readonly quotaBytes: number;
  /** The projects here that its mirrors may put volumes into. Absent: none. */
  readonly projects?: readonly string[];
  /** The volumes here that its mirrors may adopt, by uuid. */
  readonly offers?: { readonly [uuid: string]: Offer };
  /** The other site's cluster id, as it has claimed it. */
  readonly clusterId: string;
  /** 1 if this cluster made the token, and 2 if it used it. */
  readonly side: 1 | 2;
  /** The pairing's secret, sealed with the cluster's secret. */
  readonly sealed: string;
  /** The bricks that the site has lost by forced quorums. Absent until it has told of one. */
  readonly expelled?: ExpulsionNotice;
}

/** What the survivors of a forced quorum tell their paired sites (control/site/site-fence.ts). */
export interface ExpulsionNotice {
  /** Each forced quorum adds to these numbers. */
  readonly bricks: readonly number[];
  /** 64 hex digits, by which the expelled bricks know that the notice is from their own cluster. */
  readonly proof: string;
}

/** Whether a side that has expelled the bricks `later` descends from one with `earlier`. */
export function hasExpelledAll(later: readonly number[] = [], earlier: readonly number[] = []) {
  const all = new Set(later);
  return earlier.every((brick) => all.has(brick));
}

/** A token with which one site can pair. Its secret is derived from the cluster's secret. */
export interface SiteTokenRecord extends Made {
  /** The name that the other site will get here. If absent, it is named after its cluster id. */
  readonly name?: string;
  /** In cluster time. */
  readonly expiresMs: number;
}

export function siteNamed(
  { sites }: { readonly sites: { readonly [id: string]: SiteRecord } },
  name: string,
): SiteRecord | undefined {
  return Object.values(sites).find((site) => site.name === name);
}

/** An offer ends by either clock: a date can be wrong, and cluster time stops in an outage. */
interface Offer {
  /** In ms since 1970. */
  readonly untilMs: number;
  /** In cluster time. */
  readonly expiresMs: number;
}

export function isOfferOpen(
  offer: Offer | undefined,
  now: { readonly wallTimeMs: number; readonly clusterTimeMs: number },
): boolean {
  if (offer === undefined) return false;
  return now.wallTimeMs < offer.untilMs && now.clusterTimeMs < offer.expiresMs;
}
