import { inFile, type Mutant } from "./mutant.ts";

/** Bugs that would change snapshots and clones. */
const catchingUp = inFile("brick/map/catch-up.test.ts", [
  {
    name: "catching up skips the records that were set aside meanwhile",
    file: "brick/map/replica/apply-entry.ts",
    text: "  replica.changedGrains.note(key, op);\n",
    instead: "",
    scenario: "records that were set aside for a snapshot meanwhile are sent, too",
  },
  {
    name: "catching up skips the grains that were unmapped meanwhile",
    file: "brick/map/replica/apply-entry.ts",
    text: "  replica.changedGrains.note(key, grain.op);\n",
    instead: "",
    scenario: "after the reboot of a backup replica, only the changed records are read",
  },
  {
    name: "catching up trusts the bitmap of a primary that has restarted",
    file: "brick/map/replica/changed-grains.ts",
    text: "if (!this.#hasSeenView) this.#newestOp",
    instead: "if (lastOp < 0) this.#newestOp",
    scenario: "a primary that has restarted meanwhile scans the shard for the changes",
  },
]);

const afterForcedQuorum = ["test/sim/verbs/force-quorum-history.test.ts"];
const returning: Mutant[] = [
  {
    name: "a primary does not wait for the Raft logs of its replicas",
    file: "control/raft/raft-driver.ts",
    text: "bricks.has(brick)",
    instead: "false",
    caughtBy: afterForcedQuorum,
  },
  {
    name: "records are dropped that a forced quorum may need",
    file: "brick/upkeep/gc/unread-records.ts",
    text: "if (mayBeReadAgain(replica, entry, null)) continue;",
    instead: "",
    caughtBy: afterForcedQuorum,
  },
];

const keeping = inFile("brick/map/snapshots.test.ts", [
  {
    name: "changes pass the fence that begins a generation",
    file: "brick/map/replica/snapshot-rules.ts",
    text: "if (fencing !== undefined && fencing.generation > generation)",
    instead: "if (fencing !== undefined && fencing.generation < 0)",
    scenario: "writes wait for a snapshot's fence to commit, and then proceed at once",
  },
  {
    name: "a snapshot that the cluster state does not have yet counts as none",
    file: "brick/cluster/branches.ts",
    text: "if (known !== undefined && upTo !== liveGeneration && upTo > known) return true;",
    instead: "",
    scenario: "a primary saves old records for a snapshot that is not in its cluster state yet",
  },
  {
    name: "a record is set aside again by each write in flight",
    file: "brick/map/replica/snapshot-rules.ts",
    text: "if (role.preserving.get(branch)?.has(grain) === true) return false;",
    instead: "",
    scenario: "of several in-flight writes to a grain, only the first saves its old record",
  },
  {
    name: "a record is set aside while it is being rewritten",
    file: "brick/map/replica/snapshot-rules.ts",
    text: "if (entry) return { entry };",
    instead: "",
    scenario: "a write waits while the record that it must save for a snapshot is being rewritten",
  },
  {
    name: "a takeover begins with the first generation again",
    file: "brick/map/replica/windows.ts",
    text: "Math.max(window?.generation ?? firstGeneration, generation)",
    instead: "Math.max(window?.epoch === epoch ? window.generation : firstGeneration, generation)",
    scenario: "the snapshot counter survives a gateway takeover, a new replica and a restart",
  },
  {
    name: "a record that was set aside keeps the number of its last change",
    file: "brick/map/replica/apply-entry.ts",
    text: "withOp(record, op)",
    instead: "record",
    scenario: "a replica that was down receives the records saved for snapshots meanwhile",
  },
  {
    name: "UNMAP in a clone leaves a gap",
    file: "brick/map/replica/snapshot-rules.ts",
    text: "if (origins.length === 0) return null;",
    instead: "if (origins.length >= 0) return null;",
    scenario: "a clone reads its origin, except where it was written or unmapped",
  },
  {
    name: "a clone whose origins are not known reads as zeros",
    file: "brick/cluster/branches.ts",
    text: "return this.#written.get(branch)?.origins ?? null;",
    instead: "return this.#written.get(branch)?.origins ?? [];",
    scenario: "a look-up is not answered until the brick knows whether the volume is a clone",
  },
]);

const gapOverUnmap = {
  file: "brick/map/replica/snapshot-rules.ts",
  text: "grain of readThrough(replica, origins, first, count).keys())",
  instead: "[grain, { length }] of readThrough(replica, origins, first, count)) if (length > 0)",
};

