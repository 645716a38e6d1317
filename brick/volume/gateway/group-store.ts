import { assert } from "../../assert.ts";
import { noOwner, type OwnedKey } from "../../chunk/owner.ts";
import type { GroupPart } from "../../map/messages/group.ts";
import { withKeyDomain } from "../../map/table/grain.ts";
import type { StoreHandle, StoreOutcome } from "../chunks/chunk-writer.ts";
import type { Piece } from "../piece.ts";

export type GroupOutcome =
  /** `gcEpoch` is the oldest garbage-collection epoch of the chunks, or 0 if none was stored. */
  { ok: true; parts: GroupPart[]; gcEpoch: number } | { ok: false; fault: "no_space" };

/** Begins to store one piece's data; `done` is called once, perhaps before it returns. */
export type StorePiece = (
  piece: Piece,
  data: Buffer[],
  done: (chunk: OwnedKey, outcome: StoreOutcome) => void,
) => StoreHandle;

/** Stores all chunks of a multi-grain write in parallel, and completes when all are durable. */
export function storeGroup(
  group: readonly Piece[],
  store: StorePiece,
  done: (outcome: GroupOutcome) => void,
): StoreHandle {
  const parts = group.map((piece) => partOf(piece, null, []));
  const handles: StoreHandle[] = [];
  let gcEpoch = 0;
  let waiting = 1;
  let ended = false;
  const end = () => {
    ended = true;
    for (const handle of handles) handle.abandon();
  };
  const conclude = () => {
    waiting -= 1;
    if (waiting > 0) return;
    ended = true;
    done({ ok: true, parts, gcEpoch });
  };
  for (const [at, piece] of group.entries()) {
    if (piece.data === null) continue;
    waiting += 1;
    const handle = store(piece, piece.data, (chunk, outcome) => {
      if (ended) return;
      if (!outcome.ok) {
        end();
        done(outcome);
        return;
      }
      parts[at] = partOf(piece, chunk, outcome.holders);
      gcEpoch = gcEpoch === 0 ? outcome.gcEpoch : Math.min(gcEpoch, outcome.gcEpoch);
      conclude();
    });
    handles.push(handle);
    // The store may have failed synchronously, before its handle was added.
    if (ended) end();
    if (ended) break;
  }
  if (!ended) conclude();
  return { abandon: end };
}

function partOf(piece: Piece, stored: OwnedKey | null, holders: readonly number[]): GroupPart {
  const { grain, firstSector, sectorCount } = piece;
  assert(piece.grainCount === 0 && piece.part === undefined);
  const { key = null, owner = noOwner } = stored ?? {};
  const chunk = { chunkSector: 0, chunkSectors: sectorCount, key, owner, holders };
  const part = {
    grain,
    grainCount: 0 as const,
    firstSector,
    sectorCount,
    ...chunk,
    isHandoff: false,
  };
  return key === null ? part : withKeyDomain(part, piece.keyDomain);
}
