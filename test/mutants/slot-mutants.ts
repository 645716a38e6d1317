import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks a rule of docs/internals/log.md. */
export const slotMutants: readonly Mutant[] = [
  ...inFile("brick/store/store.test.ts", [
    {
      name: "replay keeps a rotten copy over the one that healed it",
      file: "brick/store/store.ts",
      text: "if (known !== null && damaged) return;",
      instead: "if (known !== null && (damaged || !known.damaged)) return;",
      scenario: "a chunk that was healed in the log stays healed after a crash",
    },
  ]),
  ...inFile("brick/store/store-crash.slow.test.ts", [
    {
      name: "slots: replay believes a record without hashing its slot",
      file: "brick/store/slot-replay.ts",
      text: "hashed[at]!.key.equals(chunk.key)",
      instead: "true",
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: a torn slot counts as damage",
      file: "brick/store/slot-replay.ts",
      text: "position < this.#lastPositions.get(boot)!",
      instead: "true",
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: a put is answered before its slot is durable",
      file: "brick/store/slots/slot-writer.ts",
      text: "this.#name(write, written)",
      instead: "this.#name(write, Promise.resolve())",
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: a slot is not flushed",
      file: "brick/log/side-writes.ts",
      text: "await file.sync();",
      instead: "",
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: a shared commit ends with the flush of the log",
      file: "brick/log/side-writes.ts",
      text: "this.#durable.resolve(this.#synced);",
      instead: "this.#durable.resolve();",
      scenario: "no power cut loses a chunk whose slot shares the flush of its commit",
    },
    {
      name: "slots: a commit does not wait for the slots that joined it",
      file: "brick/log/side-writes.ts",
      text: "this.#synced.catch(this.#durable.reject);",
      instead: "this.#durable.resolve(this.#synced);",
      scenario: "no power cut loses a chunk whose slot joins an open commit",
    },
    {
      name: "slots: a put is answered before its record is durable",
      file: "brick/store/slots/slot-writer.ts",
      text: "log.append({",
      instead:
        "alongside.then(() => this.#answer({ first, records: records.splice(0) }, true));\n" +
        "log.append({",
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: a dropped slot is free at once",
      file: "brick/log/slot-table.ts",
      text: "this.#dropped.push(slot);",
      instead: 'this.#set(slot, "free");',
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: a checkpoint frees slots that were dropped after it began",
      file: "brick/log/slot-table.ts",
      text: "of this.#collecting.splice(0)",
      instead: "of [...this.#collecting.splice(0), ...this.#dropped.splice(0)]",
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: replay leaves the slot free",
      file: "brick/log/slot-table.ts",
      text: 'this.#set(slot, "named");',
      instead: 'if (!this.isFree(slot)) this.#set(slot, "named");',
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: a checkpoint saves held slots as named",
      file: "brick/store/segment-rows.ts",
      text: "      : segment;",
      instead:
        ": { ...segment, namedSlots: segment.namedSlots && Buffer.from([[0, 1, 2].reduce((bits, at) =>\n" +
        " segments.slots.isFree({ segment: segment.number, offsetBytes: at << 16 })\n" +
        " ? bits : bits | (128 >> at), 0), 0]) };",
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: a file's new name is not made durable",
      file: "brick/log/segment-files.ts",
      text: "await this.syncFolder(logFolder); this.endWriting(segment);",
      instead: "this.endWriting(segment);",
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
    {
      name: "slots: the log writes to a file with the name of slots",
      file: "brick/store/recycle.ts",
      text: "await files.withSpace(() => files.setKind(segment.number, false));",
      instead: "",
      scenario: "no power cut in the life of slots loses a chunk or a slot",
    },
  ]),
  ...inFile("brick/store/store-crash.slow.test.ts", [
    {
      name: "carried: the index points to a slot that is not durable",
      file: "brick/store/slots/slot-writer.ts",
      text: "this.#writingCount += 1;",
      instead:
        "this.#writingCount += 1;\n" +
        "if (record.needsSlot) record.done({ ...slot, epoch: 1, lengthBytes: slotBytes });",
      scenario: "no power cut loses a chunk on its way from a map record to a slot",
    },
    {
      name: "carried: a torn slot replaces the copy in the log",
      file: "brick/store/slot-replay.ts",
      text: "hashed[at]!.key.equals(chunk.key)",
      instead: "hashed[at]!.key.equals(chunk.key) || index.find(chunk.key) !== null",
      scenario: "no power cut loses a chunk on its way from a map record to a slot",
    },
  ]),
  ...inFile("brick/store/slots/slots.test.ts", [
    {
      name: "carried: a move undoes a claim",
      file: "brick/store/slots/carried-chunks.ts",
      text: "const { owner, gcEpoch } = now;",
      instead: "const { owner, gcEpoch } = { ...now, owner: 7 };",
      scenario: "a carried chunk keeps the owner and the fate that it has when its slot is durable",
    },
    {
      name: "carried: wrong bytes get block checks and a slot",
      file: "brick/store/slots/carried-chunks.ts",
      text: "!isIntact(chunk.key, bytes, slices)",
      instead: "(isIntact(chunk.key, bytes, slices), false)",
      scenario: "carried chunks get block checks, unless their bytes do not match their key",
    },
    {
      name: "slots: a shared commit does not wait for its batch",
      file: "brick/log/side-writes.ts",
      text: "await writeBatch();",
      instead: "void writeBatch();",
      scenario: "where even writes are slow, neither slots nor batch wait for the other",
    },
    {
      name: "slots: the salt of the log follows from the brick's uuid",
      file: "brick/store/store-open.ts",
      text: "logSalt: platform.prng.uint32()",
      instead: "logSalt: Number.parseInt(identity.uuid.slice(0, 8), 16)",
      scenario: "a rescue without superblocks finds the log's salt, which hosts cannot know",
    },
    {
      name: "slots: an older index is believed",
      file: "brick/store/store.ts",
      text: "checkpoint.slotGeneration < superblock.slotGeneration",
      instead: "false",
      scenario: "an older or missing index is not believed about a slot that was used again",
    },
    {
      name: "slots: a slot is free before the superblock says so",
      file: "brick/store/checkpoints.ts",
      text: "this.#deps.saveSlotGeneration(slot",
      instead:
        "this.#deps.segments.slots.freeCollected();\n" + "this.#deps.saveSlotGeneration(slot",
      scenario: "a slot is used again only once the superblock has the checkpoint that freed it",
    },
    {
      name: "slots: a start frees slots without the superblock",
      file: "brick/store/store.ts",
      text: "isDeepStrictEqual(known, superblock)",
      instead: "isDeepStrictEqual(known, { ...superblock, slotGeneration })",
      scenario: "a slot is used again only once the superblock has the checkpoint that freed it",
    },
    {
      name: "slots: a store opens without its index after recycling",
      file: "brick/store/store-open.ts",
      text: "superblock.recycled > 0",
      instead: "false",
      scenario: "a store without its index does not open once a segment of slots was recycled",
    },
    {
      name: "slots: a start relies on unflushed slots",
      file: "brick/store/slot-replay.ts",
      text: "await this.#sync(segment.number);",
      instead: "",
      scenario: "a start flushes the slots of a killed process before it relies on them",
    },
    {
      name: "slots: a read takes a reused slot for damage",
      file: "brick/store/reads/chunk-reads.ts",
      text: 'if (now === null) return { ok: false, fault: { code: "absent" } };',
      instead: 'if (now === null) return { ok: false, fault: { code: "corrupt" } };',
      scenario: "reads that are overtaken by the reuse of their slot find no damage",
    },
    {
      name: "slots: a read returns the bytes of a reused slot",
      file: "brick/store/index/chunk-index.ts",
      text: "return isSameLocation(this.find(key), entry);",
      instead: "return true;",
      scenario: "reads that are overtaken by the reuse of their slot find no damage",
    },
    {
      name: "slots: a move undoes a claim",
      file: "brick/store/upkeep/segment-cleaner.ts",
      text: "owner: now.owner",
      instead: "owner: found.entry.owner",
      scenario: "a chunk that moves keeps the owner and the fate that it has by then",
    },
    {
      name: "slots: the scrub passes over damage",
      file: "brick/store/upkeep/scrub.ts",
      text: "this.suspect(checked.filter(({ entry }) => entry === null));",
      instead: "",
      scenario: "a damaged slot is found by a replay or the scrub, is not moved, and is healed",
    },
    {
      name: "slots: a rescue needs the records",
      file: "brick/rescue/stopped-store.ts",
      text: "checkpoint === null || mayLack || read.damagedRanges > 0",
      instead: "false",
      scenario: "a rescue finds chunks in slots by the index, by their records, or by hashes alone",
    },
  ]),
];
