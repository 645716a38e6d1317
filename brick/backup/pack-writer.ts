import { compressed, packBytesMax, packOf, packSlotsMax } from "./pack.ts";
import { encodePlace, packIdBytes } from "./page.ts";
import type { BackupStore } from "./store/backup-store.ts";

/** The maximum number of concurrent pack file uploads. */
const putsInFlightMax = 4;

/** The repository folder of a pack file: one for data blocks, one for hash tree pages. */
export type PackFolder = "blocks" | "pages";

/** One item to store in a pack file: a data block or a page of the hash tree. */
export interface Packed {
  /** Identifies the block or page while it is in flight. */
  readonly hash: Buffer;
  readonly bytes: Buffer;
  /** Only for hash tree pages: a bitmap of the page's non-zero entries. */
  readonly filled?: Buffer;
}

export interface PackWriterDeps {
  readonly objects: BackupStore;
  readonly folder: PackFolder;
  /** Returns cryptographically random bytes, which are used to name pack files. */
  random(bytes: number): Buffer;
  /** Called once these blocks or pages are durable. */
  stored(packed: readonly Stored[]): void;
}

export type Stored = Omit<Packed, "bytes"> & { readonly place: Buffer };

interface OpenPack {
  readonly id: string;
  readonly frames: { readonly bytes: Buffer; readonly plainBytes: number }[];
  readonly stored: Stored[];
  frameBytes: number;
}

/** Batches data blocks or hash tree pages into pack files, and uploads the files. */
export class PackWriter {
  /** Compressed bytes that were handed to the store. */
  sentBytes = 0;
  readonly #deps: PackWriterDeps;
  readonly #puts = new Set<Promise<void>>();
  /** The locations of blocks and pages that are not durable yet, by hash. */
  readonly #places = new Map<string, Buffer>();
  #pack: OpenPack | null = null;
  #failure: { readonly error: unknown } | null = null;

  constructor(deps: PackWriterDeps) {
    this.#deps = deps;
  }

  /** The location of a block or page that was added but is not durable yet. */
  placeOf(hash: Buffer): Buffer | undefined {
    return this.#places.get(hash.toString("latin1"));
  }

  /**
   * Adds a block or page and returns its location. The data is durable once a later `flush` has
   * resolved. Waits while too many uploads are in flight.
   */
  async add({ bytes, ...about }: Packed): Promise<Buffer> {
    const frame = compressed(bytes);
    while (this.#puts.size >= putsInFlightMax) await Promise.race(this.#puts);
    this.#throwFailure();
    this.#pack ??= this.#newPack();
    const pack = this.#pack;
    const place = encodePlace({ pack: pack.id, slot: pack.frames.length });
    pack.frames.push({ bytes: frame, plainBytes: bytes.length });
    pack.stored.push({ ...about, place });
    pack.frameBytes += frame.length;
    this.#places.set(about.hash.toString("latin1"), place);
    if (pack.frameBytes >= packBytesMax || pack.frames.length >= packSlotsMax) this.#endPack();
    return place;
  }

  /** Everything that was added is durable once this resolves. */
  async flush(): Promise<void> {
    this.#endPack();
    await Promise.all(this.#puts);
    this.#throwFailure();
  }

  #newPack(): OpenPack {
    const id = this.#deps.random(packIdBytes).toString("hex");
    return { id, frames: [], stored: [], frameBytes: 0 };
  }

  #endPack(): void {
    const pack = this.#pack;
    if (pack === null) return;
    this.#pack = null;
    const put: Promise<void> = this.#put(pack)
      .catch((error: unknown) => {
        this.#failure ??= { error };
      })
      .finally(() => this.#puts.delete(put));
    this.#puts.add(put);
  }

  async #put({ id, frames, stored, frameBytes }: OpenPack): Promise<void> {
    const { objects, folder } = this.#deps;
    await objects.put(`${folder}/${id}`, packOf(frames));
    this.sentBytes += frameBytes;
    this.#deps.stored(stored);
    for (const { hash } of stored) this.#places.delete(hash.toString("latin1"));
  }

  #throwFailure(): void {
    if (this.#failure !== null) throw this.#failure.error;
  }
}
