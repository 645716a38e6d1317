import type { Hold } from "../../../brick/volume/holds.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";

/** Makes the port a holder, as a login does, without a session. */
export function holdVolume(node: BrickNode, uuid: string, initiatorPort: string): Hold {
  return node.holds.begin({ uuid, initiatorPort, name: undefined }, () => {});
}
