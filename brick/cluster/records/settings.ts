/** What operators can set for the whole cluster with `endisk cluster set`. */
export interface ClusterSettings {
  /** The share of a brick's time for background work while hosts are busy. */
  readonly backgroundPercent?: number | undefined;
  /** The wait before a brick that is down is rebuilt, unless its disk has failed. */
  readonly lostAfterMs?: number | undefined;
  /** If false, volumes neither follow their hosts nor spread over the bricks. */
  readonly balanceVolumes?: boolean | undefined;
}

export const backgroundPercentDefault = 10;

/** The share of its time that a brick may spend on background work, from 0 to 1. */
export function backgroundShareOf({ settings }: { readonly settings?: ClusterSettings }): number {
  return (settings?.backgroundPercent ?? backgroundPercentDefault) / 100;
}

/** When to rebalance: never, while initiators are idle, or always. */
export const rebalanceModes = ["off", "idle", "on"] as const;
export type RebalanceMode = (typeof rebalanceModes)[number];
