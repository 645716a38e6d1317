import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import { isRecovered } from "../../../control/health/bricks/stopping.ts";
import type { Facts } from "../../../control/health/safety.ts";
import { drainObstacles, neededBricks, nodeOf } from "./node-plan.ts";

/**
 * A drain passes the pods of a DaemonSet by. So each node with bricks also has a guard: an idle pod
 * that a drain must evict, under one PodDisruptionBudget.
 *
 * - While any one node may go, the budget is open for one eviction. Kubernetes decides the race.
 * - Otherwise it is closed, and the leader deletes the guard of a cordoned node that may go.
 * - A guard is ready only while its brick's /ready answers. So no drain ends without a leader.
 */

export interface Guard {
  /** Empty while it has none. */
  readonly node: string;
  /** It runs, and is not being evicted. No budget protects a pod that is still pending. */
  readonly isHolding: boolean;
  readonly isReady: boolean;
  /** The chart's values have changed since it was made. */
  readonly isOutdated: boolean;
  /** Known only while the budget is closed. */
  readonly isCordoned: boolean;
}

export interface GuardInput<Known extends Guard> {
  readonly guards: readonly Known[];
  /** The budget was closed before the guards were listed, so none has been evicted since. */
  readonly wasClosed: boolean;
  readonly allowsOneCopy: boolean;
  /** The nodes that have bricks, or a pod for them. */
  readonly nodes: readonly string[];
  /** The leader wants to restart a node's bricks for an update. */
  readonly isUpdating: boolean;
}

/** `facts` must be newer than `input`. */
export function planGuards<Known extends Guard>(facts: Facts, input: GuardInput<Known>) {
  const { guards, nodes, wasClosed, allowsOneCopy } = input;
  const holding = guards.filter(({ isHolding, node }) => isHolding && nodes.includes(node));
  const unguarded = nodes.filter((node) => !holding.some((guard) => guard.node === node));
  const rules = { unguarded, allowsOneCopy };
  const obstacles = new Map(nodes.map((node) => [node, drainObstacles(facts, node, rules)]));
  const lasting = [
    ...unguarded.map((node) => `${node} is drained, or its guard has not started`),
    ...[...obstacles].flatMap(([node, reasons]) => reasons.map((why) => `${node}: ${why}`)),
    ...(isRecovered(facts) ? [] : ["the cluster has not recovered from a stop"]),
  ];
  const [whyClosed = null] = [
    ...lasting,
    ...(input.isUpdating ? ["the bricks are being updated"] : []),
    ...holding.flatMap(({ node, isReady }) => (isReady ? [] : `the guard of ${node} is not ready`)),
  ];

  // Some tools cordon many nodes, and drain them in their own order. A wrong guess would block the
  // node that they want, so they wait for the budget, unless a node's leaving changes nothing.
  const cordoned = wasClosed && whyClosed !== null ? holding.filter((it) => it.isCordoned) : [];
  const isMeant = cordoned.length === 1 && lasting.length > 0;
  const serving = neededBricks(facts).filter(isReachable).map(nodeOf);
  const released = cordoned.find(
    ({ node }) => obstacles.get(node)!.length === 0 && (isMeant || !serving.includes(node)),
  );
  // A ReplicaSet replaces no pod, even if its old image or port keeps it from ever being ready.
  const isStuck = ({ isHolding, isReady, isCordoned }: Guard) =>
    !isHolding || (!isReady && !isCordoned && wasClosed && lasting.length === 0);
  const placed = guards.filter(({ node }) => node !== "");
  const surplus = placed.filter(({ node }) => !nodes.includes(node));
  const deleted = guards.filter(
    (guard) =>
      guard === released || surplus.includes(guard) || (guard.isOutdated && isStuck(guard)),
  );
  return {
    /** Null if the budget is to be open. */
    whyClosed,
    /** With fewer than the placed guards, the ReplicaSet could delete one that holds a drain. */
    replicas: Math.max(nodes.length, placed.length),
    deleted,
    waiting: cordoned
      .filter((guard) => guard !== released)
      .map((guard) => ({ guard, why: obstacles.get(guard.node)!.join("; ") || whyClosed })),
    /** No node is leaving, and none can begin to. */
    allowsUpdate: wasClosed && unguarded.length === 0 && deleted.length === 0,
  };
}
