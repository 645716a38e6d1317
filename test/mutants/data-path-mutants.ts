import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks a rule that lets a brick hash each byte once, and copy none. */
export const dataPathMutants: readonly Mutant[] = [
  ...inFile("brick/volume/forward/forward.test.ts", [
    {
      name: "a forwarded VERIFY keeps all that it has read in memory",
      file: "brick/volume/forward/forward-client.ts",
      text: "if (target.task !== undefined) target.task.inFlight = null;",
      instead: "",
      scenario: "a long read is executed once and returned in several messages",
    },
  ]),
  ...inFile("iscsi/scsi/copy.test.ts", [
    {
      name: "a copy to another unit does not notice that its host has gone",
      file: "brick/volume/volume.ts",
      text: "isLost() || this.#connection?.isClosedByHost() === true",
      instead: "isLost()",
      scenario: "a copy to another unit takes memory of the portal, and ends with its connection",
    },
  ]),
  ...inFile("test/sim/snapshots/past-reads.test.ts", [
    {
      name: "a scan of an empty snapshot freezes the brick",
      file: "brick/volume/snapshot/snapshot-reader.ts",
      text: "this.#lookCount % looksPerTurn === 0",
      instead: "false",
      scenario: "a scan of an empty snapshot lets the event loop run",
    },
  ]),
  ...inFile("brick/store/reads/block-reads.test.ts", [
    {
      name: "data path: block checks are not bound to their chunk",
      file: "brick/chunk/block-checks.ts",
      text: "Buffer.concat([key, checks])",
      instead: "Buffer.concat([key.subarray(0, 0), checks])",
      scenario: "no damage to a block or to its check lets wrong bytes be served",
    },
    {
      name: "data path: a block passes whatever its check",
      file: "brick/chunk/block-checks.ts",
      text: "at, end) !== 0) return false",
      instead: "at, end) > 1) return false",
      scenario: "no damage to a block or to its check lets wrong bytes be served",
    },
    {
      name: "data path: a reused slot keeps the block checks of its former chunk",
      file: "brick/store/reads/outboard-file.ts",
      text: "if (belongsTo(outboard, key)) return",
      instead: "if (belongsTo(outboard, key) || outboard.some(Boolean)) return",
      scenario: "after any power cut while a slot is reused, its chunk's blocks are served",
    },
  ]),
  ...inFile("iscsi/session/transfer.test.ts", [
    {
      name: "a READ that announces few bytes gets past the portal's memory budget",
      file: "iscsi/scsi/block-commands.ts",
      text: "blockBytes, readBytes,",
      instead: "blockBytes, lengthBytes,",
      scenario: "a READ takes no more memory than its initiator has announced",
    },
  ]),
  ...inFile("iscsi/session/session.test.ts", [
    {
      name: "a second ABORT TASK is answered while the write may still land",
      file: "iscsi/session/task-management.ts",
      text: "task === undefined || task.lun",
      instead: "task === undefined || task.aborted || task.lun",
      scenario: "a second request to abort a write also waits until that has settled",
    },
    {
      name: "one VERIFY of an empty volume freezes the brick",
      file: "iscsi/scsi/block-commands.ts",
      text: "await nextTurn(clock);",
      instead: ";",
      scenario: "a long VERIFY lets the event loop run, even if its reads need no I/O",
    },
  ]),
  ...inFile("brick/volume/gateway/gateway-allocation.test.ts", [
    {
      name: "any number of GET LBA STATUS commands run at once",
      file: "brick/volume/gateway/gateway-allocation.ts",
      text: "KeyedTurns(shardLookupsMax)",
      instead: "KeyedTurns(Infinity)",
      scenario: "a flood of GET LBA STATUS waits at its own shard, and ends with the gateway",
    },
    {
      name: "a shard that does not answer holds up every GET LBA STATUS",
      file: "brick/volume/gateway/gateway-allocation.ts",
      text: "String(shard)",
      instead: '""',
      scenario: "a flood of GET LBA STATUS waits at its own shard, and ends with the gateway",
    },
  ]),
  ...inFile("brick/chunk/outboard.test.ts", [
    {
      name: "data path: keys of outboards have no domain of their own",
      file: "brick/blake3.ts",
      text: "=> blake3(bytes, hasher)",
      instead: "=> blake3(bytes)",
      scenario: "keys agree with another implementation of BLAKE3, for every length of a chunk",
    },
    {
      name: "data path: an empty reply passes for slices",
      file: "brick/chunk/outboard.ts",
      text: " || to === from",
      instead: "",
      scenario: "malformed slice hashes and slices are refused",
    },
  ]),
  ...inFile("iscsi/session/transfer.test.ts", [
    {
      name: "data path: a command does not return the portal's memory",
      file: "iscsi/session/scsi-task.ts",
      text: "session.portalGroup.freeDataBytes += task.costBytes;",
      instead: "",
      scenario: "sessions share the portal's memory, and stuck ones leave each other session some",
    },
  ]),
  ...inFile("brick/volume/gateway/read-parts.test.ts", [
    {
      name: "data path: all scattered grains of a read are fetched at once",
      file: "brick/volume/gateway/read-parts.ts",
      text: "read.scattered.length > 1",
      instead: "false",
      scenario: "the scattered grains of a read take turns, also while their holders are busy",
    },
    {
      name: "data path: different chunks share a fetch",
      file: "brick/volume/gateway/read-parts.ts",
      text: "keyEquals(a.key, b.key)",
      instead: "true",
      scenario: "extents share a fetch only if they have the same chunk, place, owner and form",
    },
    {
      name: "data path: a shared fetch gets only the first extent's slices",
      file: "brick/volume/gateway/read-parts.ts",
      text: "last === first ? first : { ...first, sectorCount }",
      instead: "first",
      scenario: "one read of a partly overwritten chunk serves all that is left of it",
    },
  ]),
  ...inFile("brick/volume/gateway/gateway-faults.slow.test.ts", [
    {
      name: "data path: a holder is never asked to check a bad chunk",
      file: "brick/volume/chunks/chunk-reader.ts",
      text: "if (!check) {",
      instead: "if (false) {",
      scenario: "whole chunks on the local brick are read without a message, and verified",
    },
  ]),
  ...inFile("brick/platform/linux/uncached-file.real.test.ts", [
    {
      name: "data path: received chunks are not aligned",
      file: "brick/memory/lent-memory.ts",
      text: "offsetInPage(memory) + lengthBytes",
      instead: "offsetInPage(memory)",
      scenario: "chunks at the end of a received message are written from where they are",
    },
  ]),
];
