import { brickOf, isReachable } from "../../cluster/cluster-state.ts";
import { mayPinCatchUp, volumesWithPin } from "../../cluster/placement/pins.ts";
import { pinsOfRecord } from "../../cluster/placement/redundancy.ts";
import { type Extent, holdersMax } from "../../map/table/grain.ts";
import { copyBytesOf, type HeldChunk } from "../../map/table/stored-parts.ts";
import type { BrickNumber } from "../../sizes.ts";
import { extentsByChunk } from "../repair/repair-plan.ts";
import type { Finding } from "./backlog.ts";
import type { CopyRow, RecordFacts } from "./copy-row.ts";

/**
 * Keeps pinned copies (pins.ts) complete. A pinned brick normally gets its chunks as they are
 * written. This finds the chunks written before the volume was pinned, or while that brick was down
 * or full. The subjects are the uuids of volumes.
 */
export const pinRow: CopyRow = {
  name: "pinned copies",
  urgency: "raise",
  counter: "pinBytes",
  // While the pinned brick is down or full, a scan only counts. Its return changes the goal.
  stuckScanMs: 300_000,
  goalsIn: (state) => (shard) =>
    volumesWithPin(state, shard)
      .map(({ uuid, branch, pin }) => `${uuid}/${branch}@${pin}/${mayPinCatchUp(state, pin!)}`)
      .join() || null,
  plan(entry, facts) {
    const pins = pinsOfRecord(facts.branches, facts.state, entry);
    if (pins.length === 0) return [];
    return [...extentsByChunk(entry.value.extents)].flatMap((same) => planChunk(same, pins, facts));
  },
  judgeNew: (record, chunk, { branches, state }) =>
    pinsOfRecord(branches, state, record)
      .filter(({ brick }) => !isAt(chunk, brick))
      .map((pin) => ({
        is: mayPinCatchUp(state, pin.brick) ? "missed" : "stuck",
        subject: pin.uuid,
      })),
};

function isAt({ dataFragments, holders }: HeldChunk, brick: BrickNumber): boolean {
  return dataFragments === undefined && holders.includes(brick);
}

/** One move takes the chunk to all pinned bricks that lack it, as its hint names all holders. */
function planChunk(
  extents: readonly Extent[],
  pins: ReturnType<typeof pinsOfRecord>,
  { state, isLost }: RecordFacts,
): Finding[] {
  const { key, owner, dataFragments } = extents[0]!;
  const bytes = copyBytesOf(extents[0]!);
  const found = pins.map(({ uuid: subject, brick }) => {
    if (extents.every((it) => isAt(it, brick))) return { is: "done", subject, brick } as const;
    const isStuck = !mayPinCatchUp(state, brick) || isLost(extents[0]!);
    if (isStuck) return { is: "stuck", subject, brick } as const;
    // A rewrite turns fragments into copies, one of them on the pinned brick.
    return { is: dataFragments === undefined ? "due" : "waiting", subject, brick } as const;
  });
  const targets = [...new Set(found.flatMap(({ is, brick }) => (is === "due" ? brick : [])))];
  const holders = [...new Set(extents.flatMap((extent) => extent.holders))];
  const sources = holders.filter((brick) => isReachable(brickOf(state, brick)));
  const kept = holders.filter((it) => !targets.includes(it)).slice(0, holdersMax - targets.length);
  const move = { key, owner, chunkBytes: bytes, targets, sources, kept, full: true };
  return found.map(({ is, subject }) => ({ is, subject, bytes, ...(is === "due" && { move }) }));
}
