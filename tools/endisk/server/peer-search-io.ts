import { setTimeout as sleep } from "node:timers/promises";
import type { HandshakeIdentity } from "../../../brick/rpc/handshake.ts";
import { identifyBrick } from "../../../brick/rpc/identify-brick-io.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";

const askEveryMs = 1000;
/** Bricks that start together need a moment, so the first failures are not logged. */
const patientAsks = 5;

/**
 * Finds out which brick listens at each `--peer` address. Keeps asking, because a brick may start
 * later.
 */
export function searchPeers(parts: {
  addresses: readonly string[];
  identity: HandshakeIdentity;
  log: (line: string) => void;
  found: (number: BrickNumber, address: string) => void;
}): { stop(): void } {
  const { addresses, identity, log, found } = parts;
  let isStopped = false;
  const search = async (address: string) => {
    let said = "";
    for (let asks = 1; !isStopped; asks += 1) {
      const listener = await identifyBrick(identity, address);
      if (isStopped || listener.type === "self") return;
      if (listener.type === "brick") return found(listener.number, address);
      if (asks >= patientAsks && listener.why !== said) {
        log(`--peer ${address}: ${listener.why}; asking again every second`);
        said = listener.why;
      }
      await sleep(askEveryMs, null, { ref: false });
    }
  };
  for (const address of addresses) void search(address);
  return {
    stop: () => {
      isStopped = true;
    },
  };
}
