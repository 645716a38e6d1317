import { type FormatName, versionRefusal } from "../../format-versions.ts";

/**
 * The object store under a repository: a folder, an S3-compatible store, or backup servers on other
 * people's machines. All implementations pass the same tests (testing/store-suite.ts).
 *
 * Names are paths with "/" between parts, of the characters a-z, A-Z, 0-9, "-", "_" and ".",
 * which exFAT and SMB accept, too.
 */
export interface BackupStore {
  /** For display: "/srv/backup" or "s3://bucket/prefix". Never contains a secret. */
  readonly address: string;
  /**
   * Atomically creates or replaces an object, which is durable once this resolves. A crash leaves
   * either the previous state or the whole new object.
   */
  put(name: string, parts: readonly Buffer[]): Promise<void>;
  /** Returns null if the object does not exist. */
  get(name: string, range?: ObjectRange): Promise<FoundObject | null>;
  /**
   * Lists the objects with this prefix, sorted by name. One exception: stores differ on whether
   * "a/..." sorts before or after "a-b".
   */
  list(prefix: string): AsyncIterable<StoredObject>;
  /** Deletes objects. Missing objects are not an error. */
  remove(names: readonly string[]): Promise<void>;
  /**
   * Forbids deleting or replacing the object until `untilMs` (since 1970). Never shortens a lock.
   * Rejects as "locked" if the object keeps a weaker lock of somebody else.
   */
  lock(name: string, untilMs: number): Promise<void>;
  /**
   * Names anything that is stored at this address, even if it is no valid object. Null if there is
   * nothing. Only the stores themselves have this method, not the layers on top of them.
   */
  anyContent?(): Promise<string | null>;
  /** Daily maintenance, which any process may run. Most stores need none. */
  tend?(): Promise<void>;
  /** Tries to tell other clusters which backup servers this one uses (servers-in-use.ts). */
  claim?(isBackup: boolean): Promise<void>;
  /** Rejects if another cluster has written to backup servers that this one lacks. */
  requireWhole?(): Promise<void>;
  /**
   * True if each object is erasure-coded across several machines. This has two consequences:
   *
   * - An interrupted replacement can lose the object, by leaving too few fragments of both the old
   *   and the new version. So replace only objects that can be recreated.
   * - Only a read of a whole object detects damaged fragments and uses others instead.
   */
  readonly isInFragments?: boolean;
  /** Present if the store may keep versions. */
  readonly versions?: StoreVersions | undefined;
  /** The backup servers that make up this store, if any. */
  readonly links?: readonly StoreLink[];
}

/** Reads one object, or one version of it. Returns null if that does not exist. */
export type ReadObject = (range?: ObjectRange) => Promise<FoundObject | null>;

/**
 * The versions of objects, even if a later one or a delete marker hides them. Object Lock prevents
 * neither. There are none if the store keeps none, or refuses to list them.
 */
export interface StoreVersions {
  list(prefix: string): AsyncIterable<StoredObject>;
  /** The oldest come first. They include every version that `lock` has protected. */
  readersOf(name: string): Promise<ReadObject[]>;
  /** Null if the store keeps no versions. Rejects as "denied" if it does, and hides them. */
  usageOf(name: string): Promise<VersionUsage | null>;
  /**
   * Deletes the versions that the current one has replaced, if `isSound` accepts that one. Rejects
   * as `remove` does.
   */
  removeReplaced(name: string, isSound: (read: ReadObject) => Promise<boolean>): Promise<void>;
}

export interface VersionUsage {
  /** The size of all versions of the object. */
  readonly sizeBytes: number;
  /** Whether its oldest version is known to be locked. */
  readonly isLocked: boolean;
}

/** Anybody can hide a locked version, so its lock is of no use unless END may read versions. */
export async function canReadVersions({ versions }: BackupStore, name: string): Promise<boolean> {
  if (versions === undefined) return true;
  for (const read of await versions.readersOf(name)) {
    const found = await read({ lastBytes: 1 }).catch((error) => {
      if (!isRefusal(error)) throw error;
    });
    if (found) return true;
  }
  return false;
}

/** One of the backup servers over which a store is spread. */
export interface StoreLink {
  readonly name: string;
  /** Probes the machine, and rejects with a StoreError if it does not answer. */
  try(): Promise<void>;
  /** Describes what the machine sent that was not authentic, and forgets it. Empty if nothing. */
  takeDamage(): string;
}

/** The most that one read returns. END's largest objects, its packs, have about 16 MiB. */
export const objectBytesMax = 64 * 1024 ** 2;

/** A byte range, or the last bytes of an object. It is clipped to the object's size. */
export type ObjectRange =
  { readonly fromBytes: number; readonly lengthBytes: number } | { readonly lastBytes: number };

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
  /** No answer, or an internal error of the store. A retry may succeed. */
  | "unreachable"
  /** The credentials are wrong, or do not allow this. */
  | "denied"
  | "full"
  /** The object cannot be deleted or replaced yet. */
  | "locked"
  /** The store does not support the operation. */
  | "unsupported"
  /** The address is wrong, or the data found there is not what was expected. */
  | "wrong";

/** The error that every failed store operation rejects with. */
export class StoreError extends Error {
  override readonly name: string = "StoreError";
  readonly fault: StoreFault;
  constructor(fault: StoreFault, message: string, options?: ErrorOptions) {
    super(message, options);
    this.fault = fault;
  }
}

/** Whether the store has answered with an error, so that a retry would not help. */
export function isRefusal(error: unknown): error is StoreError {
  return error instanceof StoreError && error.fault !== "unreachable";
}

export function isLocked(error: unknown): error is StoreError {
  return error instanceof StoreError && error.fault === "locked";
}

/** Awaits a change that can be left for later. Returns null if a lock has prevented it. */
export async function unlessLocked<Value>(change: Promise<Value>): Promise<Value | null> {
  try {
    return await change;
  } catch (error) {
    if (isLocked(error)) return null;
    throw error;
  }
}

/** An authentic object has a format version that this build does not know. */
export class ObjectVersionError extends StoreError {}

/** Refuses an authentic object that another build has written. It is not damaged, and must stay. */
export function requireKnownVersion(format: FormatName, value: unknown): void {
  const refusal = versionRefusal(format, value);
  if (refusal !== null) throw new ObjectVersionError("wrong", refusal);
}

/** An object has changed since it was stored. */
export class DamagedObjectError extends StoreError {
  constructor(message: string) {
    super("wrong", message);
  }
}
