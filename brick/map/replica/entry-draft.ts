import { noOwner, type Owner } from "../../chunk/owner.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Entry } from "../messages/entry.ts";
import type { EntryKind } from "../messages/entry-kinds.ts";
import {
  type DroppedKey,
  emptyTail,
  type Hint,
  type PreservedRecord,
  type RewrittenRecord,
} from "../messages/entry-tail.ts";
import type { GroupPart } from "../messages/group.ts";
import { type ChunkPart, withKeyDomain } from "../table/grain.ts";
import type { Replica } from "./replica-state.ts";

/** The content of a new entry. The op and view are assigned when it is proposed. */
export interface EntryDraft {
  kind: EntryKind;
  branch: number;
  generation?: number;
  epoch?: number;
  sequence?: number;
  lowWater?: number;
  grain?: number;
  grainCount?: number;
  firstSector?: number;
  sectorCount?: number;
  part?: ChunkPart | null;
  key?: Buffer | null;
  owner?: Owner;
  holders?: readonly BrickNumber[];
  keyDomain?: number | undefined;
  parts?: readonly GroupPart[];
  hidden?: Buffer | null;
  preserved?: readonly PreservedRecord[];
  rewritten?: readonly RewrittenRecord[];
  dropped?: readonly DroppedKey[];
  hints?: readonly Hint[];
  inline?: Buffer | null;
}

/** Turns the draft into the next entry of the shard's log. */
export function nextEntry(replica: Replica, draft: EntryDraft): Entry {
  const { effects, metadata, view, shard } = replica;
  const entry = {
    kind: draft.kind,
    shard,
    op: metadata.lastOp + 1,
    view: view!.view,
    branch: draft.branch,
    generation: draft.generation ?? 0,
    epoch: draft.epoch ?? 0,
    sequence: draft.sequence ?? 0,
    lowWater: draft.lowWater ?? 0,
    grain: draft.grain ?? 0,
    grainCount: draft.grainCount ?? 0,
    firstSector: draft.firstSector ?? 0,
    sectorCount: draft.sectorCount ?? 0,
    chunkSector: draft.part?.chunkSector ?? 0,
    chunkSectors: draft.part?.chunkSectors ?? (draft.kind === "write" ? draft.sectorCount! : 0),
    key: draft.key ?? null,
    owner: draft.owner ?? noOwner,
    holders: draft.holders ?? [],
    parts: draft.parts ?? emptyTail.parts,
    hidden: draft.hidden ?? null,
    preserved: draft.preserved ?? emptyTail.preserved,
    rewritten: draft.rewritten ?? emptyTail.rewritten,
    dropped: draft.dropped ?? emptyTail.dropped,
    hints: draft.hints ?? emptyTail.hints,
    clusterTimeMs: effects.clusterTimeMs(),
    gcEpoch: effects.gcEpoch(),
    inlineBytes: draft.inline?.length ?? 0,
    inline: draft.inline ?? null,
  };
  return withKeyDomain(entry, draft.keyDomain);
}
