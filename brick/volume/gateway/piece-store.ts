import { replacingOrder } from "../../cluster/placement/placement.ts";
import { backgroundOrder } from "../../cluster/space/background.ts";
import { verdict } from "../../cluster/space/verdict.ts";
import { type Extent, hasChunk } from "../../map/table/grain.ts";
import type { TimerHandle } from "../../platform/platform.ts";
import type { ChunkToStore, StoreHandle, StoreOutcome } from "../chunks/chunk-writer.ts";
import type { Piece } from "../piece.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import { Lookup } from "./shard-link.ts";

/**
 * Hosts treat "no space" as a write error and do not retry, so it is a gateway's last resort. When
 * bricks refuse a chunk, the gateway first retries it as an overwrite, which may use their reserve.
 * Then it keeps retrying for as long as space may be freed.
 */

export const spaceRetryMs = 200;
/** How long to wait for bricks to report freed space, for instance after a trim. */
const refusalDelayMs = 1000;

/** Whether a write that has found no space since `sinceMs` is to be refused now. */
export function isRefusalDue(attached: AttachedVolume, sinceMs: number): boolean {
  if (attached.nowMs() - sinceMs < refusalDelayMs) return false;
  return verdict(attached.state(), attached.record).is === "refuse";
}

/**
 * Remembers which bricks stored a chunk if that took longer than a GC epoch. The map may reject
 * such a chunk as too old. The retry then goes to the same bricks, which confirm their copies at
 * once, whereas other bricks might throttle it just as long again.
 */
const storedLate = new WeakMap<Piece, Pick<ChunkToStore, "purpose" | "preferred">>();

/** Stores the chunk of one piece. `done` is called once, unless the store is abandoned. */
export class PieceStore implements StoreHandle {
  readonly #attached: AttachedVolume;
  readonly #piece: Piece;
  readonly #chunk: ChunkToStore;
  readonly #done: (outcome: StoreOutcome) => void;
  #storing: StoreHandle | null = null;
  #retry: TimerHandle | null = null;
  #refusedMs: number | null = null;
  #isAbandoned = false;

  constructor(
    attached: AttachedVolume,
    piece: Piece,
    chunk: ChunkToStore,
    done: (outcome: StoreOutcome) => void,
  ) {
    this.#attached = attached;
    this.#piece = piece;
    this.#chunk = chunk;
    this.#done = done;
    const preferred = backgroundOrder(attached.state(), attached.record, chunk.key);
    const placed = storedLate.get(piece) ?? (preferred && { preferred });
    this.#store(placed ? { ...chunk, ...placed } : chunk, () => this.#tryAsOverwrite());
  }

  abandon(): void {
    this.#isAbandoned = true;
    this.#storing?.abandon();
    this.#retry?.cancel();
  }

  #store(chunk: ChunkToStore, refused: () => void): void {
    const attached = this.#attached;
    const stored = (outcome: StoreOutcome) => {
      if (!outcome.ok) return refused();
      if (outcome.gcEpoch < attached.state().gcEpoch) {
        storedLate.set(this.#piece, {
          purpose: chunk.purpose ?? "new",
          preferred: outcome.holders,
        });
      }
      this.#done(outcome);
    };
    const storing = attached.writer.store(chunk, () => attached.record, stored);
    // Keeping the handle is safe even if the store was refused synchronously, because a refusal
    // only starts a look-up or a timer.
    this.#storing = storing;
  }

  #tryAsOverwrite(): void {
    const { grain } = this.#piece;
    this.#refusedMs ??= this.#attached.nowMs();
    const wanted = () => !this.#isAbandoned;
    const lookup = new Lookup(grain, 1, wanted, (reply) => {
      if (this.#isAbandoned) return;
      const replaced = replacedBy(this.#piece, reply?.grains.get(grain) ?? []);
      if (replaced === null) return this.#wait();
      const attached = this.#attached;
      const preferred = replacingOrder(attached.state(), attached.record, replaced);
      this.#store({ ...this.#chunk, purpose: "overwrite", preferred }, () => this.#wait());
    });
    this.#attached.linkOf(grain).lookup(lookup);
  }

  #wait(): void {
    this.#retry = this.#attached.platform.clock.after(spaceRetryMs, () => {
      const isDue = isRefusalDue(this.#attached, this.#refusedMs!);
      if (isDue) this.#done({ ok: false, fault: "no_space" });
      else this.#store(this.#chunk, () => this.#tryAsOverwrite());
    });
  }
}

/** The first extent that the piece overwrites, or null if any of its sectors is unmapped. */
function replacedBy(
  { firstSector, sectorCount }: Piece,
  extents: readonly Extent[],
): Extent | null {
  const overlapOf = (extent: Extent) =>
    Math.min(firstSector + sectorCount, extent.firstSector + extent.sectorCount) -
    Math.max(firstSector, extent.firstSector);
  const replaced = extents.filter((extent) => hasChunk(extent) && overlapOf(extent) > 0);
  const sectors = replaced.reduce((sum, extent) => sum + overlapOf(extent), 0);
  return sectors === sectorCount ? replaced[0]! : null;
}
