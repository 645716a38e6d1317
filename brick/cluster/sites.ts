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
}
