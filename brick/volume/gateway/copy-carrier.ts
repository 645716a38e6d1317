import { type VolumeRecord, volumeByUuid } from "../../cluster/cluster-state.ts";
import { isGone } from "../../cluster/losses.ts";
import { canReferTo, missingPin } from "../../cluster/placement/redundancy.ts";
import { mayBeConverted } from "../../cluster/volume-codes.ts";
import type { VolumeCipher } from "../../crypt/volume-cipher.ts";
import { type Extent, hasChunk, isAsWritten } from "../../map/table/grain.ts";
import { grainBytes, sectorBytes } from "../../sizes.ts";
import { type FetchOutcome, lossName } from "../chunks/fetch-outcome.ts";
import { healingLookUp, type MissingCopy } from "../chunks/missing-copies.ts";
import type { Piece } from "../piece.ts";
import type { VolumeFault } from "../volume.ts";
import type { CopyCommand } from "../volume-command.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import { unavailable } from "./operation.ts";
import type { Lookup } from "./shard-link.ts";
import { splitWrite } from "./split.ts";

export type SourceRequest = Pick<Lookup, "firstGrain" | "grainCount" | "wanted" | "done">;

/** One step of a copy: its range and the extents of its source grains. */
export interface CopyStep {
  readonly fromBytes: number;
  readonly toBytes: number;
  readonly lengthBytes: number;
  readonly found: ReadonlyMap<number, readonly Extent[]>;
}

/** One source extent to copy. Its whole chunk is fetched, since most copies cover whole files. */
interface Share {
  readonly grain: number;
  readonly extent: Extent;
  readonly firstSector: number;
  readonly endSector: number;
}

export interface Carried {
  ready(pieces: Piece[]): void;
  /** Called when a chunk was not found, so that the source range must be looked up again. */
  again(): void;
  failed(fault: VolumeFault): void;
}

/** The delay before a copy retries a chunk that it did not find. */
const retryEveryMs = 100;
/** The most fetches in flight. A step may have 8,192, which would fill the holders' read queues. */
const batchSharesMax = 128;

/**
 * Copies by reading and writing, where the target can't refer to the source's chunks:
 *
 * - from or to an encrypted volume, because ciphertext is bound to its address;
 * - from coded or compressed chunks, because only a primary's own rewrite may name those;
 * - where the ranges overlap, because one piece would release the source of another;
 * - where a chunk has fewer copies or failure domains than a write to the target must get;
 * - where the target's pinned brick lacks a chunk, because it needs all acknowledged data;
 * - where a mirror streams the target's writes, because the other site has none of these chunks.
 */
export class CopyCarrier {
  readonly #attached: AttachedVolume;
  readonly #source: VolumeRecord;
  readonly #lookUp: (request: SourceRequest) => void;
  #abandoned = false;
  /** Chunks that an earlier attempt found on no brick. */
  #lost = new Set<string>();

  constructor(
    attached: AttachedVolume,
    source: VolumeRecord,
    lookUp: (request: SourceRequest) => void,
  ) {
    this.#lookUp = lookUp;
    this.#attached = attached;
    this.#source = source;
  }

