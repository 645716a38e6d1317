import { joined } from "../../memory/parts.ts";
import { isSameSecret } from "../../same-secret.ts";
import { KiB } from "../../sizes.ts";
import {
  type BackupStore,
  DamagedObjectError,
  type FoundObject,
  isRefusal,
  type ObjectRange,
  type ReadObject,
  type StoredObject,
  type StoreError,
  type VersionUsage,
} from "./backup-store.ts";
import { rangeWithin } from "./object-range.ts";
import type { RepositoryAccess } from "./repository-access.ts";
import { keyFor, macOf } from "./repository-key.ts";
import { AgeSeal, type PieceSeal, PlainSeal, type Seal, tagBytes } from "./seals.ts";

/**
 * A store may be hostile: it can change, swap and invent objects. This layer makes it one that can
 * only lose an object, or return an older version of the same name.
 *
 * - Contents are sealed (seals.ts). A changed or swapped object reads as damaged.
 * - Names end in a MAC. Listings skip every other name, so END never deletes what it did not write.
 *
 * Ranges are those of the plaintext; `list` gives the sizes of the sealed objects.
 */

const pieceBytes = 64 * KiB;
const sealedPieceBytes = pieceBytes + tagBytes;
/** The hex digits of the MAC at the end of a stored name. */
const nameMacDigits = 16;
/** The number of headers to cache, because reading one costs a request. */
const headsMax = 4096;

interface Head {
  readonly pieces: PieceSeal;
  /** The offset in the object at which the first piece begins. */
  readonly bodyAt: number;
  /** The size of the whole object, as the store claims it. The last piece's tag confirms it. */
  readonly sizeBytes: number;
}

type Found = FoundObject | null | "damaged";

export interface SealDeps extends Pick<RepositoryAccess, "identity" | "isEncrypted"> {
  /** Returns cryptographically random bytes. */
  random(bytes: number): Buffer;
  /** Called with a description whenever an object turns out not to be authentic. */
  onDamage?(what: string): void;
}

export class SealedStore implements BackupStore {
  readonly #store: BackupStore;
  readonly #deps: SealDeps;
  readonly #namesKey: Buffer;
  /** The seal of new objects comes first. The store has no say in which one that is. */
  readonly #seals: readonly [Seal, Seal];
  readonly #heads = new Map<string, Head>();

  /** Throws a StoreError if the identity is mistyped. */
  constructor(store: BackupStore, deps: SealDeps) {
    this.#store = store;
    this.#deps = deps;
    this.#namesKey = keyFor(deps.identity, "names");
    const key = keyFor(deps.identity, "objects");
    const [age, plain] = [new AgeSeal(deps.identity, key, deps.random), new PlainSeal(key)];
    this.#seals = deps.isEncrypted ? [age, plain] : [plain, age];
  }

  get address(): string {
    return this.#store.address;
  }

  get isInFragments(): boolean {
    return this.#store.isInFragments ?? false;
  }

  /** The name of an object in the underlying store. */
  storedName(name: string): string {
    return `${name}.${macOf(this.#namesKey, name).toString("hex").slice(0, nameMacDigits)}`;
  }

  /** A name that no other writer will choose. */
  uniqueName(start: string): string {
    return start + this.#deps.random(8).toString("hex");
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    const plain = Buffer.concat(parts);
    const { head, pieces } = this.#seals[0].begin(name, plain);
    const count = Math.max(1, Math.ceil(plain.length / pieceBytes));
    const sealed = Array.from({ length: count }, (_, piece) => {
      const bytes = plain.subarray(piece * pieceBytes, (piece + 1) * pieceBytes);
      return pieces.seal(nonceOf(piece, count), bytes);
    });
    this.#heads.delete(name);
    await this.#store.put(this.storedName(name), [Buffer.concat([head, ...sealed.flat()])]);
  }

