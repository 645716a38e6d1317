import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks a rule about what a mirror costs, or how it bears losses and operators. */
export const mirrorUpkeepMutants: readonly Mutant[] = [
  ...inFile("test/sim/mirrors/costs.test.ts", [
    {
      name: "mirror upkeep: an idle async mirror resyncs at each interval",
      file: "control/mirror/primary-session.ts",
      text: "await session.until(() => !this.#isUnchanged());",
      instead: "return;",
      scenario: "async: an idle mirror writes nothing, and both sites know its lag",
    },
    {
      name: "mirror upkeep: an idle secondary commits the time",
      file: "control/mirror/secondary-session.ts",
      text: "hasNewWrites && elapsedMs",
      instead: "elapsedMs",
      scenario: "async: an idle mirror writes nothing, and both sites know its lag",
    },
    {
      name: "mirror upkeep: a written mirror counts as idle",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "this.begunCount += 1;",
      instead: "",
      scenario: "the lag of an idle async mirror counts from its next write",
    },
    {
      name: "mirror upkeep: each bookmark hurries a collection",
      file: "brick/upkeep/gc/released-data.ts",
      text: 'return "brief";',
      instead: 'return "deleted";',
      scenario: "a trickle of mirrored writes begins no garbage collection",
    },
    {
      name: "mirror upkeep: a resync skips no stretch",
      file: "brick/mirror/resync.ts",
      text: "await equalRunsEnd(deps, first)",
      instead: "first",
      scenario: "no kind of resync visits all of a large volume",
    },
    {
      name: "mirror upkeep: a resync skips what only the secondary has",
      file: "brick/mirror/resync.ts",
      text: "if (isFull || hasOwnChanges) {",
      instead: "if (isFull && hasOwnChanges) {",
      scenario: "no kind of resync visits all of a large volume",
    },
    {
      name: "mirror upkeep: a resync rests while hosts wait",
      file: "control/mirror/primary-session.ts",
      text: "isAwaited: this.#isAwaited(),",
      instead: "",
      scenario: "a resync rests at neither site while hosts wait for it",
    },
  ]),
];
