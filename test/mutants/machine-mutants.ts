import { inFile, type Mutant } from "./mutant.ts";

/** Bugs by which one machine would hold all copies, or most votes. */
export const machineMutants: readonly Mutant[] = [
  ...inFile("test/sim/bricks/witness.test.ts", [
    {
      name: "can-stop: data with one copy is overlooked",
      file: "control/health/bricks/stopping.ts",
      text: "    ...dataObstacles(facts, gone),\n",
      instead: "",
      scenario:
        "two machines restart in turn as soon as can-stop allows it, and all data stay readable",
    },
    {
      name: "witness: it takes the place of a lost brick",
      file: "control/state/bricks/growth.ts",
      text: " && !brick.witness",
      instead: "",
      scenario: "a witness hands the leadership on, offers no portal, and replaces no lost brick",
    },
    {
      name: "witness: it keeps the leadership",
      file: "control/leader.ts",
      text: ": own.witness &&",
      instead: ": own.full &&",
      scenario: "a witness hands the leadership on, offers no portal, and replaces no lost brick",
    },
  ]),
  ...inFile("test/sim/bricks/node-replacement.test.ts", [
    {
      name: "drain: can-stop is not asked",
      file: "tools/endisk/kubernetes/node-plan.ts",
      text: "stopObstacles(facts, numbersOf([...own, ...drained]))",
      instead: "[] as string[]",
      scenario: "all nodes are replaced without a loss, if each new one comes before the drain",
    },
  ]),
  ...inFile("tools/endisk/kubernetes/node-plan.test.ts", [
    {
      name: "drain: the leader releases a node while the budget is open",
      file: "tools/endisk/kubernetes/guard-plan.ts",
      text: "wasClosed && whyClosed !== null",
      instead: "whyClosed !== null",
      scenario: "the leader lets a node go only if no eviction can race with that",
    },
    {
      name: "drain: an update restarts bricks beside a drained node",
      file: "tools/endisk/kubernetes/guard-plan.ts",
      text: " && unguarded.length === 0",
      instead: "",
      scenario: "an update and a drain exclude each other",
    },
    {
      name: "drain: a drained node counts as staying",
      file: "tools/endisk/kubernetes/node-plan.ts",
      text: "rules.unguarded.includes(nodeOf(brick))",
      instead: "false",
      scenario: "a drained node counts as stopped, although its bricks still run",
    },
    {
      name: "drain: the last but one node may go",
      file: "tools/endisk/kubernetes/node-plan.ts",
      text: ".size < 2",
      instead: ".size < 1",
      scenario: "drains do not shrink a cluster to one node, even if that has all votes",
    },
    {
      name: "drain: a brick counts as empty while its data still move",
      file: "tools/endisk/kubernetes/node-plan.ts",
      text: " && !moving && ",
      instead: " && ",
      scenario: "a volume with one copy holds a drain until the node's bricks are drained",
    },
    {
      name: "deleted node: the only copy is given up",
      file: "tools/endisk/kubernetes/node-plan.ts",
      text: " || lacksCopiesOutside(facts, down)",
      instead: "",
      scenario:
        "a deleted node's brick is not given up while it has the only copy, or nothing fits",
    },
  ]),
  ...inFile("tools/csi/controller/pod-failover.test.ts", [
    {
      name: "pod failover: a volume without a fence is overlooked",
      file: "tools/csi/controller/pod-failover.ts",
      text: "claimsOf(pod).every(",
      instead: "claimsOf(pod).some(",
      scenario: "a pod moves only if it will be replaced, and all its shared volumes can be fenced",
    },
  ]),
  ...inFile("test/sim/rules/machines.test.ts", [
    {
      name: "machines: votes stay where they are",
      file: "control/planning/voters.ts",
      text: "if (mayMove && isCrowded &&",
      instead: "if (mayMove && isCrowded && false &&",
      scenario: "a cluster that grew machine by machine survives the loss of the first machine",
    },
    {
      name: "machines: status counts the bricks that are down, not their machines",
      file: "control/health/safety.ts",
      text: " && !areTogether(state, bricks, domains);",
      instead: ";",
      scenario: "a cluster that grew machine by machine survives the loss of the first machine",
    },
    {
      name: "machines: five bricks always vote",
      file: "control/planning/voters.ts",
      text: "wanted -= 2",
      instead: "wanted -= 4",
      scenario: "five bricks survive the loss of the machine that has three of them",
    },
    {
      name: "machines: repair does not notice that a brick has moved",
      file: "brick/upkeep/repair/repair-plan.ts",
      text: 'if (!isShared) return "";',
      instead: 'if (!isShared || state.version > 0) return "";',
      scenario: "if a disk moves to the machine with its other copies, the copies are spread again",
    },
    {
      name: "machines: status does not know of chunks on one machine",
      file: "brick/upkeep/repair/repair.ts",
      text: " || areTogether(state, left, copies);",
      instead: ";",
      scenario: "data written on one machine is spread over machines that join later",
    },
    {
      name: "machines: a slow machine is passed over",
      file: "brick/volume/chunks/chunk-writer.ts",
      text: "if (!areTogether(state, holders, copies)) return false;",
      instead: "if (copies > 0) return false;",
      scenario: "a write waits for a slow machine rather than put both copies on one machine",
    },
    {
      name: "machines: any brick may stand in",
      file: "control/planning/new-replicas.ts",
      text: "if (apart === undefined) return",
      instead: "if (apart !== 0) return",
      scenario: "a temporary map replica is not placed on the machine of the surviving replica",
    },
    {
      name: "machines: replicas wait for the best machine",
      file: "control/planning/view-planner.ts",
      text: "if (!areTogether(planning.state, members, wanted)) return",
      instead: "if (members.length > 0) return",
      scenario: "replicas that share a machine move to a new one if the preferred machine is down",
    },
    {
      name: "machines: repair counts only bricks",
      file: "brick/cluster/placement/redundancy.ts",
      text: "if (!domainsOf(state).isShared) return false;",
      instead: "if (stayingCount >= copies) return false;",
      scenario: "data written while the other machine was down is copied there when it returns",
    },
    {
      name: "machines: a restart makes a new machine",
      file: "brick/cluster/placement/machines.ts",
      text: "before.kernel === kernel || before.name === name",
      instead: "before.kernel === kernel",
      scenario: "a machine that restarts stays one failure domain, and nothing is copied",
    },
    {
      name: "machines: a brick keeps its first machine",
      file: "brick/cluster/placement/machines.ts",
      text: "neighbour?.id ?? (isSame ? before.id : kernel)",
      instead: 'before?.id ?? neighbour?.id ?? (isSame ? "" : kernel)',
      scenario: "if a disk moves to the machine with its other copies, the copies are spread again",
    },
    {
      name: "machines: a majority on one machine is enough for a key",
      file: "brick/crypt/key-service.ts",
      text: "(isLate && isApart)",
      instead: "isLate",
      scenario: "a new encryption key is not used while only one machine has it",
    },
  ]),
  ...inFile("control/planning/voters.test.ts", [
    {
      name: "machines: votes move while a voter is away",
      file: "control/planning/voters.ts",
      text: "wanted > 1 && members.voters.every(",
      instead: "wanted > 1 && members.voters.some(",
      scenario: "voters are not rebalanced while a voter is down",
    },
  ]),
  ...inFile("brick/upkeep/gc/mark-page.test.ts", [
    {
      name: "machines: a full brick stays named for a chunk that it lacks",
      file: "brick/upkeep/gc/mark-page.ts",
      text: "if (full.length === 0 ||",
      instead: "if (full.length >= 0 ||",
      scenario:
        "a full brick that lacks a chunk is dropped from its locations, so that repair runs",
    },
    {
      name: "machines: the copy on a machine that is away counts as surplus",
      file: "brick/upkeep/gc/mark-page.ts",
      text: "inOtherDomains(state, named, copies, away)",
      instead: "[]",
      scenario: "a chunk's only copy on a second machine is never dropped as surplus",
    },
  ]),
  ...inFile("test/sim/rules/machines.test.ts", [
    {
      name: "machines: status overlooks data whose copies share a machine",
      file: "control/health/bricks/domain-problems.ts",
      text: "...[...stats.values()].flatMap(({ thinHolders }) => thinHolders),",
      instead: "",
      scenario: "once the other machines are full, status names the one that gets all copies",
    },
    {
      name: "machines: status names bricks without their machines",
      file: "control/health/problems.ts",
      text: "withMachineNames(facts.state, text);",
      instead: "text;",
      scenario: "a cluster that grew machine by machine survives the loss of the first machine",
    },
  ]),
  ...inFile("test/sim/rules/machines.test.ts", [
    {
      name: "racks: copies in one rack share a machine",
      file: "brick/cluster/placement/failure-domain.ts",
      text: "tiers.push(machines)",
      instead: "tiers.push()",
      scenario: "with fewer racks than copies, each copy gets a machine of its own",
    },
    {
      name: "racks: writes insist on a draining machine",
      file: "brick/cluster/placement/failure-domain.ts",
      text: "< Math.min(copies, count)",
      instead: "< copies",
      scenario: "a drain that leaves fewer machines than copies ends while a host writes",
    },
  ]),
  ...inFile("control/state/volumes/volume-codes.test.ts", [
    {
      name: "racks: a fragment is rebuilt beside another",
      file: "brick/cluster/volume-codes.ts",
      text: "order.find(fitsBeside(chosen)) ?? ",
      instead: "",
      scenario: "fragments that share a rack are placed and rebuilt on different machines",
    },
  ]),
  ...inFile("test/sim/upkeep/balance.test.ts", [
    {
      name: "rebalancing: it ends only at the fair share",
      file: "control/state/bricks/growth.ts",
      text: "(isAllMoved(state) &&",
      instead: "(false &&",
      scenario: "rebalancing onto a much larger brick ends, once it has all that it can take",
    },
    {
      name: "rebalancing: it ends while a brick is down",
      file: "brick/cluster/placement/fair-share.ts",
      text: " && awayBricks(state).length === 0",
      instead: "",
      scenario: "rebalancing onto a much larger brick ends, once it has all that it can take",
    },
    {
      name: "rebalancing: it forgets the chunks of a brick that was down",
      file: "brick/cluster/placement/fair-share.ts",
      text: "isLasting(brick) && !isReachable(brick)",
      instead: "!brick",
      scenario: "rebalancing onto a much larger brick ends, once it has all that it can take",
    },
  ]),
  ...inFile("control/state/bricks/growth.test.ts", [
    {
      name: "rebalancing: a drained brick goes on",
      file: "control/state/bricks/growth.ts",
      text: "!stays(state, number)",
      instead: "!number",
      scenario: "rebalancing ends when its brick is drained or lost, but not while it is down",
    },
  ]),
  ...inFile("control/planning/view-planner.slow.test.ts", [
    {
      name: "machines: a view leaves out a machine that the leader has not heard yet",
      file: "control/planning/new-replicas.ts",
      text: ", ...unheard]",
      instead: "]",
      scenario: "a shard falls back to one machine only if the cluster state shows no other one up",
    },
    {
      name: "machines: a view with enough members may be on one machine",
      file: "control/planning/view-planner.ts",
      text: "[...desired.candidates, ...apart]",
      instead: "desired.candidates",
      scenario: "a shard falls back to one machine only if the cluster state shows no other one up",
    },
  ]),
  ...inFile("test/sim/upkeep/repair.test.ts", [
    {
      name: "stuck repair: it scans every 30 s for ever",
      file: "brick/upkeep/repair/repair-walk.ts",
      text: "nowMs + this.#backoffMs",
      instead: "nowMs",
      scenario: "a repair that lacks a brick scans ever less often, and goes on when one is added",
    },
  ]),
  ...inFile("brick/upkeep/repair/repair-walk.test.ts", [
    {
      name: "stuck repair: a change does not end the backoff",
      file: "brick/upkeep/repair/repair-walk.ts",
      text: "this.repeatBy(this.#rescanMs);",
      instead: "",
      scenario: "stuck and deferred work backs off, until something changes",
    },
  ]),
];
