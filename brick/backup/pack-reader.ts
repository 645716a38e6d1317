import { KiB, MiB } from "../sizes.ts";
import { decompressed, type Frame, readSeekTable, tableBytesMax } from "./pack.ts";
import type { PackFolder } from "./pack-writer.ts";
import { decodePlace } from "./page.ts";
import { type BackupStore, DamagedObjectError } from "./store/backup-store.ts";

/** Frames separated by a gap up to this size are fetched in one request. */
const gapBytesMax = 128 * KiB;
const requestBytesMax = 4 * MiB;
const requestsInFlightMax = 4;
const tablesMax = 1024;

/** A group of nearby zstd frames in one pack file, which a single range request fetches. */
interface Fetch {
  readonly pack: string;
  readonly fromBytes: number;
  endBytes: number;
  readonly wanted: { readonly index: number; readonly frame: Frame }[];
}

/** Reads data blocks or hash tree pages from the repository's pack files. */
export class PackReader {
  readonly #objects: BackupStore;
  readonly #folder: PackFolder;
  readonly #tables = new Map<string, readonly Frame[]>();

  constructor(objects: BackupStore, folder: PackFolder) {
    this.#objects = objects;
    this.#folder = folder;
  }

  /** Reads the bytes at each location, without checking hashes. Null if damaged or missing. */
  async read(places: readonly Buffer[]): Promise<(Buffer | null)[]> {
    const found = await this.#read(places, requestBytesMax);
    const missing = [...found.keys()].filter((index) => found[index] === null);
    if (missing.length === 0) return found;
    // A prune may have compacted the pack file, so drop its cached seek table and retry.
    for (const index of missing) this.#tables.delete(decodePlace(places[index]!).pack);
    // Damage fails a whole request, so fetch each frame alone, unless parity can repair it below.
    const bytesMax = this.#objects.isInFragments ? requestBytesMax : 0;
    const again = await this.#read(
      missing.map((index) => places[index]!),
      bytesMax,
    );
    for (const [at, index] of missing.entries()) found[index] = again[at]!;
    if (found.includes(null)) await this.#readFromWhole(places, found);
    return found;
  }

  /** Retries failed reads by fetching whole pack files, so that erasure coding can repair them. */
  async #readFromWhole(places: readonly Buffer[], found: (Buffer | null)[]): Promise<void> {
    const missing = [...found.keys()]
      .filter((index) => found[index] === null)
      .map((index) => ({ index, ...decodePlace(places[index]!) }));
    if (!this.#objects.isInFragments) return;
    await inParallel([...new Set(missing.map(({ pack }) => pack))], async (pack) => {
      const whole = await this.whole(pack);
      for (const { index, slot } of missing.filter((block) => block.pack === pack)) {
        const frame = whole?.frames[slot];
        if (frame === undefined) continue;
        const bytes = whole!.bytes.subarray(frame.fromBytes, frame.fromBytes + frame.lengthBytes);
        found[index] = decompressed(bytes, frame.plainBytes);
      }
    });
  }

  /** Reads a whole pack. Returns null if it is damaged or missing. */
  async whole(pack: string): Promise<{ bytes: Buffer; frames: readonly Frame[] } | null> {
    const whole = await unlessDamaged(this.#objects.get(`${this.#folder}/${pack}`));
    const frames = whole && readSeekTable(whole.bytes.subarray(-tableBytesMax), whole.sizeBytes);
    return frames && { bytes: whole.bytes, frames };
  }

  /** Neighbouring frames share a request while it stays within `bytesMax`. */
  async #read(places: readonly Buffer[], bytesMax: number): Promise<(Buffer | null)[]> {
    const byPack = new Map<string, { index: number; slot: number }[]>();
    for (const [index, encoded] of places.entries()) {
      const { pack, slot } = decodePlace(encoded);
      const known = byPack.get(pack);
      if (known === undefined) byPack.set(pack, [{ index, slot }]);
      else known.push({ index, slot });
    }
    const found = new Array<Buffer | null>(places.length).fill(null);
    const fetches: Fetch[] = [];
    await inParallel([...byPack], async ([pack, wanted]) => {
      const frames = await this.frames(pack);
      if (frames !== null) fetches.push(...planFetches(pack, frames, wanted, bytesMax));
    });
    await inParallel(fetches, async (fetch) => {
      const { pack, fromBytes, endBytes, wanted } = fetch;
      const range = { fromBytes, lengthBytes: endBytes - fromBytes };
      const part = await unlessDamaged(this.#objects.get(`${this.#folder}/${pack}`, range));
      if (part === null) return;
      for (const { index, frame } of wanted) {
        const at = frame.fromBytes - fromBytes;
        const bytes = part.bytes.subarray(at, at + frame.lengthBytes);
        found[index] = decompressed(bytes, frame.plainBytes);
      }
    });
    return found;
  }

  /** Returns a pack's seek table, or null if the pack is damaged or missing. */
  async frames(pack: string): Promise<readonly Frame[] | null> {
    const kept = this.#tables.get(pack);
    if (kept !== undefined) return kept;
    const range = { lastBytes: tableBytesMax };
    const end = await unlessDamaged(this.#objects.get(`${this.#folder}/${pack}`, range));
    let frames: readonly Frame[] | null = end && readSeekTable(end.bytes, end.sizeBytes);
    if (this.#objects.isInFragments) frames ??= (await this.whole(pack))?.frames ?? null;
    if (frames === null) return null;
    if (this.#tables.size >= tablesMax) this.#tables.delete(this.#tables.keys().next().value!);
    this.#tables.set(pack, frames);
    return frames;
  }
}

/** Awaits the read, and returns null if the object is damaged. */
export async function unlessDamaged<Value>(read: Promise<Value>): Promise<Value | null> {
  try {
    return await read;
  } catch (error) {
    if (error instanceof DamagedObjectError) return null;
    throw error;
  }
}

function planFetches(
  pack: string,
  frames: readonly Frame[],
  wanted: readonly { index: number; slot: number }[],
  bytesMax: number,
): Fetch[] {
  const fetches: Fetch[] = [];
  for (const { index, slot } of wanted.toSorted((a, b) => a.slot - b.slot)) {
    const frame = frames[slot];
    if (frame === undefined) continue;
    const endBytes = frame.fromBytes + frame.lengthBytes;
    const last = fetches.at(-1);
    const isNear =
      last !== undefined &&
      frame.fromBytes - last.endBytes <= gapBytesMax &&
      endBytes - last.fromBytes <= bytesMax;
    if (isNear) {
      last.endBytes = Math.max(last.endBytes, endBytes);
      last.wanted.push({ index, frame });
    } else fetches.push({ pack, fromBytes: frame.fromBytes, endBytes, wanted: [{ index, frame }] });
  }
  return fetches;
}

/**
 * Runs `act` on the items, at most `countMax` at a time. After a failure it starts no more, waits
 * for those in flight, and then rejects.
 */
export async function inParallel<Item>(
  items: readonly Item[],
  act: (item: Item) => Promise<void>,
  countMax = requestsInFlightMax,
): Promise<void> {
  let next = 0;
  const work = async () => {
    while (next < items.length) {
      const item = items[next]!;
      next += 1;
      try {
        await act(item);
      } catch (error) {
        next = items.length;
        throw error;
      }
    }
  };
  const workers = Array.from({ length: Math.min(countMax, items.length) }, work);
  const ended = await Promise.allSettled(workers);
  const failed = ended.find((result) => result.status === "rejected");
  if (failed !== undefined) throw failed.reason;
}
