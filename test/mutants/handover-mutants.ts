import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks a rule of docs/internals/handover.md. */
export const handoverMutants: readonly Mutant[] = [
  ...inFile("test/sim/handover/planned-stop.test.ts", [
    {
      name: "stop: the map keeps the lease",
      file: "brick/map/map-service.ts",
      text: "this.#leaseUntilMs = untilMs",
      instead: "this.#leaseUntilMs = Math.max(this.#leaseUntilMs, untilMs)",
      scenario: "a brick that has given its lease back serves nothing, even before it hears so",
    },
    {
      name: "stop: a late keepalive brings the brick up",
      file: "control/state/bricks/brick-commands.ts",
      text: "if (brick.isStopping)",
      instead: "if (false)",
      scenario: "a brick that has given its lease back serves nothing, even before it hears so",
    },
    {
      name: "stop: views shrink while the whole cluster stops",
      file: "control/state/bricks/condition-commands.ts",
      text: "return 2 * staying.length",
      instead: "return true || 2 * staying.length",
      scenario: "a whole cluster stops at once with its views, so any majority can start it",
    },
  ]),
  ...inFile("test/sim/handover/bypass.test.ts", [
    {
      name: "bypass: writes lose a copy",
      file: "brick/cluster/placement/bypass.ts",
      text: "others.length < copies",
      instead: "false",
      scenario: "a slow brick stays if writes need its copy or its machine",
    },
    {
      name: "bypass: writes lose a failure domain",
      file: "brick/cluster/placement/bypass.ts",
      text: "[number]).length > 0",
      instead: "[]).length > 0",
      scenario: "a slow brick stays if writes need its copy or its machine",
    },
  ]),
  ...inFile("test/sim/handover/volume-moves.test.ts", [
    {
      name: "moves: the old gateway's answer is not awaited",
      file: "brick/volume/forward/forward-client.ts",
      text: "!this.#isUp(asking.at)",
      instead: "true",
      scenario: "a write succeeds although the news of a move overtakes the old gateway's answer",
    },
  ]),
];
