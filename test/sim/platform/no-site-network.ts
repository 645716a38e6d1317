import type { SiteNetwork } from "../../../brick/platform/site-network.ts";

/** For a cluster that has no other site in its world. */
export const noSiteNetwork: SiteNetwork = {
  address: null,
  receiveBufferBytes: 0,
  dial: () => Promise.reject(new Error("this brick has no network to other sites")),
  listen: () => {},
  sendPacket: (_address, _packet, sent) => sent?.(false),
  onPacket: () => {},
};
