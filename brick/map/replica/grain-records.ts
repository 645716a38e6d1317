import { noOwner, type Owner } from "../../chunk/owner.ts";
import { ownBranch, pastBranch } from "../../cluster/branch-numbers.ts";
import { liveGeneration } from "../../cluster/branches.ts";
import type { TableEntry } from "../table/cached-records.ts";
import { type Grain, recordGeneration } from "../table/grain.ts";
import type { GrainKey } from "../table/map-table-keys.ts";
import type { ReplacedRecord, Replica } from "./replica-state.ts";

const pageRecords = 64;

/**
 * A grain's live map record, if any, then the records kept for snapshots, oldest first. The search
 * may end once it has `enough`.
 */
export function recordsOfGrain(
  replica: Replica,
  branch: number,
  grain: number,
  enough = Number.POSITIVE_INFINITY,
): TableEntry[] {
  const { table, shard, metadata } = replica;
  const present = table.lookup(shard, metadata.incarnation, branch, grain, 1);
  const records: TableEntry[] = present.map((found) => ({ ...found, branch, generation: 0 }));
  // Releases rely on this count: it changes with every record, and is saved with the table.
  if (!replica.mapped.has(pastBranch(branch))) return records;
  const key = { branch: pastBranch(branch), grain };
  const last = { ...key, generation: liveGeneration };
  let after: GrainKey | null = { ...key, generation: 0 };
  while (after !== null && records.length < enough) {
    const page = table.scan("base", shard, metadata.incarnation, after, pageRecords, last);
    records.push(...page.entries);
    after = page.next;
  }
  return records;
}

/**
 * Whether a chunk that this record named when it was read has since left the grain for good. Its
 * holders may then lack it, and that is no damage.
 */
export function isReleased(replica: Replica, key: GrainKey, owner: Owner): boolean {
  if (owner === noOwner || replica.role.is !== "primary") return false;
  const namesIt = (record?: Grain) => record?.extents.some((extent) => extent.owner === owner);
  // Reading a journal's thousands of versions for each missing chunk would outlast the lease.
  if (namesIt(replica.table.get("base", replica.shard, replica.metadata.incarnation, key)))
    return false;
  return !recordsOfGrain(replica, ownBranch(key.branch), key.grain).some(({ value }) =>
    namesIt(value),
  );
}

/** The past record that was saved in the generation of a host's change. */
export function preservedWith(
  replica: Replica,
  { key, made, cause }: ReplacedRecord,
): Buffer | undefined {
  const { table, shard, metadata, mapped } = replica;
  if ((cause !== "write" && cause !== "unmap") || ownBranch(key.branch) !== key.branch) return;
  const past = { ...key, branch: pastBranch(key.branch), generation: recordGeneration(made) };
  if (!mapped.has(past.branch)) return;
  return table.getRecord("base", shard, metadata.incarnation, past);
}
