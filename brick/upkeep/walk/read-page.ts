import type { MapTable } from "../../map/table/map-table.ts";
import { type GrainKey, keysBetween, tablePrefix } from "../../map/table/map-table-keys.ts";
import { decodeBatch } from "../../platform/kv-batch.ts";

/** A read that checkpoints overtake this often is done on the brick's own thread. */
const triesMax = 4;

export interface PagePlace {
  readonly shard: number;
  readonly incarnation: number;
  readonly after: GrainKey | null;
  readonly last: GrainKey | null;
  readonly limit: number;
}

/**
 * Like `scan` of a base table, without blocking the thread. The records are those of the time when
 * it resolves. They may be fewer than `limit`, or none, although more follow.
 */
export async function readPage(
  table: MapTable,
  { shard, incarnation, after, last, limit }: PagePlace,
): Promise<ReturnType<MapTable["scan"]>> {
  const keys = keysBetween(tablePrefix("base", shard, incarnation), after, last);
  for (let tries = 0; tries < triesMax; tries += 1) {
    const { storedVersion } = table;
    const pairs = await table.kv.scan({ ...keys, limit });
    // After a checkpoint, the cache may have evicted changes that this read has not seen.
    if (table.storedVersion !== storedVersion) continue;
    const read = [...decodeBatch(pairs)].map(({ key, value }): [Buffer, Buffer] => [key, value!]);
    return table.scan("base", shard, incarnation, after, limit, last, read);
  }
  return table.scan("base", shard, incarnation, after, limit, last);
}
