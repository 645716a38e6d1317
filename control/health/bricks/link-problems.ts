import { brokenLinks } from "../../../brick/cluster/broken-links.ts";
import { brickOf } from "../../../brick/cluster/cluster-state.ts";
import { counted } from "../../state/counted-text.ts";
import { type Finding, type HealthInput, linkOf, notedAt } from "../health-input.ts";

const linksNamedMax = 4;

/** Reports all broken links between running bricks as one problem: one switch may break many. */
export function linkProblems(facts: HealthInput): Finding[] {
  const { state } = facts;
  const links = brokenLinks(state);
  const [first] = links;
  if (first === undefined) return [];
  const others = links.slice(1, linksNamedMax).map(([a, b]) => `, nor can bricks ${a} and ${b}`);
  const unnamed = links.length - linksNamedMax;
  const more = unnamed > 0 ? `, nor can ${counted(unnamed, "more pair")}` : "";
  const ends = first.map((number) => brickOf(state, number)!.peerAddress);
  return [
    {
      code: "link_broken",
      subject: "network",
      what: `bricks ${first[0]} and ${first[1]} cannot reach each other${others.join("")}${more}`,
      sinceMs: notedAt(facts, "link_broken", "network"),
      doing: "their messages go through a brick that reaches both, which is slower",
      advice: `check cables, switches, routes and firewalls between ${ends.join(" and ")}, in both directions`,
      isCause: links.flat().map(linkOf),
    },
  ];
}
