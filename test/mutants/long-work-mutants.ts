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
      name: "long work: a catch-up sends a page of any size",
      file: "brick/map/replica/transfer.ts",
      text: "yield fitting;",
      instead: "yield page.entries;",
      scenario: "a new replica gets a shard in which every sector was written singly",
    },
    {
      name: "long work: a catch-up skips the rest of a long page",
      file: "brick/map/replica/transfer.ts",
      text: "fitting.length < page.entries.length",
      instead: "false",
      scenario: "a new replica gets a shard in which every sector was written singly",
    },
  ]),
  ...inFile("brick/volume/gateway/range-lock.test.ts", [
    {
      name: "long work: range locks are granted recursively",
      file: "brick/volume/gateway/range-lock.ts",
      text: "if (isNested) return;",
      instead: "",
      scenario: "writes that release as soon as they are granted run one after another, not nested",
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
  ...inFile("brick/upkeep/gc/snapshot-space.test.ts", [
    {
      name: "long work: counting snapshot space overflows the stack",
      file: "brick/upkeep/gc/snapshot-space.ts",
      text: "covering.reduce((most, part) => Math.max(most, part.upTo), 0)",
      instead: "Math.max(...covering.map((part) => part.upTo))",
      scenario:
        "a chunk counts once, although thousands of versions repeat it throughout their grain",
    },
  ]),
  ...inFile("control/node/brick-stats.test.ts", [
    {
      name: "long work: a brick's report outgrows its message",
      file: "control/node/brick-stats.ts",
      text: "if (fits(shorter))",
      instead: "if (true)",
      scenario: "the report on 16,384 volumes with 65,536 snapshots fits into a message",
    },
  ]),
  ...inFile("test/real/free-segments.test.ts", [
    {
      name: "long work: free segments keep all their space",
      file: "brick/store/recycle.ts",
      text: "segments.table.preparedFreeBytes >= keptBytes",
      instead: "false",
      scenario:
        "after a large delete, a start neither searches all free segments nor keeps them open",
    },
    {
      name: "long work: a start keeps truncated segments open",
      file: "brick/store/store-open.ts",
      text: "isTruncated && segment.number",
      instead: "false && segment.number",
      scenario:
        "after a large delete, a start neither searches all free segments nor keeps them open",
    },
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
  ...inFile("brick/log/segment-table.test.ts", [
    {
      name: "long work: the log prefers truncated segments",
      file: "brick/log/segment-table.ts",
      text: "hasSpace(a) - hasSpace(b) || ",
      instead: "",
      scenario: "free segments that have their space are used before truncated ones",
    },
  ]),
  ...inFile("brick/upkeep/walk/map-walk.test.ts", [
    {
      name: "long work: a page has no budget for versions",
      file: "brick/upkeep/walk/map-walk.ts",
      text: "replica.table.scannedBytes <= endBytes",
      instead: "true",
      scenario: "a page ends early once its job has read many more records, and none is left out",
    },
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
      name: "long work: every prune lists every partly used pack",
      file: "brick/backup/prune.ts",
      text: "keptOf(frames, live);",
      instead: "live;",
      scenario: "a pack is listed once it is half unused, and its freed blocks stay listed",
    },
    {
      name: "long work: freed blocks leave the removal lists",
      file: "brick/backup/prune.ts",
      text: "lengthBytes > freedFrameBytesMax",
      instead: "true",
      scenario: "a pack is listed once it is half unused, and its freed blocks stay listed",
    },
  ]),
  ...inFile("brick/backup/worker/heartbeat.test.ts", [
    {
      name: "long work: a worker is silent while it scans its cache",
      file: "brick/backup/worker/heartbeat.ts",
      text: "sayAlive();",
      instead: "",
      scenario:
        "a worker says that it is alive during a slow scan of its cache, but not during a quick one",
    },
  ]),
  ...inFile("brick/map/replica/grain-records.test.ts", [
    {
      name: "long work: each missing chunk has all versions read",
      file: "brick/map/replica/grain-records.ts",
      text: 'replica.table.get("base", replica.shard, replica.metadata.incarnation, key)',
      instead: "undefined",
      scenario: "other versions of a grain are searched for a chunk only if its record has changed",
    },
  ]),
  ...inFile("brick/backup/prune.test.ts", [
    {
      name: "long work: unused pages stay in caches",
      file: "brick/backup/prune.ts",
      text: ' || folder === "pages"',
      instead: "",
      scenario: "an unused page is listed although most of its pack is in use",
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
