import { inFile, type Mutant } from "./mutant.ts";

const compactor = "brick/upkeep/rewrite/compactor.ts";
const budget =
  "debt is paid down to its budget at once, without a round of marks, and then work ends";
const shared = "chunks that a copy shares are no debt until its source is gone";

/** Each mutant breaks a rule of docs/internals/compaction.md. */
export const compactionMutants: readonly Mutant[] = [
  ...inFile("test/sim/upkeep/compaction-budget.test.ts", [
    {
      name: "compaction: debt has no budget",
      file: compactor,
      text: "excess > 1 && debtBytes > 0",
      instead: "false",
      scenario: budget,
    },
    {
      name: "compaction: debt within the budget counts as pressing",
      file: compactor,
      text: "excess > 1 && debtBytes > 0",
      instead: "debtBytes > 0",
      scenario: "within the budget, grains are compacted only once they are cold",
    },
    {
      name: "compaction: warm grains are taken in idle time",
      file: compactor,
      text: "task.lastOp <= walk.ages.coldOpAt(this.#nowMs())",
      instead: "true",
      scenario: "within the budget, grains are compacted only once they are cold",
    },
    {
      name: "compaction: the chunks of a brick that is down are copied",
      file: compactor,
      text: " || !areReleasable(state, plan.sources)",
      instead: "",
      scenario: "a reboot makes compaction copy none of that brick's chunks",
    },
    {
      name: "compaction: shared chunks are copied",
      file: "brick/store/chunk-store.ts",
      text: "entry?.owner === noOwner",
      instead: "entry?.gcEpoch === -1",
      scenario: shared,
    },
    {
      name: "compaction: a copy stays shared for ever",
      file: "brick/upkeep/gc/mark-walk.ts",
      text: "part.map(markOf)",
      instead: "part",
      scenario: shared,
    },
    {
      name: "compaction: a rewrite counts as a change",
      file: "brick/upkeep/rewrite/rewrite-records.ts",
      text: "{ ...value, extents }",
      instead: "{ ...value, generation: value.generation + 1, extents }",
      scenario: "backups and mirrors find no change in compacted grains",
    },
  ]),
  ...inFile("brick/upkeep/rewrite/rewrite-plan.slow.test.ts", [
    {
      name: "compaction: an extent takes new holders and keeps its owner",
      file: "brick/upkeep/rewrite/rewrite-plan.ts",
      text: "owner: chunk.owner, ",
      instead: "",
      scenario: "an extent that takes a rewrite's holders takes its owner",
    },
    {
      name: "compaction: a part of an encryption unit moves alone",
      file: "brick/upkeep/rewrite/rewrite-plan.ts",
      text: "if (keyDomain === undefined) return [chunkSector",
      instead: "if (keyDomain !== -1) return [chunkSector",
      scenario: "rewrites preserve every version of a grain, encrypted or not, and free old chunks",
    },
  ]),
];
