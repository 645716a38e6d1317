import { inFile, type Mutant } from "./mutant.ts";

const trimmed = "a trim under a snapshot frees no space, and status names the snapshot";

/**
 * Each mutant refuses a write that fits, or closes a way out of a full cluster
 * (docs/internals/space.md).
 */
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
    {
      name: "marks: a brick keeps marks that it will never check",
      file: "brick/store/upkeep/marks.ts",
      text: "const isOpen = this.mayKeep && ",
      instead: "const isOpen = ",
      scenario: "a brick that has restarted since its check does not presume that it has a chunk",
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
  ...inFile("test/sim/upkeep/overwrite.long.test.ts", [
    {
      name: "space: hidden bytes count as used",
      file: "brick/store/space/space-gauge.ts",
      text: "this.storedBytes() - deadBytes - hiddenBytes",
      instead: "this.storedBytes() - deadBytes",
      scenario:
        "with ample space, partly overwritten chunks count as reclaimable but are not compacted",
    },
  ]),
  ...inFile("test/sim/upkeep/full-cluster.long.test.ts", [
    {
      name: "space: a deleted snapshot waits for the next garbage",
      file: "brick/upkeep/gc/gc.ts",
      text: "const release = this.#seen && releaseBetween(this.#seen, state);",
      instead: "const release = this.#seen && releaseBetween(state, state);",
      scenario: trimmed,
    },
    {
      name: "space: an overwrite is refused like new data",
      file: "brick/store/space/space-gauge.ts",
      text: 'if (purpose === "new" ||',
      instead: 'if (purpose !== "upkeep" ||',
      scenario: "a full cluster accepts overwrites and COMPARE AND WRITE",
    },
    {
      name: "space: nothing moves to the last brick with space",
      file: "control/leader.ts",
      text: 'this.#propose({ type: "beginRebalance", number });',
      instead: "void number;",
      scenario: "if two bricks filled up while the third was down, data move there to make space",
    },
    {
      name: "space: any pinned copy keeps data from moving to the last brick with space",
      file: "brick/cluster/placement/fair-share.ts",
      text: "withSpace.length >= copies",
      instead: "withSpace.length >= copies || volumes.some(({ pin }) => pin !== undefined)",
      scenario: "a pinned copy does not keep data from moving to the last brick with space",
    },
    {
      name: "space: nothing moves between the bricks of a large machine",
      file: "brick/cluster/placement/fair-share.ts",
      text: "!mayHaveEveryChunk(brick)",
      instead: "!isLargeDomain(all.filter((it) => it.machine?.id === brick.machine?.id), all, 2)",
      scenario: "data move from a full brick to the last one with space on the same machine",
    },
    {
      name: "space: nothing moves to a large brick that has missed writes",
      file: "brick/cluster/placement/fair-share.ts",
      text: "usedBytesOf(group) >=",
      instead: "brick.capacityBytes >=",
      scenario: "data move to the last brick with space, also if it is larger than all others",
    },
    {
      name: "space: hosts wait for a rebalancing that has nothing left to move",
      file: "brick/cluster/space/verdict.ts",
      text: "if (isAllMoved(state)) return",
      instead: "if (false) return",
      scenario: "writes are refused once nothing more can move, and go on when the pin ends",
    },
    {
      name: "space: rebalancing does not notice that a pin has ended",
      file: "brick/upkeep/copies/balance-row.ts",
      text: "volumesWithPin(state, shard)",
      instead: "[]",
      scenario: "writes are refused once nothing more can move, and go on when the pin ends",
    },
    {
      name: "space: a brick that is down counts as full",
      file: "brick/cluster/space/verdict.ts",
      text: 'fillOf(brick) !== "full"',
      instead: 'isReachable(brick) && fillOf(brick) !== "full"',
      scenario:
        "if only a brick that is down has free space, writes wait for it instead of failing",
    },
  ]),
  ...inFile("control/state/bricks/growth.test.ts", [
    {
      name: "space: hosts wait for a pass onto a brick that has a copy of everything",
      file: "brick/cluster/placement/fair-share.ts",
      text: " && !mayHaveEveryChunk(brick)",
      instead: "",
      scenario: "writes do not wait for a rebalancing that is off, or has nothing to move",
    },
    {
      name: "space: writes are refused while data move to a new brick",
      file: "brick/cluster/space/verdict.ts",
      text: "return isBalancing || stranded",
      instead: "return stranded",
      scenario: "writes wait while data move to a new brick, also with a pinned volume",
    },
  ]),
  ...inFile("test/sim/rules/space.test.ts", [
    {
      name: "space: a trim under a snapshot needs space",
      file: "brick/map/replica/requests.ts",
      text: "  if (!isPartial) return { ...terms, origins };",
      instead:
        "  if (preserved.length > 0 && !hasSpace(replica, answer)) return null;\n  if (!isPartial) return { ...terms, origins };",
      scenario: "when all file systems are full, a volume with a snapshot can still be trimmed",
    },
    {
      name: "space: a volume with three copies keeps a full file system in all views",
      file: "brick/cluster/placement/full-bricks.ts",
      text: "(lasting.length > 2 ? 2 : 1)",
      instead: "Math.max(...Object.values(state.volumes).map(({ copies }) => copies))",
      scenario: "a full file system on one of three bricks does not stop a three-copy volume",
    },
    {
      name: "space: a full file system refuses writes while another brick reboots",
      file: "brick/cluster/space/verdict.ts",
      text: "leavingForSpace(state, [], () => true)",
      instead: "leavingForSpace(state)",
      scenario: "with one file system full and another brick down, writes do not fail as no_space",
    },
  ]),
  ...inFile("test/sim/backups/backups.test.ts", [
    {
      name: "space: the snapshot of a finished backup is kept in a full cluster",
      file: "control/planning/backup-planner.ts",
      text: "if (state.backedUp.length === 0 ||",
      instead: "if (state.backedUp.length >= 0 ||",
      scenario:
        "the last backup's snapshot is deleted when writes need space; a full backup follows",
    },
  ]),
  ...inFile("test/sim/upkeep/overwrite.long.test.ts", [
    {
      name: "space: the news of a shortage waits for the leader's next check",
      file: "control/membership/membership.ts",
      text: "hasBecomeShort(brick, heard.keepalive) ? spaceCommands(state, brick, heard) : [];",
      instead: "[];",
      scenario: "gateways learn at once that a brick is short of space",
    },
  ]),
  ...inFile("brick/volume/attach/space.test.ts", [
    {
      name: "space: free space ignores machines",
      file: "brick/volume/attach/space.ts",
      text: "writableBytesOn(state, free, copies)",
      instead: "[...free.values()].reduce((sum, bytes) => sum + bytes, 0) / volume.copies",
      scenario: "a failure domain that must hold a copy of every chunk limits the free space",
    },
  ]),
  ...inFile("brick/store/space/stall-watch.test.ts", [
    {
      name: "space: a brick waits for ever on hidden bytes",
      file: "brick/store/space/stall-watch.ts",
      text: "roundMs)) this.isStalled = true;",
      instead: "roundMs)) this.isStalled = false;",
      scenario: "a blocked brick declares a stall only after a long wait with no space freed",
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
  ...inFile("test/sim/upkeep/overwrite.long.test.ts", [
    {
      name: "space: the same data written again count as garbage",
      file: "brick/upkeep/gc/releaser.ts",
      text: "if (others.some((part) => part.holders.includes(brick))) continue;",
      instead: "",
      scenario: "rewriting identical data is not counted as garbage",
    },
  ]),
  ...inFile("test/sim/upkeep/full-cluster.long.test.ts", [
    {
      name: "space: deleted volumes go one by one while writes wait",
      file: "control/state/volumes/deletion-commands.ts",
      text: "Math.max(1, destroyedForSpace(state, nowMs));",
      instead: "1;",
      scenario: "purging a hundred empty deleted volumes for space does not delay a write for long",
    },
    {
      name: "space: writes are refused as the last deleted volume goes",
      file: "brick/cluster/space/verdict.ts",
      text: "isSpaceComing(state.spaceFreed, state.clusterTimeMs, true);",
      instead: "false;",
      scenario: "writes are not refused just after the last deleted volume is destroyed",
    },
    {
      name: "space: what a snapshot keeps of a trim counts as free",
      file: "brick/upkeep/gc/releaser.ts",
      text: 'cause === "unmap" ? 1 : partBytesOf(extent)',
      instead: "partBytesOf(extent)",
      scenario: "a trim under a snapshot frees no space, and status names the snapshot",
    },
  ]),
  ...inFile("brick/store/space/space-gauge.test.ts", [
    {
      name: "space: hosts are never slowed down",
      file: "brick/store/chunk-store.ts",
      text: "if (throttle.admitNow(lengthBytes, isUpkeep)) this",
      instead: "if (lengthBytes > 0) this",
      scenario: "a store slows hosts down as garbage fills it, and stops them at their limit",
    },
    {
      name: "space: splits may not use the reserve",
      file: "brick/store/space/space-gauge.ts",
      text: "const endBytes = isUpkeep ? upkeepBytes : hostBytes + Math.min(deadBytes, stepBytes / 2);",
      instead: "const endBytes = Math.min(upkeepBytes, hostBytes);",
      scenario: "rewrites may use one more step of the reserve after hosts have been stopped",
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
  ...inFile("brick/upkeep/gc/visible-space.test.ts", [
    {
      name: "space: an origin is counted only once",
      file: "brick/upkeep/gc/visible-space.ts",
      text: "if (marked !== counts.marked) counts.origins.clear();",
      instead: "",
      scenario: "a clone's size stays right when GC drops the origin's records that it overwrote",
    },
  ]),
  ...inFile("brick/upkeep/gc/gc.test.ts", [
    {
      name: "space: what snapshots hold is not counted anew after a rollback",
      file: "brick/upkeep/gc/gc.ts",
      text: 'if (release === "deleted") this.#askedMs = this.#nowMs();',
      instead: "",
      scenario: "a rollback has the space of snapshots recounted at once, not a minute later",
    },
  ]),
  ...inFile("test/sim/rules/file-systems.test.ts", [
    {
      name: "space: the simulator takes a repair after a full file system for needless copying",
      file: "test/sim/engine/sim-bricks.ts",
      text: "this.machines.count(writingBricks(state).all) < copies",
      instead: "this.machines.count(up) < copies",
      scenario: "the simulator expects repair after a write that leaves out a full file system",
    },
  ]),
  ...inFile("control/membership/membership.test.ts", [
    {
      name: "space: time stands still while writes wait for a destroyed volume",
      file: "control/membership/membership.ts",
      text: "    isSpaceComing(state.spaceFreed, clusterTimeMs, true) ||\n",
      instead: "",
      scenario: "cluster time is committed while writes may wait for a destroyed volume's space",
    },
  ]),
];
