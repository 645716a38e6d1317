import { createDecipheriv, hkdfSync } from "node:crypto";
import { Decrypter, Encrypter, identityToRecipient } from "age-encryption";
import { KiB } from "../../sizes.ts";
import {
  type BackupStore,
  DamagedObjectError,
  type FoundObject,
  type ObjectRange,
  type StoredObject,
  StoreError,
} from "./backup-store.ts";

/**
 * An age file (age-encryption.org/v1) is a header, nonce[16], then pieces of 64 KiB, each with a
 * tag[16]. The last piece may be shorter. Each piece can be decrypted separately.
 */
const pieceBytes = 64 * KiB;
const tagBytes = 16;
const sealedPieceBytes = pieceBytes + tagBytes;
const nonceBytes = 16;
/** Enough to hold the header of an age file, which has about 200 bytes for one recipient. */
const headBytesMax = 1024;
/** The number of headers to cache, because reading one costs a request. */
const headsMax = 4096;

interface Head {
  readonly key: Buffer;
  /** The offset in the object at which the encrypted payload begins. */
  readonly bodyAt: number;
  /** The size of the whole object. */
  readonly sizeBytes: number;
}

/**
 * Encrypts every object that it stores as an age file, which the program `age` can open as well.
 * Ranges are those of the plaintext; `list` gives the sizes of the encrypted objects.
 */
export class SealedStore implements BackupStore {
  readonly #store: BackupStore;
  readonly #encrypter = new Encrypter();
  readonly #decrypter = new Decrypter();
  readonly #heads = new Map<string, Head>();

  /** `identity` is the age secret key: "AGE-SECRET-KEY-1...". */
  static async open(store: BackupStore, identity: string): Promise<SealedStore> {
    return new SealedStore(store, identity, await recipientOf(identity));
  }

  private constructor(store: BackupStore, identity: string, recipient: string) {
    this.#store = store;
    this.#encrypter.addRecipient(recipient);
    this.#decrypter.addIdentity(identity);
  }

  get address(): string {
    return this.#store.address;
  }

  get isInFragments(): boolean {
    return this.#store.isInFragments ?? false;
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    const sealed = await this.#encrypter.encrypt(Buffer.concat(parts));
    this.#heads.delete(name);
    await this.#store.put(name, [asBuffer(sealed)]);
  }

