/**
 * Where a repository's objects lie: a folder, an S3-compatible store, or backup servers on other
 * people's machines. All of them pass the same examination (testing/store-suite.ts).
 *
 * Names are paths with "/" between parts, of the characters a-z, A-Z, 0-9, "-", "_", "." and ":".
 */
export interface BackupStore {
  /** For people: "/srv/backup" or "s3://bucket/prefix". Never a secret. */
  readonly address: string;
  /**
   * Stores a whole object, in place of an older one of that name. It is durable once this resolves.
   * After a crash the name has the old object, the new one, or none if there was none; never a
   * part.
   */
  put(name: string, parts: readonly Buffer[]): Promise<void>;
  /** null: there is no such object. */
  get(name: string, range?: ObjectRange): Promise<FoundObject | null>;
  /**
   * The objects whose names begin with the prefix, in order of their names. Only "a/..." may come
   * before or after "a-b".
   */
  list(prefix: string): AsyncIterable<StoredObject>;
  /** Objects that are missing already are no error. */
  remove(names: readonly string[]): Promise<void>;
  /**
   * Nobody can delete or replace the object before that time, ms since 1970. A longer lock stays as
   * it is.
   */
  lock(name: string, untilMs: number): Promise<void>;
  /** Upkeep that the store itself needs once a day, from any process. Most need none. */
  tend?(): Promise<void>;
  /**
   * True: each object lies in fragments on several machines. Then two things are different:
   *
   * - An object can be lost while it is replaced: some machines have the old one, some the new one,
   *   and both may be too few. So only what can be made again may be replaced.
   * - Only a read of a whole object notices damaged fragments, and takes others in their place.
   */
  readonly isInFragments?: boolean;
  /** Other people's machines that it consists of. */
  readonly links?: readonly StoreLink[];
}

/** One machine of a store that has several. */
export interface StoreLink {
  readonly name: string;
  /** Rejects with a StoreError if it does not answer now. */
  try(): Promise<void>;
}

/** Bytes from a place on, or the last ones. Beyond the end of an object there are none. */
export type ObjectRange =
  | { readonly fromBytes: number; readonly lengthBytes: number }
  | { readonly lastBytes: number };

export interface FoundObject {
  readonly bytes: Buffer;
  /** The size of the whole object. */
  readonly sizeBytes: number;
}

export interface StoredObject {
  readonly name: string;
  readonly sizeBytes: number;
  /** When it was stored, by the store's own clock, in ms since 1970. */
  readonly storedMs: number;
}

export type StoreFault =
  /** No answer, or a fault of its own: the same call may succeed later. */
  | "unreachable"
  /** The credentials are wrong, or do not allow this. */
  | "denied"
  | "full"
  /** The object cannot be deleted or replaced yet. */
  | "locked"
  /** This store cannot do that. */
  | "unsupported"
  /** The address is wrong, or what lies there is not what it should be. */
  | "wrong";

/** Every failure of a store rejects with this. */
export class StoreError extends Error {
  override readonly name: string = "StoreError";
  readonly fault: StoreFault;
  constructor(fault: StoreFault, message: string, options?: ErrorOptions) {
    super(message, options);
    this.fault = fault;
  }
}

/** An object has changed since it was stored, or was encrypted with another key. */
export class DamagedObjectError extends StoreError {
  constructor(message: string) {
    super("wrong", message);
  }
}
