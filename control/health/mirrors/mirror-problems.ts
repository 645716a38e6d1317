import { mirrorModes } from "../../../brick/cluster/records/mirrors.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { lossShareMax } from "../../../brick/mirror/link/stream-sender.ts";
import { siteBufferBytesWanted } from "../../../brick/platform/site-network.ts";
import type { Mirror } from "../../api/resources/mirror-resources.ts";
import { bricksText, listText } from "../../state/counted-text.ts";
import type { Finding, HealthInput } from "../health-input.ts";
import type { ProblemCode } from "../problem-codes.ts";
import { isBehind, isInFirstCopy, mirrorViews } from "./mirror-status.ts";

interface Rule {
  applies(mirror: Mirror): boolean;
  words(mirror: Mirror): Pick<Finding, "what" | "doing" | "advice">;
}

/** In the order of cause and effect: the first rule that applies to a mirror explains the rest. */
export const mirrorRules = {
  mirror_split_brain: {
    applies: ({ state }) => state === "split brain",
    words: ({ name, site, role }) => ({
      what: `mirror ${name} has a split brain: this site and ${site} have both been its primary`,
      doing: `nothing is mirrored or overwritten; ${role === "fenced" ? "this site has stopped serving" : "this site still serves"} its hosts`,
      advice: `run \`endisk mirror demote ${name}\` at the site whose writes you give up, usually the fenced one; a snapshot keeps them`,
    }),
  },
  mirror_pending: {
    applies: ({ pending }) => pending,
    words: (mirror) => ({
      what: `mirror ${mirror.name} is ${mirror.state}`,
      doing: "it is retried automatically, also after a restart",
      advice: pendingAdvice(mirror),
    }),
  },
  mirror_stopped: {
    applies: ({ state }) => state === "fenced" || state === "no primary",
    words: ({ name, site, state }) => ({
      what: `mirror ${name} ${state === "fenced" ? "is fenced" : "has no primary"}: this site serves no hosts, and knows of no failover at ${site}`,
      doing: "the volumes keep their data",
      advice: `run \`endisk mirror failover ${name}\` at the site that should serve the hosts`,
    }),
  },
  mirror_failing: {
    applies: ({ fault }) => fault !== undefined,
    words: (mirror) => ({
      what: `mirror ${mirror.name} cannot work with site ${mirror.site}: ${mirror.fault}`,
      doing: "the primary retries, and then sends only what differs",
      advice: linkAdvice(mirror),
    }),
  },
  mirror_packet_loss: {
    applies: ({ connected, link }) => connected && (link?.lossShare ?? 0) > lossShareMax,
    words: ({ name, site, link }) => ({
      what: `mirror ${name} loses ${Math.round(link!.lossShare * 100)} % of its UDP packets between here and site ${site}`,
      doing: "the sender slows down, and sends what is missing by TCP",
      advice: `check that firewalls pass UDP to the site port, that the path's MTU is 1500, and that --rate is not above the line's; or use a mode without FEC`,
    }),
  },
  mirror_unprotected: {
    applies: (mirror) => mirror.protected === false,
    words: ({ name, site, atRisk, settings }) => ({
      what: `mirror ${name} is unprotected${settings.strict ? ", although it is strict" : ""}: a failover to ${site} would lose ${atRisk}`,
      doing: "hosts are answered without the secondary, until a resync has completed",
      advice: `\`endisk mirror status ${name}\` shows how far the resync is; if it does not end, check site ${site}`,
    }),
  },
  mirror_behind: {
    applies: isBehind,
    words: (mirror) => ({
      what: `mirror ${mirror.name} lags by ${durationText(1000 * mirror.lagSeconds!)}, more than its RPO of ${durationText(1000 * mirror.settings.rpoSeconds!)}`,
      doing: "the next resync sends everything that was written meanwhile",
      advice: `${linkAdvice(mirror)}; if hosts outrun the link, raise --rate or --rpo`,
    }),
  },
  mirror_names_differ: {
    applies: ({ volumes }) => volumes.some(({ nameThere }) => nameThere),
    words: ({ name, site, volumes }) => ({
      what: `mirror ${name} has other names at site ${site}: ${listText(volumes.flatMap((it) => (it.nameThere ? `${it.name} is ${it.nameThere} there` : [])))}`,
      doing:
        "the secondary takes the primary's names as soon as it can; until then, a failover gives hosts the wrong disk, or none",
      advice:
        "at the secondary, free the name, log out the volume's hosts, and open its project with `endisk site set --project`",
    }),
  },
  mirror_first_copy: {
    applies: isInFirstCopy,
    words: ({ name }) => ({
      what: `the first copy of mirror ${name} is not complete, so a failover cannot give all its volumes`,
      doing: "the primary copies them, and resumes after an interruption",
      advice: `\`endisk mirror status ${name}\` at the primary shows how far it is`,
    }),
  },
  mirror_projects_differ: {
    applies: ({ volumes }) => volumes.some(({ projectThere }) => projectThere !== undefined),
    words: ({ name, site, volumes }) => ({
      what: `mirror ${name} has other projects at site ${site}: ${listText(volumes.flatMap((it) => (it.projectThere === undefined ? [] : `${it.name} is in ${it.projectThere || "none"} there`)))}`,
      doing: "a volume joins its project here only if that is open to the site, and has the quota",
      advice: `create the project, and run \`endisk site set ${site} --project PROJECT\`; or use \`endisk volume move\``,
    }),
  },
} satisfies Partial<Record<ProblemCode, Rule>>;

