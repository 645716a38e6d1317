import {
  isLocked,
  isRefusal,
  type ReadObject,
  type StoredObject,
  StoreError,
  type StoreVersions,
  unlessLocked,
  type VersionUsage,
} from "./backup-store.ts";
import { isObjectName } from "./object-name.ts";
import type { S3Client } from "./s3-client-io.ts";
import { codeOfReply, faultOfReply, mayPass, type S3Reply } from "./s3-faults.ts";
import { element, elementsOf, escapeXml, textOf } from "./xml-text.ts";

/**
 * In a versioned bucket, a put keeps the old data, and a plain deletion only hides the object under
 * a delete marker. END takes such a marker for an intruder's, so it deletes there by version id, or
 * not at all.
 *
 * Locks are S3's Object Lock, which needs such a bucket. An intruder can add versions before and
 * after ours, so `lock` protects all of them.
 */

/** The maximum number of keys in one batch deletion. */
const batchNamesMax = 1000;
/** A listing with more pages than this counts as endless. That is 160 TB of full packs. */
export const pagesMax = 10_000;
/** Only the oldest versions of an object are read, so one with more than this is not locked. */
const versionsMax = 100;
/** One call deletes about so many versions of an object. The next prune deletes the rest. */
const removedVersionsMax = 100_000;
/** Stores may round retention times to whole seconds. */
const retentionStepMs = 1000;
/** An empty object whose deletion shows whether the bucket is versioned. */
const probeName = "test/versioning";
/** While versioning is off or suspended, each put replaces the version with this id. */
const nullId = "null";

/** Error codes for "the object has no lock": Amazon sends the first, SeaweedFS the second. */
const unlockedCodes = ["NoSuchObjectLockConfiguration", "ObjectLockConfigurationNotFoundError"];
const unsupportedCodes = ["NotImplemented", "MethodNotAllowed"];
const permissionAdvice =
  "the bucket is versioned, so the access key needs ListBucketVersions, GetObjectVersion and DeleteObjectVersion";

interface Version {
  readonly name: string;
  /** The version id. Empty for the current one, as in a bucket that is not versioned. */
  readonly id: string;
}

interface ListedVersion extends Version, StoredObject {
  readonly isLatest: boolean;
  readonly isMarker: boolean;
}

interface VersionLock {
  readonly mode: string;
  readonly untilMs: number;
  readonly hasExpired: boolean;
}

/** Reads one version of an object. */
type ReaderOf = (version: Version) => ReadObject;

export class S3Versions implements StoreVersions {
  readonly #client: S3Client;
  readonly #address: string;
  readonly #readerOf: ReaderOf;
  /** Null while unknown. */
  #isVersioned: boolean | null = null;
  /** Whether the last put got a version id of its own. Null before the first. */
  #givesIds: boolean | null = null;

  constructor(client: S3Client, address: string, readerOf: ReaderOf) {
    this.#client = client;
    this.#address = address;
    this.#readerOf = readerOf;
  }

