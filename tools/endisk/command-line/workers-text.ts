import { durationText } from "../../../brick/metrics/duration-text.ts";
import { printable } from "../../../brick/printable.ts";
import type { Status } from "../../../control/api/resources/cluster-resources.ts";
import { counted, listText } from "../../../control/state/counted-text.ts";
import { table } from "./table.ts";

type Worker = Status["workers"][number];

const rowsMax = 60;
/** A worker with no pause and no progress for this long is set apart, because it may hang. */
const longSeconds = 10;

/** Formats the workers. Bricks that report the same share a row, and trouble is first. */
export function workersText(workers: readonly Worker[]): string {
  const rank = (worker: Worker) =>
    [worker.state === "failing", isLong(worker), !!worker.lastError, true].indexOf(true);
  const sorted = workers.toSorted(
    (a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name) || a.brick - b.brick,
  );
  const groups = Map.groupBy(sorted, (worker) =>
    [worker.name, worker.state, isLong(worker), worker.lastError?.message].join(),
  );
  const rows = [...groups.values()].slice(0, rowsMax).map(rowOf);
  const shown = table(["worker", "bricks", "state", "last progress", "last error"], rows);
  if (groups.size <= rowsMax) return shown;
  return `${shown}\nand ${counted(groups.size - rowsMax, "more row")}, see \`endisk status --json\``;
}

function isLong({ busySeconds = 0, progressAgeSeconds = busySeconds }: Worker): boolean {
  return Math.min(busySeconds, progressAgeSeconds) >= longSeconds;
}

function rowOf(group: readonly Worker[]): string[] {
  const { name, state, lastError } = group[0]!;
  const span = (secondsOf: (worker: Worker) => number | undefined) => {
    const all = group.flatMap((worker) => secondsOf(worker) ?? []);
    const ends = all.length === 0 ? [] : [Math.min(...all), Math.max(...all)];
    return [...new Set(ends.map((seconds) => durationText(1000 * seconds)))].join(" to ");
  };
  const progress = span((worker) => worker.progressAgeSeconds);
  return [
    name,
    listText(group.map(({ brick }) => String(brick))),
    isLong(group[0]!) ? `${state}, busy for ${span((worker) => worker.busySeconds)}` : state,
    progress === "" ? "-" : `${progress} ago`,
    lastError ? `${span((worker) => worker.lastError?.ageSeconds)} ago: ${lastError.message}` : "-",
  ].map(printable);
}
