import {
  type BrickRecord,
  type ClusterState,
  isReachable,
} from "../../../brick/cluster/cluster-state.ts";
import { bricksText, counted, isAre } from "../../state/counted-text.ts";
import { ofAllVolumes } from "../concerns.ts";
import { causesOf, type Finding, type HealthInput, wallOf } from "../health-input.ts";

/** Problems of the control plane. */
export function voterProblems(facts: HealthInput): Finding[] {
  const { state } = facts;
  const voters = Object.values(state.bricks).filter((brick) => brick.voter);
  const away = voters.filter((brick) => !isReachable(brick));
  const needed = Math.floor(voters.length / 2) + 1;
  const spare = voters.length - away.length - needed;
  if (away.length === 0) return singleVoter(state, voters);
  if (spare > 0) return [];
  const numbers = away.map(({ number }) => number);
  const named = bricksText(numbers);
  const since = Math.min(...away.map((brick) => brick.downSinceMs));
  return [
    {
      code: "quorum_thin",
      concerns: { bricks: numbers, ...ofAllVolumes(state) },
      subject: "cluster",
      what: `${away.length} of ${counted(voters.length, "voter")} ${isAre(away.length)} down (${named}): if another one fails, the cluster stops`,
      sinceMs: since === 0 ? 0 : wallOf(facts, since),
      doing:
        "a voter is replaced only when it is rebuilt, removed or drained, and another brick can vote",
      advice: `start ${named} again`,
      because: causesOf(numbers),
    },
  ];
}

/** Reports a single Raft voter. That is by design with two bricks, but the operator should know. */
function singleVoter({ bricks }: ClusterState, voters: readonly BrickRecord[]): Finding[] {
  const up = Object.values(bricks).filter((brick) => isReachable(brick));
  if (voters.length !== 1 || up.length < 2) return [];
  const { number } = voters[0]!;
  return [
    {
      code: "single_voter",
      concerns: { bricks: [number] },
      subject: "cluster",
      what: `brick ${number} is the only voter of the control plane: without it nothing is served`,
      sinceMs: 0,
      doing: "with three bricks there will be three voters",
      advice: "add a brick, or a witness on a third machine",
    },
  ];
}
