import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant makes the cipher of volumes use the wrong memory. */
export const cipherMutants: readonly Mutant[] = [
  ...inFile("brick/crypt/xts.test.ts", [
    {
      name: "the cipher writes past the end of its output",
      file: "brick/crypt/openssl.ts",
      text: " && from.length === into.length",
      instead: "",
      scenario: "OpenSSL gets no memory that is too short or has been given back",
    },
  ]),
  ...inFile("brick/volume/gateway/encrypted-reads.test.ts", [
    {
      name: "the cipher's output is given back before the read is answered",
      file: "brick/volume/gateway/gateway-reads.ts",
      text: "read.memories.push(plain);",
      instead: "plain.release();",
      scenario: "a large encrypted read keeps its pooled memory until it is released",
    },
  ]),
];
