import { Branches } from "../../cluster/branches.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { mayPinCatchUp, volumesWithPin } from "../../cluster/placement/pins.ts";
import { pinsOfRecord } from "../../cluster/placement/redundancy.ts";
import type { MapService } from "../../map/map-service.ts";
import type { Entry } from "../../map/messages/entry.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { holdersMax } from "../../map/table/grain.ts";
import { copyBytesOf } from "../../map/table/stored-parts.ts";
import { Throughput } from "../../metrics/throughput.ts";
import type { Platform } from "../../platform/platform.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { ChunkMover, Move } from "../repair/chunk-mover.ts";
import { extentsByChunk } from "../repair/repair-plan.ts";
import { committedChunks } from "../walk/committed-chunks.ts";
import type { MapWalk, Page, WalkOf } from "../walk/map-walk.ts";
import { PinWalk } from "./pin-walk.ts";

/** The progress of a volume's pinned copy, in the shards whose primary is this brick. */
export interface PinProgress {
  readonly volume: string;
  readonly doneBytes: number;
  readonly leftBytes: number;
  /** The shards that have been counted, and those for which the pinned copy is complete. */
  readonly counted: readonly number[];
  readonly complete: readonly number[];
}

interface PinDeps {
  readonly platform: Platform;
  readonly mover: ChunkMover;
  readonly map: MapService;
  readonly walk: MapWalk;
  readonly state: () => ClusterState;
}

interface Fetch extends Move {
  readonly volumes: readonly string[];
}

/**
 * Keeps pinned copies (pins.ts) complete for the shards led here. A pinned brick normally gets its
 * chunks as they are written. This finds the chunks written before the volume was pinned, or while
 * that brick was down or full, and has the brick fetch them.
 */
export class PinnedCopies {
  /** Bytes copied to pinned bricks. They are not counted as repair, because no copy was lost. */
  copiedBytes = 0;
  readonly #deps: PinDeps;
  readonly #walkOf: WalkOf<PinWalk>;
  readonly #branches = new Branches();
  #copying = new Throughput();

  constructor(deps: PinDeps) {
    this.#deps = deps;
    deps.map.onCommit.push((replica, entry) => this.#committed(replica, entry));
    this.#walkOf = deps.walk.add("pinned copies", {
      newWalk: () => new PinWalk(),
      goalOf: (replica) => goalOf(deps.state(), replica) || null,
      visit: (page) => this.#visit(page),
    });
  }

  bytesPerSecond(): number {
    return this.#copying.bytesPerSecond(this.#deps.platform.clock.nowMs());
  }

  progress(): PinProgress[] {
    const state = this.#deps.state();
    const found = new Map<string, PinProgress>();
    for (const replica of this.#deps.map.led()) {
      const { shard } = replica;
      const walk = this.#walkOf(replica);
      if (walk === undefined) continue;
      for (const { uuid, pin } of volumesWithPin(state, shard)) {
        const share = walk.shareOf(uuid);
        if (share === null) continue;
        const known = found.get(uuid);
        const { counted = [], complete = [], doneBytes = 0, leftBytes = 0 } = known ?? {};
        // The pinned brick also needs a complete map replica, or its chunks are of no use.
        const isWhole = walk.isComplete(uuid) && replica.view!.members.includes(pin!);
        found.set(uuid, {
          volume: uuid,
          doneBytes: doneBytes + share.doneBytes,
          leftBytes: leftBytes + share.leftBytes,
          counted: [...counted, shard],
          complete: isWhole ? [...complete, shard] : complete,
        });
      }
    }
    return [...found.values()];
  }

  /** Notices writes that skipped the pinned brick because it was, or seemed, down or full. */
  #committed(replica: Replica, entry: Entry): void {
    const walk = this.#walkOf(replica);
    if (walk === undefined) return;
    const state = this.#deps.state();
    const nowMs = this.#deps.platform.clock.nowMs();
    for (const record of committedChunks(replica, entry)) {
      const { chunks } = record;
      for (const { uuid, brick } of pinsOfRecord(this.#branches, state, record)) {
        if (chunks.every((chunk) => !chunk.dataFragments && chunk.holders.includes(brick)))
          continue;
        walk.noteMissed(uuid, mayPinCatchUp(state, brick), nowMs);
      }
    }
  }

  #visit(page: Page<PinWalk>): Promise<boolean> {
    const { entries, walk } = page;
    // Reset the measured rate, so that idle time does not count towards the next copy.
    const isFetching = (replica: Replica) => this.#walkOf(replica)?.isFetching;
    if (walk.after === null && !this.#deps.map.led().some(isFetching))
      this.#copying = new Throughput();
    const fetches = entries.flatMap((entry) => this.#planFetches(entry, walk));
    return this.#deps.mover.move(page, fetches, {
      urgency: "raise",
      moved: ({ to, volumes }, { bytes, done }) => {
        this.copiedBytes += bytes;
        walk.noteFetched(volumes, to.chunkBytes, done);
        // Measure progress, not transferred bytes: the pinned brick may have had the chunk already.
        if (done)
          this.#copying.add(this.#deps.platform.clock.nowMs(), to.chunkBytes * volumes.length);
      },
    });
  }

  /** Plans the fetches for the record's chunks that pinned bricks lack. A scan only counts them. */
  #planFetches(entry: TableEntry, walk: PinWalk): Fetch[] {
    const state = this.#deps.state();
    const pins = pinsOfRecord(this.#branches, state, entry);
    if (pins.length === 0) return [];
    const fetches: Fetch[] = [];
    for (const extents of extentsByChunk(entry.value.extents)) {
      const { key, owner, dataFragments } = extents[0]!;
      const bytes = copyBytesOf(extents[0]!);
      const isAt = (brick: BrickNumber) =>
        !dataFragments && extents.every(({ holders }) => holders.includes(brick));
      if (!walk.isFetching) {
        for (const { uuid, brick } of pins) {
          walk.note(uuid, bytes, isAt(brick), mayPinCatchUp(state, brick));
        }
        continue;
      }
      const due = pins.filter(({ brick }) => !isAt(brick) && mayPinCatchUp(state, brick));
      if (due.length === 0) continue;
      if (dataFragments !== undefined) {
        // A rewrite turns the fragments into copies, one of them on the pinned brick.
        walk.noteFetched([], 0, false);
        continue;
      }
      const targets = [...new Set(due.map(({ brick }) => brick))];
      const holders = [...new Set(extents.flatMap((extent) => extent.holders))];
      const sources = holders.filter((brick) => isReachable(brickOf(state, brick)));
      const kept = holders
        .filter((brick) => !targets.includes(brick))
        .slice(0, holdersMax - targets.length);
      const to = { key, owner, chunkBytes: bytes, targets, sources, kept, full: true };
      fetches.push({ entry, to, volumes: due.map(({ uuid }) => uuid) });
    }
    return fetches;
  }
}

/** A fingerprint of the walk's inputs. When it changes, the pinned copies are scanned again. */
function goalOf(state: ClusterState, { shard }: Replica): string {
  const volumes = volumesWithPin(state, shard).map(({ uuid, branch, pin }) => {
    return `${uuid}/${branch}@${pin}${mayPinCatchUp(state, pin!) ? "" : "-"}`;
  });
  return volumes.join();
}