const dropping = inFile("brick/upkeep/gc/unread-records.test.ts", [
  {
    name: "what a deleted volume held last is dropped in whole runs",
    file: "brick/upkeep/gc/unread-records.ts",
    text: "if (isPastBranch(branch) || this.copiesOf(branch) !== null || wasUsed) {",
    instead: "if (isPastBranch(branch)) {",
    scenario: "a deleted volume's map records are kept for as long as a snapshot reads them",
  },
  {
    name: "a clone's newest data hide its origin from a snapshot that the state lacks",
    file: "brick/map/replica/needed-records.ts",
    text: "if (mayHaveOlderReaders(branches, state, point, found.value.generation)) continue;",
    instead: "",
    scenario: "an origin's record is kept if a clone has a snapshot not yet in the cluster state",
  },
  {
    name: "UNMAP in a clone relies on a nearer origin's unmap",
    ...gapOverUnmap,
    scenario: "a clone's unmap takes effect even while GC drops a tombstone of its origin",
  },
]);

const rewriting = inFile("test/sim/upkeep/compaction.test.ts", []);

const reading = [
  ...inFile("brick/map/snapshot-lookup.test.ts", [
    {
      name: "a shard tells of a snapshot whose generation it has not begun",
      file: "brick/map/replica/snapshot-lookup.ts",
      text: "return begun >= generation || effects.isDead(branch);",
      instead: "return begun > 0 || effects.isDead(branch);",
      scenario: "a snapshot is served only by an up-to-date primary that has committed its fence",
    },
    {
      name: "an empty stretch passes over an origin's past records",
      file: "brick/map/replica/look-up.ts",
      text: "[branch, pastBranch(branch)]",
      instead: "[branch]",
      scenario: "a reply says how far an empty or unchanged stretch goes on",
    },
    {
      name: "an empty stretch passes over records that only snapshots have",
      file: "brick/map/replica/snapshot-lookup.ts",
      text: "[branch, pastBranch(branch)]",
      instead: "[branch]",
      scenario: "a reply says how far an empty or unchanged stretch goes on",
    },
    {
      name: "an empty stretch passes over records that are not checkpointed yet",
      file: "brick/map/table/map-table.ts",
      text: "cached?.grain ?? endGrain",
      instead: "endGrain",
      scenario: "a reply says how far an empty or unchanged stretch goes on",
    },
    {
      name: "a change in the first generation after a snapshot counts as none",
      file: "brick/map/replica/snapshot-lookup.ts",
      text: "(changedIn.get(grain) ?? 0) < since",
      instead: "(changedIn.get(grain) ?? 0) <= since",
      scenario: "a primary reports which grains changed between two snapshots",
    },
    {
      name: "a run of grains that changed right after a snapshot counts as unchanged",
      file: "brick/map/replica/windows.ts",
      text: "changes.changedIn(grain) >= generation",
      instead: "changes.changedIn(grain) > generation",
      scenario: "a range of grains unchanged since the older snapshot is skipped without a scan",
    },
    {
      name: "what changed before a restart counts as unchanged",
      file: "brick/map/replica/windows.ts",
      text: "changes = new ChangedRuns(window.generation)",
      instead: "changes = new ChangedRuns(0)",
      scenario: "after a restart, comparing snapshots scans all records until the next snapshot",
    },
  ]),
  ...inFile("test/sim/snapshots/past-reads.test.ts", [
    {
      name: "a snapshot counts as there because this brick has not heard of its deletion",
      file: "brick/volume/snapshot/snapshot-reader.ts",
      text: "if (!(await this.#deps.refresh())) {",
      instead: "if (this.sizeBytes === 0) {",
      scenario: "a snapshot read fails its final check if the snapshot was deleted meanwhile",
    },
  ]),
];

/** The map's fuzzer must meet these by chance. */
const byChance: Mutant[] = [
  {
    name: "UNMAP in a clone relies on a nearer origin's unmap, and the fuzzer must notice",
    ...gapOverUnmap,
    caughtBy: ["brick/map/map-fuzz.slow.test.ts"],
  },
  {
    name: "a group sets aside only the first of its grains",
    file: "brick/map/replica/snapshot-rules.ts",
    text: "if (isHandoff === true) continue;",
    instead: "if (isHandoff === true || grain !== changes[0]!.grain) continue;",
    caughtBy: ["brick/map/map-fuzz.slow.test.ts"],
  },
  {
    name: "a clone that covers a part of a record lets all of it go",
    file: "brick/map/replica/needed-records.ts",
    text: "return withoutSectorsOf(entry.value.extents, above).length > 0;",
    instead: "return above.length === 0;",
    caughtBy: ["brick/map/map-fuzz.slow.test.ts"],
  },
  {
    name: "a volume's own records are dropped when they are empty",
    file: "brick/map/replica/needed-records.ts",
    text: "if (!isPast && branches.isWritten(state, branch)) return true;",
    instead: "",
    caughtBy: ["brick/map/map-fuzz.slow.test.ts"],
  },
];

export const pastRecordMutants: readonly Mutant[] = [
  ...catchingUp,
  ...returning,
  ...keeping,
  ...dropping,
  ...rewriting,
  ...reading,
  ...byChance,
];
