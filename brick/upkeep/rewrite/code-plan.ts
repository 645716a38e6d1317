import { codedBytesMin } from "../../chunk/fragment.ts";
import type { ColdForm } from "../../cluster/branches.ts";
import { type Code, widthOf } from "../../cluster/volume-codes.ts";
import { type Extent, hasChunk, isAsWritten } from "../../map/table/grain.ts";
import { formKeyOf, storedBytesOf } from "../../map/table/stored-parts.ts";
import { sectorBytes } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import { type CodeCounts, noCounts } from "./code-counts.ts";
import type { DefragOptions } from "./defrag-options.ts";
import { type NewChunk, planPack, sourcesOf } from "./rewrite-plan.ts";
import type { ReadRecord } from "./rewrite-records.ts";

/** Whether cold data get another form than the copies that they were written as. */
export function changesForm(form: ColdForm | null): boolean {
  return form?.dataFragments !== undefined;
}

/** The k that a chunk of this length gets; undefined for copies. */
export function dataFragmentsFor(code: Code, chunkSectors: number): number | undefined {
  return chunkSectors * sectorBytes >= codedBytesMin ? code.dataFragments : undefined;
}

/** Too few fragments are no reason for a rewrite: repair adds them. */
function hasForm(code: Code, { chunkSectors, dataFragments, holders }: Extent): boolean {
  if (dataFragments !== dataFragmentsFor(code, chunkSectors)) return false;
  return dataFragments === undefined || holders.length <= widthOf(code);
}

/**
 * Counts the chunks of one grain's records, and plans the rewrite of the cold ones. A chunk is cold
 * if a cold record names it, or if it has been coded before. A cold present record in many pieces
 * is packed first, because each fragment costs an index entry. Any other chunk keeps its key.
 */
export function planCoding(
  records: readonly ReadRecord[],
  code: Code,
  coldOp: number,
  options: DefragOptions,
): { counts: CodeCounts; chunks: NewChunk[] } {
  const extentsOf = (some: readonly ReadRecord[]) =>
    some.flatMap(({ value }) => value.extents.filter(hasChunk));
  const cold = records.filter(({ value }) => value.op <= coldOp);
  const coldKeys = new Set(extentsOf(cold).map(({ key }) => keyName(key)));
  const nameOf = (extent: Extent) => `${keyName(formKeyOf(extent))}${hasForm(code, extent)}`;
  const counts = noCounts();
  const due = new Set<string>();
  for (const extent of new Map(extentsOf(records).map((each) => [nameOf(each), each])).values()) {
    const bytes = extent.chunkSectors * sectorBytes;
    counts.dataBytes += bytes;
    counts.storedBytes += storedBytesOf(extent, extent.chunkSectors);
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
  const mayPack = code.dataFragments !== undefined && present.length > 1;
  if (due.size === 0 && !mayPack) return { counts, chunks: [] };
  const sources = sourcesOf(records.map(({ value }) => value.extents));
  const chunks = (mayPack && planPack(present, sources, options)) || [];
  const packed = new Set(chunks.flatMap(({ parts }) => parts.map(({ source }) => source)));
  for (const source of sources.values()) {
    if (packed.has(source) || !due.delete(keyName(source.key))) continue;
    const { firstSector, sectorCount, keyDomain } = source;
    const whole = { firstSector, sectorCount };
    chunks.push({ ...whole, keyDomain, parts: [{ ...whole, source }] });
  }
  return { counts, chunks };
}
