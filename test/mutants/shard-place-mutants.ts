import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule of where the shards of a volume are placed. */
export const shardPlaceMutants: readonly Mutant[] = [
  ...inFile("control/state/shards/shard-choice.test.ts", [
    {
      name: "an epoch ends although a shard that was just added has not marked",
      file: "control/state/shards/gc-commands.ts",
      text: "if (shards !== state.shards.length) return uncounted(state, epoch, shards);\n  return",
      instead: "return",
      scenario: "an epoch does not end by a count of marked shards from before a shard was added",
    },
    {
      name: "a volume that holds data gets other shards at a later attachment",
      file: "control/state/shards/shard-choice.ts",
      text: "  if (!isNew) return state;\n",
      instead: "",
      scenario: "a volume keeps its shards once it was attached, pinned or in a snapshot",
    },
    {
      name: "a new shard begins with fewer replicas than it needs",
      file: "control/state/shards/shard-choice.ts",
      text: "if (members.length < wanted) return null;",
      instead: "if (members.length === 0) return null;",
      scenario: "no shard is added while too few bricks are up for its replicas",
    },
    {
      name: "a new shard begins with its replicas in one failure domain",
      file: "control/state/shards/shard-choice.ts",
      text: "spreadOverDomains(state, [], takersOf(state, gateway))",
      instead: "takersOf(state, gateway)",
      scenario: "new shards have all their replicas at once, in different failure domains",
    },
  ]),
  ...inFile("test/sim/rules/first-use.test.ts", [
    {
      name: "a copy trusts a cluster state in which its source is unused",
      file: "brick/volume/gateway/copy-lookup.ts",
      text: "if (this.#newest.isNew) {",
      instead: "if (this.#newest.isNew && grainCount < 0) {",
      scenario: "a copy finds the data of a source whose first use its brick has not heard of",
    },
    {
      name: "a copy trusts the first shards of a source that was deleted meanwhile",
      file: "brick/volume/gateway/copy-lookup.ts",
      text: "if (this.#newest.isNew) {",
      instead: "if (volume?.isNew) {",
      scenario:
        "a copy yields no zeros if its brick hears of the first use and the deletion at once",
    },
    {
      name: "a copy looks in the shards that its source had before its first use",
      file: "brick/volume/gateway/copy-lookup.ts",
      text: "const shard = shardOf(this.#newest, grain);",
      instead: "const shard = shardOf(this.#volume, grain);",
      scenario: "a copy finds the data of a source whose first use its brick has not heard of",
    },
    {
      name: "a rescue looks in the shards that a volume had before its first use",
      file: "tools/endisk/rescue/stopped-bricks.ts",
      text: "(record.isNew && this.#findShards(record)) || record.shards;",
      instead: "record.shards;",
      scenario: "a rescue finds the shards of a volume that its cluster state knows as unused",
    },
  ]),
  ...inFile("control/planning/shard-gateways.test.ts", [
    {
      name: "a replica that is being added to a whole shard is dropped again",
      file: "control/planning/view-planner.ts",
      text: "const more = shard.members.length >= wantedOf(number) ? shard.candidates : [];",
      instead: "const more: BrickNumber[] = [];",
      scenario:
        "a new volume's gateway leads all its shards, with all backup replicas on one brick",
    },
  ]),
  ...inFile("control/planning/replica-balancer.slow.test.ts", [
    {
      name: "a backup moves into its gateway's failure domain",
      file: "control/planning/view-planner.ts",
      text: "return ideal.includes(to) && members.every((brick) => brick === from || ideal.includes(brick));",
      instead: "return ideal.length > 0;",
      scenario: "a backup replica never moves into the gateway's failure domain",
    },
  ]),
];
