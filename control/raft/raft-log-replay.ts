import {
  decodeIdentities,
  decodeRecord,
  entryOf,
  type FoundTail,
  recordAlignBytes,
  recordBytes,
  restartIdentity,
  type ScannedRecord,
  type Tail,
} from "./raft-log-format.ts";
import type { Entry, Hole } from "./raft-types.ts";

/** The value of `lostThroughIndex` when the extent of a loss is unknown. */
export const unknownIndex = Number.MAX_SAFE_INTEGER;

export interface LogFile {
  readonly number: number;
  readonly bytes: Buffer;
}

export interface Replayed {
  /** The consecutive log entries. A damaged one is a `Hole`, with only its index and term. */
  readonly log: readonly (Entry | Hole)[];
  /** The number of the next batch to write. */
  readonly nextBatch: number;
  /** Where to truncate a torn write: a flush that never finished, so was never acknowledged. */
  readonly torn: { readonly file: number; readonly atBytes: number } | null;
  /** Byte ranges that were durable but are now unreadable. They are repaired, never truncated. */
  readonly damage: readonly {
    readonly file: number;
    readonly fromBytes: number;
    readonly toBytes: number;
  }[];
  /**
   * Null unless entries after `log` are lost, terms included. Then it is the highest index that may
   * have been acknowledged, or `unknownIndex` if even that is unknown.
   */
  readonly lostThroughIndex: number | null;
  /** The highest entry index in each log file. */
  readonly files: { number: number; highestIndex: number }[];
  /** End of the last file's content. Only zeros follow. */
  readonly lastFileEndBytes: number;
  /** True if the log must be rewritten, because it is damaged or superseded by the snapshot. */
  readonly mustRestart: boolean;
}

/** A record, or a gap of invalid bytes between two records. */
type Piece =
  | { readonly type: "record"; readonly file: number; readonly record: ScannedRecord }
  | {
      readonly type: "gap";
      readonly file: number;
      readonly fromBytes: number;
      readonly toBytes: number;
    };

/**
 * Rebuilds the log from its files. Torn writes are distinguished from damage as in PAR (Alagappan
 * et al., FAST 2018): a batch is written only after the previous batch and `tail` are durable. So a
 * bad batch is torn only if it is the last one and `tail` does not cover it. `tail` covers every
 * acknowledged batch, unless it is damaged itself.
 */
export function replayLog(
  files: readonly LogFile[],
  tail: FoundTail,
  /** Index and term of the snapshot; zeros if there is none. */
  snapshot: Hole,
): Replayed {
  const scanned = files.flatMap(scanFile);
  const lastFileEndBytes = Math.max(
    0,
    ...scanned.filter(({ file }) => file === files.at(-1)?.number).map(endOf),
  );
  const lastBatch = lastBatchOf(scanned);
  const flushedBatch = tail.latest.batch;
  const isTailKnown = tail.isLast && lastBatch <= flushedBatch + 1;
  const { torn, whole, wholeBatch } = isTailKnown
    ? withoutTornEnd(scanned, lastBatch, flushedBatch)
    : { torn: null, whole: scanned, wholeBatch: lastBatch };
  const pieces = sinceRestart(whole);
  const assembly = new LogAssembly(snapshot);
  assembly.takePieces(pieces);
  const assembled = assembly.finish(tail.latest, isTailKnown);
  const stale = isStale(assembled, snapshot);
  const log = stale ? [] : assembled.filter((entry) => entry.index > snapshot.index);
  return {
    log,
    nextBatch: Math.max(wholeBatch, flushedBatch) + 1,
    torn,
    damage: pieces.flatMap(damageIn),
    files: files.map(({ number }) => {
      const own = pieces.filter((piece) => piece.file === number);
      return { number, highestIndex: highestIndex(own) };
    }),
    lostThroughIndex: assembly.lost
      ? boundOfLoss(pieces, snapshot, isTailKnown ? tail : null)
      : null,
    mustRestart: assembly.isDamaged || assembly.lost || stale,
    lastFileEndBytes,
  };
}