  async get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    const stored = this.storedName(name);
    const refusals: StoreError[] = [];
    // An intruder's version may be unreadable: too large, archived, or under a key of theirs.
    const tryToRead = (read: ReadObject) =>
      this.#getFresh(read, name, range).catch((error) => {
        if (!isRefusal(error)) throw error;
        refusals.push(error);
        return null;
      });
    const found = await tryToRead((part) => this.#store.get(stored, part));
    if (found !== null && found !== "damaged") return found;
    for (const read of (await this.#store.versions?.readersOf(stored)) ?? []) {
      const hidden = await tryToRead(read);
      if (hidden === null || hidden === "damaged") continue;
      this.#deps.onDamage?.(`somebody has deleted or overwritten ${name} in ${this.address}`);
      return hidden;
    }
    if (refusals.length > 0) throw refusals[0];
    if (found === null) return null;
    const what = `${name} in ${this.address} is damaged, or was changed`;
    // A range of an erasure-coded object is not checked below this layer. The caller reads the
    // whole object next, which finds the server that is to blame.
    if (range === undefined || !this.isInFragments) this.#deps.onDamage?.(what);
    throw new DamagedObjectError(what);
  }

  list(prefix: string): AsyncIterable<StoredObject> {
    return this.#list(this.#store, prefix);
  }

  /** Lists the objects of which the store keeps versions, including hidden ones. */
  async *listVersions(prefix: string): AsyncIterable<StoredObject> {
    if (this.#store.versions !== undefined) yield* this.#list(this.#store.versions, prefix);
  }

  async usageOf(name: string): Promise<VersionUsage | null> {
    return (await this.#store.versions?.usageOf(this.storedName(name))) ?? null;
  }

  /** Deletes an object's old versions, after reading the current one and finding it authentic. */
  async removeReplaced(name: string): Promise<void> {
    await this.#store.versions?.removeReplaced(this.storedName(name), async (read) => {
      const found = await this.#get(read, name).catch((error: unknown) => {
        if (!isRefusal(error)) throw error;
        return null;
      });
      return found !== null && found !== "damaged";
    });
  }

  async *#list(from: Pick<BackupStore, "list">, prefix: string): AsyncIterable<StoredObject> {
    for await (const { name: stored, sizeBytes, storedMs } of from.list(prefix)) {
      const name = stored.slice(0, -nameMacDigits - 1);
      const isOwn = isSameSecret(Buffer.from(stored), Buffer.from(this.storedName(name)));
      if (isOwn && name.startsWith(prefix)) yield { name, sizeBytes, storedMs };
    }
  }

  remove(names: readonly string[]): Promise<void> {
    return this.#store.remove(names.map((name) => this.storedName(name)));
  }

  lock(name: string, untilMs: number): Promise<void> {
    return this.#store.lock(this.storedName(name), untilMs);
  }

  async #getFresh(read: ReadObject, name: string, range?: ObjectRange): Promise<Found> {
    const found = await this.#get(read, name, range);
    if (found !== "damaged" || range === undefined) return found;
    // The object may have been replaced since its header was read.
    this.#heads.delete(name);
    return this.#get(read, name, range);
  }

  async #get(read: ReadObject, name: string, range?: ObjectRange): Promise<Found> {
    if (range === undefined) {
      const whole = await read();
      if (whole === null) return null;
      const head = this.#headIn(name, whole.bytes, whole.bytes.length);
      const bytes = head && openPieces(head, 0, whole.bytes.subarray(head.bodyAt));
      return bytes === null ? "damaged" : { bytes, sizeBytes: bytes.length };
    }
    const head = await this.#headOf(read, name);
    if (head === null || head === "damaged") return head;
    const sizeBytes = head.sizeBytes - head.bodyAt - pieceCountOf(head) * tagBytes;
    const { from, to } = rangeWithin(sizeBytes, range);
    if (to <= from) return { bytes: Buffer.alloc(0), sizeBytes };
    const first = Math.floor(from / pieceBytes);
    const sealed = await read({
      fromBytes: head.bodyAt + first * sealedPieceBytes,
      lengthBytes: (Math.ceil(to / pieceBytes) - first) * sealedPieceBytes,
    });
    if (sealed === null) return null;
    const startBytes = first * pieceBytes;
    const bytes = openPieces(head, first, sealed.bytes);
    if (bytes === null || bytes.length < to - startBytes) return "damaged";
    return { bytes: bytes.subarray(from - startBytes, to - startBytes), sizeBytes };
  }

  async #headOf(read: ReadObject, name: string): Promise<Head | null | "damaged"> {
    const known = this.#heads.get(name);
    if (known !== undefined) return known;
    const lengthBytes = Math.max(...this.#seals.map(({ headBytes }) => headBytes));
    const start = await read({ fromBytes: 0, lengthBytes });
    if (start === null) return null;
    const head = this.#headIn(name, start.bytes, start.sizeBytes);
    if (head === null) return "damaged";
    if (this.#heads.size >= headsMax) this.#heads.delete(this.#heads.keys().next().value!);
    this.#heads.set(name, head);
    return head;
  }

  /** Returns null if `start` is not the beginning of an object that END stored under this name. */
  #headIn(name: string, start: Buffer, sizeBytes: number): Head | null {
    const seal = this.#seals.find(({ magic }) => magic.equals(start.subarray(0, magic.length)));
    if (seal === undefined || start.length < seal.headBytes) return null;
    const isPossible = Number.isSafeInteger(sizeBytes) && sizeBytes >= seal.headBytes + tagBytes;
    const pieces = isPossible ? seal.openHead(name, start.subarray(0, seal.headBytes)) : null;
    return pieces && { pieces, bodyAt: seal.headBytes, sizeBytes };
  }
}

function pieceCountOf({ bodyAt, sizeBytes }: Head): number {
  return Math.ceil((sizeBytes - bodyAt) / sealedPieceBytes);
}

/** As in age: the piece's number, and a flag for the last piece, which exposes a truncation. */
function nonceOf(piece: number, count: number): Buffer {
  const nonce = Buffer.alloc(12);
  nonce.writeUIntBE(piece, 5, 6);
  nonce[11] = piece === count - 1 ? 1 : 0;
  return nonce;
}

/** Opens consecutive pieces, from number `first` on. Returns null if any is not authentic. */
function openPieces(head: Head, first: number, sealed: Buffer): Buffer | null {
  const plain: Buffer[] = [];
  for (let at = 0; at < sealed.length; at += sealedPieceBytes) {
    const piece = sealed.subarray(at, at + sealedPieceBytes);
    if (piece.length < tagBytes) return null;
    const nonce = nonceOf(first + plain.length, pieceCountOf(head));
    const opened = head.pieces.open(nonce, piece.subarray(0, -tagBytes), piece.subarray(-tagBytes));
    if (opened === null) return null;
    plain.push(opened);
  }
  return joined(plain);
}
