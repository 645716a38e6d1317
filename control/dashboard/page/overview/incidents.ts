import type { Event, Overview, Problem, Task } from "../../../api/resources/cluster-resources.ts";

/** Something that needs the operator: what is wrong, how far its repair is, and how it came. */
export interface Incident {
  readonly problem: Problem;
  readonly task: Task | null;
  /** Oldest first. */
  readonly events: readonly Event[];
}

const eventsMax = 5;

export function incidentsOf({ health, tasks, events }: Overview): Incident[] {
  const serious = health.problems.filter(({ severity }) => severity !== "info");
  // Copies that no brick's loss explains are told with the worst problem.
  const other = tasks.find(({ kind, brick }) => kind === "repair" && brick === undefined);
  return serious.map((problem, at) => {
    const concerned = events.filter(
      ({ subject, at: when = "" }) => subject === problem.subject && when >= (problem.since ?? ""),
    );
    const own = tasks.find(({ brick }) => problem.subject === `brick ${brick}`);
    return {
      problem,
      task: own ?? (at === 0 ? other : undefined) ?? null,
      events: concerned.slice(0, eventsMax).reverse(),
    };
  });
}
