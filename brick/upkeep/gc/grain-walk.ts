import { liveGeneration } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { Host } from "../../host/host.ts";
import { pauseFor } from "../../host/pause.ts";
import { leads } from "../../map/replica/replica.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import type { GrainKey } from "../../map/table/map-table-keys.ts";
import { restMs } from "./pace.ts";

const pageRecords = 256;
const pauseMs = 2;
/** The largest fraction of a brick's time that space accounting may use. */
const timeShare = 0.02;
/** The highest possible map key of a branch (one line of a volume's history). */
const lastOf = (branch: number) => ({ branch, grain: 2 ** 48 - 1, generation: liveGeneration });

/** What the space-accounting walks need from the brick. */
export interface CountDeps {
  readonly host: Host;
  replicas(): Iterable<Replica>;
  state(): ClusterState;
  isClosed(): boolean;
}

export function isLed(deps: Pick<CountDeps, "isClosed">, replica: Replica): boolean {
  return leads(replica) && !deps.isClosed();
}

/** Calls `take` with each grain's records in a branch. Stops if this brick ceases to lead. */
export async function eachGrain(
  deps: Pick<CountDeps, "host" | "isClosed">,
  replica: Replica,
  branch: number,
  take: (records: readonly TableEntry[]) => void,
): Promise<void> {
  const { clock } = deps.host;
  const { table, shard, facts } = replica;
  let after: GrainKey | null = lastOf(branch - 1);
  const records: TableEntry[] = [];
  while (after !== null && isLed(deps, replica)) {
    const begunMs = clock.nowMs();
    const { incarnation } = facts;
    const page = table.scan("base", shard, incarnation, after, pageRecords, lastOf(branch));
    for (const entry of page.entries) {
      if (records.length > 0 && records[0]!.grain !== entry.grain) take(records.splice(0));
      records.push(entry);
    }
    after = page.next;
    if (after === null) break;
    await pauseFor(clock, restMs(clock.nowMs() - begunMs, timeShare, pauseMs));
  }
  if (records.length > 0) take(records);
}
