import type { Replica } from "./replica/replica-state.ts";
import type { TableEntry } from "./table/cached-records.ts";
import type { GrainKey } from "./table/map-table-keys.ts";

/** Map records that one step of a walk looks at. */
const pageRecords = 128;

/** What a walk does with the records that it meets. */
interface PageWork<T> {
  plan(entries: readonly TableEntry[]): T[] | Promise<T[]>;
  carryOut(task: T): Promise<void>;
  /** Asked before each task; false ends the page early. */
  mayGoOn(): boolean;
  readonly inFlightMax: number;
}

/**
 * One step of a walk through a shard's base table: plans tasks for the records behind `after` and
 * carries them out. Returns the key to go on from; null: the table has ended. "cut": tasks are
 * left, so the same page is to be walked again.
 */
export async function walkPage<T>(
  { table, shard, facts }: Replica,
  after: GrainKey | null,
  { plan, carryOut, mayGoOn, inFlightMax }: PageWork<T>,
): Promise<GrainKey | null | "cut"> {
  const page = table.scan("base", shard, facts.incarnation, after, pageRecords);
  const tasks = (await plan(page.entries)).reverse();
  let isCut = false;
  const work = async () => {
    for (let task = tasks.pop(); task !== undefined; task = tasks.pop()) {
      isCut ||= !mayGoOn();
      if (isCut) return;
      await carryOut(task);
    }
  };
  await Promise.all(Array.from({ length: inFlightMax }, work));
  return isCut ? "cut" : page.next;
}
