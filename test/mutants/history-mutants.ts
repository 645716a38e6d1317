import { inFile, type Mutant } from "./mutant.ts";

const ownTraffic = "a project sees only what its volumes did while they were its own";

/** Bugs in the history of traffic. */
export const historyMutants: readonly Mutant[] = [
  ...inFile("test/sim/api/top.test.ts", [
    {
      name: "a project sees the traffic of all",
      file: "control/api/traffic/traffic-routes.ts",
      text: "{ ...query, project }",
      instead: "query",
      scenario: ownTraffic,
    },
    {
      name: "a project sees the hosts of a volume's earlier owner",
      file: "control/history/brick-history.ts",
      text: "flow.project === project && ",
      instead: "",
      scenario: ownTraffic,
    },
  ]),
];
