import type { Event, Job, Overview, Problem } from "../../../api/resources/cluster-resources.ts";

/** Something that needs the operator: what is wrong, how far its repair is, and how it came. */
export interface Incident {
  readonly problem: Problem;
  readonly job: Job | null;
  /** Oldest first. */
  readonly events: readonly Event[];
}

const eventsMax = 5;

export function incidentsOf({ health, jobs, events }: Overview): Incident[] {
  const serious = health.problems.filter(({ severity }) => severity !== "info");
  // Copies that no brick's loss explains are told with the worst problem.
  const other = jobs.find(({ kind, brick }) => kind === "repair" && brick === undefined);
  return serious.map((problem, at) => {
    const concerned = events.filter(
      ({ subject, at: when = "" }) => subject === problem.subject && when >= (problem.since ?? ""),
    );
    const own = jobs.find(({ brick }) => problem.subject === `brick ${brick}`);
    return {
      problem,
      job: own ?? (at === 0 ? other : undefined) ?? null,
      events: concerned.slice(0, eventsMax).reverse(),
    };
  });
}
