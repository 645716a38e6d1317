import { overlaysOf } from "../map/replica/replica.ts";
import { decodeCheckpoint } from "../map/replica/replica-metadata.ts";
import { mappedInRecord } from "../map/table/grain-splice.ts";
import {
  keyPrefix,
  kindByte,
  parseKey,
  stateByte,
  tableOfKey,
  tablePrefix,
  tablePrefixBytes,
} from "../map/table/map-table-keys.ts";
import { keyAfter } from "../platform/kv-key.ts";
import { DiskError, type Kv } from "../platform/platform.ts";
import { indexEnd } from "../store/index/store-keys.ts";
import type { KeyRange } from "./key-range.ts";
import type { SalvagedKv, StoppedFiles } from "./stopped-disk.ts";

const folder = "index";
/** The key range of all index data except chunk locations: map, checkpoint and segment rows. */
const mapKeys: KeyRange = { first: indexEnd, end: Buffer.from([0xff]) };
const pagePairs = 1024;

/** The index of a stopped brick. */
export interface OpenedIndex {
  /** If the index is damaged, this holds only the salvaged part of the map. */
  readonly kv: Kv;
  /** Keys of the map whose records may be missing. */
  readonly lost: readonly KeyRange[];
  readonly fault: "index_lost" | "index_damaged" | null;
}

export async function openIndex(files: StoppedFiles): Promise<OpenedIndex> {
  const sound = await orNull(async () => {
    const kv = await files.copyKv(folder);
    return countTables(kv).short.length === 0 ? kv : null;
  });
  if (sound !== null) return { kv: sound, lost: [], fault: null };
  const salvaged = await orNull(() => files.salvageKv(folder, mapKeys));
  if (salvaged === null) return { kv: await files.emptyKv(), lost: [], fault: "index_lost" };
  return { kv: salvaged.kv, lost: lostIn(salvaged), fault: "index_damaged" };
}

async function orNull<T>(act: () => Promise<T>): Promise<T | null> {
  try {
    return await act();
  } catch (error) {
    if (error instanceof DiskError) return null;
    throw error;
  }
}

/**
 * The key ranges that may be lost. If a gap's end is unknown, only its sector counts can show that
 * a map table is whole. They follow the records in a file, so a truncation may have taken them too.
 */
function lostIn({ kv, gaps }: SalvagedKv): KeyRange[] {
  const known = gaps.flatMap(({ first, end }) => (end === null ? [] : [{ first, end }]));
  const truncations = gaps.filter(({ end }) => end === null).map(({ first }) => first);
  if (gaps.length > 0 && truncations.length === 0) return known;
  const from = truncations.sort(Buffer.compare)[0] ?? mapKeys.first;
  const { short, uncounted } = countTables(kv);
  const tables = [...short, ...uncounted].filter(({ end }) => from.compare(end) < 0);
  const truncated = tables.map(({ first, end }) => ({
    first: from.compare(first) > 0 ? from : first,
    end,
  }));
  return [...known, ...truncated];
}

/**
 * Compares the map tables with the checkpoint. `short` ones hold fewer mapped sectors than it says,
 * as when RocksDB has lost the list of its newest files and silently opens without them. It has
 * no count for the `uncounted` ones, which include all overlays.
 */
function countTables(kv: Kv): { short: KeyRange[]; uncounted: KeyRange[] } {
  const counted = new Set<string>();
  const uncounted = new Set<string>();
  /** For each table and branch: the mapped sectors found, minus the checkpoint's count. */
  const differences = new Map<string, number>();
  const count = (table: Buffer, branch: number, sectors: number) => {
    const name = `${table.toString("latin1", 0, tablePrefixBytes)}${branch}`;
    differences.set(name, (differences.get(name) ?? 0) + sectors);
  };
  for (const [key, value] of pairsIn(kv, mapKeys)) {
    if (key[0] !== keyPrefix) continue;
    if (key[1] === kindByte.base) count(key, parseKey(key).branch, mappedInRecord(value));
    const state = key[1] === stateByte ? decodeCheckpoint(value) : null;
    if (state === null) continue;
    const table = tablePrefix("base", state.shard, state.metadata.incarnation);
    counted.add(table.toString("latin1"));
    for (const [branch, sectors] of state.mapped) count(table, branch, -sectors);
    for (const { incarnation } of overlaysOf(state.metadata)) {
      uncounted.add(tablePrefix("overlay", state.shard, incarnation).toString("latin1"));
    }
  }
  const short = new Set<string>();
  for (const [name, difference] of differences) {
    const table = name.slice(0, tablePrefixBytes);
    if (!counted.has(table)) uncounted.add(table);
    else if (difference < 0) short.add(table);
  }
  return { short: [...short].map(keysOfTable), uncounted: [...uncounted].map(keysOfTable) };
}

function keysOfTable(prefix: string): KeyRange {
  const { start, end } = tableOfKey(Buffer.from(prefix, "latin1"));
  return { first: start, end };
}

function* pairsIn(kv: Kv, { first, end }: KeyRange): IterableIterator<[Buffer, Buffer]> {
  for (let from = first; ;) {
    const pairs = kv.range(from, end, pagePairs);
    yield* pairs;
    if (pairs.length < pagePairs) return;
    from = keyAfter(pairs.at(-1)![0]);
  }
}
