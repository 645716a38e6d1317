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
  ...inFile("brick/upkeep/copies/copy-walk.test.ts", [
    {
      name: "long work: a second drain counts the scan of the first",
      file: "brick/upkeep/copies/copy-walk.ts",
      text: "this.isClean = this.isScanned = this.#hasMovedAll = false;",
      instead: "",
      scenario: "a goal that comes back needs a new scan",
    },
  ]),
  ...inFile("brick/backup/reused-damage.test.ts", [
    {
      name: "long work: a verification ends at the first damaged page",
      file: "brick/backup/used-places.ts",
      text: "(await read(entries))",
      instead: "(await repository.readPages(entries))",
      scenario: "a verification goes on after a damaged page",
    },
    {
      name: "long work: a backup trusts the packs of a base that is not indexed",
      file: "brick/backup/backup-run.ts",
      text: "this.#reusedPageAt(old)",
      instead: "this.#pageAt(old)",
      scenario: "a missing page hides no missing pack from a brick without a cache",
    },
    {
      name: "long work: a backup trusts the packs of another brick's checkpoint",
      file: "brick/backup/backup-run.ts",
      text: "this.#reusedPageAt(leaf))",
      instead: "this.#pageAt(leaf))",
      scenario: "a brick that resumes another's backup uploads again what the store has lost",
    },
    {
      name: "long work: a backup resumes a checkpoint that lacks a page",
      file: "brick/backup/backup-run.ts",
      text: "return areSound;",
      instead: "return true;",
      scenario: "a brick that resumes another's backup uploads again what the store has lost",
    },
  ]),
  ...inFile("test/sim/upkeep/repair.test.ts", [
    {
      name: "long work: repair overlooks a short break of a drain",
      file: "brick/upkeep/copies/copy-job.ts",
      text: "const walks = this.#walksIn(lane);",
      instead: 'const walks = lane.row.name === "repair" ? [] : this.#walksIn(lane);',
      scenario: "a drain that is cancelled and begun again at once scans every shard anew",
    },
  ]),
  ...inFile("brick/map/catch-up.test.ts", [
    {
      name: "long work: a catch-up skips the rest of a long page",
      file: "brick/map/replica/transfer.ts",
      text: "fitting.length < page.entries.length",
      instead: "false",
      scenario: "a new replica gets a shard in which every sector was written singly",
    },
  ]),
  ...inFile("iscsi/session/session-luns.test.ts", [
    {
      name: "long work: a retry releases the RESERVE(6) of a live session",
      file: "iscsi/session/session-luns.ts",
      text: "[...live].some(({ id }) => sameNexus(id, nexus.id))",
      instead: "false",
      scenario: "a late release for a lost nexus spares the RESERVE(6) of its next session",
    },
  ]),
  ...inFile("test/real/free-segments.test.ts", [
    {
      name: "long work: recycling a lost file crashes the brick",
      file: "brick/store/recycle.ts",
      text: "await files.createIfLost(segment.number)",
      instead: "false",
      scenario: "a segment whose file has disappeared is recycled and used again",
    },
    {
      name: "long work: a deleted file is reused through its open handle",
      file: "brick/log/segment-files.ts",
      text: "if (open !== undefined) this.#close(open);",
      instead: "",
      scenario: "a file that is deleted while it is open gets no new data after its recycling",
    },
  ]),
  ...inFile("brick/upkeep/walk/map-walk.test.ts", [
    {
      name: "long work: a walk skips the rest of a shortened page",
      file: "brick/upkeep/walk/map-walk.ts",
      text: "next = { branch, grain, generation };",
      instead: "",
      scenario: "a page ends early once its job has read many more records, and none is left out",
    },
  ]),
  ...inFile("brick/backup/prune.test.ts", [
    {
      name: "long work: freed blocks leave the removal lists",
      file: "brick/backup/prune.ts",
      text: "lengthBytes > freedFrameBytesMax",
      instead: "true",
      scenario: "a pack is listed once it is half unused, and its freed blocks stay listed",
    },
  ]),
  ...inFile("brick/backup/repository.slow.test.ts", [
    {
      name: "long work: a damaged page counts as walked",
      file: "brick/backup/used-places.ts",
      text: "!damaged.has(entry)",
      instead: "true",
      scenario: "a prune refuses a damaged page, even if an unfinished backup has led to it first",
    },
  ]),
  ...inFile("test/sim/mirrors/copies.test.ts", [
    {
      name: "long work: an adopted volume is rolled back to its earlier membership",
      file: "control/state/mirrors/mirror-commands.ts",
      text: "adoption ?? recovery",
      instead: 'snapshotById(state, adoption ?? "")?.id ?? recovery',
      scenario: "a volume that leaves and is adopted again during one resync keeps its own data",
    },
  ]),
  ...inFile("brick/log/segment-files.test.ts", [
    {
      name: "long work: a late reader keeps a deleted file in use",
      file: "brick/log/segment-files.ts",
      text: "if (open !== undefined) this.#close(open);",
      instead: "if (open?.users === 0) this.#close(open);",
      scenario: "a late reader of a deleted file keeps its handle, and shares it with no writer",
    },
  ]),
];
