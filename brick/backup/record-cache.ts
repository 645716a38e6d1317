import { createCipheriv, createDecipheriv } from "node:crypto";
import { blake3 } from "../blake3.ts";
import type { Kv, KvChange } from "../platform/platform.ts";
import type { StoredObject } from "./store/backup-store.ts";

/**
 * A backup's name tells neither its volume nor its time, so most operations need all records. In S3
 * each would be a request. A record never changes, so the brick keeps a copy beside its index of
 * blocks (known-blocks.ts). The store's listing still decides which backups exist, and a copy
 * counts only while the object has the size and date that it had. Rot changes neither. So the daily
 * verification, a restore, the base of a backup and a deletion by retention read the store itself.
 *
 *     "r" name of a backup -> tag[16], its record, encrypted for that name, size and date
 */

const cipherName = "chacha20-poly1305";
/** Each key encrypts one text. */
const nonce = Buffer.alloc(12);
const authTagLength = 16;
/** The most copies that one listing examines for eviction. */
const examinedMax = 100_000;

export class RecordCache {
  readonly #kv: Kv;
  readonly #secret: Buffer;

  /** A record has names and a digest, which a thief of the disk must not learn. */
  constructor(kv: Kv, secret: Buffer) {
    this.#kv = kv;
    this.#secret = secret;
  }

  get(object: StoredObject): Buffer | undefined {
    try {
      const value = this.#kv.get(keyOf(object.name));
      if (value === undefined) return undefined;
      const cipher = createDecipheriv(cipherName, this.#keyFor(object), nonce, { authTagLength });
      cipher.setAuthTag(value.subarray(0, authTagLength));
      return Buffer.concat([cipher.update(value.subarray(authTagLength)), cipher.final()]);
    } catch {
      // The object has changed, or the copy is damaged.
      return undefined;
    }
  }

  put(object: StoredObject, record: Buffer): void {
    const cipher = createCipheriv(cipherName, this.#keyFor(object), nonce, { authTagLength });
    const text = Buffer.concat([cipher.update(record), cipher.final()]);
    const value = Buffer.concat([cipher.getAuthTag(), text]);
    this.#write(() => [{ key: keyOf(object.name), value }]);
  }

  evict(names: readonly string[]): void {
    this.#write(() => names.map((name) => ({ key: keyOf(name), value: null })));
  }

  /** Evicts the copies of all other backups. */
  keepOnly(names: ReadonlySet<string>): void {
    this.#write(() =>
      this.#kv
        .range(keyOf(""), Buffer.from("s"), examinedMax)
        .filter(([key]) => !names.has(key.toString("latin1", 1)))
        .map(([key]) => ({ key, value: null })),
    );
  }

  #keyFor({ name, sizeBytes, storedMs }: StoredObject): Buffer {
    return blake3([this.#secret, Buffer.from(`record ${name} ${sizeBytes} ${storedMs}`)]);
  }

  #write(changesOf: () => KvChange[]): void {
    try {
      const changes = changesOf();
      if (changes.length > 0) this.#kv.write(changes, { sync: false });
    } catch {
      // A brick with a full disk must still list, restore and delete backups.
    }
  }
}

function keyOf(name: string): Buffer {
  return Buffer.from(`r${name}`, "latin1");
}
