import { type OwnedKey, ownedName } from "../../chunk/owner.ts";
import { pastBranch } from "../../cluster/branch-numbers.ts";
import type { Entry } from "../messages/entry.ts";
import type { GrainKey } from "../table/map-table-keys.ts";
import type { EntryDraft } from "./entry-draft.ts";
import { inlineHolders } from "./replica.ts";
import type { Replica } from "./replica-state.ts";

/** The chunks of one map record whose lists of holding bricks are out of date. */
interface StaleRecord {
  readonly record: GrainKey;
  readonly chunks: Map<string, OwnedKey>;
}

/**
 * Drafts `rehint` entries, which update the list of bricks that hold a chunk. They are needed for
 * uncommitted entries inherited from an older view: such an entry lists the old view's bricks, but
 * its inline chunk commits on the current view's bricks.
 *
 * The entry itself must not change: it may already have committed on an unreachable replica, and an
 * op must be identical on all replicas.
 */
export function newHints(replica: Replica): EntryDraft[] {
  const { metadata, pending } = replica;
  const bricks = inlineHolders(replica.view!);
  const isStale = ({ holders }: Pick<Entry, "holders">) =>
    holders.length !== bricks.length || !bricks.every((brick) => holders.includes(brick));
  const stale = new Map<string, StaleRecord>();
  const nameOf = ({ branch, grain, generation }: GrainKey) => `${branch}/${grain}/${generation}`;
  for (let op = metadata.commitOp + 1; op <= metadata.lastOp; op += 1) {
    const entry = pending.get(op)!;
    const { kind, branch, generation, key, inlineBytes } = entry;
    // A copy of the record saved for a snapshot has the same outdated chunk locations.
    for (const { grain } of entry.preserved) {
      const present = stale.get(nameOf({ branch, grain, generation: 0 }));
      if (present === undefined) continue;
      const record = { branch: pastBranch(branch), grain, generation };
      stale.set(nameOf(record), { record, chunks: new Map(present.chunks) });
    }
    const { grain } = entry;
    if (kind === "write" && inlineBytes > 0 && isStale(entry)) {
      const record = { branch, grain, generation: 0 };
      const { chunks } = stale.get(nameOf(record)) ?? { chunks: new Map<string, OwnedKey>() };
      const chunk = { key: key!, owner: entry.owner };
      stale.set(nameOf(record), { record, chunks: chunks.set(ownedName(chunk), chunk) });
    }
    for (const hint of entry.hints) {
      if (isStale(hint)) continue;
      stale.get(nameOf({ branch, ...hint }))?.chunks.delete(ownedName(hint));
    }
  }
  return [...stale.values()].flatMap(({ record: { branch, ...record }, chunks }) =>
    [...chunks.values()].map((chunk) => {
      return { kind: "rehint", branch, hints: [{ ...record, ...chunk, holders: bricks }] };
    }),
  );
}