  /** Learns from the reply to a put whether versioning was switched on, or is suspended. */
  notePut({ headers }: S3Reply): void {
    const givesIds = (headers["x-amz-version-id"] || nullId) !== nullId;
    if (givesIds && !this.#givesIds) this.#isVersioned ||= null;
    this.#givesIds = givesIds;
  }

  // Reading, which takes a refused listing for an empty one.

  /** Lists all versions that hold data, each object's newest first. */
  async *list(prefix: string): AsyncIterable<ListedVersion> {
    if ((await this.#askVersioning()) === false) return;
    for await (const found of this.#listAll(prefix, ["AccessDenied", ...unsupportedCodes])) {
      if (!found.isMarker && isObjectName(found.name)) yield found;
    }
  }

  async readersOf(name: string): Promise<ReadObject[]> {
    return (await this.#oldestVersions(name, versionsMax)).map(this.#readerOf);
  }

  /** The first `count` versions of an object that hold data, oldest first. */
  async #oldestVersions(name: string, count: number): Promise<Version[]> {
    const oldest: Version[] = [];
    for await (const version of this.list(name)) {
      if (version.name === name) oldest.unshift(version);
      if (oldest.length > count) oldest.pop();
    }
    return oldest;
  }

  /** Lists versions and delete markers. The errors in `expected` count as an empty listing. */
  async *#listAll(prefix: string, expected: readonly string[] = []): AsyncIterable<ListedVersion> {
    const ownPrefix = this.#client.place.prefix;
    const asked = { versions: "", prefix: `${ownPrefix}${prefix}` };
    for (let markers = {}, count = 0; count < pagesMax; count += 1) {
      const query = { ...asked, ...markers };
      const reply = await this.#client.call({ method: "GET", key: "", query, expected });
      const xml = reply.body.toString("utf8");
      for (const kind of ["Version", "DeleteMarker"]) {
        for (const found of elementsOf(xml, kind)) {
          const [id, isLatest] = [textOf(found, "VersionId"), textOf(found, "IsLatest") === "true"];
          yield { ...objectIn(found, ownPrefix), id, isLatest, isMarker: kind !== "Version" };
        }
      }
      if (textOf(xml, "IsTruncated") !== "true") return;
      markers = {
        "key-marker": textOf(xml, "NextKeyMarker"),
        "version-id-marker": textOf(xml, "NextVersionIdMarker"),
      };
    }
    throw endlessList(this.#address);
  }

  /** Null if the key may not ask. It may get its permissions at any time. */
  async #askVersioning(): Promise<boolean | null> {
    if (this.#isVersioned !== null) return this.#isVersioned;
    const reply = await this.#client.call({
      method: "GET",
      key: "",
      query: { versioning: "" },
      expected: ["AccessDenied", ...unsupportedCodes],
    });
    if (reply.status >= 400 && codeOfReply(reply) === "AccessDenied") return null;
    // A bucket with suspended versioning still has old versions, so any status counts.
    this.#isVersioned ||=
      reply.status < 400 && textOf(reply.body.toString("utf8"), "Status") !== "";
    return this.#isVersioned;
  }

  // Deleting, which must know all versions.

  /** A locked object does not keep the others from being deleted. */
  async remove(names: readonly string[]): Promise<void> {
    let locked: StoreError | undefined;
    const noteLock = (error: unknown) => {
      if (!isLocked(error)) throw error;
      locked ??= error;
    };
    const current = names.map((name) => ({ name, id: "" }));
    if (!(await this.#findVersioning())) await this.#delete(current).catch(noteLock);
    // That deletion may have shown that somebody has just switched versioning on.
    for (const name of this.#isVersioned ? names : []) {
      await this.#delete(await this.#allVersionsOf(name)).catch(noteLock);
    }
    if (locked !== undefined) throw locked;
  }

  async usageOf(name: string): Promise<VersionUsage | null> {
    if (!(await this.#findVersioning())) return null;
    const versions = (await this.#allVersionsOf(name)).filter(({ isMarker }) => !isMarker);
    const oldest = versions.at(-1);
    return {
      sizeBytes: versions.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
      isLocked: oldest !== undefined && (await this.#lockInForce(oldest)) !== null,
    };
  }

  async removeReplaced(name: string, isSound: (read: ReadObject) => Promise<boolean>) {
    if (!(await this.#findVersioning())) return;
    const versions = (await this.#allVersionsOf(name)).filter(({ isMarker }) => !isMarker);
    // SeaweedFS lists the null version last, and always as the latest.
    const newest =
      this.#givesIds === false ? versions.find(({ isLatest }) => isLatest) : versions[0];
    if (!newest?.isLatest) return;
    // Only versions older than a sound one go, so concurrent calls cannot delete them all. While
    // versioning is suspended, a put can make the null version the newest at any moment.
    const keptIds = [newest.id, "", ...(this.#givesIds ? [] : [nullId])];
    const replaced = versions.filter(({ id }) => !keptIds.includes(id));
    if (replaced.length === 0) return;
    if (await isSound(this.#readerOf(newest))) await this.#delete(replaced);
  }

  /**
   * Tries a deletion if the key may not ask. The version id in the reply to a put proves nothing:
   * Garage sends one, and keeps no versions.
   */
  async #findVersioning(): Promise<boolean> {
    const known = await this.#askVersioning();
    if (known !== null) return known;
    await this.#client.call({ method: "PUT", key: probeName }).catch((error: unknown) => {
      // Amazon also marks an object that does not exist as deleted.
      if (!(error instanceof StoreError && ["full", "locked"].includes(error.fault))) throw error;
    });
    await unlessLocked(this.#delete([{ name: probeName, id: "" }]));
    this.#isVersioned ??= false;
    if (this.#isVersioned) await unlessLocked(this.remove([probeName]));
    return this.#isVersioned;
  }

  async #allVersionsOf(name: string): Promise<ListedVersion[]> {
    const versions: ListedVersion[] = [];
    try {
      for await (const found of this.#listAll(name)) {
        if (found.name === name && versions.push(found) >= removedVersionsMax) break;
      }
    } catch (error) {
      if (!(error instanceof StoreError && error.fault === "denied")) throw error;
      const text = `nothing can be deleted in ${this.#address}: ${permissionAdvice}`;
      throw new StoreError("denied", `${text}; ${error.message}`);
    }
    return versions;
  }

  /** Deletes all that it can, and then rejects for the first version that is left. */
  async #delete(versions: readonly Version[]): Promise<void> {
    let first: Failure | undefined;
    for (let at = 0; at < versions.length; at += batchNamesMax) {
      let batch = versions.slice(at, at + batchNamesMax);
      for (let attempt = 1; batch.length > 0; attempt += 1) {
        const failures = await this.#sendDeletion(batch);
        first ??= failures.find(({ reply }) => !mayPass(reply));
        const passing = failures.filter(({ reply }) => mayPass(reply));
        if (passing.length > 0 && !(await this.#client.pauseAfter(attempt))) {
          throw await this.#explain(passing[0]!);
        }
        batch = passing.flatMap((failure) => failure.versions);
      }
    }
    if (first !== undefined) throw await this.#explain(first);
  }

  /** The status is 200 even if some objects were not deleted, or none. */
  async #sendDeletion(versions: readonly Version[]): Promise<Failure[]> {
    const { prefix } = this.#client.place;
    const objects = versions.map(({ name, id }) =>
      element(
        "Object",
        element("Key", escapeXml(`${prefix}${name}`)),
        id && element("VersionId", escapeXml(id)),
      ),
    );
    const reply = await this.#client.call({
      method: "POST",
      key: "",
      query: { delete: "" },
      headers: { "content-type": "application/xml" },
      body: [Buffer.from(element("Delete", ...objects))],
    });
    const xml = reply.body.toString("utf8");
    if (xml.includes("<DeleteMarker>true<")) this.#isVersioned = true;
    const errors = elementsOf(xml, "Error", versions.length).filter(
      (error) => !["NoSuchKey", "NoSuchVersion"].includes(textOf(error, "Code")),
    );
    const byVersion = new Map(
      errors.map((error) => [`${textOf(error, "Key")} ${textOf(error, "VersionId")}`, error]),
    );
    const failed = Map.groupBy(versions, ({ name, id }) => {
      const key = `${prefix}${name}`;
      return byVersion.get(`${key} ${id}`) ?? byVersion.get(`${key} `);
    });
    // An error that names none of the versions is about the whole request.
    if (errors.length > 0 && !errors.some((error) => failed.has(error))) {
      failed.set(errors[0], [...versions]);
    }
    return [...failed].flatMap(([error, left]) =>
      error === undefined ? [] : { versions: left, reply: { ...reply, body: Buffer.from(error) } },
    );
  }

  /** Stores do not agree on the error for a locked version, so this asks for the lock. */
  async #explain({ versions: [version], reply }: Failure): Promise<StoreError> {
    const { name, id } = version!;
    const { fault, message } = faultOfReply(this.#client.place, reply);
    const isRefusedVersion = id !== "" && fault !== "unreachable";
    const lock = isRefusedVersion ? await this.#lockInForce(version!) : null;
    if (lock !== null) {
      const until = new Date(lock.untilMs).toISOString();
      return new StoreError("locked", `${this.#address}/${name} is locked until ${until}`);
    }
    const advice = isRefusedVersion && fault === "denied" ? `${permissionAdvice}; ` : "";
    return new StoreError(fault, `${name} was not deleted: ${advice}${message}`);
  }

  // Object Lock.

  async lock(name: string, untilMs: number): Promise<void> {
    const versions = await this.#oldestVersions(name, versionsMax + 1);
    if (versions.length > versionsMax) {
      const text = `has more than ${versionsMax} versions: somebody else writes to this store`;
      throw new StoreError("wrong", `cannot lock ${name} in ${this.#address}, which ${text}`);
    }
    let areAllLocked = true;
    for (const version of versions.length > 0 ? versions : [{ name, id: "" }]) {
      if (!(await this.#lockVersion(version, untilMs))) areAllLocked = false;
    }
    if (areAllLocked) return;
    const text = "has a lock in the mode GOVERNANCE, which the store does not let END change";
    throw new StoreError("locked", `${this.#address}/${name} ${text}`);
  }

  /** False if the version keeps a lock in the mode GOVERNANCE, which some credentials can lift. */
  async #lockVersion(version: Version, untilMs: number): Promise<boolean> {
    const isEnough = (lock: VersionLock | null) =>
      lock?.mode === "COMPLIANCE" && lock.untilMs >= untilMs - retentionStepMs;
    // Read the retention first: a store that does not know `?retention` might treat the PUT below
    // as overwriting the object.
    const before = await this.#lockOf(version);
    if (isEnough(before)) return true;
    const isGoverned = before?.mode === "GOVERNANCE";
    const until = new Date(Math.ceil(untilMs / retentionStepMs) * retentionStepMs).toISOString();
    const rule = [element("Mode", "COMPLIANCE"), element("RetainUntilDate", until)];
    const reply = await this.#client.call({
      method: "PUT",
      key: version.name,
      query: { retention: "", ...queryFor(version) },
      body: [Buffer.from(element("Retention", ...rule))],
      expected: isGoverned ? ["InvalidRequest", "AccessDenied"] : ["InvalidRequest"],
    });
    if (reply.status >= 400 && isGoverned) return false;
    if (reply.status >= 400) throw this.#withoutLocks();
    if (isEnough(await this.#lockOf(version))) return true;
    throw new StoreError("unsupported", `${this.#address}: the store ignores locks`);
  }

  /** Null also if the store has no locks, or does not show them to this key. */
  async #lockInForce(version: Version): Promise<VersionLock | null> {
    const lock = await this.#lockOf(version).catch((error: unknown) => {
      if (!isRefusal(error)) throw error;
      return null;
    });
    return lock?.hasExpired === false ? lock : null;
  }

  /** Returns null if the version was never locked. */
  async #lockOf(version: Version): Promise<VersionLock | null> {
    const { name } = version;
    const reply = await this.#client.call({
      method: "GET",
      key: name,
      query: { retention: "", ...queryFor(version) },
      expected: ["NoSuchKey", "InvalidRequest", ...unlockedCodes],
    });
    const xml = reply.body.toString("utf8");
    const code = reply.status >= 400 ? codeOfReply(reply) : "";
    if (code === "NoSuchKey") throw new StoreError("wrong", `there is no object ${name} to lock`);
    if (unlockedCodes.includes(code)) return null;
    if (code === "" && elementsOf(xml, "Retention").length > 0) {
      const untilMs = Date.parse(textOf(xml, "RetainUntilDate"));
      // The store's clock counts, and the lock may have ended since a deletion was refused.
      const hasExpired = untilMs + retentionStepMs < Date.parse(String(reply.headers.date));
      return untilMs > 0 ? { mode: textOf(xml, "Mode"), untilMs, hasExpired } : null;
    }
    throw this.#withoutLocks();
  }

  #withoutLocks(): StoreError {
    const text = "the bucket has no Object Lock: it must be switched on when a bucket is created";
    return new StoreError("unsupported", `${this.#address}: ${text}`);
  }
}

/** One error in the reply to a deletion, and the versions that it is about. */
interface Failure {
  readonly versions: readonly Version[];
  readonly reply: S3Reply;
}

export function queryFor({ id }: Version): Record<string, string> {
  return id === "" ? {} : { versionId: id };
}

/** Reads one entry of a listing. */
export function objectIn(xml: string, ownPrefix: string): StoredObject {
  return {
    name: textOf(xml, "Key").slice(ownPrefix.length),
    sizeBytes: Math.max(0, Number(textOf(xml, "Size")) || 0),
    storedMs: Date.parse(textOf(xml, "LastModified")),
  };
}

export function endlessList(address: string): StoreError {
  return new StoreError("wrong", `${address}: the store sends a list that never ends`);
}
