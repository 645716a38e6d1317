import { ownBranch, pastBranch } from "../../cluster/branch-numbers.ts";
import type { MapService } from "../../map/map-service.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import type { WalkOf } from "../walk/map-walk.ts";
import { type Count, type CountDeps, GrainWalk, Recount } from "./grain-walk.ts";
import { type BranchLines, ReadingLines, seenUntil } from "./reading-lines.ts";
import { SnapshotSpace } from "./snapshot-space.ts";

/** The bytes of one copy: `SnapshotSpace.bytes`, and what the lines on the branch hold alone. */
interface BranchPast {
  bytes: number;
  recoveryPointBytes: number;
  readonly snapshotBytes: Map<number, number>;
}

export interface PastCount {
  readonly shards: readonly number[];
  readonly branches: ReadonlyMap<number, BranchPast>;
  /** The counts of each branch in each of these shards. */
  readonly spaces: readonly SnapshotSpace[];
}

/** The last complete count of a shard. */
interface ShardCount {
  readonly shard: number;
  readonly spaces: ReadonlyMap<number, SnapshotSpace>;
  readonly recount: Recount;
}

interface WalkDeps extends CountDeps {
  readonly map: Pick<MapService, "onReplaced">;
}

/**
 * Counts who holds the space in this primary's shards. It reads a branch again only if its readers
 * have changed, or the records that they read.
 */
export class SnapshotSpaceWalk {
  readonly #deps: WalkDeps;
  readonly #lines = new ReadingLines();
  readonly #walkOf: WalkOf<GrainWalk>;
  /** A count lasts as long as the shard's walk. */
  readonly #counted = new WeakMap<GrainWalk, ShardCount>();
  /** The branches whose records have changed since the shard's last count began. */
  readonly #changed = new WeakMap<Replica, Set<number>>();
  #sum: { readonly counts: readonly ShardCount[]; readonly past: PastCount } | null = null;

  constructor(deps: WalkDeps) {
    this.#deps = deps;
    this.#walkOf = deps.walk.add(
      "snapshot space",
      GrainWalk.job((replica) => this.#countShard(replica)),
    );
    deps.map.onReplaced.push((replica, { key }) => {
      if (replica.role.is === "primary") this.#changed.get(replica)?.add(ownBranch(key.branch));
    });
  }

  /** The shards that this primary has counted, and the sum of their counts. */
  counted(): PastCount {
    const counts = [...this.#deps.replicas()].flatMap((replica) => this.#countOf(replica) ?? []);
    const last = this.#sum?.counts;
    const isSame = last?.length === counts.length && counts.every((it, at) => it === last[at]);
    if (!isSame) this.#sum = { counts, past: sumOf(counts) };
    return this.#sum!.past;
  }

  /** Whether the counts include all that has happened before this time. */
  reaches(atMs: number): boolean {
    const led = [...this.#deps.replicas()].filter(({ role }) => role.is === "primary");
    return led.every((replica) => this.#countOf(replica)?.recount.reaches(replica, atMs));
  }

  #countOf(replica: Replica): ShardCount | undefined {
    const walk = this.#walkOf(replica);
    return walk && this.#counted.get(walk);
  }

  *#countShard(replica: Replica): Count {
    const walk = this.#walkOf(replica)!;
    const last = this.#counted.get(walk);
    if (last?.recount.isDue(replica) === false) return;
    const recount = new Recount(this.#deps, replica);
    const changed = this.#changed.get(replica) ?? new Set();
    this.#changed.set(replica, new Set());
    const spaces = new Map<number, SnapshotSpace>();
    const branches = this.#lines.in(this.#deps.state());
    for (const branch of new Set(replica.mapped.keys().map(ownBranch))) {
      const readers = branches.get(branch);
      if (!readers || !(readers.needsPresent || replica.mapped.has(pastBranch(branch)))) continue;
      const known = last?.spaces.get(branch);
      const isSame = known?.readers.fingerprint === readers.fingerprint;
      const isCurrent = isSame && !readsAny(readers, changed);
      spaces.set(branch, isCurrent ? known : yield* countBranch(replica, readers));
    }
    recount.noteEnd();
    this.#counted.set(walk, { shard: replica.shard, spaces, recount });
  }
}

/** Whether one of these branches is the counted one, or may cover it. */
function readsAny({ branch: counted, lines }: BranchLines, branches: ReadonlySet<number>): boolean {
  return lines.some((line) => {
    const stack = [line, ...line.origins].map(({ branch }) => branch);
    return stack.slice(0, stack.indexOf(counted) + 1).some((branch) => branches.has(branch));
  });
}

function* countBranch(replica: Replica, readers: BranchLines): Count<SnapshotSpace> {
  const { table, shard, metadata } = replica;
  const { branch } = readers;
  const space = new SnapshotSpace(readers);
  const add = (records: readonly TableEntry[]) =>
    space.addGrain(records, (line) => seenUntil(replica, line, branch, records[0]!.grain));
  const hasPast = replica.mapped.has(pastBranch(branch));
  if (hasPast) {
    yield {
      branch: pastBranch(branch),
      take: (past) => {
        const present = table.lookup(shard, metadata.incarnation, branch, past[0]!.grain, 1);
        add([...past, ...present.map((found) => ({ ...found, branch, generation: 0 }))]);
      },
    };
  }
  if (readers.needsPresent) {
    const isCounted = (grain: number) =>
      hasPast &&
      table.lookupPast(shard, metadata.incarnation, pastBranch(branch), grain, 1, 1).length > 0;
    yield { branch, take: (present) => void (isCounted(present[0]!.grain) || add(present)) };
  }
  space.finish();
  return space;
}

function sumOf(counts: readonly ShardCount[]): PastCount {
  const spaces = counts.flatMap((count) => [...count.spaces.values()]);
  const branches = new Map<number, BranchPast>();
  const at = (branch: number) =>
    branches.getOrInsert(branch, { bytes: 0, recoveryPointBytes: 0, snapshotBytes: new Map() });
  for (const { readers, bytes, own } of spaces) {
    if (bytes > 0) at(readers.branch).bytes += bytes;
    for (const [{ branch }, { history, recoveryPointBytes, snapshotBytes }] of own) {
      if (history.bytes === 0) continue;
      const sum = at(branch);
      sum.recoveryPointBytes += recoveryPointBytes;
      for (const [generation, more] of snapshotBytes) {
        sum.snapshotBytes.set(generation, (sum.snapshotBytes.get(generation) ?? 0) + more);
      }
    }
  }
  return { shards: counts.map(({ shard }) => shard), branches, spaces };
}