/**
 * Drops a torn write: an incomplete last batch that `tail` does not record as flushed, or the
 * unreadable beginning of a batch after the last complete one.
 */
function withoutTornEnd(pieces: readonly Piece[], lastBatch: number, flushedBatch: number) {
  const isLastComplete = lastBatch === 0 || isComplete(pieces, lastBatch);
  const isLastTorn = !isLastComplete && lastBatch > flushedBatch;
  const isSound = (piece: Piece) =>
    piece.type === "record" && !(isLastTorn && piece.record.batch === lastBatch);
  const end = pieces.findLastIndex(isSound) + 1;
  const wholeBatch = isLastTorn ? lastBatch - 1 : lastBatch;
  const isNextBegun = isLastComplete && flushedBatch <= lastBatch;
  if (end === pieces.length || !(isLastTorn || isNextBegun)) {
    return { torn: null, whole: pieces, wholeBatch };
  }
  return { torn: truncationPoint(pieces, end), whole: pieces.slice(0, end), wholeBatch };
}

/** The piece's byte range, if it is a gap or a record with a damaged payload. */
function damageIn(piece: Piece): Replayed["damage"] {
  if (piece.type === "gap") return [piece];
  const { whole, offsetBytes } = piece.record;
  return whole ? [] : [{ file: piece.file, fromBytes: offsetBytes, toBytes: endOf(piece) }];
}

function endOf(piece: Piece): number {
  if (piece.type === "gap") return piece.toBytes;
  const { offsetBytes, payload } = piece.record;
  return offsetBytes + recordBytes(payload.length);
}

/** Drops everything before the last `restart` record, which marks a rewrite of the whole log. */
function sinceRestart(pieces: readonly Piece[]): readonly Piece[] {
  const restart = pieces.findLast(
    (piece) => piece.type === "record" && piece.record.kind === "restart",
  );
  if (restart?.type !== "record") return pieces;
  return pieces.slice(pieces.findIndex((piece) => isOfBatch(piece, restart.record.batch)));
}

function scanFile({ number: file, bytes }: LogFile): Piece[] {
  const pieces: Piece[] = [];
  let at = 0;
  let gapFrom = 0;
  const closeGap = (toBytes: number) => {
    if (toBytes > gapFrom) pieces.push({ type: "gap", file, fromBytes: gapFrom, toBytes });
  };
  // Ignore trailing zeros as preallocated space. Zeroed records then look like a truncation.
  const endBytes = bytes.length - zerosAtEnd(bytes);
  while (at < endBytes) {
    const record = decodeRecord(bytes, { file, offsetBytes: at });
    if (record === null) {
      at += recordAlignBytes;
      continue;
    }
    closeGap(at);
    pieces.push({ type: "record", file, record });
    at += recordBytes(record.payload.length);
    gapFrom = at;
  }
  closeGap(Math.min(bytes.length, Math.ceil(endBytes / recordAlignBytes) * recordAlignBytes));
  return pieces;
}

const zeroPage = Buffer.alloc(4096);

function zerosAtEnd(bytes: Buffer): number {
  let end = bytes.length;
  while (end >= zeroPage.length && zeroPage.equals(bytes.subarray(end - zeroPage.length, end))) {
    end -= zeroPage.length;
  }
  while (end > 0 && bytes[end - 1] === 0) end -= 1;
  return bytes.length - end;
}

function lastBatchOf(pieces: readonly Piece[]): number {
  let last = 0;
  for (const piece of pieces) {
    if (piece.type === "record") last = Math.max(last, piece.record.batch);
  }
  return last;
}