/** A lost link affects all mirrors of a site alike, so each problem is reported once per site. */
export function mirrorProblems(facts: HealthInput): Finding[] {
  const bySite = Map.groupBy(mirrorViews(facts), ({ site }) => site);
  const findings = Object.entries<Rule>(mirrorRules).flatMap(([code, rule]) =>
    [...bySite.values()].flatMap((all): Finding | [] => {
      const found = all.filter(rule.applies);
      const [first, ...others] = found;
      if (first === undefined) return [];
      const { what, ...words } = rule.words(first);
      const likewise = `; likewise ${listText(others.map(({ name }) => name))}`;
      const subject = `mirror ${first.name}`;
      return {
        ...{ code: code as ProblemCode, subject, sinceMs: 0, ...words },
        what: others.length === 0 ? what : `${what}${likewise}`,
        concerns: {
          mirrors: found.map(({ name }) => name),
          volumes: found.flatMap(({ id }) =>
            facts.state.mirrors[id]!.members.map(({ uuid }) => uuid),
          ),
          sites: [first.site],
        },
        isCause: [subject],
        because: [subject],
      };
    }),
  );
  return [...findings, ...smallBuffers(facts)];
}

function linkAdvice({ name, site, role }: Mirror): string {
  const lost = `; if that site is lost, \`endisk mirror failover ${name} --force\``;
  return `check the link, and \`endisk status\` at ${site}${role === "secondary" ? lost : ""}`;
}

/** What to do if a failover, demotion or deletion does not end. */
export function pendingAdvice({ name, site, state }: Mirror): string {
  const ways: Partial<Record<Mirror["state"], string>> = {
    "failing over": `\`endisk mirror failover ${name} --force\` goes on without it, and \`endisk mirror demote ${name}\` cancels a planned failover`,
    deleting: `\`endisk mirror delete ${name} --force\` goes on without it`,
  };
  const way =
    ways[state] ?? `\`endisk mirror failover ${name} --force\` makes this site serve again`;
  return `check \`endisk status\` at both sites; if ${site} cannot be reached, ${way}`;
}

function smallBuffers({ state, stats }: HealthInput): Finding[] {
  const modes = Object.values(state.mirrors).map(({ settings }) => mirrorModes[settings.mode]);
  const isSmall = (bytes: number) => bytes > 0 && bytes < siteBufferBytesWanted;
  const small = [...stats.keys()].filter((brick) => isSmall(stats.get(brick)!.siteBufferBytes));
  if (small.length === 0 || !modes.some(({ hasFec }) => hasFec)) return [];
  const what = `the UDP receive buffer for mirrors is below ${sizeText(siteBufferBytesWanted)} on ${bricksText(small)}`;
  const doing = "packets that overflow it are repaired or sent again, which slows mirrors with FEC";
  const advice = `run \`sysctl -w net.core.rmem_max=${siteBufferBytesWanted}\` there, and restart the bricks`;
  const concerns = { bricks: small };
  return [
    { code: "mirror_buffer_small", concerns, subject: "cluster", sinceMs: 0, what, doing, advice },
  ];
}
