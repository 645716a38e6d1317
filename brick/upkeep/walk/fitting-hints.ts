import { placeOfName } from "../../chunk/fragment.ts";
import { ownBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { mayTakeFragment } from "../../cluster/volume-codes.ts";
import type { Hint } from "../../map/messages/entry-tail.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { type Grain, rehint } from "../../map/table/grain.ts";
import { fragmentIndexOf } from "../../map/table/stored-parts.ts";

/**
 * Repair, rebalancing and marks each choose bricks without knowing of the others. This leaves out
 * the hints that would give a brick two fragments of a chunk, or a failure domain more than m. It
 * counts the entries in flight, so the caller must propose the rest with no await in between.
 */
export function fittingHints(
  replica: Replica,
  state: ClusterState,
  branch: number,
  hints: readonly Hint[],
): Hint[] {
  const branches = new Branches();
  const inFlight = [...replica.pending.values()].sort((a, b) => a.op - b.op);
  const before = inFlight.flatMap((entry) => (entry.branch === branch ? entry.hints : []));
  return hints.filter((hint) => {
    if (hint.holders.length !== 1 || placeOfName(hint.key) === null) return true;
    const copies = branches.copiesOf(state, branch) ?? 1;
    const isRewritten = inFlight.some(
      (entry) =>
        entry.kind === "rewrite" &&
        entry.branch === ownBranch(branch) &&
        entry.grain === hint.grain,
    );
    const record = recordOfHint(replica, branch, hint);
    if (isRewritten || record === undefined) return false;
    const { extents } = before
      .filter(({ grain, generation }) => grain === hint.grain && generation === hint.generation)
      .reduce((old, earlier) => rehint(old, old.op, earlier), record);
    const fits = extents.every((extent) => {
      const index = fragmentIndexOf(extent, hint.key);
      const others = extent.holders.filter((_, at) => at !== index);
      return index === null || mayTakeFragment(state, { copies }, others, hint.holders[0]!);
    });
    if (fits) before.push(hint);
    return fits;
  });
}

/** The record that the hint is for, as the table has it now. */
export function recordOfHint(
  { table, shard, metadata }: Replica,
  branch: number,
  { grain, generation }: Pick<Hint, "grain" | "generation">,
): Grain | undefined {
  return table.get("base", shard, metadata.incarnation, { branch, grain, generation });
}
