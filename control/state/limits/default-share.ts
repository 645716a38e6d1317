/** A tenant's share of each limit, unless an admin sets one. The dashboard bundles this file. */
export const sharePercentDefault = 25;
