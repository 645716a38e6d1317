import { isPastBranch } from "../../cluster/branch-numbers.ts";
import { Branches, type Reader } from "../../cluster/branches.ts";
import {
  type ClusterState,
  grainsPerShardRun,
  isReturnAwaited,
} from "../../cluster/cluster-state.ts";
import { type Redundancy, redundancyOf } from "../../cluster/placement/redundancy.ts";
import type { DroppedKey } from "../../map/messages/entry-tail.ts";
import { mayBeReadAgain, reaches, readersOfRecord } from "../../map/replica/needed-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { proposeDrop, proposeUnmap } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import type { Clock } from "../../platform/platform.ts";
import { ShortTurns } from "../../platform/short-turns.ts";

/**
 * Finds the map records that no volume or snapshot reads any more, and removes them from the map.
 * Their chunks are not marked, so the sweep drops those that have no other reference.
 */
export class UnreadRecords {
  readonly #branches = new Branches();
  readonly #turns: ShortTurns;
  readonly #state: () => ClusterState;

  constructor(clock: Clock, state: () => ClusterState) {
    this.#turns = new ShortTurns(clock);
    this.#state = state;
  }

  /** The most copies that any volume or snapshot using the branch needs. Null if none uses it. */
  copiesOf(branch: number): number | null {
    return this.#branches.copiesOf(this.#state(), branch);
  }

  redundancyOf(entry: TableEntry): Redundancy | null {
    return redundancyOf(this.#branches, this.#state(), entry);
  }

  /** Whether all that was deleted before the present epoch began can be dropped. */
  isSettled({ effects }: Replica): boolean {
    return (effects.olderReaders()?.state ?? this.#state()).gcEpoch === this.#state().gcEpoch;
  }

  /** Whether a volume or snapshot still reads the record. Asynchronous only if it checks clones. */
  isRead(replica: Replica, entry: TableEntry): boolean | Promise<boolean> {
    const state = this.#state();
    const readers = readersOfRecord(this.#branches, state, entry);
    if (typeof readers === "boolean") return readers;
    return readers.length > 0 && this.#isReadByClones(replica, state, entry, readers);
  }

  /** `clones` must come from `state`: a newer state may have snapshots that the list lacks. */
  async #isReadByClones(
    replica: Replica,
    state: ClusterState,
    entry: TableEntry,
    clones: readonly Reader[],
  ): Promise<boolean> {
    for (const clone of clones) {
      if (reaches(replica, this.#branches, state, clone, entry)) return true;
      if (this.#turns.spend(0)) await this.#turns.next();
    }
    // A record that has changed since the walk read it may have more sectors, which clones read.
    const { table, shard, metadata } = replica;
    return table.get("base", shard, metadata.incarnation, entry)?.op !== entry.value.op;
  }

  /**
   * Proposes map entries that remove the unreferenced records, and returns how many. If no volume
   * or snapshot uses a branch at all, it is unmapped in large ranges, since all of it is garbage.
   */
  drop(replica: Replica, unread: readonly TableEntry[]): { runs: number; records: number } {
    const runs = new Map<string, { branch: number; grain: number; grainCount: number }>();
    const keys = new Map<number, DroppedKey[]>();
    const older = replica.effects.olderReaders();
    for (const entry of unread) {
      const { branch, grain, generation, value } = entry;
      if (mayBeReadAgain(replica, entry, null)) continue;
      // Keep the tombstone while a brick of the shard is down and expected back.
      if (value.extents.length === 0 && isReturnAwaited(replica.view!)) continue;
      const wasUsed = older !== null && older.branches.copiesOf(older.state, branch) !== null;
      if (isPastBranch(branch) || this.copiesOf(branch) !== null || wasUsed) {
        const dropped = keys.get(branch);
        if (dropped === undefined) keys.set(branch, [{ grain, generation }]);
        else dropped.push({ grain, generation });
        continue;
      }
      const first = grain - (grain % grainsPerShardRun);
      const run = { branch, grain: first, grainCount: grainsPerShardRun };
      runs.set(`${branch}/${first}`, run);
    }
    const counts = { runs: 0, records: 0 };
    for (const run of runs.values()) if (proposeUnmap(replica, run)) counts.runs += 1;
    for (const [branch, dropped] of keys) {
      if (proposeDrop(replica, branch, dropped)) counts.records += dropped.length;
    }
    return counts;
  }
}
