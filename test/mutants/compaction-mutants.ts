import { inFile, type Mutant } from "./mutant.ts";

const compactor = "brick/upkeep/rewrite/compactor.ts";
const budget =
  "debt is paid down to its budget at once, without a round of marks, and then work ends";
const shared = "chunks that a copy shares are no debt until its source is gone";

/** Each mutant breaks a rule of docs/internals/space.md. */
export const compactionMutants: readonly Mutant[] = [
  ...inFile("test/sim/upkeep/compaction-budget.test.ts", [
    {
      name: "compaction: copies of shared chunks may take the reserve",
      file: "brick/upkeep/rewrite/compaction-plan.ts",
      text: "canTakeWrite(state, { copies, degradedWrites: false }, bricks)",
      instead: "true",
      scenario: "copies of a chunk that many grains share stay out of the reserve",
    },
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
    {
      name: "space: what a rollback's volume has covered is kept",
      file: "brick/upkeep/rewrite/rewrite-records.ts",
      text: "entry.value.extents.filter(isCovered)",
      instead: "entry.value.extents.filter(isCovered).slice(0, 0)",
      scenario:
        "a chunk of an origin goes once the volume has covered it, though nothing else moves",
    },
  ]),
  ...inFile("test/sim/upkeep/recipes.test.ts", [
    {
      name: "compaction: a half-stored chunk is not counted as garbage",
      file: "brick/volume/chunks/chunk-writer.ts",
      text: "abandon: () => this.#giveUp(storing)",
      instead: "abandon: () => this.#end(storing)",
      scenario:
        "at feature level 1, the copies of a rewrite that never gets its others count as garbage",
    },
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
  ...inFile("brick/cluster/placement/debt.test.ts", [
    {
      name: "space: garbage that no sweep finds stops all compaction",
      file: "brick/cluster/space/brick-space.ts",
      text: "throttled ? sweepsAheadMax * lastSweptBytes : storedBytes;",
      instead: "storedBytes;",
      scenario: "garbage that sweeps do not find stops counting as slack once hosts wait",
    },
    {
      name: "compaction: a full brick exerts no pressure",
      file: "brick/cluster/placement/debt.ts",
      text: '!brick.full || paceOf(brick) === "throttled"',
      instead: "!brick.full",
      scenario: "a full brick calls for compaction only if writes wait for it",
    },
  ]),
  ...inFile("test/sim/upkeep/compaction-degraded.test.ts", [
    {
      name: "compaction: it waits for all copies although hosts wait for space",
      file: compactor,
      text: "!(mayDegrade && allowDegradedWrites(state))",
      instead: "true",
      scenario: "overwrites go on while fewer bricks are up than the volume has copies",
    },
    {
      name: "compaction: it waits for a pinned brick that is down",
      file: "brick/upkeep/rewrite/compaction-plan.ts",
      text: "pins.filter((brick) => isInWritePath(brickOf(state, brick)))",
      instead: "pins",
      scenario: "overwrites go on while the brick of a pinned copy is down",
    },
    {
      name: "compaction: it makes fewer copies than a volume allows",
      file: compactor,
      text: " && allowDegradedWrites(state)",
      instead: "",
      scenario: "no grain loses a copy while a volume forbids degraded writes",
    },
    {
      name: "compaction: a primary with space keeps its hidden bytes to itself",
      file: "control/membership/space-reports.ts",
      text: "pressure?.short === true && Math",
      instead: "capacityBytes < 0 && Math",
      scenario: "overwrites go on if one of the bricks that each chunk needs is full",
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
