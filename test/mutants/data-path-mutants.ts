import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets wrong bytes pass a check, or a write land after its end. */
export const dataPathMutants: readonly Mutant[] = [
  ...inFile("iscsi/scsi/copy.test.ts", [
    {
      name: "a copy to another unit does not notice that its host has gone",
      file: "brick/volume/volume.ts",
      text: "isLost() || this.#connection?.isClosedByHost() === true",
      instead: "isLost()",
      scenario: "a copy to another unit takes memory of the portal, and ends with its connection",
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
  ...inFile("iscsi/session/session.test.ts", [
    {
      name: "a second ABORT TASK is answered while the write may still land",
      file: "iscsi/session/task-management.ts",
      text: "task === undefined || task.lun",
      instead: "task === undefined || task.aborted || task.lun",
      scenario: "a second request to abort a write also waits until that has settled",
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
  ...inFile("brick/volume/gateway/read-parts.test.ts", [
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
];
