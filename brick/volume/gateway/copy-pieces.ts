import { type ClusterState, grainsPerShardRun } from "../../cluster/cluster-state.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import type { Extent } from "../../map/table/grain.ts";
import { type BrickNumber, grainBytes, sectorBytes } from "../../sizes.ts";
import { copyStepBytesMax } from "../limits.ts";
import type { Piece } from "../piece.ts";
import type { VolumeFault } from "../volume.ts";
import type { CopyCarrier, SourceRequest } from "./copy-carrier.ts";
import { overlaps } from "./copy-carrier.ts";
import type { PieceSource } from "./piece-source.ts";
import { splitReference, splitUnmap } from "./split.ts";

/** Looks up the extents of a copy's source at the primaries of its shards. */
export interface CopyLookup {
  /** The reason why the source may not be read now, or null if it may. */
  refusal(): VolumeFault | null;
  /** The present cluster state. Later look-ups are answered only by primaries that know it. */
  state(): ClusterState;
  /** Looks up consecutive grains of one shard. The reply may cover only a prefix of them. */
  lookUp(request: SourceRequest): void;
  end(): void;
}

/**
 * The pieces of a copy: a chunk reference for each mapped part of the source, and an unmap for the
 * rest. Each step is looked up before any of it is written. If source and target overlap, the copy
 * runs in the direction that never overwrites unread source, like memmove. Both ranges are locked.
 *
 * References come from the primaries of the source's shards, never from a cache, so they are
 * current. The chunks are protected from garbage collection before the target refers to them
 * (chunk-guard.ts), and the shard refuses a reference whose protection is too old. If a chunk was
 * rewritten and collected in between, that part of the source is looked up again.
 *
 * Where references are impossible, the data is read and written instead (copy-carrier.ts).
 */
export class CopyPieces implements PieceSource {
  readonly #lookup: CopyLookup;
  readonly #fromBytes: number;
  readonly #toBytes: number;
  /** The range still to be copied, relative to the start of the copy. */
  #startBytes = 0;
  #endBytes: number;
  readonly #overlaps: boolean;
  readonly #backwards: boolean;
  readonly #carrier: CopyCarrier;
  #abandoned = false;

  constructor(
    lookup: CopyLookup,
    range: {
      fromBytes: number;
      toBytes: number;
      lengthBytes: number;
      /** Whether source and target are in the same volume. */
      sameVolume: boolean;
    },
    carrier: CopyCarrier,
  ) {
    this.#carrier = carrier;
    this.#lookup = lookup;
    this.#fromBytes = range.fromBytes;
    this.#toBytes = range.toBytes;
    this.#endBytes = range.lengthBytes;
    this.#overlaps =
      range.sameVolume && overlaps(range.fromBytes, range.toBytes, range.lengthBytes);
    this.#backwards = range.sameVolume && range.toBytes > range.fromBytes;
  }

  get exhausted(): boolean {
    return this.#startBytes === this.#endBytes;
  }

  takePieces(ready: (pieces: Piece[]) => void, failed: (fault: VolumeFault) => void): void {
    const refusal = this.#lookup.refusal();
    if (refusal !== null) failed(refusal);
    else this.#lookUpStep({ ...this.#step(), mustCarry: this.#overlaps }, ready, failed);
  }

  renew(
    { grain, firstSector, lengthBytes }: Piece,
    ready: (pieces: Piece[]) => void,
    failed: (fault: VolumeFault) => void,
    isLast: boolean,
  ): void {
    const toBytes = grain * grainBytes + firstSector * sectorBytes;
    const fromBytes = toBytes - this.#toBytes + this.#fromBytes;
    const refusal = this.#lookup.refusal();
    if (refusal !== null) failed(refusal);
    else this.#lookUpStep({ fromBytes, lengthBytes, mustCarry: isLast }, ready, failed);
  }

