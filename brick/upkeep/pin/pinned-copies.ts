import { isPastBranch, ownBranch } from "../../cluster/branch-numbers.ts";
import { Branches, liveGeneration, type PinnedCopy } from "../../cluster/branches.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { isPinOpen, volumesWithPin } from "../../cluster/pins.ts";
import type { Host } from "../../host/host.ts";
import { repeatSteps } from "../../host/repeat-steps.ts";
import type { MapService } from "../../map/map-service.ts";
import { type Entry, newChunksOf } from "../../map/messages/entry.ts";
import { pinsOfRecord } from "../../map/replica/needed-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { holdersMax } from "../../map/table/grain.ts";
import { Throughput } from "../../metrics/throughput.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import type { ChunkMover, Move } from "../repair/chunk-mover.ts";
import { extentsByChunk } from "../repair/repair-plan.ts";
import { PinWalk } from "./pin-walk.ts";

/** The pause between two pages of a shard scan. */
const pauseMs = 4;
/** The poll interval while no shard needs a scan. */
const idleMs = 500;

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
  readonly host: Host;
  readonly mover: ChunkMover;
  readonly map: MapService;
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
  readonly #walks = new Map<number, PinWalk>();
  readonly #branches = new Branches();
  #copying = new Throughput();
  #closed = false;

  constructor(deps: PinDeps) {
    this.#deps = deps;
    deps.map.onCommit.push((replica, entry) => this.#committed(replica, entry));
    const isClosed = () => this.#closed;
    const step = () => this.#step();
    repeatSteps(deps.host.clock, { pauseMs, idleMs, isClosed, step });
  }

  close(): void {
    this.#closed = true;
  }

  bytesPerSecond(): number {
    return this.#copying.bytesPerSecond(this.#deps.host.clock.nowMs());
  }

  progress(): PinProgress[] {
    const state = this.#deps.state();
    const found = new Map<string, PinProgress>();
    for (const replica of this.#deps.map.led()) {
      const { shard } = replica;
      const walk = this.#walks.get(shard);
      if (walk === undefined || walk.purpose !== purposeOf(state, replica)) continue;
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
    const walk = this.#walks.get(replica.shard);
    if (walk === undefined || replica.role.is !== "primary") return;
    const state = this.#deps.state();
    const pins = pinsOfEntry(this.#branches, state, entry);
    if (pins.length === 0) return;
    const chunks = newChunksOf(entry);
    const nowMs = this.#deps.host.clock.nowMs();
    for (const { uuid, brick } of pins) {
      if (chunks.every(({ holders }) => holders.includes(brick))) continue;
      walk.noteMissed(uuid, isPinOpen(state, brick), nowMs);
    }
  }

  /** Processes one page of map records of a shard that needs a scan. False if no shard does. */
  async #step(): Promise<boolean> {
    const state = this.#deps.state();
    const nowMs = this.#deps.host.clock.nowMs();
    for (const replica of this.#deps.map.led()) {
      const walk = this.#walkOf(state, replica);
      if (walk === null || !walk.isDue(nowMs)) continue;
      await this.#page(replica, walk);
      return true;
    }
    // Reset the measured rate, so that idle time does not count towards the next copy.
    this.#copying = new Throughput();
    return false;
  }

  /** The shard's scan state, or null if none of its volumes has a pinned copy. */
  #walkOf(state: ClusterState, replica: Replica): PinWalk | null {
    const { shard } = replica;
    if (volumesWithPin(state, shard).length === 0) {
      this.#walks.delete(shard);
      return null;
    }
    const walk = this.#walks.get(shard) ?? new PinWalk();
    this.#walks.set(shard, walk);
    walk.setPurpose(purposeOf(state, replica));
    return walk;
  }

  async #page(replica: Replica, walk: PinWalk): Promise<void> {
    const { purpose } = walk;
    if (walk.after === null) walk.begin();
    const isCurrent = () => !this.#closed && purposeOf(this.#deps.state(), replica) === purpose;
    const next = await this.#deps.mover.movePage(replica, walk.after, {
      urgency: "pin",
      plan: (entries) => entries.flatMap((entry) => this.#planFetches(entry, walk)),
      mayGoOn: isCurrent,
      moved: ({ to, volumes }, { bytes, done }) => {
        this.copiedBytes += bytes;
        walk.noteFetched(volumes, to.chunkBytes, done);
        // Measure progress, not transferred bytes: the pinned brick may have had the chunk already.
        if (done) this.#copying.add(this.#deps.host.clock.nowMs(), to.chunkBytes * volumes.length);
      },
    });
    if (next === "cut") return;
    walk.after = next;
    if (next === null && isCurrent()) walk.finish(this.#deps.host.clock.nowMs());
  }

  /** Plans the fetches for the record's chunks that pinned bricks lack. A scan only counts them. */
  #planFetches(entry: TableEntry, walk: PinWalk): Fetch[] {
    const state = this.#deps.state();
    const pins = pinsOfRecord(this.#branches, state, entry);
    if (pins.length === 0) return [];
    const fetches: Fetch[] = [];
    for (const extents of extentsByChunk(entry.value.extents)) {
      const { key, chunkSectors } = extents[0]!;
      const bytes = chunkSectors * sectorBytes;
      const isAt = (brick: BrickNumber) => extents.every(({ holders }) => holders.includes(brick));
      if (!walk.isFetching) {
        for (const { uuid, brick } of pins) {
          walk.note(uuid, bytes, isAt(brick), isPinOpen(state, brick));
        }
        continue;
      }
      const due = pins.filter(({ brick }) => !isAt(brick) && isPinOpen(state, brick));
      if (due.length === 0) continue;
      const targets = [...new Set(due.map(({ brick }) => brick))];
      const holders = [...new Set(extents.flatMap((extent) => extent.holders))];
      const sources = holders.filter((brick) => isReachable(brickOf(state, brick)));
      const kept = holders
        .filter((brick) => !targets.includes(brick))
        .slice(0, holdersMax - targets.length);
      const to = { key, chunkBytes: bytes, targets, sources, kept, full: true };
      fetches.push({ entry, to, volumes: due.map(({ uuid }) => uuid) });
    }
    return fetches;
  }
}

/** A fingerprint of the walk's inputs. When it changes, the pinned copies are scanned again. */
function purposeOf(state: ClusterState, { shard, view }: Replica): string {
  const volumes = volumesWithPin(state, shard).map(({ uuid, branch, pin }) => {
    return `${uuid}/${branch}@${pin}${isPinOpen(state, pin!) ? "" : "-"}`;
  });
  return `${view?.view}:${volumes.join()}`;
}

/** The pinned copies that need the chunks of this map log entry. */
function pinsOfEntry(branches: Branches, state: ClusterState, entry: Entry): PinnedCopy[] {
  const { branch, epoch, generation } = entry;
  // A host write affects only its own generation. A background entry, such as a repair, may change
  // the chunk locations in a record of any age.
  const after = epoch > 0 ? generation : 0;
  const upTo = isPastBranch(branch) ? generation : liveGeneration;
  return branches.pinsBetween(state, ownBranch(branch), after, upTo);
}
