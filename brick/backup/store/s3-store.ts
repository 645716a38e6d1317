import { excerptOf } from "../../printable.ts";
import {
  type FoundObject,
  type ObjectRange,
  type StoredObject,
  StoreError,
  type StoreVersions,
} from "./backup-store.ts";
import { isObjectName, requireObjectName } from "./object-name.ts";
import { rangeWithin } from "./object-range.ts";
import type { S3Client } from "./s3-client-io.ts";
import { codeOfReply, faultOfReply, type S3Reply } from "./s3-faults.ts";
import type { FoundHead, ServerAccess, StoredHead } from "./server-link.ts";
import { element, elementsOf, escapeXml, textOf } from "./xml-text.ts";

/**
 * A repository in an S3-compatible store. It needs no conditional writes, which some stores ignore.
 *
 * Locks are S3's Object Lock. They need a bucket that keeps versions. There, deleting an object
 * only hides it, so `remove` deletes all its versions, and `versions` reads what others hide.
 * An intruder can add versions before and after ours, so `lock` protects all of them.
 */

/** The maximum number of keys in one batch deletion. */
const batchNamesMax = 1000;
/** A listing with more pages than this counts as endless. That is 160 TB of full packs. */
const pagesMax = 10_000;
/** Only the oldest versions of an object are read, so one with more than this is not locked. */
const versionsMax = 100;
/** Stores may round retention times to whole seconds. */
const retentionStepMs = 1000;

/** Backup servers extend S3: listings and range reads can also return each object's first bytes. */
export const headParameter = "x-endisk-head-bytes";
export const headHeader = "x-endisk-head";

/** Error codes for "the object has no lock": Amazon sends the first, SeaweedFS the second. */
const unlockedCodes = ["NoSuchObjectLockConfiguration", "ObjectLockConfigurationNotFoundError"];

interface Version {
  readonly name: string;
  /** The version id. Empty for the current one, as in a bucket that is not versioned. */
  readonly id: string;
}

interface VersionLock {
  readonly mode: string;
  readonly untilMs: number;
}

export class S3Store implements ServerAccess {
  readonly address: string;
  readonly #client: S3Client;
  readonly #pageNames: number;
  #keepsVersions: boolean | null = null;
  readonly versions: StoreVersions = {
    list: (prefix) => this.#listVersions(prefix),
    readersOf: async (name) => {
      const oldest = await this.#oldestVersions(name, versionsMax);
      return oldest.map((version) => (range) => this.#get(name, range, queryFor(version)));
    },
  };

  constructor(client: S3Client, pageNames = 1000) {
    const { bucket, prefix } = client.place;
    this.address = `s3://${bucket}/${prefix}`.replace(/\/$/, "");
    this.#client = client;
    this.#pageNames = pageNames;
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    requireObjectName(name);
    await this.#client.call({ method: "PUT", key: name, body: parts });
  }

  async get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    return this.#get(name, range, {});
  }

  /** A range read that also returns the object's first bytes. Backup servers only. */
  getWithHead(name: string, range: ObjectRange, headBytes: number): Promise<FoundHead | null> {
    return this.#get(name, range, { [headParameter]: String(headBytes) });
  }

