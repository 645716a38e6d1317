import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks a rule of one module, and is caught by one test of that module. */
export const moduleMutants: readonly Mutant[] = [
  ...inFile("brick/log/replay.test.ts", [
    {
      name: "old records of a recycled segment count as new ones",
      file: "brick/log/replay.ts",
      text: "header.segment !== segment.number || header.epoch !== segment.epoch",
      instead: "header.segment !== segment.number",
      scenario: "stale batches, copied batches and other bricks' batches are ignored",
    },
    {
      name: "a log file that was cut behind a batch counts as whole",
      file: "brick/log/replay.ts",
      text: "Math.min(offsetBytes + 1, here.fullBytes)",
      instead: "Math.min(offsetBytes, here.fullBytes)",
      scenario:
        "a file that ends right after a batch counts as truncated, unless the segment is full",
    },
  ]),
  ...inFile("tools/endisk/rescue/stopped-files.slow.test.ts", [
    {
      name: "a rescue skips the real blocks under a false match",
      file: "tools/endisk/rescue/rocks-table.ts",
      text: "at = alike.length > 1 ?",
      instead: "at = alike.length > 0 ?",
      scenario: "a table with a single data block is salvaged without a gap",
    },
  ]),
  ...inFile("brick/rescue/merged-shard.test.ts", [
    {
      name: "a rescue returns zeros for grains whose records were recycled",
      file: "brick/rescue/merged-shard.ts",
      text: " || isRemnant",
      instead: "",
      scenario:
        "a recycled log without an index proves no grain unwritten, even if it has the first op",
    },
  ]),
  ...inFile("test/crash-states/rescue-without-index.test.ts", [
    {
      name: "a rescue takes a log that was recycled for a complete one",
      file: "brick/rescue/stopped-store.ts",
      text: "isLossy || lacksRecycled ||",
      instead: "isLossy ||",
      scenario: "a rescue is reported as incomplete if the index is lost and the log was recycled",
    },
    {
      name: "a rescue takes a truncated map table for a whole one",
      file: "brick/rescue/opened-index.ts",
      text: "[...short, ...uncounted]",
      instead: "short",
      scenario: "what a truncated index has lost is never rescued as zeros",
    },
  ]),
  ...inFile("brick/store/store.test.ts", [
    {
      name: "damage in the middle of the log counts as its end",
      file: "brick/log/replay.ts",
      text: "if (later === null) return this.#finish(next);",
      instead: "if (later === null || next !== null) return this.#finish(next);",
      scenario: "damage in the middle of the log is reported; records before and after it are kept",
    },
    {
      name: "the log continues after a torn tail",
      file: "brick/store/store.ts",
      text: "replayed.clean ? table",
      instead: "replayed.end.segment > 0 ? table",
      scenario:
        "a torn log tail is discarded, and reported across restarts until the flag is cleared",
    },
    {
      name: "a segment is recycled before a checkpoint has passed it",
      file: "brick/log/segment-table.ts",
      text: "segment.liveBytes > 0 || segment.dirty) continue;\n      if (segment.lastPosition < coveredPosition) found",
      instead:
        "segment.liveBytes > 0) continue;\n      if (segment.lastPosition >= 0 || coveredPosition > 0) found",
      scenario: "after a dead segment is recycled, its chunks are gone and new ones can be stored",
    },
    {
      name: "changes made during a checkpoint count as written",
      file: "brick/store/index/chunk-index.ts",
      text: "    this.#collecting.clear();\n",
      instead: "    this.#collecting.clear();\n    this.#changed.clear();\n",
      scenario: "changes made while a checkpoint is written belong to the next one",
    },
    {
      name: "a segment's outdated index row counts as current",
      file: "brick/store/segment-rows.ts",
      text: "if (encodeSegmentRow(segment).equals(value)) segment.dirty",
      instead: "if (value.length > 0) segment.dirty",
      scenario: "a segment emptied during a checkpoint is kept until the next one",
    },
    {
      name: "a segment is recycled while its index row is being written",
      file: "brick/store/store-upkeep.ts",
      text: "await checkpoints.idle();\n",
      instead: "",
      scenario: "a segment emptied during a checkpoint is kept until the next one",
    },
    {
      name: "an index entry into a recycled segment is followed",
      file: "brick/store/index/chunk-index.ts",
      text: "return this.#segments.byNumber.get(entry.segment)?.epoch === entry.epoch;",
      instead: "return this.#segments.byNumber.has(entry.segment);",
      scenario: "a put is not deduplicated against a stale index entry of a recycled segment",
    },
  ]),
  ...inFile("brick/store/index/chunk-index.test.ts", [
    {
      name: "an outdated place of a moved chunk stays valid",
      file: "brick/store/index/chunk-index.ts",
      text: "      else this.#cache.put(keyName(key), entry);\n",
      instead: "",
      scenario: "a stale cached chunk location is not returned after a checkpoint",
    },
  ]),
  ...inFile("brick/store/upkeep/marks.test.ts", [
    {
      name: "a sweep drops a chunk that moved while the index was read",
      file: "brick/store/upkeep/marks.ts",
      text: "if (index.storedVersion !== storedVersion) continue;",
      instead: "if (index.storedVersion < storedVersion) continue;",
      scenario: "a chunk that moved while the index was read is examined again",
    },
    {
      name: "a sweep uses outdated rules after a wait",
      file: "brick/store/upkeep/marks.ts",
      text: " || !pace.mayGoOn()) return false;",
      instead: ") return false;",
      scenario: "a GC sweep drops nothing if it is cancelled during its index scan",
    },
  ]),
  ...inFile("brick/map/table/map-table.slow.test.ts", [
    {
      name: "a checkpoint writes records that have changed since it began",
      file: "brick/map/table/map-table.ts",
      text: "value: records[at]! };",
      instead: "value: records[at]! && entry.bytes };",
      scenario: "a change made during a checkpoint is written by the next checkpoint",
    },
    {
      name: "a look-up of past records passes over a grain",
      file: "brick/map/table/map-table.ts",
      text: "after = before(after.grain + 1);",
      instead: "after = before(after.grain + 2);",
      scenario: "one grain's snapshot records do not hide those of the next grain",
    },
  ]),
  ...inFile("brick/store/store-full.test.ts", [
    {
      name: "a checkpoint that found no space counts as made",
      file: "brick/store/space/index-space.ts",
      text: "done(failure === null);",
      instead: "done(true);",
      scenario: "a checkpoint without space is postponed, and its changes are kept",
    },
    {
      name: "a required record is refused when the file system is full",
      file: "brick/log/segments.ts",
      text: 'return waits ? "later" : found;',
      instead: "return found;",
      scenario: "a log record that cannot be refused waits for space, unacknowledged",
    },
    {
      name: "a control record overtakes waiting records of its own stream",
      file: "brick/log/log.ts",
      text: 'claim === "control" && !held.has(stream)',
      instead: 'claim === "control"',
      scenario:
        "a failover record overtakes other shards' records that wait for space, not its own",
    },
    {
      name: "a segment is recycled though the index has no space",
      file: "brick/store/recycle.ts",
      text: "  if (!indexSpace.write(rows)) return 0;\n",
      instead: "  indexSpace.write(rows);\n",
      scenario: "a segment is not recycled while the index has no space",
    },
  ]),
  ...inFile("test/crash-states/bit-rot.slow.test.ts", [
    {
      name: "a partly lost flush of Raft's log counts as never written",
      file: "control/raft/raft-log-replay.ts",
      text: "recordCount(pieces, batch) <= record.index)",
      instead: "false)",
      scenario: "damage to Raft's files is always detected and never yields wrong entries",
    },
    {
      name: "an index without some of its tables is opened",
      file: "brick/store/store-open.ts",
      text: "  if (numbers.length === last - first + 1 && (numbers[0] ?? 1) === first) return last;",
      instead: "  if (first > 0) return last;",
      scenario: "a store whose RocksDB manifest was truncated refuses to open",
    },
  ]),
  ...inFile("brick/volume/gateway/gateway-faults.slow.test.ts", [
    {
      name: "a commit does not invalidate look-ups in flight",
      file: "brick/volume/gateway/map-cache.ts",
      text: "    this.#voidFills(grain, 1);\n    if (extent",
      instead: "    if (extent",
      scenario: "a read after a write does not reuse a look-up that began before the write",
    },
    {
      name: "a brick that returns during a write does not get its data",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "if (due.length === 0) return false;",
      instead: "if (due.length >= 0) return false;",
      scenario: "a brick that returns before a degraded write is answered gets its copy",
    },
    {
      name: "a cancelled write is answered before a shard has logged the cancel",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "if (!write.cancelAtShard()) this.#endPiece(write);",
      instead: "write.cancelAtShard();\n      this.#endPiece(write);",
      scenario: "a cancelled write is answered only once it can no longer commit",
    },
    {
      name: "one copy is always enough",
      file: "brick/cluster/placement/redundancy.ts",
      text: "return Math.max(1, Math.min(volume.copies, writingCount(state)));",
      instead: "return Math.min(1, writingCount(state));",
      scenario:
        "a write is under-replicated only if bricks are marked down and the volume allows it",
    },
    {
      name: "a chunk is read only from the bricks in the map",
      file: "brick/volume/chunks/chunk-reader.ts",
      text: "search.order ??= readPlacement(state).order(search.key);",
      instead: "search.order ??= readPlacement(state).order(search.key).slice(0, 0);",
      scenario: "a chunk that is no longer where the map says is found on other bricks",
    },
  ]),
  ...inFile("control/state/cluster-machine.slow.test.ts", [
    {
      name: "a brick is removed while it serves a volume",
      file: "control/state/bricks/brick-commands.ts",
      text: "if (held > 0)",
      instead: "if (held < 0)",
      scenario: "a drained brick can be removed despite an attachment from before its restart",
    },
    {
      name: "a view change may start from an outdated view",
      file: "control/state/shards/shard-commands.ts",
      text: "  if (shard.view !== command.expect) return",
      instead: "  if (shard.view < command.expect) return",
      scenario: "a view change must name the current view, and may keep only complete replicas",
    },
    {
      name: "an incomplete candidate becomes a member",
      file: "control/state/shards/shard-commands.ts",
      text: "    if (shard.members.includes(number) && !isDamaged(shard, number)) continue;\n",
      instead: "    if (holdsReplica(shard, number)) continue;\n",
      scenario: "a view change must name the current view, and may keep only complete replicas",
    },
    {
      name: "a primary is replaced while it may answer",
      file: "control/state/shards/shard-commands.ts",
      text: "const oldMayAnswer = isLed(state, shard);",
      instead: "const oldMayAnswer = false;",
      scenario: "a running primary is replaced only after it has stepped down or restarted",
    },
    {
      name: "a shard is recovered although a complete member answers",
      file: "control/state/shards/shard-commands.ts",
      text: "  if (live.length > 0) return",
      instead: "  if (live.length < 0) return",
      scenario: "a recovery is refused while a complete replica is up, and starts with one replica",
    },
    {
      name: "an attachment is taken from a gateway that may still serve",
      file: "control/state/volumes/volume-commands.ts",
      text: "held !== undefined && mayServe(state, held) &&",
      instead: "held !== undefined && held.epoch < 0 &&",
      scenario:
        "a volume changes gateway by compare-and-set, only if the old one is gone or agrees",
    },
    {
      name: "a token lets in any number of bricks",
      file: "control/state/bricks/brick-commands.ts",
      text: "  if (usedBy.length >= uses) {\n",
      instead: "  if (usedBy.includes(uuid)) {\n",
      scenario: "a join token admits one brick, which gets the same number when it retries",
    },
    {
      name: "a brick that retries with a new token leaves its first number behind",
      file: "control/state/bricks/brick-commands.ts",
      text: 'known?.status === "joining" && roleOf(known) === role',
      instead: "known !== undefined && known.number < 0",
      scenario: "a brick whose answer was lost keeps its number when it retries with a new token",
    },
    {
      name: "a brick that truncated its log stays a complete member",
      file: "control/state/bricks/brick-commands.ts",
      text: "const damaged = (command.cut && restarted)",
      instead: "const damaged = (command.cut && !restarted)",
      scenario: "a brick that lost its log's tail is not a complete replica until it has caught up",
    },
    {
      name: "the end of an older boot's lease takes a brick down",
      file: "control/state/bricks/brick-commands.ts",
      text: "in question expired.\n  if (boot !== brick.boot) return otherBoot",
      instead: "in question expired.\n  if (boot < 0) return otherBoot",
      scenario: "a brick is marked down or up only under its current boot number, and only once",
    },
  ]),
  ...inFile("control/membership/membership.test.ts", [
    {
      name: "a damaged primary steps down before the cluster state knows",
      file: "control/membership/membership.ts",
      text: "status.damaged === true && isDamaged(shard, from)",
      instead: "status.damaged === true",
      scenario:
        "a shard whose only replica is damaged goes through recovery, not a plain view change",
    },
    {
      name: "a brick is down while its lease may last",
      file: "control/membership/membership.ts",
      text: "nowMs >= leaseFromMs + leaseSpanMs(tracker.timing)",
      instead: "nowMs >= leaseFromMs",
      scenario: "a brick is marked down exactly one lease plus drift margin after its last grant",
    },
    {
      name: "a lease begins before its brick knows of changed views",
      file: "control/membership/lease.ts",
      text: "if (ownVersion >= grant.stateVersion) {",
      instead: "if (ownVersion >= 0) {",
      scenario: "a lease runs from the keepalive's send time, once the brick's state is current",
    },
    {
      name: "a brick that was declared lost returns with its replicas",
      file: "control/state/bricks/brick-commands.ts",
      text: 'if (brick.status === "failed" && !command.discarded) {',
      instead: 'if (brick.status === "failed" && command.boot < 0) {',
      scenario: "a brick down for permanentAfterMs fails, and must discard its replicas to rejoin",
    },
    {
      name: "a keepalive of an older boot is accepted",
      file: "control/membership/membership.ts",
      text: "  if (known !== undefined && known.boot > keepalive.boot) return false;\n",
      instead: "",
      scenario: "a keepalive from before a brick's latest restart is ignored",
    },
    {
      name: "a brick gets a lease while it is being declared down",
      file: "control/membership/membership.ts",
      text: "brick!.boot === boot && !tracker.goingDown.has(number);",
      instead: "brick!.boot === boot;",
      scenario:
        "no lease goes to a brick that is down, being marked down, or has another boot number",
    },
  ]),
  ...inFile("control/planning/view-planner.slow.test.ts", [
    {
      name: "a restarted primary stays primary",
      file: "control/planning/view-roles.ts",
      text: "isLed(state, shard) && !isDamaged",
      instead: "brickOf(state, shard.primary)!.reachable && !isDamaged",
      scenario: "a restarted primary hands over at once, and the shard's members stay the same",
    },
    {
      name: "a member that has not reported yet becomes primary",
      file: "control/planning/view-planner.ts",
      text: "const leaders = live.filter((brick) => input.heard.has(brick));",
      instead: "const leaders = live.filter((brick) => brick > 0);",
      scenario:
        "a replica becomes primary only after its brick has sent the Raft leader a keepalive",
    },
    {
      name: "the chain of views ends while replicas are missing",
      file: "control/state/shards/shard-commands.ts",
      text: "if (next.candidates.length === 0 && next.members.length >= wanted) return [];",
      instead: "if (next.members.length >= Math.min(1, wanted)) return [];",
      scenario: "after any faults, no op is lost and every shard ends up fully replicated",
    },
  ]),
  ...inFile("control/planning/gc.test.ts", [
    {
      name: "an epoch ends when some shard is marked",
      file: "control/planning/gc-planner.ts",
      text: "return left.length === 0 ?",
      instead: "return left.length < all.length ?",
      scenario: "a GC epoch begins on a brick's request, and ends when all shards finish marking",
    },
    {
      name: "a brick sweeps by what was marked under an older boot",
      file: "brick/cluster/epochs.ts",
      text: "own === undefined || own.boot !== boot ||",
      instead: "own === undefined || boot < 0 ||",
      scenario: "a brick that was up for two whole GC epochs may sweep garbage from before them",
    },
    {
      name: "a brick that was away during an epoch sweeps by its marks",
      file: "control/state/shards/gc-commands.ts",
      text: ".filter(([number]) => isSteady(state, Number(number)))",
      instead: '.filter(([number]) => number !== "")',
      scenario: "a brick that was down or restarted waits two whole epochs before it sweeps again",
    },
  ]),
  ...inFile("brick/upkeep/gc/mark-page.test.ts", [
    {
      name: "a mark counts when one brick has the chunk",
      file: "brick/upkeep/gc/mark-page.ts",
      text: "      if (having.length >= copies) continue;\n",
      instead: "      if (having.length > 0) continue;\n",
      scenario: "if GC finds too few copies, it asks all other bricks and corrects the map",
    },
  ]),
  ...inFile("test/sim/upkeep/repair.test.ts", [
    {
      name: "new chunks on a leaving brick are missed after its shard was checked",
      file: "brick/upkeep/copies/repair-rows.ts",
      text: '{ is: "missed", subject: 0 }, ',
      instead: "",
      scenario: "chunks written to a draining brick after its shard was scanned are moved too",
    },
  ]),
  ...inFile("test/sim/bricks/damage.test.ts", [
    {
      name: "a brick that lost its records treats an unknown shard as new",
      file: "brick/map/map-log.ts",
      text: "if (this.#hasLostRecords) replica.metadata.damaged = true;",
      instead: "",
      scenario: "a brick that lost a shard's records reports it, also after another restart",
    },
  ]),
  ...inFile("brick/volume/chunks/chunk-guard.test.ts", [
    {
      name: "a holder that returns during a read is waited for but not asked",
      file: "brick/volume/chunks/chunk-guard.ts",
      text: "for (const brick of missing) ask(brick);",
      instead: "",
      scenario: "a brick that comes back while its chunk is being protected is contacted too",
    },
  ]),
  ...inFile("brick/store/recycle.test.ts", [
    {
      name: "a recycled segment counts as full length",
      file: "brick/store/recycle.ts",
      text: "segment.preparedBytes = sizeBytes - (sizeBytes % batchAlignBytes);",
      instead: "segment.preparedBytes = sizeBytes < 0 ? 0 : segments.table.segmentBytes;",
      scenario: "on a full disk, a recycled segment with a short file is not written past its end",
    },
  ]),
  ...inFile("brick/map/map-cluster-faults.test.ts", [
    {
      name: "an outdated cluster state makes a member drop its replica",
      file: "brick/map/map-service.ts",
      text: "if (isNews && !inChain &&",
      instead: "if (record.view >= 0 && !inChain &&",
      scenario: "a restarted brick keeps its replicas if the first cluster state it gets is stale",
    },
    {
      name: "a checkpoint includes unflushed entries",
      file: "brick/map/replica/replay.ts",
      text: "for (const { op } of undurable) lastOp = Math.min(lastOp, op - 1);",
      instead: "for (const { op } of undurable) lastOp = Math.max(lastOp, op - 1);",
      scenario: "a checkpoint omits map entries that are not yet flushed to the log",
    },
    {
      name: "a candidate accepts records before its table was emptied",
      file: "brick/map/replica/backup-replica.ts",
      text: "if (!role.accepting) return;\n  receiveRecords",
      instead: "if (!role.greeted) return;\n  receiveRecords",
      scenario:
        "a rebuilding replica ignores records that arrive before the order to reset its table",
    },
  ]),
  ...inFile("brick/log/zero-fill.slow.test.ts", [
    {
      name: "the log writes where zeros are being written",
      file: "brick/log/zero-fill.ts",
      text: "return segment === this.#filling ? this.#filledBytes.get(segment)! : segment.preparedBytes;",
      instead: "return segment.preparedBytes;",
      scenario: "zeroing never overlaps the log's writes",
    },
  ]),
  ...inFile("brick/log/segment-files.test.ts", [
    {
      name: "a log file is opened both cached and uncached",
      file: "brick/log/segment-files.ts",
      text: "if (through !== undefined && through.users > 0) return through;",
      instead: "if (through !== undefined && through.users < 0) return through;",
      scenario: "a file in use is never open both cached and uncached",
    },
  ]),
  ...inFile("brick/platform/linux/uncached-file.real.test.ts", [
    {
      name: "a device buffer is given back before it is written",
      file: "brick/platform/linux/uncached-file.ts",
      text: "await this.#direct.write(offsetBytes, copy ?? buffers);",
      instead:
        "for (const piece of copy?.splice(1) ?? []) giveBack(piece);" +
        "await this.#direct.write(offsetBytes, copy ?? buffers);",
      scenario: "whole pages bypass the page cache, and are read back unchanged",
    },
    {
      name: "a direct read returns bytes from beyond the end of the file",
      file: "brick/platform/linux/uncached-file.ts",
      text: "Math.min(count, skippedBytes + lengthBytes)",
      instead: "skippedBytes + lengthBytes",
      scenario: "whole pages bypass the page cache, and are read back unchanged",
    },
  ]),
];
