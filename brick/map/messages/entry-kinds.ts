/**
 * `reference` maps sectors to a part of a chunk that the map names elsewhere already.
 * `group` makes writes, references and unmaps in several grains, all or none.
 * `rehint` names new holders of a chunk.
 * `retire` removes the window of a branch that is not written any more.
 * `preserve` only keeps past records, for a later entry that changes many grains.
 * `drop` removes records that nobody reads any more.
 * `rewrite` replaces records of one grain by others with the same content in other chunks.
 */
export type EntryKind =
  | "write"
  | "unmap"
  | "fence"
  | "cancel"
  | "rehint"
  | "noop"
  | "reference"
  | "group"
  | "retire"
  | "preserve"
  | "drop"
  | "rewrite";

/** Kinds by their numbers in the format. */
export const entryKinds: readonly EntryKind[] = [
  "noop",
  "write",
  "unmap",
  "fence",
  "cancel",
  "rehint",
  "reference",
  "group",
  "retire",
  "preserve",
  "drop",
  "rewrite",
];
