import { printable } from "../../../brick/printable.ts";
import type { ResourceProblem } from "../../../control/api/resources/fields.ts";
import { listText } from "../../../control/state/counted-text.ts";
import { table } from "./table.ts";

/** Lists of resources show the problems that need action. Notes are left to `endisk status`. */

export interface Resource {
  readonly problems?: readonly ResourceProblem[] | undefined;
}

type Rows = readonly (string | number)[][];

/** The most problems that are spelled out below a table. */
const linesMax = 10;

function seriousOf({ problems = [] }: Resource): ResourceProblem[] {
  return problems.filter(({ severity }) => severity !== "info");
}

/** A table with a row for each resource. It gets the column "health" if any has a problem. */
export function markedTable(heads: readonly string[], rows: Rows, resources: readonly Resource[]) {
  const worst = resources.map((resource) => seriousOf(resource)[0]);
  if (worst.every((problem) => problem === undefined)) return table(heads, rows);
  const marked = rows.map((row, at) => [...row, worst[at]?.severity.toUpperCase() ?? "ok"]);
  return table([...heads, "health"], marked);
}

/** A `markedTable`, and below it each problem once, with the first cells of its rows. */
export function resourceTable(
  heads: readonly string[],
  rows: Rows,
  resources: readonly Resource[],
) {
  const found = resources.flatMap((resource, at) =>
    seriousOf(resource).map((problem) => ({ problem, name: String(rows[at]![0]) })),
  );
  const lines = [...Map.groupBy(found, ({ problem }) => lineOf(problem))]
    .map(([line, all]) =>
      rows.length === 1 ? line : `${line} (${heads[0]}: ${listText(all.map(({ name }) => name))})`,
    )
    .sort();
  const more = lines.length > linesMax ? [`and ${lines.length - linesMax} more`] : [];
  return withLines(markedTable(heads, rows, resources), [...lines.slice(0, linesMax), ...more]);
}

/** The text of one resource that is no table, with its problems below. */
export function resourceText(text: string, resource: Resource): string {
  return withLines(text, seriousOf(resource).map(lineOf));
}

/** "critical" sorts before "warning". */
function lineOf({ severity, what }: ResourceProblem): string {
  return `${severity}: ${printable(what)}`;
}

function withLines(text: string, lines: readonly string[]): string {
  if (lines.length === 0) return text;
  return [text, "", ...lines, "`endisk status` says what to do"].join("\n");
}
