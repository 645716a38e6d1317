import { parseAddress, withHostFor } from "../rpc/address.ts";
import type { BrickNumber } from "../sizes.ts";
import { type Port, ports } from "./brick-reports.ts";
import { type BrickRecord, type ClusterState, isReachable } from "./cluster-state.ts";
import { domainsOf } from "./placement/failure-domain.ts";

/**
 * A brick connects to its peers itself, so it takes part in the cluster although nobody can connect
 * to it. A few *checkers* try the addresses of all others (control/node/port-watch.ts).
 */

const checkersMax = 3;

/** The first brick that is up in each of the first failure domains. */
export function portCheckers(state: ClusterState): BrickRecord[] {
  const up = Object.values(state.bricks).filter(isReachable);
  const byDomain = Map.groupBy(up, ({ number }) => domainsOf(state).of(number));
  return [...byDomain.values()].slice(0, checkersMax).map(([first]) => first!);
}

/** The ports of a running brick to which no checker outside its failure domain can connect. */
export function closedPortsOf(state: ClusterState, number: BrickNumber): Port[] {
  const domainOf = domainsOf(state).of;
  const checkers = portCheckers(state).filter((it) => domainOf(it.number) !== domainOf(number));
  if (checkers.length === 0 || !isReachable(state.bricks[number])) return [];
  return ports.filter((port) =>
    checkers.every(({ health }) =>
      health.closedPorts?.some((closed) => closed.peer === number && closed.port === port),
    ),
  );
}

/** Where other machines look for the port. */
export function addressOfPort(brick: BrickRecord, port: Port): string {
  return withHostFor(brick[`${port}Address`], parseAddress(brick.peerAddress).host);
}
