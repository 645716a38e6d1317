import { inFile, type Mutant } from "./mutant.ts";

/** Bugs that would change the data of a long chain of clones. */
const merging = inFile("brick/map/merged-records.test.ts", [
  {
    name: "flattening: an unmap ignores the merged branch",
    file: "brick/map/replica/snapshot-rules.ts",
    text: "  for (const { grain } of merged) hide(grain);\n",
    instead: "",
    scenario: "an unmap hides a merged record, even if its source was dropped meanwhile",
  },
  {
    name: "flattening: unmaps are not merged",
    file: "brick/map/replica/merged-records.ts",
    text: "layOver(read.extents, extents)",
    instead: "layOver(read.extents.filter(({ holders }) => holders.length > 0), extents)",
    scenario: "a merged branch has the data and the unmaps of its sources, and is merged once",
  },
  {
    name: "flattening: unread records are merged",
    file: "brick/map/replica/merged-records.ts",
    text: "readPartOf(replica, branches, state, source);",
    instead: "source.value;",
    scenario: "a record that nobody reads is not merged, as its chunk may be gone",
  },
  {
    name: "flattening: a copy overtakes a correction of its source",
    file: "brick/map/replica/merged-records.ts",
    text: "isOwnChange) !== undefined) return null;",
    instead: "isOwnChange) === null) return null;",
    scenario: "a record is not merged while its holders are being corrected",
  },
]);

const everyList = "snapshots, pending snapshots, journals and deleted volumes are flattened, too";
const deciding = inFile("control/state/snapshots/flatten-commands.test.ts", [
  {
    name: "flattening: origins are replaced before the last shard is done",
    file: "control/state/snapshots/flatten-commands.ts",
    text: "if (shardsLeft.length > 0) {",
    instead: "if (shardsLeft.length > 1) {",
    scenario: "origins are replaced once every shard has reported, and not before",
  },
  {
    name: "flattening: a pending snapshot keeps the old origins",
    file: "control/state/snapshots/flatten-commands.ts",
    text: "    pendingSnapshots: withEach(state.pendingSnapshots, withParts),\n",
    instead: "",
    scenario: everyList,
  },
  {
    name: "flattening: the merged branch is garbage until it is complete",
    file: "brick/cluster/branches.ts",
    text: "direct: generations, asOrigin",
    instead: "direct: [], asOrigin",
    scenario: "a branch that is being merged is kept in the copies and pins of its future readers",
  },
  {
    name: "flattening: lost data are forgotten",
    file: "control/state/snapshots/flatten-commands.ts",
    text: "hasLosses ? withLossCheckDue(after) : after",
    instead: "after",
    scenario: "lost data are checked again after a flattening",
  },
]);

const backup = "a backup reads on through a flattening, and finds no more changes because of it";
const walking = inFile("test/sim/snapshots/flatten.test.ts", [
  {
    name: "flattening: a snapshot is read through origins that were replaced",
    file: "brick/map/replica/snapshot-lookup.ts",
    text: "return origins === null ? request",
    instead: "return origins !== undefined ? request",
    scenario: backup,
  },
  {
    name: "flattening: records are merged during a pass of marks",
    file: "brick/upkeep/gc/mark-walk.ts",
    text: "this.#walkOf(replica)?.isRunning === true",
    instead: "false",
    scenario: "nothing is merged in a shard during its pass of marks",
  },
  {
    name: "flattening: an ancestor's past records are skipped",
    file: "brick/upkeep/flatten/flattener.ts",
    text: "[branch, pastBranch(branch)]",
    instead: "[branch]",
    scenario: "a chain that outruns flattening waits at the limit, and then goes on",
  },
  {
    name: "flattening: an older origin wins over a nearer one",
    file: "brick/map/replica/merged-records.ts",
    text: "layOver(read.extents, extents)",
    instead: "layOver(extents, read.extents)",
    scenario: "clones of clones keep their data through crashes, and free their ancestors",
  },
]);

const releasing = inFile("brick/upkeep/gc/released-data.test.ts", []);

export const flattenMutants: readonly Mutant[] = [
  ...merging,
  ...deciding,
  ...walking,
  ...releasing,
];
