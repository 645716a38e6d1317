import { pastBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { type CountDeps, eachGrain, isLed } from "./grain-walk.ts";
import { SnapshotSpace } from "./snapshot-space.ts";

/** The interval between two counts of snapshot space. */
const everyMs = 60_000;
const pollEveryMs = 2000;

export interface PastCount {
  readonly shards: readonly number[];
  readonly branches: ReadonlyMap<number, SnapshotSpace>;
}

/** Periodically counts the space of snapshots and recovery points in this primary's shards. */
export class SnapshotSpaceWalk {
  readonly #deps: CountDeps;
  readonly #branches = new Branches();
  /** The snapshot space found by each shard's last complete scan, keyed by shard, then branch. */
  readonly #counted = new Map<number, ReadonlyMap<number, SnapshotSpace>>();
  #dueMs = Number.NEGATIVE_INFINITY;

  constructor(deps: CountDeps) {
    this.#deps = deps;
  }

  /** Schedules a recount now: an operator has deleted something and will check the figures soon. */
  noteChange(): void {
    this.#dueMs = Number.NEGATIVE_INFINITY;
  }

  /** The shards that this primary has scanned, and their total snapshot space per branch. */
  counted(): PastCount {
    const branches = new Map<number, SnapshotSpace>();
    const shards: number[] = [];
    for (const { shard, role } of this.#deps.replicas()) {
      const counted = this.#counted.get(shard);
      if (role.is !== "primary" || counted === undefined) continue;
      shards.push(shard);
      for (const [branch, space] of counted) {
        if (!branches.has(branch)) branches.set(branch, new SnapshotSpace());
        branches.get(branch)!.add(space);
      }
    }
    return { shards, branches };
  }

  /** Walks all shards led here if a count is due. Returns the delay until the next call. */
  async step(): Promise<number> {
    const { clock } = this.#deps.host;
    if (clock.nowMs() < this.#dueMs) return pollEveryMs;
    this.#dueMs = Number.POSITIVE_INFINITY;
    const branches = this.#branches.pastRead(this.#deps.state());
    for (const replica of this.#deps.replicas()) {
      const space = new Map<number, SnapshotSpace>();
      for (const branch of branches) {
        const isThere = [branch, pastBranch(branch)].some((own) => replica.mapped.has(own));
        if (isThere) space.set(branch, await this.#count(replica, branch));
      }
      if (isLed(this.#deps, replica)) this.#counted.set(replica.shard, space);
      else this.#counted.delete(replica.shard);
    }
    this.#dueMs = Math.min(this.#dueMs, clock.nowMs() + everyMs);
    return pollEveryMs;
  }

  async #count(replica: Replica, branch: number): Promise<SnapshotSpace> {
    const { table, shard, facts } = replica;
    const space = new SnapshotSpace();
    const add = (records: readonly TableEntry[]) =>
      space.addGrain(this.#branches, this.#deps.state(), branch, records);
    await eachGrain(this.#deps, replica, pastBranch(branch), (past) => {
      const { grain } = past[0]!;
      const present = table.lookup(shard, facts.incarnation, branch, grain, 1);
      add([...past, ...present.map((found) => ({ ...found, branch, generation: 0 }))]);
    });
    // The current records of a live volume do not count as snapshot space.
    if (this.#branches.isWritten(this.#deps.state(), branch)) return space;
    await eachGrain(this.#deps, replica, branch, (present) => {
      const { grain } = present[0]!;
      const past = table.lookupPast(shard, facts.incarnation, pastBranch(branch), grain, 1, 1);
      if (past.length === 0) add(present);
    });
    return space;
  }
}
