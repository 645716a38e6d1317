import { type OwnedKey, ownedName } from "../../chunk/owner.ts";
import { pastBranch } from "../../cluster/branch-numbers.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Entry } from "../messages/entry.ts";
import type { GrainKey } from "../table/map-table-keys.ts";
import type { EntryDraft } from "./entry-draft.ts";
import { inlineHolders, isComplete } from "./replica.ts";
import type { Replica } from "./replica-state.ts";

type ListedChunk = OwnedKey & Pick<Entry, "holders">;

/** The inline chunks of one map record, with the holders that the pending entries give them. */
interface PendingRecord {
  readonly record: GrainKey;
  readonly chunks: Map<string, ListedChunk>;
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
  const records = new Map<string, PendingRecord>();
  const nameOf = ({ branch, grain, generation }: GrainKey) => `${branch}/${grain}/${generation}`;
  for (let op = metadata.commitOp + 1; op <= metadata.lastOp; op += 1) {
    const entry = pending.get(op)!;
    const { kind, branch, generation, key, inlineBytes } = entry;
    // A copy of the record saved for a snapshot has the same outdated chunk locations.
    for (const { grain } of entry.preserved) {
      const present = records.get(nameOf({ branch, grain, generation: 0 }));
      if (present === undefined) continue;
      const record = { branch: pastBranch(branch), grain, generation };
      records.set(nameOf(record), { record, chunks: new Map(present.chunks) });
    }
    const { grain } = entry;
    if (kind === "write" && inlineBytes > 0) {
      const record = { branch, grain, generation: 0 };
      const { chunks } = records.get(nameOf(record)) ?? { chunks: new Map<string, ListedChunk>() };
      const chunk = { key: key!, owner: entry.owner, holders: entry.holders };
      records.set(nameOf(record), { record, chunks: chunks.set(ownedName(chunk), chunk) });
    }
    // A view between may have logged hints, which name its own bricks.
    for (const hint of entry.hints) {
      const chunks = records.get(nameOf({ branch, ...hint }))?.chunks;
      if (chunks?.has(ownedName(hint))) chunks.set(ownedName(hint), hint);
    }
  }
  return [...records.values()].flatMap(({ record: { branch, ...record }, chunks }) =>
    [...chunks.values()]
      .filter(({ holders }) => !areSame(holders, bricks))
      .map(({ key, owner }) => {
        return { kind: "rehint", branch, hints: [{ ...record, key, owner, holders: bricks }] };
      }),
  );
}

/**
 * The chunks that a hint like those of `newHints`, which has just committed, lists on this brick.
 * The brick may lack them: if it joined after an entry had committed at the old primary, it is
 * past that entry, and a new primary that finds the entry pending does not send it.
 */
export function chunksExpectedHere(replica: Replica, { branch, hints }: Entry): Buffer[] {
  const { self, view, table, shard, metadata } = replica;
  if (hints.length !== 1 || view === null) return [];
  const { key, owner, holders, grain, generation } = hints[0]!;
  if (!holders.includes(self) || !areSame(holders, inlineHolders(view))) return [];
  if (!isComplete(replica)) return [key];
  // A hint for a chunk that was overwritten has no effect, and the chunk may be released.
  const record = table.get("base", shard, metadata.incarnation, { branch, grain, generation });
  return record?.extents.some((it) => it.owner === owner && it.key.equals(key)) ? [key] : [];
}

function areSame(some: readonly BrickNumber[], others: readonly BrickNumber[]): boolean {
  return some.length === others.length && others.every((brick) => some.includes(brick));
}
