import { MiB } from "../../sizes.ts";

/** If at least this share of recent chunks were duplicates, the gateway keeps no local copies. */
const duplicatesShareMax = 1 / 8;
/** The duplicate share is a moving average over about this many chunks stored on other bricks. */
const averagedChunks = 64;
/** The limit for bytes in flight to the local brick. Beyond it, other bricks take the copies. */
const inFlightBytesMax = 8 * MiB;

/**
 * Decides whether the gateway's brick keeps a copy of new chunks, regardless of key placement.
 *
 * It does not while its disk is busy, or while many chunks are duplicates: gateways that write the
 * same content, such as one system image, would otherwise each keep a copy.
 */
export class LocalCopyPolicy {
  #duplicatesShare = 0;
  #inFlightBytes = 0;

  get isWanted(): boolean {
    return this.#duplicatesShare < duplicatesShareMax && this.#inFlightBytes < inFlightBytesMax;
  }

  recordRemoteCopy(isDuplicate: boolean): void {
    this.#duplicatesShare += (Number(isDuplicate) - this.#duplicatesShare) / averagedChunks;
  }

  putSent(bytes: number): void {
    this.#inFlightBytes += bytes;
  }

  putAnswered(bytes: number): void {
    this.#inFlightBytes -= bytes;
  }
}
