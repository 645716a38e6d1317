import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant hides a fault from the operator, or takes away what keeps hosts served in it. */
export const statusMutants: readonly Mutant[] = [
  {
    name: "status: a link that is broken one way gets no detour",
    file: "brick/rpc/relay.ts",
    text: "return isHeard(link) && link.hearsUs;",
    instead: "return isHeard(link);",
    caughtBy: ["test/sim/broken-links.test.ts"],
  },
  ...inFile("test/sim/broken-links.test.ts", [
    {
      name: "status: a brick that is down counts as a broken link",
      file: "brick/rpc/relay.ts",
      text: "works(link) || !areBothUp(link.peer) ? 0",
      instead: "works(link) ? 0",
      scenario: "a brick that is down, frozen or cut off from all is no broken link",
    },
  ]),
  ...inFile("test/sim/starvation.test.ts", [
    {
      name: "status: the hold of a snapshot does not grow",
      file: "brick/volume/attach/snapshot-taker.ts",
      text: "&& holdMs < holdMsMax) {",
      instead: "&& holdMs < holdMsFirst) {",
      scenario: "a snapshot on starved bricks takes longer, and succeeds",
    },
  ]),
  ...inFile("iscsi/login/login-reports.test.ts", [
    {
      name: "status: a portal that is behind refuses for good",
      file: "iscsi/connection.ts",
      text: "connection.login!.mayBeBehind = !isCurrent;",
      instead: "",
      scenario: "a portal that may be behind refuses nobody for good, and all alike",
    },
  ]),
];
