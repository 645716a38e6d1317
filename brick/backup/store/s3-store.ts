import { excerptOf } from "../../printable.ts";
import {
  type FoundObject,
  type ObjectRange,
  type StoredObject,
  StoreError,
} from "./backup-store.ts";
import { isObjectName, requireObjectName } from "./object-name.ts";
import { rangeWithin } from "./object-range.ts";
import type { S3Client } from "./s3-client-io.ts";
import { codeOfReply, type S3Reply } from "./s3-faults.ts";
import { endlessList, objectIn, pagesMax, queryFor, S3Versions } from "./s3-versions.ts";
import type { FoundHead, ServerAccess, StoredHead } from "./server-link.ts";
import { elementsOf, textOf } from "./xml-text.ts";

/**
 * A repository in an S3-compatible store. It needs no conditional writes, which some stores ignore.
 * Deletions and locks depend on versions, and are in s3-versions.ts.
 */

/** Backup servers extend S3: listings and range reads can also return each object's first bytes. */
export const headParameter = "x-endisk-head-bytes";
export const headHeader = "x-endisk-head";

export class S3Store implements ServerAccess {
  readonly address: string;
  readonly #client: S3Client;
  readonly #pageNames: number;
  readonly versions: S3Versions;

  constructor(client: S3Client, pageNames = 1000) {
    const { bucket, prefix } = client.place;
    this.address = `s3://${bucket}/${prefix}`.replace(/\/$/, "");
    this.#client = client;
    this.#pageNames = pageNames;
    this.versions = new S3Versions(
      client,
      this.address,
      (version) => (range) => this.#get(version.name, range, queryFor(version)),
    );
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    requireObjectName(name);
    this.versions.notePut(await this.#client.call({ method: "PUT", key: name, body: parts }));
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
    const expected = ["NoSuchKey", "NoSuchVersion", "InvalidRange"];
    const reply = await this.#client.call({ method: "GET", key: name, query, headers, expected });
    const code = reply.status >= 400 ? codeOfReply(reply) : "";
    if (code === "NoSuchKey" || code === "NoSuchVersion") return null;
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

  /** A listing that includes each object's first bytes. Backup servers only. */
  async *listHeads(prefix: string, headBytes: number): AsyncIterable<StoredHead> {
    const query = { [headParameter]: String(headBytes) };
    for (let token = ""; ;) {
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
    throw endlessList(this.address);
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
    if (names.length > 0) await this.versions.remove(names);
  }

  async lock(name: string, untilMs: number): Promise<void> {
    requireObjectName(name);
    await this.versions.lock(name, untilMs);
  }

  async #size(name: string, query: Readonly<Record<string, string>>): Promise<number> {
    const reply = await this.#client.call({ method: "HEAD", key: name, query });
    return Number(reply.headers["content-length"]);
  }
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
