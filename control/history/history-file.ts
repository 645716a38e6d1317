import { zstdCompressSync, zstdDecompressSync } from "node:zlib";
import type { z } from "zod";
import { crc32 } from "../../brick/crc32.ts";
import { parseVersioned, UnknownVersionError, withVersion } from "../../brick/format-versions.ts";
import { nextTurn } from "../../brick/platform/pause.ts";
import { DiskError, type Platform } from "../../brick/platform/platform.ts";
import { replaceFile } from "../../brick/platform/replace-file.ts";
import { MiB } from "../../brick/sizes.ts";

/**
 * The history is in memory, and its files only carry it over a restart. A file is a row of records,
 * each of which stands alone, so damage costs only the records that it hits. Little-endian:
 *
 *     magic[4]="ENDy" checksum[4] length[4] body[length]
 *
 * The checksum is the CRC-32 of length and body. The body is a zstd frame of JSON with a `version`.
 */

const magic = Buffer.from("ENDy");
const headerBytes = 12;
const jsonBytesMax = 1 * MiB;
const fileBytesMax = 128 * MiB;

export function encodeRecord(value: object): Buffer {
  const body = zstdCompressSync(JSON.stringify(withVersion("history record", value)));
  const record = Buffer.concat([magic, Buffer.alloc(headerBytes - magic.length), body]);
  record.writeUInt32LE(body.length, 8);
  record.writeUInt32LE(crc32(record.subarray(8)), 4);
  return record;
}

/** Yields each record whose checksum is right. */
function* intactRecords(bytes: Buffer): Generator<Buffer> {
  for (let at = bytes.indexOf(magic); at >= 0 && at + headerBytes <= bytes.length;) {
    const record = bytes.subarray(at, at + headerBytes + bytes.readUInt32LE(at + 8));
    const isIntact = record.readUInt32LE(4) === crc32(record.subarray(8));
    if (isIntact) yield record;
    at = bytes.indexOf(magic, at + (isIntact ? record.length : 1));
  }
}

/** Returns undefined if the body is malformed. Throws `UnknownVersionError`. */
export function decodeRecord<Value>(record: Buffer, schema: z.ZodType<Value>, what: string) {
  try {
    const json = zstdDecompressSync(record.subarray(headerBytes), {
      maxOutputLength: jsonBytesMax,
    });
    return schema.parse(parseVersioned("history record", json, what));
  } catch (error) {
    if (error instanceof UnknownVersionError) throw error;
    return undefined;
  }
}

export class HistoryFile<Value extends object> {
  readonly #platform: Platform;
  readonly #path: string;
  readonly #schema: z.ZodType<Value>;
  /** Where the next record goes, and how many lie before it. Null if it must be written anew. */
  #end: { offsetBytes: number; recordCount: number } | null = null;
  /** True if a later build has written the file. It is then left as it is. */
  #isForeign = false;

  constructor(platform: Platform, name: string, schema: z.ZodType<Value>) {
    this.#platform = platform;
    this.#path = `history/${name}`;
    this.#schema = schema;
  }

  /** Passes on each record that can be read, oldest first. Nothing in the file makes it reject. */
  async load(take: (value: Value) => void): Promise<void> {
    const { clock, log } = this.#platform;
    const end = { offsetBytes: 0, recordCount: 0 };
    try {
      const bytes = await this.#read();
      for (const record of intactRecords(bytes)) {
        const value = decodeRecord(record, this.#schema, this.#path);
        if (value === undefined) continue;
        take(value);
        end.offsetBytes += record.length;
        end.recordCount += 1;
        await nextTurn(clock);
      }
      if (end.offsetBytes === bytes.length) this.#end = end;
      else log(`${this.#path} is damaged, so the history may have a gap`, "warn");
    } catch (error) {
      if (error instanceof DiskError && error.code === "ENOENT") return;
      if (!(error instanceof DiskError || error instanceof UnknownVersionError)) throw error;
      this.#isForeign = error instanceof UnknownVersionError;
      log(`the history cannot be read: ${error.message}`, "warn");
    }
  }

  /**
   * Stores `items`, whose last `newCount` the file lacks. They are appended until the file has
   * twice as many records, so each is written at most twice. Rejects with a DiskError.
   */
  async save<Item>(items: readonly Item[], newCount: number, recordOf: (item: Item) => Value) {
    if (this.#isForeign) return;
    const { clock, disk } = this.#platform;
    const fits = this.#end !== null && this.#end.recordCount + newCount <= 2 * items.length;
    const end = fits ? this.#end! : { offsetBytes: 0, recordCount: 0 };
    const records = [];
    for (const item of items.slice(fits ? items.length - newCount : 0)) {
      records.push(encodeRecord(recordOf(item)));
      await nextTurn(clock);
    }
    const bytes = Buffer.concat(records);
    if (fits) await this.#write(end.offsetBytes, bytes);
    else {
      // After a failed replacement it is unknown which of the two files has the name.
      this.#end = null;
      await replaceFile(disk, this.#path, [bytes]);
    }
    const recordCount = end.recordCount + records.length;
    this.#end = { offsetBytes: end.offsetBytes + bytes.length, recordCount };
  }

  async #read(): Promise<Buffer> {
    const file = await this.#platform.disk.open(this.#path);
    try {
      return await file.read(0, Math.min(await file.sizeBytes(), fileBytesMax));
    } finally {
      await file.close();
    }
  }

  async #write(offsetBytes: number, bytes: Buffer): Promise<void> {
    const end = this.#end;
    // If somebody has deleted the file, the next attempt makes it anew.
    this.#end = null;
    const file = await this.#platform.disk.open(this.#path);
    this.#end = end;
    try {
      await file.write(offsetBytes, [bytes]);
      await file.sync();
    } finally {
      await file.close();
    }
  }
}
