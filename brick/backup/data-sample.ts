import { blake3Hex } from "../blake3.ts";
import { isZero } from "../is-zero.ts";
import { grainBytes } from "../sizes.ts";
import { inParallel } from "./pack-reader.ts";

const sampleCountMax = 128;
const readsInFlightMax = 8;
/** Spreads the samples within their stretches, because file systems repeat at even distances. */
const goldenRatio = (1 + Math.sqrt(5)) / 2;

/**
 * A low estimate of the bytes that a disk's content takes in one copy, from a sample of its grains.
 * Zeros and repeated grains take nothing. `read` returns a grain, or null for zeros.
 */
export async function sampledDataBytes(
  sizeBytes: number,
  read: (grain: number) => Promise<Buffer | null>,
): Promise<number> {
  const grainCount = Math.floor(sizeBytes / grainBytes);
  const sampleCount = Math.min(sampleCountMax, grainCount);
  const stretchGrains = grainCount / Math.max(1, sampleCount);
  const found = new Set<string>();
  const readSample = async (at: number) => {
    const data = await read(Math.floor((at + ((at * goldenRatio) % 1)) * stretchGrains));
    if (data !== null && !isZero(data)) found.add(blake3Hex(data));
  };
  await inParallel([...new Array(sampleCount).keys()], readSample, readsInFlightMax);
  // Three standard deviations of the count are left out, so that chance hardly ever refuses data.
  const deviation = Math.sqrt(found.size * (1 - found.size / sampleCountMax));
  return Math.floor(Math.max(0, found.size - 3 * deviation) * stretchGrains) * grainBytes;
}
