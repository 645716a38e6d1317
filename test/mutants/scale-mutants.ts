import { inFile, type Mutant } from "./mutant.ts";

/** Bugs in the caches and shortcuts that a large cluster needs. */
export const scaleMutants: readonly Mutant[] = [
  ...inFile("brick/store/index/chunk-index.test.ts", [
    {
      name: "scale: a chunk's place that was read before a checkpoint is cached after it",
      file: "brick/store/index/chunk-index.ts",
      text: "if (version === this.storedVersion) this.#remember(",
      instead: "if (version <= this.storedVersion) this.#remember(",
      scenario: "a load does not cache an old entry if a checkpoint ends meanwhile",
    },
    {
      name: "scale: a chunk's old place replaces the one that a checkpoint has cached",
      file: "brick/store/index/chunk-index.ts",
      text: "      if (this.#findUnwritten(name) !== undefined) continue;\n",
      instead: "",
      scenario: "a load does not cache an old entry if a checkpoint is under way meanwhile",
    },
  ]),
  ...inFile("brick/map/table/map-table.slow.test.ts", [
    {
      name: "scale: a map record is cached in a bucket that the read-ahead has evicted",
      file: "brick/map/table/map-table.ts",
      text: "      bucket = this.#bucket(kind, shard, incarnation, key.branch);\n",
      instead: "",
      scenario: "a record that is read ahead after its branch left the cache hides no change",
    },
  ]),
  ...inFile("brick/map/table/table-sweep.test.ts", [
    {
      name: "scale: the sweep removes live tables",
      file: "brick/map/table/table-sweep.ts",
      text: "!isLive(table)",
      instead: "true",
      scenario: "a discarded table is read once, and then the sweep leaves the store alone",
    },
  ]),
  ...inFile("brick/map/table-queries.test.ts", [
    {
      name: "scale: a map record that is not fetched yet is cached as absent",
      file: "brick/map/table/map-table.ts",
      text: "      else if (this.#storedReads?.isComplete === false) return undefined;\n",
      instead: "",
      scenario: "a record that a query has yet to fetch is not cached as absent",
    },
    {
      name: "scale: a query uses map records that a checkpoint has replaced",
      file: "brick/map/table-queries.ts",
      text: "if (version !== this.#table.storedVersion) reads",
      instead: "if (version > this.#table.storedVersion) reads",
      scenario: "a query does not use what it fetched before a checkpoint",
    },
  ]),
  ...inFile("test/sim/upkeep/scrub.test.ts", [
    {
      name: "scale: the scrub begins anew at every start",
      file: "brick/store/upkeep/scrub.ts",
      text: "decodeScrubPosition(deps.kv.get(scrubKvKey));",
      instead: "decodeScrubPosition(undefined);",
      scenario: "a brick that crashes every day and takes no writes still completes its scrub",
    },
  ]),
  ...inFile("test/sim/upkeep/repair-pace.long.test.ts", [
    {
      name: "scale: a copy that its brick has put off counts as made",
      file: "brick/upkeep/repair/copy-service.ts",
      text: "answer: () => reply(outcomes),",
      instead:
        'answer: () => reply(outcomes.map((outcome) => (outcome === "later" ? "copied" : outcome))),',
      scenario: "the map names no copy that a slow brick has put off",
    },
  ]),
];
