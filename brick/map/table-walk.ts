import type { Replica } from "./replica/replica-state.ts";
import type { TableEntry } from "./table/cached-records.ts";
import type { GrainKey } from "./table/map-table-keys.ts";

/** How many map records are read in one step of a table scan. */
const pageRecords = 128;

/** Callbacks that turn a page of scanned map records into tasks, and run them. */
interface PageWork<T> {
  plan(entries: readonly TableEntry[]): T[] | Promise<T[]>;
  carryOut(task: T): Promise<void>;
  /** Checked before each task. Returning false ends the page early. */
  mayGoOn(): boolean;
  readonly inFlightMax: number;
}

/**
 * One step of a walk through a shard's base table: plans and runs tasks for the records after
 * `after`. Returns the key to continue from, null at the end of the table, or "cut" if it stopped
 * early and the same page must be walked again.
 */
export async function walkPage<T>(
  { table, shard, facts }: Replica,
  after: GrainKey | null,
  { plan, carryOut, mayGoOn, inFlightMax }: PageWork<T>,
): Promise<GrainKey | null | "cut"> {
  const page = table.scan("base", shard, facts.incarnation, after, pageRecords);
  const tasks = (await plan(page.entries)).reverse();
  let isCut = false;
  const runTasks = async () => {
    for (let task = tasks.pop(); task !== undefined; task = tasks.pop()) {
      isCut ||= !mayGoOn();
      if (isCut) return;
      await carryOut(task);
    }
  };
  await Promise.all(Array.from({ length: inFlightMax }, runTasks));
  return isCut ? "cut" : page.next;
}
