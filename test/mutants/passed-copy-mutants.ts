import { inFile } from "./mutant.ts";

/** Each mutant breaks one rule of the copies that holders pass on. */
export const passedCopyMutants = [
  ...inFile("test/sim/volumes/passed-copies.test.ts", [
    {
      name: "passed-on copies: the last holder answers before its copy is durable",
      file: "brick/store/passed-puts.ts",
      text: "    putAll(puts, (statuses) => {",
      instead:
        "    if (writer !== null) answer(encodeChunkPutsReply(puts.map(() => 0)));\n    putAll(puts, (statuses) => {",
      scenario: "a write is not answered while a passed-on copy is not durable",
    },
  ]),
];
