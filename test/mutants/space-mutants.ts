import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant overlooks a missing chunk, or frees space that must be kept. */
export const spaceMutants: readonly Mutant[] = [
  ...inFile("test/sim/upkeep/gc-checks.test.ts", [
    {
      name: "marks: a brick that has restarted checks the marks that it has left",
      file: "brick/cluster/epochs.ts",
      text: "return gc.steady[self]?.boot === boot;",
      instead: "return boot > 0;",
      scenario: "a restart that loses a wrong mark does not cost the only copy of its chunk",
    },
    {
      name: "marks: a recheck trusts a brick that has lost its marks",
      file: "brick/store/upkeep/marks.ts",
      text: 'const isKnown = round?.stage === "checked" &&',
      instead: "const isKnown = round !== null &&",
      scenario: "a restart that loses a wrong mark does not cost the only copy of its chunk",
    },
  ]),
  ...inFile("test/sim/rules/garbage.test.ts", [
    {
      name: "marks: the first pass counts for the second",
      file: "brick/cluster/epochs.ts",
      text: "(gc.doubted === undefined ? 0 : 1)",
      instead: "(gc.doubted === undefined ? 0 : 0)",
      scenario: "an epoch in which a named brick restarts keeps a copy that no record names",
    },
    {
      name: "marks: a new primary rechecks only what the old one has marked",
      file: "brick/upkeep/gc/mark-walk.ts",
      text: "markSourceOf(state, markedEpoch === epoch)",
      instead: "markSourceOf(state, markedEpoch <= epoch)",
      scenario: "a second pass covers the doubted bricks' records, and all under a new primary",
    },
  ]),
  ...inFile("test/sim/upkeep/gc-race.long.test.ts", [
    {
      name: "marks: a check passes although a marked chunk is missing",
      file: "brick/store/upkeep/marks.ts",
      text: "isTrue = false;",
      instead: "",
      scenario: "no operation that races with garbage collection loses a chunk",
    },
    {
      name: "marks: a damaged block of marks is believed",
      file: "brick/store/upkeep/mark-file.ts",
      text: " || crc32(bytes) !== checksum",
      instead: "",
      scenario: "no operation that races with garbage collection loses a chunk",
    },
    {
      name: "marks: a block of marks that could not be written is forgotten",
      file: "brick/store/upkeep/mark-file.ts",
      text: "if (isWritten !== true) this.hasRoom = false;",
      instead: "if (isWritten !== true) for (const range of this.#ranges) range.block[0] = 0;",
      scenario: "no operation that races with garbage collection loses a chunk",
    },
    {
      name: "marks: a mark does not tell a chunk from its fragments",
      file: "brick/store/upkeep/mark-table.ts",
      text: " && words[at + 2]! >>> 16 === last",
      instead: "",
      scenario: "no operation that races with garbage collection loses a chunk",
    },
    {
      name: "marks: the sweep ignores when a chunk was last protected",
      file: "brick/store/upkeep/marks.ts",
      text: "protection.isProtectedSince(before, entry) || ",
      instead: "",
      scenario: "no operation that races with garbage collection loses a chunk",
    },
  ]),
  ...inFile("control/state/volumes/deletion-commands.test.ts", [
    {
      name: "space: a shortage of a second destroys a deleted volume",
      file: "control/state/volumes/deletion-commands.ts",
      text: "  if (!isShortageCertain(state, shortSinceMs, nowMs)) return [];\n",
      instead: "",
      scenario:
        "deleted volumes go only if writes would be refused, or have waited for ten minutes",
    },
  ]),
  ...inFile("control/snapshots.test.ts", [
    {
      name: "space: journals are cut while bricks count their garbage",
      file: "control/snapshots.ts",
      text: "if (!isCounted && !areBricksFull(state, replicasWanted(state))) return;",
      instead: "",
      scenario:
        "low space costs no backup its snapshot until the bricks have counted their garbage",
    },
  ]),
];
