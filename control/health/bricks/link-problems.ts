import { brokenLinks } from "../../../brick/cluster/broken-links.ts";
import { addressOfPort, closedPortsOf } from "../../../brick/cluster/closed-ports.ts";
import { type BrickRecord, brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { badLinksText, linkFaultTexts } from "../../state/bricks/event-rules-bricks.ts";
import { counted } from "../../state/counted-text.ts";
import {
  causesOf,
  type Finding,
  type HealthInput,
  latencyOf,
  linkOf,
  notedAt,
} from "../health-input.ts";
import { brickConditionOf } from "./disk-problems.ts";
import { rebuildOutlook } from "./rebuild-outlook.ts";

const linksNamedMax = 4;
const portNames = { peer: "peer", portal: "portal", api: "API" };
const remedies = {
  mtu: "run `endisk doctor`, and check the MTU of all devices, switch ports and tunnels",
  lossy: "check the error counts of `ip -s link`, cables and switch ports",
};

/** Reports bricks with bad links, addresses that nobody reaches, and broken links. */
export function linkProblems(facts: HealthInput): Finding[] {
  const bricks = Object.values(facts.state.bricks);
  const faulty = bricks.filter((brick) => brickConditionOf(brick) === "network_faulty");
  return [
    ...faulty.map((brick) => faultyNetwork(facts, brick)),
    ...bricks.flatMap((brick) => (faulty.includes(brick) ? [] : closedAddresses(facts, brick))),
    ...brokenLinkProblems(facts),
  ];
}

function faultyNetwork(facts: HealthInput, brick: BrickRecord): Finding {
  const { number, impairment, peerAddress } = brick;
  const subject = `brick ${number}`;
  return {
    code: "network_faulty",
    concerns: { bricks: [number] },
    subject,
    what: badLinksText(brick),
    sinceMs: notedAt(facts, "network_faulty", subject),
    doing: isReachable(brick)
      ? "the brick stays up while the quorum or a map shard needs it, and commands may wait for it"
      : `the brick counts as down until large messages have passed again for a while; ${rebuildOutlook(facts, [brick])}`,
    advice: `${remedies[impairment === "mtu" ? "mtu" : "lossy"]} on the way to ${peerAddress}`,
    isCause: [linkOf(number), latencyOf(number), ...causesOf([number])],
  };
}

function closedAddresses({ state, stats }: HealthInput, brick: BrickRecord): Finding[] {
  const { number } = brick;
  // A firewall may open a portal for hosts alone.
  const hasHosts = (stats.get(number)?.sessions?.count ?? 0) > 0;
  const closed = closedPortsOf(state, number).filter((port) => port !== "portal" || !hasHosts);
  if (closed.length === 0) return [];
  const named = closed.map((port) => `${portNames[port]} address ${addressOfPort(brick, port)}`);
  const numbers = closed.map((port) => parseAddress(addressOfPort(brick, port)).port);
  return [
    {
      code: "address_unreachable",
      concerns: { bricks: [number] },
      subject: `brick ${number}`,
      what: `no other brick can connect to brick ${number} at its ${named.join(", or its ")}`,
      sinceMs: 0,
      doing: "the brick connects to the others itself, and keeps its copies and its vote",
      advice: `open TCP port ${numbers.join(" and ")} in its firewall, and run \`endisk doctor\` on its machine`,
      isCause: closed.includes("peer") ? [linkOf(number)] : [],
    },
  ];
}

/** Reports all broken links between running bricks as one problem: one switch may break many. */
function brokenLinkProblems(facts: HealthInput): Finding[] {
  const { state } = facts;
  const links = brokenLinks(state);
  const [first] = links;
  if (first === undefined) return [];
  const others = links.slice(1, linksNamedMax).map(([a, b]) => `, nor can bricks ${a} and ${b}`);
  const unnamed = links.length - linksNamedMax;
  const more = unnamed > 0 ? `, nor can ${counted(unnamed, "more pair")}` : "";
  const ends = first.map((number) => brickOf(state, number)!.peerAddress);
  const reported = first.flatMap((number) => brickOf(state, number)!.health.badLinks ?? []);
  const fault = reported.find(({ peer }) => first.includes(peer))?.fault;
  const cause = fault ? `: the link between ${first.join(" and ")} ${linkFaultTexts[fault]}` : "";
  return [
    {
      code: "link_broken",
      concerns: { bricks: links.flat() },
      subject: "network",
      what: `bricks ${first[0]} and ${first[1]} cannot reach each other${others.join("")}${more}${cause}`,
      sinceMs: notedAt(facts, "link_broken", "network"),
      doing: "their messages go through a brick that reaches both, which is slower",
      advice: `${fault ? remedies[fault] : "check cables, switches, routes and firewalls"} between ${ends.join(" and ")}, in both directions`,
      isCause: links.flat().map(linkOf),
      because: links.flat().map(linkOf),
    },
  ];
}