  async #get(
    name: string,
    range: ObjectRange | undefined,
    query: Readonly<Record<string, string>>,
  ): Promise<FoundHead | null> {
    requireObjectName(name);
    const headers: Record<string, string> = range === undefined ? {} : { range: rangeText(range) };
    const expected = ["NoSuchKey", "InvalidRange"];
    const reply = await this.#client.call({ method: "GET", key: name, query, headers, expected });
    const code = reply.status >= 400 ? codeOfReply(reply) : "";
    if (code === "NoSuchKey") return null;
    const head = Buffer.from(String(reply.headers[headHeader] ?? ""), "base64");
    if (code === "InvalidRange") {
      return { bytes: Buffer.alloc(0), sizeBytes: await this.#size(name, query), head };
    }
    const sizeBytes = wholeSizeOf(reply);
    if (reply.status === 206 && !asksForNothing(range)) {
      return { bytes: reply.body, sizeBytes, head };
    }
    // The store sent more than the requested range, so cut the range out here.
    const { from, to } = rangeWithin(reply.body.length, range);
    return { bytes: reply.body.subarray(from, to), sizeBytes, head };
  }

  /** The first `count` versions of an object that hold data, oldest first. */
  async #oldestVersions(name: string, count: number): Promise<Version[]> {
    const oldest: Version[] = [];
    for await (const version of this.#listVersions(name)) {
      if (version.name === name) oldest.unshift(version);
      if (oldest.length > count) oldest.pop();
    }
    return oldest;
  }

  /** Lists all versions that hold data, each object's newest first. */
  async *#listVersions(prefix: string): AsyncIterable<StoredObject & Version> {
    if (!(await this.#hasVersions())) return;
    const ownPrefix = this.#client.place.prefix;
    for await (const xml of this.#versionPages(prefix, ["AccessDenied"])) {
      for (const found of elementsOf(xml, "Version")) {
        const object = objectIn(found, ownPrefix);
        if (isObjectName(object.name)) yield { ...object, id: textOf(found, "VersionId") };
      }
    }
  }

  /** The pages of a listing of versions. The errors in `expected` count as an empty listing. */
  async *#versionPages(prefix: string, expected: readonly string[] = []): AsyncIterable<string> {
    const asked = { versions: "", prefix: `${this.#client.place.prefix}${prefix}` };
    for (let markers = {}, count = 0; count < pagesMax; count += 1) {
      const query = { ...asked, ...markers };
      const reply = await this.#client.call({ method: "GET", key: "", query, expected });
      const xml = reply.body.toString("utf8");
      yield xml;
      if (textOf(xml, "IsTruncated") !== "true") return;
      markers = {
        "key-marker": textOf(xml, "NextKeyMarker"),
        "version-id-marker": textOf(xml, "NextVersionIdMarker"),
      };
    }
    throw this.#endlessList();
  }

  #endlessList(): StoreError {
    return new StoreError("wrong", `${this.address}: the store sends a list that never ends`);
  }

  /** A listing that includes each object's first bytes. Backup servers only. */
  async *listHeads(prefix: string, headBytes: number): AsyncIterable<StoredHead> {
    const query = { [headParameter]: String(headBytes) };
    for (let token = ""; ; ) {
      const { objects, next } = await this.#page(prefix, query, token);
      // Each page may take minutes, so short pages would let a server drag a listing out for days.
      if (next !== "" && objects.length < this.#pageNames) {
        throw new StoreError("wrong", `${this.address}: the server sends short pages of its list`);
      }
      yield* objects;
      if (next === "") return;
      token = next;
    }
  }

  async *list(prefix: string): AsyncIterable<StoredObject> {
    const folder = prefix.slice(0, prefix.lastIndexOf("/") + 1);
    const listed = new Set<string>();
    if (prefix !== folder) {
      const { objects, next } = await this.#page(prefix, {}, "");
      yield* objects;
      if (next === "") return;
      // SeaweedFS 4.09 omits objects from later pages if the prefix ends in the middle of a name.
      // As a workaround, list the whole folder.
      for (const { name } of objects) listed.add(name);
    }
    for (let token = "", count = 0; count < pagesMax; count += 1) {
      const { objects, next } = await this.#page(folder, {}, token);
      yield* objects.filter(({ name }) => name.startsWith(prefix) && !listed.has(name));
      if (next === "") return;
      if (next === token) break;
      token = next;
    }
    throw this.#endlessList();
  }

  async anyContent(): Promise<string | null> {
    const { names } = await this.#page("", {}, "");
    // Consoles create a folder as an empty object with the folder's name.
    const name = names.find((found) => found !== "");
    return name === undefined ? null : excerptOf(name);
  }

  /** Fetches one page of a listing. `next` is the continuation token, or "" on the last page. */
  async #page(
    prefix: string,
    query: Readonly<Record<string, string>>,
    token: string,
  ): Promise<{ objects: StoredHead[]; names: string[]; next: string }> {
    const ownPrefix = this.#client.place.prefix;
    const reply = await this.#client.call({
      method: "GET",
      key: "",
      query: {
        ...query,
        "list-type": "2",
        prefix: `${ownPrefix}${prefix}`,
        "max-keys": String(this.#pageNames),
        ...(token && { "continuation-token": token }),
      },
    });
    const xml = reply.body.toString("utf8");
    const next = textOf(xml, "IsTruncated") === "true" ? textOf(xml, "NextContinuationToken") : "";
    // Reject malformed listings: with an incomplete one, a prune could free data that is in use.
    const isList = xml.includes("</ListBucketResult>");
    if (!isList || (next === "" && textOf(xml, "IsTruncated") === "true")) {
      throw new StoreError("unreachable", `${this.address}: the store did not send a whole list`);
    }
    const objects = elementsOf(xml, "Contents").map((found) => ({
      ...objectIn(found, ownPrefix),
      head: Buffer.from(textOf(found, "Head"), "base64"),
    }));
    return {
      // Other programs may have put objects of their own beside the repository's.
      objects: objects.filter(({ name }) => isObjectName(name)),
      names: objects.map(({ name }) => name),
      next,
    };
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) requireObjectName(name);
    if (names.length === 0) return;
    const keepsVersions = await this.#hasVersions();
    for (let at = 0; at < names.length; at += batchNamesMax) {
      const batch = names.slice(at, at + batchNamesMax);
      if (!keepsVersions) {
        await this.#removeVersions(batch.map((name) => ({ name, id: "" })));
        continue;
      }
      for (const name of batch) await this.#removeVersions(await this.#versionsOf(name));
    }
  }

  async lock(name: string, untilMs: number): Promise<void> {
    requireObjectName(name);
    const versions = await this.#oldestVersions(name, versionsMax + 1);
    if (versions.length > versionsMax) {
      const text = `has more than ${versionsMax} versions: somebody else writes to this store`;
      throw new StoreError("wrong", `cannot lock ${name} in ${this.address}, which ${text}`);
    }
    let areAllLocked = true;
    for (const version of versions.length > 0 ? versions : [{ name, id: "" }]) {
      if (!(await this.#lockVersion(version, untilMs))) areAllLocked = false;
    }
    if (areAllLocked) return;
    const text = "has a lock in the mode GOVERNANCE, which the store does not let END change";
    throw new StoreError("locked", `${this.address}/${name} ${text}`);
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
    throw new StoreError("unsupported", `${this.address}: the store ignores locks`);
  }

  /** Returns null if the version is not locked. */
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
      return untilMs > 0 ? { mode: textOf(xml, "Mode"), untilMs } : null;
    }
    throw this.#withoutLocks();
  }

  #withoutLocks(): StoreError {
    const text = "the bucket has no Object Lock: it must be switched on when a bucket is created";
    return new StoreError("unsupported", `${this.address}: ${text}`);
  }

  /** Whether the bucket is versioned. False if the request is unsupported or denied. */
  async #hasVersions(): Promise<boolean> {
    if (this.#keepsVersions !== null) return this.#keepsVersions;
    const reply = await this.#client.call({
      method: "GET",
      key: "",
      query: { versioning: "" },
      expected: ["AccessDenied", "NotImplemented", "MethodNotAllowed"],
    });
    // A denial is not remembered, because the key may get its permissions at any time.
    if (reply.status >= 400 && codeOfReply(reply) === "AccessDenied") return false;
    // A bucket with suspended versioning still has old versions, so any status counts.
    this.#keepsVersions =
      reply.status < 400 && textOf(reply.body.toString("utf8"), "Status") !== "";
    return this.#keepsVersions;
  }

  async #versionsOf(name: string): Promise<Version[]> {
    const key = `${this.#client.place.prefix}${name}`;
    const versions: Version[] = [];
    for await (const xml of this.#versionPages(name)) {
      for (const found of ["Version", "DeleteMarker"].flatMap((kind) => elementsOf(xml, kind))) {
        if (textOf(found, "Key") === key) versions.push({ name, id: textOf(found, "VersionId") });
      }
      // One request deletes no more. The next prune deletes the rest.
      if (versions.length >= batchNamesMax) break;
    }
    return versions.slice(0, batchNamesMax);
  }

  async #removeVersions(versions: readonly Version[]): Promise<void> {
    if (versions.length === 0) return;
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
      body: [Buffer.from(element("Delete", element("Quiet", "true"), ...objects))],
    });
    // The status is 200 even if some objects were not deleted.
    const [left] = elementsOf(reply.body.toString("utf8"), "Error").filter(
      (error) => textOf(error, "Code") !== "NoSuchKey",
    );
    if (left === undefined) return;
    const named = textOf(left, "Key").slice(prefix.length);
    const { name } = versions.find((version) => version.name === named) ?? versions[0]!;
    const fault = faultOfReply(this.#client.place, { ...reply, body: Buffer.from(left) });
    if (fault.fault === "denied") await this.#requireUnlocked(name);
    throw new StoreError(fault.fault, `${name} was not deleted: ${fault.message}`);
  }

  /** S3 sends the same error code for a locked object as for a missing permission. */
  async #requireUnlocked(name: string): Promise<void> {
    if (this.#keepsVersions !== true) return;
    const lock = await this.#lockOf({ name, id: "" });
    if (lock === null) return;
    const until = new Date(lock.untilMs).toISOString();
    throw new StoreError("locked", `${this.address}/${name} is locked until ${until}`);
  }

  async #size(name: string, query: Readonly<Record<string, string>>): Promise<number> {
    const reply = await this.#client.call({ method: "HEAD", key: name, query });
    return Number(reply.headers["content-length"]);
  }
}

