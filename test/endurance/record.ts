import { percentile } from "../failures/rounds.ts";

/** What an endurance run measures. All times are milliseconds since 1970. */

export const siteNames = ["primary", "secondary"] as const;
export type SiteName = (typeof siteNames)[number];

/** A transaction that PostgreSQL has acknowledged. */
export interface Transaction {
  readonly client: number;
  readonly endMs: number;
  /** From its real start. A pause delays only those in flight, so pauses are reported besides. */
  readonly latencyMs: number;
}

export interface ProcessUse {
  readonly memoryBytes: number;
  readonly openFiles: number;
  /** The part of `openFiles` that are segments of a log, and not deleted. */
  readonly openSegments: number;
}

export interface SiteSample {
  readonly atMs: number;
  readonly site: SiteName;
  /** The brick that is never restarted, so that a leak adds up in it. */
  readonly oldest: ProcessUse;
  /** All bricks, with their backup processes. */
  readonly all: ProcessUse;
  /** The parts of `all`, which show where a growth comes from. */
  readonly bricks: readonly ProcessUse[];
  readonly backups: ProcessUse;
  /** The oldest brick's objects and buffers, with garbage but without freed pages. */
  readonly heapBytes: number;
  readonly bufferBytes: number;
  readonly capacityBytes: number;
  /** As `endisk status` reports it. */
  readonly usedBytes: number;
  /** What the bricks' folders take of the disk. */
  readonly folderBytes: number;
  /** What the database's files take, times the volume's copies. */
  readonly dataBytes: number;
  /** What the running bricks have copied to restore redundancy. */
  readonly repairedBytes: number;
  readonly problems: readonly { readonly code: string; readonly what: string }[];
}

export interface RunRecord {
  startMs: number;
  endMs: number;
  /** In the order of their ends. */
  transactions: readonly Transaction[];
  readonly samples: SiteSample[];
  readonly faultsMs: number[];
}

/** Parses the log of `pgbench --log --rate` (its manual, "Per-Transaction Logging"). */
export function parseTransactions(log: string): Transaction[] {
  return log.split("\n").flatMap((line) => {
    if (line === "") return [];
    if (!/^\d+( \d+){6}$/.test(line)) throw new Error(`pgbench has logged "${line}"`);
    const [client, , totalUs, , seconds, micros, lagUs] = line.split(" ").map(Number);
    // The lag is the time for which the transaction was overdue before it began.
    const latencyMs = (totalUs! - lagUs!) / 1000;
    return { client: client!, endMs: 1000 * seconds! + micros! / 1000, latencyMs };
  });
}

export function latencyAt(transactions: readonly Transaction[], percent: number): number {
  const latenciesMs = transactions.map(({ latencyMs }) => latencyMs);
  return percentile(latenciesMs, percent);
}
