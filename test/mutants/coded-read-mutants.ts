import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule of how coded chunks are read, or of compression. */
export const codedReadMutants: readonly Mutant[] = [
  ...inFile("brick/volume/gateway/coded-reads.test.ts", [
    {
      name: "two failed searches mean a loss even if they were for different codes",
      file: "brick/volume/gateway/gateway-reads.ts",
      text: "const name = lossName(extent);",
      instead: 'const name = extent.key.toString("latin1");',
      scenario: "a chunk that changes its form twice during a read is not reported as lost",
    },
    {
      name: "a coded chunk is lost although a brick has not answered",
      file: "brick/volume/chunks/coded-search.ts",
      text: "this.#found.size + this.#awayCount < dataFragments",
      instead: "this.#found.size < dataFragments",
      scenario: "a coded chunk is lost only if too few fragments remain and all bricks answer",
    },
    {
      name: "a decoded chunk is not checked against its key",
      file: "brick/chunk/fragment.ts",
      text: "return keyEquals(chunkKey(chunk), key) ? chunk : null;",
      instead: "return chunk;",
      scenario: "intact fragments that decode to other bytes are never served",
    },
    {
      name: "EXTENDED COPY refers to a coded chunk",
      file: "brick/volume/gateway/copy-carrier.ts",
      text: "if (!chunks.every(isAsWritten)) return true;",
      instead: "",
      scenario: "EXTENDED COPY carries the bytes of a coded chunk",
    },
  ]),
  ...inFile("brick/chunk/fragment.test.ts", [
    {
      name: "a fragment's name can equal its chunk's key",
      file: "brick/chunk/fragment.ts",
      text: "name[30] = ~key[30]!;",
      instead: "",
      scenario: "a fragment's name never equals its chunk's key",
    },
  ]),
  ...inFile("brick/rescue/stopped-volume.test.ts", [
    {
      name: "rescue trusts the form that the map names",
      file: "brick/rescue/stopped-volume.ts",
      text: "chunks.set(name, this.#readChunk(key));",
      instead:
        "chunks.set(name, extents[0]!.dataFragments ? this.#readChunk(key) : this.#readStored(key));",
      scenario: "rescue finds a chunk in any form, whichever form the map names",
    },
  ]),
  ...inFile("brick/chunk/compression.test.ts", [
    {
      name: "compression: a frame may expand to too few bytes",
      file: "brick/chunk/compression.ts",
      text: "plain.length === plainBytes ? plain : null",
      instead: "plain",
      scenario: "a compressed chunk has whole sectors, and expands to its own length only",
    },
    {
      name: "compression: a frame may ask for any window",
      file: "brick/chunk/compression.ts",
      text: ", params: expanding",
      instead: "",
      scenario: "a frame that is too long, wants a large window or is damaged gives nothing",
    },
  ]),
  ...inFile("test/sim/volumes/compression.test.ts", [
    {
      name: "compression: the cache confuses a compressed chunk with its stored bytes",
      file: "brick/volume/gateway/chunk-sources.ts",
      text: "chunks.put(plainKeyOf(extent), bytes)",
      instead: "chunks.put(extent.key, bytes)",
      scenario: "a host that writes the very bytes of a compressed chunk reads them back",
    },
    {
      name: "compression: a rewrite confuses a compressed chunk with its stored bytes",
      file: "brick/upkeep/rewrite/rewrite-plan.ts",
      text: "keyName(plainKeyOf(extent))",
      instead: "keyName(extent.key)",
      scenario: "a host that writes the very bytes of a compressed chunk reads them back",
    },
    {
      name: "compression: rescue does not expand",
      file: "brick/rescue/stopped-volume.ts",
      text: "extent.compressedSectors ? expandChunk(stored, plainBytes) : stored",
      instead: "stored",
      scenario: "rescue reads coded and compressed data without one of the bricks",
    },
    {
      name: "compression: EXTENDED COPY refers to a compressed chunk",
      file: "brick/volume/gateway/copy-carrier.ts",
      text: "chunks.every(isAsWritten)",
      instead: "chunks.every((chunk) => !chunk.dataFragments)",
      scenario: "EXTENDED COPY carries the bytes of compressed chunks",
    },
  ]),
];
