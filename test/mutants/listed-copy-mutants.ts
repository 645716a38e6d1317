import { inFile, type Mutant } from "./mutant.ts";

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
];