  #lookUpStep(
    part: { fromBytes: number; lengthBytes: number; mustCarry: boolean },
    ready: (pieces: Piece[]) => void,
    failed: (fault: VolumeFault) => void,
  ): void {
    const { fromBytes, lengthBytes } = part;
    const firstGrain = Math.floor(fromBytes / grainBytes);
    const endGrain = Math.ceil((fromBytes + lengthBytes) / grainBytes);
    const found = new Map<number, readonly Extent[]>();
    const knownState = this.#lookup.state();
    const wanted = () => !this.#abandoned;
    const look = (grain: number): void => {
      const done = (reply: MapLookupReply | null) => {
        if (this.#abandoned) return;
        // No reply: the command's deadline or the end of the attachment will fail the copy.
        if (reply === null) return;
        for (const [at, extents] of reply.grains) found.set(at, extents);
        const next = grain + reply.coveredCount;
        if (next < endGrain) look(next);
        else if (!part.mustCarry && !this.#carrier.isNeededFor(found))
          ready(this.#pieces(fromBytes, lengthBytes, found, knownState));
        else {
          const toBytes = this.#toBytes + fromBytes - this.#fromBytes;
          const again = () => this.#lookUpStep(part, ready, failed);
          this.#carrier.carry({ fromBytes, toBytes, lengthBytes, found }, { ready, again, failed });
        }
      };
      this.#lookup.lookUp({ firstGrain: grain, grainCount: endGrain - grain, wanted, done });
    };
    look(firstGrain);
  }

  abandon(): void {
    this.#abandoned = true;
    this.#carrier.abandon();
    this.#lookup.end();
  }

  /** Picks the next source range: at most `copyStepBytesMax`, all in the same shard. */
  #step(): { fromBytes: number; lengthBytes: number } {
    const runBytes = grainsPerShardRun * grainBytes;
    const restBytes = this.#endBytes - this.#startBytes;
    if (!this.#backwards) {
      const fromBytes = this.#fromBytes + this.#startBytes;
      const toRunEnd = runBytes - (fromBytes % runBytes);
      const lengthBytes = Math.min(
        restBytes,
        toRunEnd,
        copyStepBytesMax - (fromBytes % grainBytes),
      );
      this.#startBytes += lengthBytes;
      return { fromBytes, lengthBytes };
    }
    const endBytes = this.#fromBytes + this.#endBytes;
    const intoRun = endBytes % runBytes === 0 ? runBytes : endBytes % runBytes;
    const intoGrain = endBytes % grainBytes;
    const inStep = intoGrain === 0 ? copyStepBytesMax : copyStepBytesMax - grainBytes + intoGrain;
    const lengthBytes = Math.min(restBytes, intoRun, inStep);
    this.#endBytes -= lengthBytes;
    return { fromBytes: endBytes - lengthBytes, lengthBytes };
  }

  #pieces(
    fromBytes: number,
    lengthBytes: number,
    found: ReadonlyMap<number, readonly Extent[]>,
    knownState: ClusterState,
  ): Piece[] {
    const shiftBytes = this.#toBytes - this.#fromBytes;
    const endBytes = fromBytes + lengthBytes;
    const pieces: Piece[] = [];
    let at = fromBytes;
    const unmapTo = (to: number) => {
      if (to > at) pieces.push(...splitUnmap(at + shiftBytes, to - at));
    };
    for (const [grain, extents] of found) {
      for (const extent of extents) {
        const start = grain * grainBytes + extent.firstSector * sectorBytes;
        const from = Math.max(at, start);
        const to = Math.min(endBytes, start + extent.sectorCount * sectorBytes);
        if (to <= from) continue;
        unmapTo(from);
        const { key, owner, holders, chunkSectors } = extent;
        const chunkSector = extent.chunkSector + (from - start) / sectorBytes;
        const onMissing = (bricks: readonly BrickNumber[]) => {
          const missing = bricks.map((brick) => ({ key, brick }));
          this.#carrier.healMissing(grain, missing);
        };
        const part = { key, owner, holders, chunkSector, chunkSectors, knownState, onMissing };
        pieces.push(...splitReference(from + shiftBytes, to - from, part));
        at = to;
      }
    }
    unmapTo(endBytes);
    return pieces;
  }
}
