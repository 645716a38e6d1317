import { type ClusterState, volumeNamed } from "../../brick/cluster/cluster-state.ts";
import { type Limit, limits, limitsOfEach } from "../state/limits/limits.ts";
import { fillsOf, fillTexts } from "../state/limits/shares.ts";
import type { Concerns } from "./concerns.ts";
import type { Finding, HealthInput } from "./health-input.ts";

const isNear = (used: number, allowed: number) => used > 0 && 100 * used >= 80 * allowed;

/** Reports each limit and each share of which 80 % are used, in one problem for each subject. */
export function limitProblems({ state, stats }: HealthInput): Finding[] {
  const ofCluster = Object.values<Limit>(limits).flatMap((limit) =>
    fillsOf(state, limit)
      .filter(({ used, allowed }) => isNear(used, allowed))
      .map((fill) => fillTexts(state, limit, fill)),
  );
  const ofEach = Object.values<Limit>(limitsOfEach).flatMap((limit) =>
    [...limit.usage(state)]
      .filter(([, used]) => isNear(used, limit.max))
      .map(([subject, used]) => {
        const texts = fillTexts(state, limit, { tenant: "", used, allowed: limit.max });
        return { ...texts, subject, figures: `${subject} has ${texts.figures}` };
      }),
  );
  const ofPortals = [...stats].flatMap(([brick, { sessions }]) => {
    if (sessions === undefined || !isNear(sessions.count, sessions.max)) return [];
    return {
      subject: `brick ${brick}`,
      bound: "the limit on iSCSI sessions",
      figures: `brick ${brick} has ${sessions.count} of ${sessions.max}`,
      advice: "raise its --memory or its limit of open files, or let hosts use other portals",
    };
  });
  const bySubject = Map.groupBy([...ofCluster, ...ofEach, ...ofPortals], ({ subject }) => subject);
  return [...bySubject].map(([subject, all]) => ({
    code: "limit_near",
    concerns: holderOf(state, subject),
    subject,
    what: all.map(({ bound, figures }) => `${bound} is near or reached: ${figures}`).join("; "),
    sinceMs: 0,
    doing: "what would exceed a limit is refused, also the work of schedules and journals",
    advice: all.map(({ advice }) => advice).join("; "),
  }));
}

/** Usage is counted by subject, such as "volume db". */
function holderOf(state: ClusterState, subject: string): Concerns {
  const [kind, name = ""] = subject.split(" ");
  if (kind === "volume") return { volumes: [volumeNamed(state, name)?.uuid ?? ""] };
  if (kind === "brick") return { bricks: [Number(name)] };
  if (kind === "project") return { projects: [name] };
  return kind === "site" ? { sites: [name] } : {};
}