  /** Whether these source extents must be copied as data instead of by reference. */
  isNeededFor(found: CopyStep["found"]): boolean {
    const { record } = this.#attached;
    if (carriesAll(this.#attached, this.#source)) return true;
    const chunks = [...found.values()].flat().filter(hasChunk);
    if (!chunks.every(isAsWritten)) return true;
    const state = this.#attached.state();
    const bricksOf = ({ holders }: Extent) => holders.filter((at) => !isGone(state, at));
    if (chunks.some((chunk) => !canReferTo(state, record, bricksOf(chunk)))) return true;
    return chunks.some(({ holders }) => missingPin(state, record, holders) !== null);
  }

  /** Like `AttachedVolume.healMissing`, for a grain of the source. */
  healMissing(grain: number, missing: readonly MissingCopy[]): void {
    const { calls, platform } = this.#attached;
    const callbacks = healingLookUp(calls, platform.clock, missing);
    this.#lookUp({ firstGrain: grain, grainCount: 1, ...callbacks });
  }

  abandon(): void {
    this.#abandoned = true;
  }

  carry(step: CopyStep, { ready, again, failed }: Carried): void {
    const source = volumeByUuid(this.#attached.state(), this.#source.uuid);
    if (source === undefined) {
      failed({ code: "deleted" });
      return;
    }
    const cipher = this.#attached.cipherOf(source);
    const plain = Buffer.alloc(step.lengthBytes);
    const shares = sharesOf(step);
    const { reader, platform } = this.#attached;
    let waiting = 0;
    let ended = false;
    const end = (why: "again" | VolumeFault | null) => {
      if (ended || this.#abandoned) return;
      waiting -= 1;
      if (why === null && waiting > 0) return;
      if (why === null && shares.length > 0) {
        platform.clock.soon(fetchBatch);
        return;
      }
      ended = true;
      if (why === null) ready(splitWrite(step.toBytes, [plain]));
      else if (why !== "again") failed(why);
      else {
        platform.clock.after(retryEveryMs, () => {
          if (!this.#abandoned) again();
        });
      }
    };
    const fetchBatch = () => {
      if (this.#abandoned) return;
      const batch = shares.splice(0, batchSharesMax);
      waiting = batch.length + 1;
      for (const share of batch) {
        reader.fetch(share.extent, (outcome) =>
          end(this.#take(step, share, cipher, outcome, plain)),
        );
      }
      reader.flush();
      end(null);
    };
    fetchBatch();
  }

  /** Copies one source extent's bytes to `into`. Returns null, "again" to retry, or a fault. */
  #take(
    step: CopyStep,
    share: Share,
    cipher: VolumeCipher | null,
    outcome: FetchOutcome,
    into: Buffer,
  ): "again" | VolumeFault | null {
    const { grain, extent, firstSector } = share;
    const atBytes = grain * grainBytes + firstSector * sectorBytes;
    if (!outcome.ok) {
      // The chunk may have been rewritten. It is lost only if a second look-up still returns it.
      const name = lossName(extent);
      if (outcome.fault !== "lost") return "again";
      if (this.#lost.has(name)) return { code: "lost", offsetBytes: atBytes };
      this.#lost.add(name);
      return "again";
    }
    if (outcome.missing) this.healMissing(grain, outcome.missing);
    const bytes = bytesOf(share, cipher, outcome.bytes);
    if (bytes === null) {
      return unavailable(`what grain ${grain} of the source holds does not fit its chunk`);
    }
    bytes.copy(into, atBytes - step.fromBytes);
    return null;
  }
}

/** Whether a copy from `source` is likely to move data, so that it counts towards limits. */
export function mayCarry(
  attached: AttachedVolume,
  copy: CopyCommand,
  source?: VolumeRecord,
): boolean {
  const isOwn = copy.source.uuid === attached.record.uuid;
  if (isOwn && overlaps(copy.source.offsetBytes, copy.offsetBytes, copy.lengthBytes)) return true;
  const hasFewer = source !== undefined && source.copies < attached.record.copies;
  return hasFewer || carriesAll(attached, source) || mayBeConverted(source ?? {});
}

/** Whether a copy within one volume overwrites some of its source. */
export function overlaps(fromBytes: number, toBytes: number, lengthBytes: number): boolean {
  return Math.abs(toBytes - fromBytes) < lengthBytes;
}

/** Whether a copy from `source` moves all its data, wherever the chunks are. */
function carriesAll({ cipher, mirror }: AttachedVolume, source?: VolumeRecord): boolean {
  return mirror?.isActive === true || cipher !== null || source?.keyDomain !== undefined;
}

function sharesOf({ fromBytes, lengthBytes, found }: CopyStep): Share[] {
  const shares: Share[] = [];
  for (const [grain, extents] of found) {
    const from = Math.max(0, (fromBytes - grain * grainBytes) / sectorBytes);
    const to = (fromBytes + lengthBytes - grain * grainBytes) / sectorBytes;
    for (const extent of extents) {
      const firstSector = Math.max(from, extent.firstSector);
      const endSector = Math.min(to, extent.firstSector + extent.sectorCount);
      if (firstSector < endSector) shares.push({ grain, extent, firstSector, endSector });
    }
  }
  return shares;
}

function bytesOf(share: Share, cipher: VolumeCipher | null, chunk: Buffer): Buffer | null {
  const { grain, extent, firstSector, endSector } = share;
  if (cipher !== null) return cipher.open(grain, extent, share, chunk, 0);
  if (extent.keyDomain !== undefined) return null;
  const start = (extent.chunkSector + firstSector - extent.firstSector) * sectorBytes;
  const end = start + (endSector - firstSector) * sectorBytes;
  return end > chunk.length ? null : chunk.subarray(start, end);
}
