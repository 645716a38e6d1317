import {
  type BrickRecord,
  type ClusterState,
  isReachable,
} from "../../../brick/cluster/cluster-state.ts";
import { isGone } from "../../../brick/cluster/losses.ts";
import {
  type DomainOf,
  domainsOf,
  isLasting,
} from "../../../brick/cluster/placement/failure-domain.ts";
import { machineName } from "../../../brick/cluster/placement/machines.ts";
import { freeBytesOf, mayTake } from "../../../brick/cluster/space/brick-space.ts";
import { isLoopback, parseAddress } from "../../../brick/rpc/address.ts";
import { voteSpread } from "../../planning/voters.ts";
import { counted, listText } from "../../state/counted-text.ts";
import { ofAllVolumes, ofBricks } from "../concerns.ts";
import { causesOf, type Finding, type HealthInput } from "../health-input.ts";

/** Failure domains whose loss would stop the cluster, or lose data. */
export function domainProblems(facts: HealthInput): Finding[] {
  const bricks = Object.values(facts.state.bricks).filter(
    ({ number, status }) => status !== "joining" && !isGone(facts.state, number),
  );
  return [
    ...racksDiffer(facts.state, bricks),
    ...oneMachine(facts.state, bricks),
    ...votesTogether(facts.state, bricks),
    ...copiesTogether(facts, bricks),
  ];
}

function racksDiffer(state: ClusterState, bricks: readonly BrickRecord[]): Finding[] {
  const [rackOf, machineOf] = domainsOf(state).levels;
  const named = bricks.filter(({ domain }) => domain !== "");
  return groupsOf(named, machineOf)
    .filter((some) => some.some(({ domain }) => domain !== some[0]!.domain))
    .map((some) => {
      const list = listText(some.map(({ number, domain }) => `${domain} for brick ${number}`));
      return {
        code: "domains_differ",
        concerns: ofBricks(some),
        subject: "cluster",
        what: `the bricks of ${nameOf(state, some, machineOf)} name different failure domains: ${list}`,
        sinceMs: 0,
        doing: `a machine is in one rack, so all of them count as in ${nameOf(state, some, rackOf)}`,
        advice:
          "stop those that are wrong, and give them the right --domain with `endisk setup` or `endisk brick`",
      };
    });
}

/** Reports that all data is on one machine, unless it is a test cluster on loopback addresses. */
function oneMachine(state: ClusterState, bricks: readonly BrickRecord[]): Finding[] {
  const [, machineOf] = domainsOf(state).levels;
  const holders = bricks.filter(({ spare }) => !spare);
  if (holders.length < 2 || groupsOf(holders, machineOf).length > 1) return [];
  const hostOf = ({ peerAddress }: BrickRecord) => parseAddress(peerAddress).host;
  if (holders.every((brick) => isLoopback(hostOf(brick)))) return [];
  return [
    {
      code: "one_machine",
      concerns: ofBricks(holders),
      subject: "cluster",
      what: `${nameOf(state, holders, machineOf)} has all data: without it nothing is served, and with it all would be lost`,
      sinceMs: 0,
      doing: "copies are kept on different bricks, and will be spread when another machine joins",
      advice: "add bricks on two more machines",
    },
  ];
}