function queryFor({ id }: Version): Record<string, string> {
  return id === "" ? {} : { versionId: id };
}

/** Reads one entry of a listing. */
function objectIn(xml: string, ownPrefix: string): StoredObject {
  return {
    name: textOf(xml, "Key").slice(ownPrefix.length),
    sizeBytes: Math.max(0, Number(textOf(xml, "Size")) || 0),
    storedMs: Date.parse(textOf(xml, "LastModified")),
  };
}

const asksForNothing = (range: ObjectRange | undefined): boolean =>
  range !== undefined && ("lastBytes" in range ? range.lastBytes : range.lengthBytes) === 0;

/** Builds a Range header (RFC 9110 §14.1.2). HTTP has no empty range, so the minimum is 1 byte. */
function rangeText(range: ObjectRange): string {
  if ("lastBytes" in range) return `bytes=-${Math.max(1, range.lastBytes)}`;
  const { fromBytes, lengthBytes } = range;
  return `bytes=${fromBytes}-${fromBytes + Math.max(1, lengthBytes) - 1}`;
}

/** Gets the object's full size, e.g. 100 from Content-Range "bytes 5-9/100" (RFC 9110 §14.4). */
function wholeSizeOf({ status, headers, body }: S3Reply): number {
  if (status !== 206) return body.length;
  const sizeBytes = Number(/\/(\d+)$/.exec(String(headers["content-range"]))?.[1]);
  if (Number.isInteger(sizeBytes)) return sizeBytes;
  throw new StoreError("wrong", "the store did not say how large the object is");
}
