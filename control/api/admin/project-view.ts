import { keptVolumes } from "../../../brick/cluster/cluster-state.ts";
import { meaningOf } from "../../health/problem-codes.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { type EventLog, severities } from "../../state/events.ts";
import { seenBy } from "../../state/projects/project-scope.ts";
import { withoutRepositories } from "../../state/volumes/safeguards.ts";
import type { Job, Problem, Volume } from "../resources/cluster-resources.ts";
import type { ResourceProblem } from "../resources/fields.ts";

/**
 * `seenBy` filters the cluster state for a project. This filters what is told in sentences, which
 * may name anything: events, problems and jobs. Without a project, each function returns all.
 */

/** A brick, and the project for which it answers. */
export interface Viewpoint {
  readonly node: BrickNode;
  readonly project?: string | undefined;
}

export function stateAt({ node, project }: Viewpoint) {
  return seenBy(node.control.state(), project);
}

/** The project's events since it was created. Only its own users and tokens are named in them. */
export function eventsAt(viewpoint: Viewpoint): EventLog {
  const { node, project } = viewpoint;
  const log = node.control.events();
  if (project === undefined) return log;
  const { users, tokens } = stateAt(viewpoint).accounts;
  const names = [
    ...Object.keys(users),
    ...Object.values(tokens).map(({ name }) => `API token ${name}`),
  ];
  const records = log.records
    .filter((record) => record.project === project)
    .map((record) => ({ ...record, text: withoutRepositories(record.text) }))
    .map(({ by = "", ...record }) => {
      return names.some((name) => by.startsWith(`${name} from `)) ? { ...record, by } : record;
    });
  const first = records.findLastIndex(({ kind }) => kind === "project_created");
  return { ...log, records: records.slice(Math.max(0, first)) };
}

/** The problems of a volume whose texts name nothing but that volume, its snapshots and bricks. */
const plainCodes: ReadonlySet<string> = new Set([
  "data_lost",
  "data_incomplete",
  "volume_nearly_full",
  "snapshot_late",
  "group_split",
  "limit_near",
]);

const referral = { doing: "the admins see more", advice: "ask an admin" };

/** A project's own problems, and in general terms those of the cluster that all projects share. */
export function problemsAt(viewpoint: Viewpoint, problems: Problem[]): Problem[] {
  const { node, project } = viewpoint;
  if (project === undefined) return problems;
  const general = ({ code }: { code: string }) => ({ code, what: meaningOf(code) });
  const shown = problems.flatMap((problem): Problem[] => {
    const [kind, name] = problem.subject.split(" ");
    const effects = problem.effects.map(general);
    const told = { ...problem, ...general(problem), effects, ...referral };
    if (kind === "project") return name === project ? [{ ...problem, effects }] : [];
    if (["repository", "mirror", "site", "receiver"].includes(kind!)) return [];
    if (kind !== "volume")
      return problem.severity === "info" ? [] : [{ ...told, subject: "cluster" }];
    // A deleted volume of another project may have had the same name.
    const called = keptVolumes(node.control.state()).filter((volume) => volume.name === name);
    const ownCount = called.filter((volume) => volume.project === project).length;
    if (ownCount === 0) return [];
    return [
      ownCount === called.length && plainCodes.has(problem.code) ? { ...problem, effects } : told,
    ];
  });
  return [
    ...new Map(shown.map((problem) => [`${problem.subject} ${problem.what}`, problem])).values(),
  ];
}

/** The problems of a project's resource. Their own texts may name what belongs to others. */
export function inGeneralTerms(problems: readonly ResourceProblem[]): ResourceProblem[] {
  const byCode = new Map(problems.map((problem) => [problem.code, problem]));
  return [...byCode.values()].map((problem) => ({ ...problem, what: meaningOf(problem.code) }));
}

/** Adds what only the project's volumes show so far, such as a backup that is stuck. */
export function withProblemsOf(volumes: readonly Volume[], told: readonly Problem[]): Problem[] {
  const codes = new Set(told.flatMap((it) => [it, ...it.effects]).map(({ code }) => code));
  const more = volumes.flatMap(({ name, problems = [] }) =>
    problems.flatMap((problem) => {
      if (problem.severity === "info" || codes.has(problem.code)) return [];
      codes.add(problem.code);
      return { ...problem, subject: `volume ${name}`, ...referral, effects: [] };
    }),
  );
  const rankOf = ({ severity }: Problem) => severities.indexOf(severity);
  return [...told, ...more].sort((a, b) => rankOf(b) - rankOf(a));
}

/** The jobs of the project's volumes. Why one is stalled may name a repository. */
export function jobsAt(viewpoint: Viewpoint, jobs: Job[]): Job[] {
  if (viewpoint.project === undefined) return jobs;
  const { volumes } = stateAt(viewpoint);
  return jobs
    .filter(
      ({ kind, volume = "" }) =>
        ["erase", "restore", "code", "flatten", "rebalance"].includes(kind) &&
        Object.hasOwn(volumes, volume),
    )
    .map((job) => ({ ...job, waitsFor: job.waitsFor && "an admin can see why" }));
}
