import { setTimeout as sleep } from "node:timers/promises";
import type { Log } from "../../../brick/platform/log-levels.ts";
import type { HandshakeIdentity } from "../../../brick/rpc/handshake.ts";
import { identifyBrick } from "../../../brick/rpc/identify-brick-io.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";

const retryEveryMs = 1000;
/** Failed attempts to reach a peer before that is logged. The peer may still be starting. */
const attemptsBeforeLog = 5;

/** Finds out which brick listens at each `--peer` address. Retries, as a brick may start later. */
export function searchPeers(parts: {
  addresses: readonly string[];
  identity: HandshakeIdentity;
  log: Log;
  found: (number: BrickNumber, address: string) => void;
}): { stop(): void } {
  const { addresses, identity, log, found } = parts;
  let isStopped = false;
  const search = async (address: string) => {
    let lastLogged = "";
    for (let attempt = 1; !isStopped; attempt += 1) {
      const listener = await identifyBrick(identity, address);
      if (isStopped || listener.type === "self") return;
      if (listener.type === "brick") return found(listener.number, address);
      if (attempt >= attemptsBeforeLog && listener.why !== lastLogged) {
        log(`--peer ${address}: ${listener.why}; asking again every second`, "warn");
        lastLogged = listener.why;
      }
      await sleep(retryEveryMs, null, { ref: false });
    }
  };
  for (const address of addresses) void search(address);
  return {
    stop: () => {
      isStopped = true;
    },
  };
}
