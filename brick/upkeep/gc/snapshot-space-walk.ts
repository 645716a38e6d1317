import { pastBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { type Count, type CountDeps, GrainWalk, Recount } from "./grain-walk.ts";
import { SnapshotSpace } from "./snapshot-space.ts";

export interface PastCount {
  readonly shards: readonly number[];
  readonly branches: ReadonlyMap<number, SnapshotSpace>;
}

interface ShardCount {
  readonly space: ReadonlyMap<number, SnapshotSpace>;
  readonly recount: Recount;
  readonly changeCount: number;
}

/** Periodically counts the space of snapshots and recovery points in this primary's shards. */
export class SnapshotSpaceWalk {
  readonly #deps: CountDeps;
  readonly #branches = new Branches();
  /** The last complete count of each shard, by branch, and when the next one is due. */
  readonly #counted = new WeakMap<Replica, ShardCount>();
  #changeCount = 0;

  constructor(deps: CountDeps) {
    this.#deps = deps;
    deps.walk.add(
      "snapshot space",
      GrainWalk.job((replica) => this.#countShard(replica)),
    );
  }

  /** Schedules a recount now: an operator has deleted something and will check the figures soon. */
  noteChange(): void {
    this.#changeCount += 1;
  }

  /** The shards that this primary has scanned, and their total snapshot space per branch. */
  counted(): PastCount {
    const branches = new Map<number, SnapshotSpace>();
    const shards: number[] = [];
    for (const replica of this.#deps.replicas()) {
      if (replica.role.is !== "primary") this.#counted.delete(replica);
      const counted = this.#counted.get(replica);
      if (counted === undefined) continue;
      shards.push(replica.shard);
      for (const [branch, space] of counted.space) {
        if (!branches.has(branch)) branches.set(branch, new SnapshotSpace());
        branches.get(branch)!.add(space);
      }
    }
    return { shards, branches };
  }

  *#countShard(replica: Replica): Count {
    const changeCount = this.#changeCount;
    const last = this.#counted.get(replica);
    if (last?.changeCount === changeCount && !last.recount.isDue(replica)) return;
    const recount = new Recount(this.#deps, replica);
    const space = new Map<number, SnapshotSpace>();
    for (const branch of this.#branches.pastRead(this.#deps.state())) {
      const isThere = [branch, pastBranch(branch)].some((own) => replica.mapped.has(own));
      if (isThere) space.set(branch, yield* this.#count(replica, branch));
    }
    recount.noteEnd();
    this.#counted.set(replica, { space, changeCount, recount });
  }

  *#count(replica: Replica, branch: number): Count<SnapshotSpace> {
    const { table, shard, metadata } = replica;
    const space = new SnapshotSpace();
    const add = (records: readonly TableEntry[]) =>
      space.addGrain(this.#branches, this.#deps.state(), branch, records);
    yield {
      branch: pastBranch(branch),
      take: (past) => {
        const present = table.lookup(shard, metadata.incarnation, branch, past[0]!.grain, 1);
        add([...past, ...present.map((found) => ({ ...found, branch, generation: 0 }))]);
      },
    };
    // The current records of a live volume do not count as snapshot space.
    if (this.#branches.isWritten(this.#deps.state(), branch)) return space;
    yield {
      branch,
      take: (present) => {
        const { grain } = present[0]!;
        const past = table.lookupPast(shard, metadata.incarnation, pastBranch(branch), grain, 1, 1);
        if (past.length === 0) add(present);
      },
    };
    return space;
  }
}
