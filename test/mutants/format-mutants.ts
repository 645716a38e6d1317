import { inFile, type Mutant } from "./mutant.ts";

/** Bugs by which a build would misread, replace or delete what another build has written. */
export const formatMutants: readonly Mutant[] = [
  ...inFile("test/formats/versions.test.ts", [
    {
      name: "formats: a backup of a newer build counts as damaged",
      file: "brick/backup/backup-record.ts",
      text: "requireKnownVersion(format, value);",
      instead: "",
      scenario: "every reader refuses a version that it does not know, and names it",
    },
  ]),
  ...inFile("test/formats/messages.test.ts", [
    {
      name: "formats: a malformed request reaches its handler",
      file: "brick/rpc/calls.ts",
      text: "if (request !== null) handler(",
      instead: "handler(",
      scenario: "no malformed request or reply crashes a brick, or changes its data",
    },
  ]),
];
