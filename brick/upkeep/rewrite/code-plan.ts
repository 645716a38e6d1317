import { compressChunk } from "../../chunk/compression.ts";
import { codedBytesMin } from "../../chunk/fragment.ts";
import type { ColdForm } from "../../cluster/branches.ts";
import { type Code, changesForm, costOf, widthOf } from "../../cluster/volume-codes.ts";
import { type Extent, hasStoredChunk, isAsWritten } from "../../map/table/grain.ts";
import { copyBytesOf, formKeyOf, storedBytesOf } from "../../map/table/stored-parts.ts";
import { sectorBytes } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import { type CodeCounts, noCounts } from "./code-counts.ts";
import {
  type NewChunk,
  type Pack,
  planPack,
  planWhole,
  readSectorsOf,
  rewriteChunksMax,
  sourcesOf,
} from "./rewrite-plan.ts";
import type { ReadRecord } from "./rewrite-records.ts";

type Wanted = Code & ColdForm;

/** Compression must save a quarter of the space, because it makes every small read a whole one. */
const compressedShareMax = 3 / 4;
/** A grain is packed before it is coded if it has this many chunks, or hidden sectors. */
const packedChunksMin = 8;
const packedHiddenSectorsMin = 64;

/** The k that a chunk of this length gets; undefined for copies. */
function dataFragmentsFor(code: Code, chunkBytes: number): number | undefined {
  return chunkBytes >= codedBytesMin ? code.dataFragments : undefined;
}

/** The bytes and the form in which a new chunk is stored. Compressed data stay compressed. */
export function storedFormOf(code: Wanted, { parts, keyDomain }: NewChunk, plain: Buffer) {
  const formOf = (content: Buffer, compressedSectors?: number) => {
    return { content, dataFragments: dataFragmentsFor(code, content.length), compressedSectors };
  };
  const isWanted = code.compress || parts.every(({ source }) => source.compressedSectors);
  if (!isWanted || keyDomain !== undefined) return formOf(plain);
  // A chunk that shrinks below `codedBytesMin` is kept in copies, and may take more than before.
  const spaceOf = ({ length }: Buffer) =>
    length * costOf({ copies: code.copies, dataFragments: dataFragmentsFor(code, length) });
  const shrunk = compressChunk(plain);
  const pays = shrunk !== null && spaceOf(shrunk) <= compressedShareMax * spaceOf(plain);
  return pays ? formOf(shrunk, shrunk.length / sectorBytes) : formOf(plain, 0);
}

/** Too few fragments are no reason for a rewrite: repair adds them. */
function hasForm(code: Wanted, extent: Extent): boolean {
  const { chunkSectors, compressedSectors, dataFragments, holders, keyDomain } = extent;
  const mayShrink = keyDomain === undefined && chunkSectors * sectorBytes >= codedBytesMin;
  if (code.compress && mayShrink && compressedSectors === undefined) return false;
  if (dataFragments !== dataFragmentsFor(code, copyBytesOf(extent))) return false;
  return dataFragments === undefined || holders.length <= widthOf(code);
}

/**
 * Counts the chunks of one grain's records, and plans the rewrite of the cold ones. A chunk is cold
 * if a cold record names it, or if it has been coded before. A cold present record in many pieces
 * is packed first, because each fragment costs an index entry. Any other chunk stays whole.
 * Chunks beyond `rewriteChunksMax` are left for the next plan.
 */
export function planCoding(
  records: readonly ReadRecord[],
  code: Wanted,
  coldOp: number,
): { counts: CodeCounts; chunks: NewChunk[] } {
  const extentsOf = (some: readonly ReadRecord[]) =>
    some.flatMap(({ value }) => value.extents.filter(hasStoredChunk));
  const cold = records.filter(({ value }) => value.op <= coldOp);
  const coldKeys = new Set(extentsOf(cold).map(({ key }) => keyName(key)));
  const nameOf = (extent: Extent) => `${keyName(formKeyOf(extent))}${hasForm(code, extent)}`;
  const counts = noCounts();
  const due = new Set<string>();
  for (const extent of new Map(extentsOf(records).map((each) => [nameOf(each), each])).values()) {
    const bytes = extent.chunkSectors * sectorBytes;
    counts.dataBytes += bytes;
    counts.storedBytes += storedBytesOf(extent);
    if (hasForm(code, extent)) {
      if (extent.dataFragments !== undefined) counts.codedBytes += bytes;
      continue;
    }
    counts.waitingBytes += bytes;
    if (isAsWritten(extent) && !coldKeys.has(keyName(extent.key))) continue;
    counts.dueBytes += bytes;
    due.add(keyName(extent.key));
  }
  const present = cold.find(({ generation }) => generation === 0)?.value.extents ?? [];
  const mayPack = changesForm(code) && present.length > 1;
  if (due.size === 0 && !mayPack) return { counts, chunks: [] };
  const sources = sourcesOf(records.map(({ value }) => value.extents));
  const pack = mayPack ? planPack(present, sources) : null;
  const chunks = pack !== null && isWorthIt(pack) ? [...pack.chunks] : [];
  const packed = new Set(chunks.flatMap(({ parts }) => parts.map(({ source }) => source)));
  for (const source of sources.values()) {
    if (chunks.length >= rewriteChunksMax) break;
    if (packed.has(source) || !due.has(keyName(source.key))) continue;
    chunks.push(planWhole(source));
  }
  return { counts, chunks };
}

function isWorthIt({ sources }: Pack): boolean {
  const hiddenSectors = sources.reduce((sum, it) => sum + it.chunkSectors - readSectorsOf(it), 0);
  return (
    sources.length >= packedChunksMin ||
    (sources.length > 1 && hiddenSectors >= packedHiddenSectorsMin)
  );
}
