import type { ResourceProblem } from "../../../api/resources/fields.ts";
import { capital, sentence } from "../text/words.ts";
import { html } from "./html.ts";
import { icon } from "./icon.ts";
import { notice, withCode } from "./notice.ts";

/** Shows the problems that a resource carries, in its row and on its page. */

interface Resource {
  readonly problems?: readonly ResourceProblem[] | undefined;
}

type Serious = ResourceProblem & { readonly severity: "warning" | "critical" };

/** The problems that need action, the worst first. */
export function seriousProblems({ problems = [] }: Resource): Serious[] {
  return problems.filter((problem): problem is Serious => problem.severity !== "info");
}

export function hasProblem({ problems = [] }: Resource, code: string): boolean {
  return problems.some((problem) => problem.code === code);
}

/** The line of a row. Null if nothing needs action. */
export function problemMark(resource: Resource) {
  const [worst, ...others] = seriousProblems(resource);
  if (worst === undefined) return null;
  const more = others.length > 0 ? ` (and ${others.length} more)` : "";
  const all = [worst, ...others].map(({ what }) => sentence(what)).join("\n");
  return html`<small class=${`problem ${worst.severity}`} title=${all}
    >${icon("warning")}${withCode(capital(worst.what))}${more}</small>`;
}

/** A notice for each problem, also for those that need no action. */
export function problemNotices({ problems = [] }: Resource) {
  const advice = html`<a class="link" href="/">What to do</a>`;
  return problems.map(({ severity, what }) =>
    severity === "info"
      ? notice("plain", withCode(sentence(what)))
      : notice(severity, html`${withCode(sentence(what))} ${advice}`),
  );
}
