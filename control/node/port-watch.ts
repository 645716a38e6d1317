import { type ClosedPort, closedPortsMax, ports } from "../../brick/cluster/brick-reports.ts";
import { addressOfPort, portCheckers } from "../../brick/cluster/closed-ports.ts";
import { type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import { domainsOf } from "../../brick/cluster/placement/failure-domain.ts";
import type { Workers } from "../../brick/platform/workers.ts";
import { isLoopback, parseAddress } from "../../brick/rpc/address.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import type { Paths } from "../../brick/rpc/paths.ts";
import type { BrickNumber } from "../../brick/sizes.ts";

/**
 * Connects to the addresses of the other bricks, if this brick is a checker (closed-ports.ts).
 *
 * Portals and APIs may be meant for a network that bricks cannot reach. So one of them counts as
 * closed only if that of some other brick is open, or if there is none to compare it with.
 */

const roundEveryMs = 10_000;
const retryAfterMs = 2000;
/** A brick that has just died or started fails fewer rounds than this. */
const failedRoundsMin = 3;
const connectionsMax = 48;

interface PortWatchDeps {
  readonly workers: Workers;
  readonly paths: Paths;
  readonly self: BrickNumber;
  state(): ClusterState;
}

export class PortWatch {
  closed: readonly ClosedPort[] = [];
  readonly #deps: PortWatchDeps;
  /** By address: in how many rounds in a row it was closed. */
  #failedRounds = new Map<string, number>();

  constructor(deps: PortWatchDeps) {
    this.#deps = deps;
    deps.workers.add("port check", () => this.#check(), roundEveryMs);
  }

  async #check(): Promise<number> {
    const targets = this.#targets();
    const failedRounds = new Map<string, number>();
    const tryOne = async ({ address }: { address: string }) => {
      if (await this.#deps.paths.isOpen(address)) return;
      failedRounds.set(address, (this.#failedRounds.get(address) ?? 0) + 1);
    };
    for (let at = 0; at < targets.length; at += connectionsMax) {
      await Promise.all(targets.slice(at, at + connectionsMax).map(tryOne));
    }
    this.#failedRounds = failedRounds;
    const closed = targets.filter(({ port, address }) => {
      if ((failedRounds.get(address) ?? 0) < failedRoundsMin) return false;
      const alike = targets.filter((other) => other.port === port && other.address !== address);
      const isOdd = alike.length === 0 || alike.some((other) => !failedRounds.has(other.address));
      return port === "peer" || isOdd;
    });
    this.closed = closed.slice(0, closedPortsMax).map(({ peer, port }) => ({ peer, port }));
    const isUnsure = [...failedRounds.values()].some((count) => count < failedRoundsMin);
    return isUnsure ? retryAfterMs : roundEveryMs;
  }

  #targets() {
    const [state, { self }] = [this.#deps.state(), this.#deps];
    if (!hasFeature(state, "networkChecks")) return [];
    if (!portCheckers(state).some(({ number }) => number === self)) return [];
    const domainOf = domainsOf(state).of;
    return Object.values(state.bricks)
      .filter((it) => isReachable(it) && !it.isStopping && domainOf(it.number) !== domainOf(self))
      .flatMap((brick) =>
        ports
          .filter((port) => port !== "portal" || !brick.witness)
          .map((port) => ({ peer: brick.number, port, address: addressOfPort(brick, port) })),
      )
      .filter(({ address }) => !isLoopback(parseAddress(address).host));
  }
}