function votesTogether(state: ClusterState, bricks: readonly BrickRecord[]): Finding[] {
  const voters = bricks.filter(({ voter }) => voter);
  // A cluster with a single Raft voter is reported by voter-problems.ts instead.
  if (voters.length < 2) return [];
  const [rackOf, machineOf] = domainsOf(state).levels;
  const numbers = bricks.map(({ number }) => number);
  const spread = voteSpread(state, numbers).domainOf;
  const told = new Set<string>();
  return [rackOf, machineOf].flatMap((domainOf) => {
    if (groupsOf(bricks, domainOf).length < 2) return [];
    return groupsOf(voters, domainOf).flatMap((some): Finding[] => {
      const name = nameOf(state, some, domainOf);
      if (some.length < 2 || 2 * some.length < voters.length || told.has(name)) return [];
      told.add(name);
      const what = `${name} has ${some.length} of ${counted(voters.length, "voter")}: without it the cluster stops`;
      const common = { concerns: ofBricks(some), subject: "cluster", what, sinceMs: 0 };
      if (spread !== rackOf && spread !== domainOf) {
        const doing = "votes are divided as soon as there are three failure domains";
        const advice =
          "add a brick in a third one; a witness is enough, if each of the two has space for one copy of all data";
        return [{ ...common, code: "domain_decides", doing, advice }];
      }
      const doing = "votes move to other failure domains, once their bricks and all voters are up";
      const advice = "wait, and start the bricks that are down";
      return [{ ...common, code: "votes_together", doing, advice, because: awayCauses(bricks) }];
    });
  });
}

function copiesTogether({ state, stats }: HealthInput, bricks: readonly BrickRecord[]): Finding[] {
  const { of: domainOf, isShared } = domainsOf(state);
  if (!isShared) return [];
  const sets = [
    ...[...stats.values()].flatMap(({ thinHolders }) => thinHolders),
    ...state.shards.map(({ members }) => members),
  ];
  const alone = new Set(
    sets
      .filter((set) => set.length > 1 && new Set(set.map(domainOf)).size === 1)
      .map(([first]) => domainOf(first!)),
  );
  return groupsOf(bricks.filter(isLasting), domainOf)
    .filter((some) => alone.has(domainOf(some[0]!.number)))
    .map((some) => {
      const others = bricks.filter((brick) => isLasting(brick) && !some.includes(brick));
      const open = others.filter((brick) => isReachable(brick));
      let advice = "wait";
      if (open.length === 0) advice = "start the bricks that are down";
      else if (open.every((it) => it.full || !mayTake(it, "repair")))
        advice = "add space in another failure domain";
      return {
        code: "copies_together",
        concerns: { ...ofBricks(some), ...ofAllVolumes(state) },
        subject: "cluster",
        what: `${nameOf(state, some, domainOf)} has all copies of some data: with it they would be lost`,
        sinceMs: 0,
        doing: "copies move to other failure domains, as far as those are up and have space",
        advice,
        isCause: ["copies together"],
        because: open.length === 0 ? awayCauses(others) : [],
      };
    });
}

/** The name of a failure domain with over twice the free space of all others, or null. */
export function domainWithSurplus(state: ClusterState): string | null {
  const { strictOf, levels } = domainsOf(state);
  const lasting = Object.values(state.bricks).filter(isLasting);
  // Domains of one brick each become strict with the next brick, so the advice holds for them too.
  const [rackOf] = levels;
  const areNamed = lasting.every(({ machine }) => machine !== undefined);
  const of = strictOf ?? (areNamed && groupsOf(lasting, rackOf).length > 2 ? rackOf : null);
  if (of === null) return null;
  const freeOn = (bricks: readonly BrickRecord[]) =>
    bricks.reduce((sum, brick) => sum + freeBytesOf(brick), 0);
  const freeBytes = freeOn(lasting);
  const domain = groupsOf(lasting, of).find((some) => 3 * freeOn(some) > 2 * freeBytes);
  return domain === undefined ? null : nameOf(state, domain, of);
}

function awayCauses(bricks: readonly BrickRecord[]): string[] {
  return causesOf(bricks.filter((brick) => !isReachable(brick)).map(({ number }) => number));
}

function groupsOf(bricks: readonly BrickRecord[], domainOf: DomainOf): BrickRecord[][] {
  return [...Map.groupBy(bricks, ({ number }) => domainOf(number)).values()];
}

/** The display name of the bricks' failure domain, such as "domain rack1" or "machine node-a". */
export function nameOf(
  state: ClusterState,
  [first]: readonly BrickRecord[],
  domainOf: DomainOf,
): string {
  const text = domainOf(first!.number);
  return text.startsWith("machine ") ? `machine ${machineName(state, first!)}` : text;
}