/** Whether every record that the batch lists is present and intact. */
function isComplete(pieces: readonly Piece[], batch: number): boolean {
  const records = pieces.flatMap((piece) => (isOfBatch(piece, batch) ? [piece.record] : []));
  const begin = records[0]!;
  if (begin.kind !== "begin" || begin.index !== records.length - 1) return false;
  return records.every((record) => record.whole);
}

function recordCount(pieces: readonly Piece[], batch: number): number {
  return pieces.filter((piece) => isOfBatch(piece, batch)).length;
}

function isOfBatch(piece: Piece, batch: number): piece is Piece & { type: "record" } {
  return piece.type === "record" && piece.record.batch === batch;
}

/** Where to truncate a torn write: after the last good record in its file, or at offset 0. */
function truncationPoint(pieces: readonly Piece[], end: number): { file: number; atBytes: number } {
  const { file } = pieces[end]!;
  const before = pieces[end - 1];
  if (before?.type !== "record" || before.file !== file) return { file, atBytes: 0 };
  return { file, atBytes: endOf(before) };
}

class LogAssembly {
  readonly #base: Hole;
  #log: (Entry | Hole)[] = [];
  isDamaged = false;
  /** True once entries with unknown terms are missing. All later entries are then ignored. */
  lost = false;
  /** True if records may be missing since the last record that was replayed. */
  #gap = false;
  /** The batch of the last record. */
  #batch: number | null = null;
  /** The last batch whose list of entries (its `begin` record) was intact. */
  #listedBatch: number | null = null;

  constructor(snapshot: Hole) {
    this.#base = snapshot;
  }

  takePieces(pieces: readonly Piece[]): void {
    for (let at = 0; at < pieces.length; at += 1) {
      const piece = pieces[at]!;
      if (piece.type === "gap") {
        this.#gap = this.isDamaged = true;
        continue;
      }
      const { record } = piece;
      const { kind, batch, whole } = record;
      const opens = kind === "begin" && whole;
      if (this.#batch === null ? !opens : batch > this.#batch + 1) this.#gap = true;
      // The batch's `begin` record has a damaged payload, but its header shows missing records.
      if (kind === "begin" && !whole && recordCount(pieces, batch) <= record.index)
        this.#gap = true;
      // Nothing can be missing between two consecutive batches that both list their entries.
      if (opens && this.#listedBatch === batch - 1) this.#gap = false;
      this.#batch = batch;
      if (opens) at = this.#takeListed(pieces, at, decodeIdentities(record.payload));
      else this.#takeRecord(record);
    }
  }

  /** Ends the replay. Entries that the file `tail` shows to be missing are added as damaged. */
  finish(tail: Tail, isKnown: boolean): readonly (Entry | Hole)[] {
    const batch = this.#batch ?? 0;
    const missing = this.#gap || tail.batch > batch;
    if (missing && !this.lost) {
      this.isDamaged = true;
      const last = this.#last();
      if (!isKnown || tail.batch < batch) this.lost = true;
      else if (tail.lastIndex > last.index || tail.lastTerm !== last.term) {
        this.#bridge({ index: tail.lastIndex + 1, term: tail.lastTerm });
      } else if (tail.lastIndex < last.index) this.lost = true;
    }
    return this.#log;
  }

  /**
   * Replays a batch whose `begin` record lists its entries, so unreadable ones keep their index and
   * term. Returns the position of the batch's end in `pieces`.
   */
  #takeListed(pieces: readonly Piece[], begin: number, listed: readonly Hole[]): number {
    const batch = this.#batch!;
    this.#listedBatch = batch;
    let last = begin;
    while (
      last + 1 < pieces.length &&
      pieces.slice(last + 1, last + 3).some((piece) => isOfBatch(piece, batch))
    ) {
      last += isOfBatch(pieces[last + 1]!, batch) ? 1 : 2;
    }
    let next = 0;
    for (const piece of pieces.slice(begin + 1, last + 1)) {
      if (piece.type === "gap") {
        this.isDamaged = true;
        continue;
      }
      const { kind, index, term } = piece.record;
      if (kind === "entry" || kind === "hole" || kind === "restart") {
        while (next < listed.length && !isSame(listed[next]!, { index, term })) {
          this.#takeIdentity(listed[next]!, null);
          next += 1;
        }
        next += 1;
      }
      this.#takeRecord(piece.record);
    }
    for (const identity of listed.slice(next)) this.#takeIdentity(identity, null);
    return last;
  }

  #takeRecord(record: ScannedRecord): void {
    if (!record.whole) this.isDamaged = true;
    const { kind, index, term } = record;
    switch (kind) {
      case "entry":
        this.#takeIdentity({ index, term }, entryOf(record));
        return;
      case "hole":
        this.#takeIdentity({ index, term }, null);
        return;
      case "repair": {
        const at = this.#log.findIndex((known) => known.index === index);
        const entry = entryOf(record);
        if (at >= 0 && this.#log[at]!.term === term && entry !== null) this.#log[at] = entry;
        return;
      }
      case "cut":
        this.#log = this.#log.filter((known) => known.index <= index);
        return;
      case "restart":
        this.#takeIdentity(restartIdentity, null);
        return;
      case "begin":
    }
  }

  /** The log's last entry, or the snapshot's if that reaches further. */
  #last(): Hole {
    const last = this.#log.at(-1);
    return last === undefined || last.index < this.#base.index ? this.#base : last;
  }

