import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule of how erasure-coded chunks are read. */
export const codedReadMutants: readonly Mutant[] = [
  ...inFile("brick/volume/gateway/coded-reads.test.ts", [
    {
      name: "two failed searches mean a loss even if they were for different codes",
      file: "brick/volume/gateway/gateway-reads.ts",
      text: "const name = searchName(extent);",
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
      name: "a read waits for the timeout of a fragment that hangs",
      file: "brick/volume/chunks/coded-search.ts",
      text: "slow: () => this.#askNamed()",
      instead: "slow: () => {}",
      scenario: "a coded chunk reads right while any two fragments are away, hang or are damaged",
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
];
