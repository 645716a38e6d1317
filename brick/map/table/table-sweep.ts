import { assert } from "../../assert.ts";
import { keyAfter } from "../../platform/kv-key.ts";
import type { Kv } from "../../platform/platform.ts";
import {
  keyPrefix,
  recordsEnd,
  type TableName,
  type TableRange,
  tableOfKey,
  tablePrefix,
} from "./map-table-keys.ts";

/** The most tables that one step searches for, and the most that it reads. */
const stepTablesMax = 16;

/** Whether a replica still uses this table. A discarded one must never be used again. */
export type IsLive = (table: TableName) => boolean;

/**
 * Finds the stored records of tables that replicas have discarded.
 *
 * It searches the store for tables once, and learns of later ones from checkpoints, which alone
 * write records. Polling would block the brick: a seek passes every deleted key until RocksDB
 * compacts it, which took 0.2 s for a table of 200,000 records.
 */
export class TableSweep {
  /** The tables that may have stored records, by prefix, with the keys that are not yet swept. */
  readonly #tables = new Map<string, TableRange>();
  /** Null once the search has ended. */
  #searchFrom: Buffer | null = Buffer.from([keyPrefix]);

  /** Call when a checkpoint has written to a table. If it is being swept, that begins again. */
  noteWritten({ kind, shard, incarnation }: TableName): void {
    this.#add(tablePrefix(kind, shard, incarnation));
  }

  /** Returns up to `limit` further keys of discarded tables. The caller must remove them. */
  step(kv: Pick<Kv, "range">, isLive: IsLive, limit: number): Buffer[] {
    assert(limit >= 1);
    this.#search(kv);
    const keys: Buffer[] = [];
    const discarded = [...this.#tables].filter(([, table]) => !isLive(table));
    for (const [name, table] of discarded.slice(0, stepTablesMax)) {
      for (const [key] of kv.range(table.start, table.end, limit - keys.length)) keys.push(key);
      if (keys.length === limit) {
        table.start = keyAfter(keys.at(-1)!);
        break;
      }
      this.#tables.delete(name);
    }
    return keys;
  }

  #search(kv: Pick<Kv, "range">): void {
    for (let count = 0; count < stepTablesMax && this.#searchFrom !== null; count += 1) {
      const key = kv.range(this.#searchFrom, recordsEnd, 1)[0]?.[0];
      if (key !== undefined) this.#add(key);
      this.#searchFrom = key === undefined ? null : tableOfKey(key).end;
    }
  }

  #add(key: Buffer): void {
    const table = tableOfKey(key);
    this.#tables.set(table.start.toString("latin1"), table);
  }
}
