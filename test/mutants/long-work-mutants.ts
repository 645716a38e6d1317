import { inFile, type Mutant } from "./mutant.ts";

/** Bugs of work that is long enough for its facts to change, or for its lists to overflow. */
export const longWorkMutants: readonly Mutant[] = [
  ...inFile("brick/upkeep/gc/unread-records.test.ts", [
    {
      name: "long work: GC judges old clones by a new state",
      file: "brick/upkeep/gc/unread-records.ts",
      text: "state, clone, entry",
      instead: "this.#state(), clone, entry",
      scenario: "an origin's record is kept if a clone's snapshot arrives during the check",
    },
    {
      name: "long work: GC drops a record that has changed",
      file: "brick/upkeep/gc/unread-records.ts",
      text: "?.op !== entry.value.op",
      instead: " === undefined",
      scenario: "an origin's record is kept if it has gained sectors since the walk read it",
    },
  ]),
  ...inFile("test/sim/upkeep/compaction.test.ts", [
    {
      name: "long work: a rewrite names a drained brick",
      file: "brick/upkeep/rewrite/grain-rewriter.ts",
      text: "[task.plannedIn, state]",
      instead: "[state]",
      scenario: "a rewrite gives up if a brick with its new chunk has been drained meanwhile",
    },
    {
      name: "long work: a rewrite undoes a raise of copies",
      file: "brick/upkeep/rewrite/grain-rewriter.ts",
      text: "copies > task.copies || ",
      instead: "",
      scenario: "a rewrite gives up if the volume has got more copies meanwhile",
    },
    {
      name: "long work: a rewrite overlooks a new pin",
      file: "brick/upkeep/rewrite/grain-rewriter.ts",
      text: "!task.pins.includes(pin)",
      instead: "!pin",
      scenario: "a rewrite gives up if the volume has been pinned meanwhile",
    },
  ]),
  ...inFile("test/sim/backups/restore.test.ts", [
    {
      name: "long work: a restore never returns to a forgotten grain",
      file: "brick/volume/restore/volume-restore.ts",
      text: "this.#isMissing(this.#here.upTo)",
      instead: "false",
      scenario: "a restore ends although 16 GiB of other fetches have overtaken a slow one",
    },
    {
      name: "long work: a copy fetches its source again and again",
      file: "brick/volume/gateway/copy-lookup.ts",
      text: " && !brought.includes(grain)",
      instead: "",
      scenario: "a copy ends although its source lies between too many damaged ranges",
    },
  ]),
  ...inFile("control/health/safety.test.ts", [
    {
      name: "long work: a brick with unlisted data may be removed",
      file: "control/health/safety.ts",
      text: " || hasUnnamedLoss(state)",
      instead: "",
      scenario: "a lost brick is not safe to remove while some lost chunks are unlisted",
    },
  ]),
  ...inFile("test/sim/mirrors/session-cuts.test.ts", [
    {
      name: "long work: a resync that is cut in its last step counts as complete",
      file: "control/mirror/primary-session.ts",
      text: "session.check();\n    const { lengthBytes }",
      instead: "const { lengthBytes }",
      scenario: "a planned failover loses nothing, whichever of its steps is cut",
    },
  ]),
  ...inFile("control/raft/raft-log-replay.test.ts", [
    {
      name: "long work: damage below Raft's snapshot costs the log",
      file: "control/raft/raft-log-replay.ts",
      text: "index <= this.#base.index",
      instead: "false",
      scenario: "a missing batch that the snapshot covers costs no later entry, whatever its term",
    },
    {
      name: "long work: a gap hides that Raft's snapshot contradicts the log",
      file: "control/raft/raft-log-replay.ts",
      text: "index <= this.#base.index",
      instead: "index <= this.#base.index + 1",
      scenario: "a missing batch that the snapshot covers costs no later entry, whatever its term",
    },
  ]),
  ...inFile("brick/volume/forward/forward-service.test.ts", [
    {
      name: "long work: a full table of forwarded writes drops cancels",
      file: "brick/volume/forward/forward-service.ts",
      text: "return sender;",
      instead: "return sender.changes.size < rememberedMax ? sender : null;",
      scenario: "a full table of forwarded writes drops only new writes, so it can empty again",
    },
  ]),
  ...inFile("brick/map/table/map-table.slow.test.ts", [
    {
      name: "long work: cold map records keep their slabs",
      file: "brick/map/table/map-table.ts",
      text: "entry.bytes &&= copyIfPinning(entry.bytes);",
      instead: "",
      scenario:
        "cold records among rewrites of a hot one keep no more memory than the cache may have",
    },
  ]),
];
