import type { Event, Job, Overview, Problem } from "../../../api/resources/cluster-resources.ts";

/** A problem that needs the operator, with the job that repairs it and its events. */
export interface Incident {
  readonly problem: Problem;
  readonly job: Job | null;
  /** The events related to the problem, oldest first. */
  readonly events: readonly Event[];
}

const eventsMax = 5;

export function incidentsOf({ health, jobs, events }: Overview): Incident[] {
  const serious = health.problems.filter(({ severity }) => severity !== "info");
  // A repair job that is not for a specific brick is shown with the most severe problem.
  const generalRepair = jobs.find(({ kind, brick }) => kind === "repair" && brick === undefined);
  return serious.map((problem, at) => {
    const concerned = events.filter((event) => isPartOf(problem, event));
    const own = jobs.find(({ brick }) => problem.subject === `brick ${brick}`);
    return {
      problem,
      job: own ?? (at === 0 ? generalRepair : undefined) ?? null,
      events: concerned.slice(0, eventsMax).reverse(),
    };
  });
}

/**
 * All that has happened to a brick since its problem began belongs to the story. The cluster and a
 * volume have many events of their own, so only those that are named like the problem count there.
 */
function isPartOf({ code, subject, since, effects }: Problem, event: Event): boolean {
  if (since === undefined || event.subject !== subject || (event.at ?? "") < since) return false;
  const codes = [code, ...effects.map((effect) => effect.code)];
  return subject.startsWith("brick ") || codes.includes(event.kind);
}
