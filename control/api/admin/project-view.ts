import { keptVolumes } from "../../../brick/cluster/cluster-state.ts";
import { type ProblemCode, problemTable } from "../../health/problem-codes.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import type { EventLog } from "../../state/events.ts";
import { seenBy } from "../../state/projects/project-scope.ts";
import { withoutRepositories } from "../../state/volumes/safeguards.ts";
import type { Job, Problem } from "../resources/cluster-resources.ts";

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
  "limit_near",
]);

/** A project's own problems, and in general terms those of the cluster that all projects share. */
export function problemsAt(viewpoint: Viewpoint, problems: Problem[]): Problem[] {
  const { node, project } = viewpoint;
  if (project === undefined) return problems;
  const general = ({ code }: { code: string }) => {
    return { code, what: problemTable[code as ProblemCode][1].slice(0, -1) };
  };
  const shown = problems.flatMap((problem): Problem[] => {
    const [kind, name] = problem.subject.split(" ");
    const effects = problem.effects.map(general);
    const told = {
      ...problem,
      ...general(problem),
      effects,
      doing: "the admins see more",
      advice: "ask an admin",
    };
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

/** The jobs of the project's volumes. Why one is stalled may name a repository. */
export function jobsAt(viewpoint: Viewpoint, jobs: Job[]): Job[] {
  if (viewpoint.project === undefined) return jobs;
  const { volumes } = stateAt(viewpoint);
  return jobs
    .filter(
      ({ kind, volume = "" }) =>
        ["erase", "restore", "code", "flatten"].includes(kind) && Object.hasOwn(volumes, volume),
    )
    .map((job) => ({ ...job, waitsFor: job.waitsFor && "an admin can see why" }));
}
