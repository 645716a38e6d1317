import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule of which code a volume may have, or of where its fragments go. */
export const codeRuleMutants: readonly Mutant[] = [
  ...inFile("brick/cluster/placement/placement.test.ts", [
    {
      name: "repair leaves the window of a chunk's holders",
      file: "brick/cluster/placement/placement.ts",
      text: "earliestPlace(holders) ?? ringPlaceOf(best.number)",
      instead: "ringPlaceOf(best.number)",
      scenario: "chunks that are placed by key, and then repaired, stay on neighbouring bricks",
    },
  ]),
  ...inFile("control/health/volumes/coding.test.ts", [
    {
      name: "--wait believes the counts from before its request",
      file: "control/health/volumes/coding.ts",
      text: "counted: isComplete,",
      instead: "counted: true,",
      scenario: "counts from before a request to code everything do not say that it is done",
    },
    {
      name: "status calls fragments safe where only copies would be",
      file: "control/health/safety.ts",
      text: "Math.min(2, copies)",
      instead: "copies",
      scenario:
        "data in 4+2 are not called safe without bricks of two machines that three copies survive",
    },
    {
      name: "status does not say that a lost fragment has nowhere to go",
      file: "control/health/volumes/copy-limit.ts",
      text: "return fragmentLimit(state);",
      instead: "return fragmentLimit(state) && null;",
      scenario: "status asks for a brick when a lost fragment has nowhere to go",
    },
  ]),
  ...inFile("control/state/volumes/volume-codes.test.ts", [
    {
      name: "one failure domain gets m + 1 fragments",
      file: "brick/cluster/volume-codes.ts",
      text: "return Math.max(1, copies - 1);",
      instead: "return copies;",
      scenario:
        "fragments lie on different bricks, at most m in a failure domain, and stay where they are",
    },
    {
      name: "a drain leaves too few bricks for a code",
      file: "control/state/bricks/brick-commands.ts",
      text: "uncarriedVolumes(after);",
      instead: "uncarriedVolumes(state);",
      scenario: "a drain that would leave too few bricks for a code is refused",
    },
    {
      name: "shared data get the largest k of their readers",
      file: "brick/cluster/branches.ts",
      text: "(a.dataFragments ?? 1) < (b.dataFragments ?? 1)",
      instead: "(a.dataFragments ?? 1) > (b.dataFragments ?? 1)",
      scenario: "shared data get the smallest k of their readers, and clones inherit the code",
    },
  ]),
];
