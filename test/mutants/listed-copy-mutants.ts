import { inFile, type Mutant } from "./mutant.ts";

const heldHints = "test/sim/bricks/held-hints.test.ts";

/** Each mutant leaves a copy in the map that does not exist. */
export const listedCopyMutants: readonly Mutant[] = [
  {
    name: "lost files: a chunk beyond the end of its file counts as whole until it is read",
    file: "brick/store/index/chunk-index.ts",
    text: "isLost ? { ...entry, damaged: true } : entry",
    instead: "entry",
    caughtBy: ["test/sim/bricks/lost-files.test.ts"],
  },
  ...inFile("test/sim/bricks/listed-copies.test.ts", [
    {
      name: "listed copies: a joining replica does not fetch a small write that it is listed for",
      file: "brick/map/replica/new-hints.ts",
      text: "if (hints.length !== 1 || view === null) return [];",
      instead: "if (hints.length >= 0 || view === null) return [];",
      scenario: "a small write that a joining replica never got survives the loss of both old ones",
    },
  ]),
  {
    name: "listed copies: holders are carried over without the pending hints",
    file: "brick/map/replica/latest-holders.ts",
    text: "return record.extents;",
    instead: "return extents;",
    caughtBy: [heldHints],
  },
  {
    name: "listed copies: a hint may list a brick that nobody vouches for",
    file: "brick/map/replica/upkeep-changes.ts",
    text: "if (!hints.every(isVouchedFor)) return false;",
    instead: "",
    caughtBy: [heldHints],
  },
  {
    name: "listed copies: the look-up of a copy ignores pending hints",
    file: "brick/map/replica/look-up.ts",
    text: "if (request.stateVersionMin) applyPendingHints(",
    instead: "if (false) applyPendingHints(",
    caughtBy: [heldHints],
  },
];
