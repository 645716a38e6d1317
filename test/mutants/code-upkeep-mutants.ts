import { inFile, type Mutant } from "./mutant.ts";

const rebuilt = "the fragments of a lost brick are rebuilt, also parity and those of snapshots";
const crowding = "a rehint may not crowd a brick or a failure domain, and entries in flight count";
const atRest = "a 4+2 volume with snapshots takes 1.6 times its data, and upkeep then ends";

/** Each mutant breaks one rule of coding cold data, or of keeping their fragments. */
export const codeUpkeepMutants: readonly Mutant[] = [
  ...inFile("test/sim/volumes/codes.test.ts", [
    {
      name: "coding: grains that only snapshots have are skipped",
      file: "brick/upkeep/rewrite/coder.ts",
      text: "entry.branch !== branch && !isPastBranch(entry.branch)",
      instead: "entry.branch !== branch",
      scenario: atRest,
    },
    {
      name: "coding: a rewrite that fails shows as progress",
      file: "brick/upkeep/rewrite/coder.ts",
      text: "!isDone && after?.lastOp === lastOp",
      instead: "false",
      scenario: "data stay in copies until every fragment is stored, parity too",
    },
    {
      name: "coding: a grain is rewritten by the plan of its page",
      file: "brick/upkeep/rewrite/coder.ts",
      text: "batch.flatMap(({ task }) => this.#plan(task.at, walk) ?? [])",
      instead: "[...batch]",
      scenario: "grains that are trimmed while they wait for their turn are not coded",
    },
    {
      name: "coding: a rewritten record changes its generation",
      file: "brick/upkeep/rewrite/rewrite-records.ts",
      text: "encodeGrain({ ...value, extents })",
      instead: "encodeGrain({ ...value, extents, generation: value.generation + 1 })",
      scenario:
        "small writes under a snapshot are packed and coded, and the snapshot keeps its data",
    },
    {
      name: "coding: the map names fragments before parity is stored",
      file: "brick/upkeep/rewrite/store-fragments.ts",
      text: "Promise.all(puts)",
      instead: "Promise.all(puts.slice(0, dataFragments))",
      scenario: "data stay in copies until every fragment is stored, parity too",
    },
    {
      name: "coding: a chunk keeps a parity fragment that is no longer wanted",
      file: "brick/upkeep/rewrite/code-plan.ts",
      text: "holders.length <= widthOf(code)",
      instead: "holders.length > 0",
      scenario: "data go from code to code and back to copies",
    },
  ]),
  ...inFile("test/sim/volumes/code-upkeep.test.ts", [
    {
      name: "coding: marks omit parity",
      file: "brick/upkeep/gc/mark-walk.ts",
      text: "for (const part of partsOf(extent)) {",
      instead: "for (const part of partsOf(extent).slice(0, extent.dataFragments)) {",
      scenario: "garbage collection keeps parity fragments",
    },
    {
      name: "coding: marks omit the fragments of a rewrite in flight",
      file: "brick/map/messages/entry.ts",
      text: ".flatMap(partsOf);",
      instead: ";",
      scenario: "garbage collection keeps the fragments of a rewrite in flight",
    },
    {
      name: "coding: a record is preserved while its rewrite is in flight",
      file: "brick/map/replica/pending-changes.ts",
      text: 'kind === "rehint" || kind === "rewrite"',
      instead: 'kind === "rehint"',
      scenario: "a write after a snapshot waits for the rewrite of its grain",
    },
    {
      name: "coding: repair skips parity",
      file: "brick/upkeep/repair/fragment-plan.ts",
      text: "if (sound[index] !== 0) return [];",
      instead: "if (sound[index] !== 0 || index >= code.dataFragments!) return [];",
      scenario: rebuilt,
    },
    {
      name: "coding: repair skips the fragments of past records",
      file: "brick/upkeep/copies/repair-rows.ts",
      text: "[...extentsByChunk(extents)]",
      instead:
        "[...extentsByChunk(extents.filter((it) => !entry.generation || !it.dataFragments))]",
      scenario: rebuilt,
    },
    {
      name: "coding: healing only copies",
      file: "brick/upkeep/repair/heal.ts",
      text: "await fetchFragment(calls, key, up);",
      instead: "null;",
      scenario: "a brick rebuilds a damaged fragment without the map",
    },
    {
      name: "coding: a loss check is content with one fragment",
      file: "brick/upkeep/loss/chunk-search.ts",
      text: "(chunk.dataFragments ?? 1)",
      instead: "1",
      scenario:
        "marks find a fragment that is gone, and a loss check finds a chunk with fewer than k",
    },
    {
      name: "coding: a rehint may put two fragments on a brick",
      file: "brick/upkeep/repair/chunk-mover.ts",
      text: "fittingHints(replica, this.#deps.state(), branch, planned);",
      instead: "planned;",
      scenario: "repair moves no fragment onto a brick that has got another one meanwhile",
    },
    {
      name: "coding: the check of a rehint ignores entries in flight",
      file: "brick/upkeep/walk/fitting-hints.ts",
      text: "entry.branch === branch ? entry.hints : []",
      instead: "entry.hints.slice(0, 0)",
      scenario: crowding,
    },
    {
      name: "coding: status takes fragments for copies in as many failure domains",
      file: "control/health/safety.ts",
      text: "mayHaveFragments(facts, volume) ? Math.min(2, copies) : copies",
      instead: "copies",
      scenario: "status does not call coded data safe while m + 1 bricks of two domains are down",
    },
  ]),
  ...inFile("brick/upkeep/gc/mark-page.test.ts", [
    {
      name: "coding: marks trim fragments",
      file: "brick/upkeep/gc/mark-page.ts",
      text: "      if (isFragment) {",
      instead: "      if (isFragment && lacking.length > 0) {",
      scenario: "a fragment is never surplus, and only a full holder that lacks it is replaced",
    },
  ]),
  ...inFile("brick/map/table/stored-parts.test.ts", [
    {
      name: "coding: a rehint ignores the form",
      file: "brick/map/table/grain.ts",
      text: "if (!extent.dataFragments) return extent.key.equals(key)",
      instead: "if (extent.key.equals(key)) return extent.key.equals(key)",
      scenario: "a rehint by key changes only copies, and one by name only that fragment's holder",
    },
  ]),
];