  /** Appends an entry with a known index and term. `entry` is null if its payload is lost. */
  #takeIdentity(identity: Hole, entry: Entry | null): void {
    if (identity.index === restartIdentity.index) {
      this.#log = [];
      this.#gap = this.lost = false;
      return;
    }
    if (entry === null) this.isDamaged = true;
    if (this.#gap && !this.lost) this.#bridge(identity);
    const { index } = identity;
    if (index > this.#last().index + 1) this.lost = true;
    if (this.lost) return;
    const last = this.#log.at(-1);
    // The log may skip entries that the snapshot covers.
    if (last !== undefined && index > last.index + 1) this.#log = [];
    else if (last !== undefined && index <= last.index) {
      this.#log = this.#log.filter((known) => known.index < index);
    }
    this.#log.push(entry ?? identity);
  }

  /**
   * Fills the gap between the log's last entry and this one. If both have the same term, the
   * missing entries have it too, and are added as damaged entries. Otherwise their terms are
   * unknown.
   */
  #bridge({ index, term }: Hole): void {
    this.#gap = false;
    this.isDamaged = true;
    // The snapshot covers all before `index`, and older entries from there on were replaced.
    if (index <= this.#base.index) {
      this.#log = [];
      return;
    }
    const last = this.#last();
    if (last.term !== term) {
      this.lost = true;
      return;
    }
    if (last === this.#base && index > last.index + 1) this.#log = [];
    for (let hole = last.index + 1; hole < index; hole += 1) this.#log.push({ index: hole, term });
  }
}

function isSame(a: Hole, b: Hole): boolean {
  return a.index === b.index && a.term === b.term;
}

/** Whether a leader's snapshot replaced this log, but a crash prevented the log's reset. */
function isStale(log: readonly (Entry | Hole)[], { index, term }: Hole): boolean {
  const covered = log.find((entry) => entry.index === index);
  return covered !== undefined && covered.term !== term;
}

function boundOfLoss(pieces: readonly Piece[], snapshot: Hole, tail: FoundTail | null): number {
  if (tail === null) return unknownIndex;
  return Math.max(snapshot.index, tail.latest.lastIndex, highestIndex(pieces));
}

function highestIndex(pieces: readonly Piece[]): number {
  let highest = 0;
  for (const piece of pieces) {
    if (piece.type === "gap" || piece.record.kind === "begin") continue;
    highest = Math.max(highest, piece.record.index);
  }
  return highest;
}
