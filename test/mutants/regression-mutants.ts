import type { Mutant } from "./mutant.ts";

/** Bugs that END once had, and that random runs of the simulator found. Each undoes a fix. */
export const regressionMutants: Mutant[] = [
  {
    name: "regression: request numbers begin at 1 after each restart",
    file: "brick/rpc/calls.ts",
    text: "(Math.floor(platform.clock.wallMs()) % 2 ** 20) * 2 ** 12",
    instead: "0",
    caughtBy: ["brick/rpc/calls.test.ts"],
    scenario: "a reply to a request from before a restart is not matched to a new request",
  },
  {
    name: "regression: a restarted brick is sent the replies to its old requests",
    file: "brick/rpc/calls.ts",
    text: " || boot < (this.#boots.get(brick) ?? 0)",
    instead: "",
    caughtBy: ["brick/rpc/calls.test.ts"],
    scenario: "a request is not answered once its sender is known to have restarted",
  },
  {
    name: "regression: a brick accepts commands before its Raft log is open",
    file: "control/control.ts",
    text: "this.#raft = await openRaft(",
    instead:
      "this.#submitter.serve();\nthis.#submitter.serve = () => {};\nthis.#raft = await openRaft(",
    caughtBy: ["control/control.slow.test.ts"],
    scenario: "a brick survives a command that arrives while it opens its Raft log",
  },
  {
    name: "regression: a follower gets lost entries again only if it knows of the loss",
    file: "control/raft/replication.ts",
    text: "(message.healing || unaware)",
    instead: "message.healing",
    caughtBy: ["control/raft/raft.test.ts"],
    scenario: "Leaders: a follower that unknowingly lost acknowledged entries gets them again",
  },
  {
    name: "regression: a lost voter of five is never replaced",
    file: "control/planning/voters.ts",
    text: "isShort && hasSpace",
    instead: "isShort",
    caughtBy: ["control/membership/membership.test.ts"],
    scenario: "at the voter limit, a failed or draining voter is replaced by a learner",
  },
  {
    name: "regression: a view leaves out a brick that the leader has not heard yet",
    file: "control/planning/view-planner.ts",
    text: "...heard, ...order]",
    instead: "...heard]",
    caughtBy: ["control/planning/view-planner.slow.test.ts"],
    scenario: "a view is under-replicated only if the cluster state shows too few bricks up",
  },
  {
    name: "regression: a recovered shard gets only its former replicas",
    file: "control/planning/view-planner.ts",
    text: "chooseCandidates(planning, number, members, [], order)",
    instead: "chooseCandidates(planning, number, members, [], [])",
    caughtBy: ["control/planning/view-planner.slow.test.ts"],
    scenario: "a recovered shard gets a new replica at once, even if its old ones are unreachable",
  },
  {
    name: "regression: status is OK until repair has counted the missing copies",
    file: "control/health/volumes/map-problems.ts",
    text: "return uncountedCopies(facts);",
    instead: "return [];",
    caughtBy: ["control/health/causes.test.ts"],
    scenario: "writes that lack copies are a problem before repair has counted them",
  },
  {
    name: "regression: a lost first write counts as a recycled segment",
    file: "brick/store/store-open.ts",
    text: "first.epoch > 1",
    instead: "(first.epoch > 1 || first.offsetBytes > 0)",
    caughtBy: ["brick/store/store.test.ts"],
    scenario: "a store without a checkpoint opens after the disk has lost its first write",
  },
];