  async get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    const known = this.#heads.has(name);
    const found = await this.#get(name, range);
    if (found !== "damaged") return found;
    // The cached header may be stale: a replaced object has a new file key.
    this.#heads.delete(name);
    const again = known ? await this.#get(name, range) : found;
    if (again !== "damaged") return again;
    throw new DamagedObjectError(`${name} in ${this.address} is damaged, or has another key`);
  }

  list(prefix: string): AsyncIterable<StoredObject> {
    return this.#store.list(prefix);
  }

  remove(names: readonly string[]): Promise<void> {
    return this.#store.remove(names);
  }

  lock(name: string, untilMs: number): Promise<void> {
    return this.#store.lock(name, untilMs);
  }

  async #get(name: string, range?: ObjectRange): Promise<FoundObject | null | "damaged"> {
    if (range === undefined) {
      const whole = await this.#store.get(name);
      if (whole === null) return null;
      const head = await this.#headIn(whole.bytes, whole.sizeBytes);
      if (head === null) return "damaged";
      const bytes = openPieces(head, 0, whole.bytes.subarray(head.bodyAt));
      return bytes === null ? "damaged" : { bytes, sizeBytes: bytes.length };
    }
    const head = await this.#headOf(name);
    if (head === null || head === "damaged") return head;
    const sizeBytes = plainBytesOf(head);
    const from = "lastBytes" in range ? sizeBytes - range.lastBytes : range.fromBytes;
    const fromBytes = Math.max(0, from);
    const endBytes =
      "lastBytes" in range ? sizeBytes : Math.min(sizeBytes, fromBytes + range.lengthBytes);
    if (endBytes <= fromBytes) return { bytes: Buffer.alloc(0), sizeBytes };
    const first = Math.floor(fromBytes / pieceBytes);
    const count = Math.ceil(endBytes / pieceBytes) - first;
    const sealed = await this.#store.get(name, {
      fromBytes: head.bodyAt + first * sealedPieceBytes,
      lengthBytes: count * sealedPieceBytes,
    });
    if (sealed === null) return null;
    const bytes =
      sealed.sizeBytes === head.sizeBytes ? openPieces(head, first, sealed.bytes) : null;
    if (bytes === null) return "damaged";
    const startBytes = first * pieceBytes;
    return { bytes: bytes.subarray(fromBytes - startBytes, endBytes - startBytes), sizeBytes };
  }

  async #headOf(name: string): Promise<Head | null | "damaged"> {
    const known = this.#heads.get(name);
    if (known !== undefined) return known;
    const start = await this.#store.get(name, { fromBytes: 0, lengthBytes: headBytesMax });
    if (start === null) return null;
    const head = await this.#headIn(start.bytes, start.sizeBytes);
    if (head === null) return "damaged";
    if (this.#heads.size >= headsMax) this.#heads.delete(this.#heads.keys().next().value!);
    this.#heads.set(name, head);
    return head;
  }

  /** Decrypts the header. Returns null if this is not an age file for our identity. */
  async #headIn(start: Buffer, sizeBytes: number): Promise<Head | null> {
    const macAt = start.indexOf("\n--- ");
    const end = start.indexOf("\n", macAt + 1) + 1;
    if (macAt < 0 || end === 0 || start.length < end + nonceBytes) return null;
    try {
      const fileKey = await this.#decrypter.decryptHeader(start.subarray(0, end));
      const nonce = start.subarray(end, end + nonceBytes);
      const key = Buffer.from(hkdfSync("sha256", fileKey, nonce, "payload", 32));
      return { key, bodyAt: end + nonceBytes, sizeBytes };
    } catch {
      return null;
    }
  }
}

/** Derives the public key. Rejects with a StoreError that does not reveal the identity. */
export async function recipientOf(identity: string): Promise<string> {
  try {
    return await identityToRecipient(identity);
  } catch {
    throw new StoreError(
      "wrong",
      "the recovery key is mistyped: compare it with the recovery file",
    );
  }
}

function plainBytesOf({ bodyAt, sizeBytes }: Head): number {
  const bodyBytes = sizeBytes - bodyAt;
  return bodyBytes - Math.ceil(bodyBytes / sealedPieceBytes) * tagBytes;
}

/** Decrypts the 64 KiB pieces of an age file from index `first`. Null if authentication fails. */
function openPieces(head: Head, first: number, sealed: Buffer): Buffer | null {
  const lastPiece = Math.ceil((head.sizeBytes - head.bodyAt) / sealedPieceBytes) - 1;
  const plain: Buffer[] = [];
  for (let at = 0, piece = first; at < sealed.length; at += sealedPieceBytes, piece += 1) {
    // In the age format, the nonce is the 64 KiB piece's index plus a flag for the last piece.
    const nonce = Buffer.alloc(12);
    nonce.writeUIntBE(piece, 5, 6);
    nonce[11] = piece === lastPiece ? 1 : 0;
    const bytes = sealed.subarray(at, at + sealedPieceBytes);
    const opened = openPiece(head.key, nonce, bytes);
    if (opened === null) return null;
    plain.push(opened);
  }
  return plain.length === 1 ? plain[0]! : Buffer.concat(plain);
}

function openPiece(key: Buffer, nonce: Buffer, sealed: Buffer): Buffer | null {
  const tagAt = sealed.length - tagBytes;
  if (tagAt < 0) return null;
  const decipher = createDecipheriv("chacha20-poly1305", key, nonce, { authTagLength: tagBytes });
  decipher.setAuthTag(sealed.subarray(tagAt));
  try {
    return Buffer.concat([decipher.update(sealed.subarray(0, tagAt)), decipher.final()]);
  } catch {
    return null;
  }
}

function asBuffer({ buffer, byteOffset, byteLength }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength);
}
