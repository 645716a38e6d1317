import type { Extent } from "../../map/table/grain.ts";
import { giveBack, type LentMemory, lend } from "../../memory/lent-memory.ts";
import { StageTimes } from "../../metrics/stage-times.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import { BrickLatency } from "../../volume/chunks/brick-latency.ts";
import type { ChunkContext } from "../../volume/chunks/chunk-context.ts";
import type { ChunkReader } from "../../volume/chunks/chunk-reader.ts";
import type { FetchOutcome } from "../../volume/chunks/fetch-outcome.ts";
import type { MissingCopy } from "../../volume/chunks/missing-copies.ts";
import { volumeOptionsDefault } from "../../volume/options.ts";
import { noHooks, VolumeStats } from "../../volume/stats.ts";

/** Reads old chunks and assembles new ones from their sectors, on a primary or on a holder. */

/** No host waits for one chunk of a rewrite, and a hedged put leaves garbage. */
const hedgeMs = 1000;

export type UpkeepDeps = Pick<ChunkContext, "platform" | "calls" | "self" | "state">;

export function upkeepContext({ platform, calls, self, state }: UpkeepDeps): ChunkContext {
  return {
    platform,
    calls,
    self,
    state,
    options: volumeOptionsDefault,
    // Separate statistics, so that rewrites do not count as host I/O.
    stats: new VolumeStats(new StageTimes(platform.clock)),
    hooks: noHooks,
    health: new BrickLatency(hedgeMs),
  };
}

export interface Assembly {
  /** The bytes of each new chunk. Null if one of its old chunks cannot be read now. */
  readonly contents: (Buffer | null)[];
  readonly missing: MissingCopy[];
}

/**
 * Makes one chunk from each list of parts. Every old chunk is verified, and comes from this brick
 * if it has a copy. The new bytes are valid until `memory` is released.
 */
export async function assemble(
  { reader, self }: { readonly reader: ChunkReader; readonly self: BrickNumber },
  partsOfEach: readonly (readonly Extent[])[],
  memory: LentMemory,
): Promise<Assembly> {
  const missing = new Set<MissingCopy>();
  const contents: (Buffer | null)[] = partsOfEach.map((parts) => {
    const content = lend(sectorCountOf(parts) * sectorBytes);
    memory.add(() => giveBack(content));
    return content;
  });
  // Large chunks go first: they lie side by side, so that one disk read can get several.
  const wanted = partsOfEach
    .flatMap((parts, at) => parts.map((part) => ({ part, at })))
    .sort((a, b) => b.part.chunkSectors - a.part.chunkSectors);
  const { promise, resolve } = Promise.withResolvers<void>();
  let leftCount = wanted.length;
  for (const { part, at } of wanted) {
    const done = (old: FetchOutcome) => {
      if (old.ok) for (const copy of old.missing ?? []) missing.add(copy);
      if (!old.ok || old.bytes.length !== part.chunkSectors * sectorBytes) contents[at] = null;
      else if (contents[at]) copyPart(part, old.bytes, contents[at]);
      leftCount -= 1;
      if (leftCount === 0) resolve();
    };
    reader.fetch(part, done, true, self);
  }
  reader.flush();
  if (leftCount > 0) await promise;
  return { contents, missing: [...missing] };
}

export function sectorCountOf(parts: readonly Extent[]): number {
  return parts.reduce((sum, { sectorCount }) => sum + sectorCount, 0);
}

export function copyPart(part: Extent, old: Buffer, content: Buffer): void {
  const from = part.chunkSector * sectorBytes;
  old.copy(content, part.firstSector * sectorBytes, from, from + part.sectorCount * sectorBytes);
}
