import { parseAddress, withHostFor } from "../rpc/address.ts";
import type { BrickRecord } from "./cluster-state.ts";

/**
 * The portal address of `brick` that the brick `here` advertises to initiators. A wildcard address
 * is replaced by the brick's peer host. If both bricks are on one machine the wildcard stays, and
 * the answering portal substitutes the address that the initiator connected to.
 */
export function portalAddressOf(brick: BrickRecord, here: BrickRecord | undefined): string {
  const { host } = parseAddress(brick.peerAddress);
  const isHere = here !== undefined && parseAddress(here.peerAddress).host === host;
  return isHere ? brick.portalAddress : withHostFor(brick.portalAddress, host);
}
