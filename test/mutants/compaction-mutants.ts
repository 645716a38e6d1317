import { inFile, type Mutant } from "./mutant.ts";

const compactor = "brick/upkeep/rewrite/compactor.ts";

/** Each mutant breaks a rule of docs/internals/space.md. */
export const compactionMutants: readonly Mutant[] = [
  ...inFile("test/sim/upkeep/compaction-budget.test.ts", [
    {
      name: "compaction: the chunks of a brick that is down are copied",
      file: compactor,
      text: " || !areReleasable(state, plan.sources)",
      instead: "",
      scenario: "a reboot makes compaction copy none of that brick's chunks",
    },
    {
      name: "compaction: a rewrite counts as a change",
      file: "brick/upkeep/rewrite/rewrite-records.ts",
      text: "{ ...value, extents }",
      instead: "{ ...value, generation: value.generation + 1, extents }",
      scenario: "backups and mirrors find no change in compacted grains",
    },
  ]),
  ...inFile("test/sim/upkeep/recipes.test.ts", [
    {
      name: "compaction: a holder answers before its new chunk is durable",
      file: "brick/upkeep/rewrite/chunk-maker.ts",
      text: "return new Promise((resolve) => {",
      instead:
        "return new Promise((resolve) => { resolve({ status: 0, key }); content = Buffer.from(content);",
      scenario: "the map names a holder's new chunk only once it is durable",
    },
    {
      name: "compaction: the holders' keys are not compared",
      file: "brick/upkeep/rewrite/recipe-sender.ts",
      text: "key.equals(first!)",
      instead: "key.length > 0",
      scenario: "bricks that make different chunks leave the grain as it is, and status says so",
    },
    {
      name: "compaction: a spare copy is released although its owner is in the map",
      file: "brick/upkeep/rewrite/recipe-sender.ts",
      text: "this.#sender.release(brick, [], bytesOf(this.#recipe))",
      instead: "this.#sender.release(brick, [{ key: _key, owner: this.#recipe.owner }])",
      scenario: "a slow holder's copy is left to the sweep, since repair may come to list it",
    },
  ]),
  ...inFile("test/sim/upkeep/compaction-degraded.test.ts", [
    {
      name: "compaction: it makes fewer copies than a volume allows",
      file: compactor,
      text: " && allowDegradedWrites(state)",
      instead: "",
      scenario: "no grain loses a copy while a volume forbids degraded writes",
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
