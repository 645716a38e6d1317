import {
  handoffBranch,
  isPastBranch,
  ownBranch,
  pastBranch,
} from "../../cluster/branch-numbers.ts";
import { changesOf, chunksOf, type Entry } from "../messages/entry.ts";
import type { GrainKey } from "../table/map-table-keys.ts";
import type { Replica } from "./replica-state.ts";

/**
 * The newest in-flight entry that matches the filter and will change this record. Entries apply in
 * order, so the table and the in-flight entries together determine the record's future content.
 */
export function findPendingChange(
  { metadata, pending }: Replica,
  key: GrainKey,
  matches: (entry: Entry) => boolean = () => true,
): Entry | undefined {
  for (let op = metadata.lastOp; op > metadata.commitOp; op -= 1) {
    const entry = pending.get(op)!;
    if (matches(entry) && changesRecord(entry, key)) return entry;
  }
  return undefined;
}

/** Whether an in-flight entry will change the grain's live record or one kept for snapshots. */
export function isGrainChanging(replica: Replica, branch: number, grain: number): boolean {
  const isPreserving = (entry: Entry) =>
    entry.branch === branch && entry.preserved.some((record) => record.grain === grain);
  const records = [branch, pastBranch(branch)].map((own) => ({
    branch: own,
    grain,
    generation: 0,
  }));
  if (records.some((key) => findPendingChange(replica, key) !== undefined)) return true;
  return [...replica.pending.values()].some(isPreserving);
}

function changesRecord(entry: Entry, { branch, grain, generation }: GrainKey): boolean {
  if (entry.kind === "rewrite") return entry.branch === ownBranch(branch) && entry.grain === grain;
  if (entry.branch === branch) {
    if (entry.hints.some((hint) => hint.grain === grain)) return true;
    if (entry.dropped.some((key) => key.grain === grain)) return true;
  } else if (isPastBranch(branch) && entry.branch === ownBranch(branch)) {
    const isPreserving = entry.preserved.some((record) => record.grain === grain);
    return isPreserving && entry.generation === generation;
  }
  return changesOf(entry).some((change) => {
    const changed = change.isHandoff ? handoffBranch(entry.branch) : entry.branch;
    const end = change.grain + Math.max(1, change.grainCount);
    return changed === branch && grain >= change.grain && grain < end;
  });
}

/** Whether the entry only changes how a grain's data is stored, and not the data itself. */
export function isOwnChange({ kind }: Entry): boolean {
  return kind === "rehint" || kind === "rewrite";
}

/** The `keyName` of each chunk and fragment that the replicas' uncommitted entries reference. */
export function pendingChunkNames(replicas: Iterable<Replica>): Set<string> {
  const names = new Set<string>();
  for (const { pending } of replicas) {
    for (const entry of pending.values()) {
      for (const { key } of chunksOf(entry)) names.add(key.toString("latin1"));
    }
  }
  return names;
}
