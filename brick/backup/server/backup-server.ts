import { createHash } from "node:crypto";
import { sizeText } from "../../metrics/size-text.ts";
import {
  type BackupStore,
  type ObjectRange,
  type StoredObject,
  StoreError,
  type StoreFault,
} from "../store/backup-store.ts";
import { isObjectName } from "../store/object-name.ts";
import { rangeWithin } from "../store/object-range.ts";
import { element, escapeXml, textOf, textsOf } from "../store/xml-text.ts";
import { oneAtATime } from "./one-at-a-time.ts";

/**
 * A backup server lends disk space, up to a quota, for somebody else's backups. It implements the
 * subset of S3 that END's own client uses. Objects arrive already encrypted.
 */

/** The folder that holds the server's objects. */
export interface ServerFolder extends BackupStore {
  /** Lists only names that sort after `after`. */
  list(prefix: string, after?: string): AsyncIterable<StoredObject>;
  /** Returns 0 if the object is not locked. */
  lockedUntilMs(name: string): Promise<number>;
}

export interface ServerRequest {
  readonly method: string;
  readonly path: string;
  readonly query: URLSearchParams;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: Buffer;
}

export interface ServerReply {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
}

/** A subfolder keeps the client's objects apart from the server's own files. */
const objectsFolder = "objects/";
const pageNamesMax = 1000;
const headBytesMax = 4096;
/** The least that a file or a folder takes on a disk. */
const diskBlockBytes = 4096;
/** A longer part of a name could fail after its folders were made, which no quota would count. */
const longPart = /[^/]{201}/;

type Answer = (name: string, request: ServerRequest) => Promise<ServerReply>;

export class BackupServer {
  readonly #name: string;
  readonly #folder: ServerFolder;
  readonly #sizeBytes: number;
  /** Changes run one at a time, or two of them could free the same object's quota twice. */
  readonly #inTurn = oneAtATime();
  #usedBytes = 0;

  /** Opens the server, and sums the sizes of the existing objects for the quota. */
  static async open(name: string, folder: ServerFolder, sizeBytes: number): Promise<BackupServer> {
    const server = new BackupServer(name, folder, sizeBytes);
    for await (const object of folder.list(objectsFolder)) {
      server.#usedBytes += quotaOf(object.name, object.sizeBytes);
    }
    return server;
  }

  private constructor(name: string, folder: ServerFolder, sizeBytes: number) {
    this.#name = name;
    this.#folder = folder;
    this.#sizeBytes = sizeBytes;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  async answer(request: ServerRequest): Promise<ServerReply> {
    const [, bucket = "", key = ""] = /^\/([^/]*)\/?(.*)$/s.exec(request.path) ?? [];
    if (bucket !== this.#name)
      return refusal(404, "NoSuchBucket", "There is no such backup server.");
    if (key !== "" && (!isObjectName(key) || longPart.test(key)))
      return refusal(400, "InvalidObjectName", "");
    const subject = ["retention", "versioning", "delete"].find((name) => request.query.has(name));
    const answers = key === "" ? this.#ofServer : this.#ofObjects;
    const answer = answers[[request.method, subject].filter(Boolean).join(" ")];
    if (answer === undefined)
      return refusal(501, "NotImplemented", "Backup servers cannot do this.");
    try {
      const act = () => answer(`${objectsFolder}${key}`, request);
      return await (["GET", "HEAD"].includes(request.method) ? act() : this.#inTurn(act));
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return refusal(...faultCodes[error.fault], error.message);
    }
  }

  readonly #ofServer: Readonly<Record<string, Answer>> = {
    HEAD: async () => ({ status: 200 }),
    GET: (_name, request) => this.#list(request.query),
    "GET versioning": async () => xmlReply("VersioningConfiguration"),
    "POST delete": async (_name, { body }) => {
      const errors: string[] = [];
      for (const key of textsOf(body.toString("utf8"), "Key")) {
        errors.push(...(await this.#removeListed(key)));
      }
      return xmlReply("DeleteResult", ...errors);
    },
  };

  readonly #ofObjects: Readonly<Record<string, Answer>> = {
    PUT: (name, request) => this.#put(name, request.body),
    GET: (name, request) => this.#get(name, request),
    HEAD: async (name) => {
      const sizeBytes = await this.#sizeOf(name);
      if (sizeBytes === null) return { status: 404 };
      return { status: 200, headers: { "content-length": String(sizeBytes) } };
    },
    DELETE: async (name) => {
      await this.#remove(name);
      return { status: 204 };
    },
    "GET retention": async (name) => {
      if ((await this.#sizeOf(name)) === null) return noSuchKey;
      const untilMs = await this.#folder.lockedUntilMs(name);
      if (untilMs === 0) return refusal(404, "NoSuchObjectLockConfiguration", "");
      const until = new Date(untilMs).toISOString();
      return xmlReply(
        "Retention",
        element("Mode", "COMPLIANCE"),
        element("RetainUntilDate", until),
      );
    },
    "PUT retention": async (name, { body }) => {
      if ((await this.#sizeOf(name)) === null) return noSuchKey;
      const untilMs = Date.parse(textOf(body.toString("utf8"), "RetainUntilDate"));
      if (Number.isNaN(untilMs)) return refusal(400, "MalformedXML", "There is no time.");
      await this.#folder.lock(name, untilMs);
      return { status: 200 };
    },
  };

  async #put(name: string, bytes: Buffer): Promise<ServerReply> {
    const addedBytes = quotaOf(name, bytes.length) - quotaOf(name, await this.#sizeOf(name));
    if (addedBytes > 0 && this.#usedBytes + addedBytes > this.#sizeBytes) {
      const text = `The backup server is full: its limit is ${sizeText(this.#sizeBytes)}.`;
      return refusal(...faultCodes.full, text);
    }
    await this.#folder.put(name, [bytes]);
    this.#usedBytes += addedBytes;
    const sum = createHash("md5").update(bytes).digest("hex");
    return { status: 200, headers: { etag: `"${sum}"` } };
  }

  async #get(name: string, { headers, query }: ServerRequest): Promise<ServerReply> {
    const range = rangeOf(String(headers.range ?? ""));
    const found = await this.#folder.get(name, range);
    if (found === null) return noSuchKey;
    const { bytes, sizeBytes } = found;
    if (range === undefined) return { status: 200, body: bytes };
    if (bytes.length === 0) return refusal(416, "InvalidRange", "");
    const { from, to } = rangeWithin(sizeBytes, range);
    const place = `bytes ${from}-${to - 1}/${sizeBytes}`;
    const head = await this.#headOf(name, query);
    const heads = head === "" ? {} : { "x-endisk-head": head };
    return { status: 206, headers: { "content-range": place, ...heads }, body: bytes };
  }

  async #remove(name: string): Promise<void> {
    const sizeBytes = await this.#sizeOf(name);
    if (sizeBytes === null) return;
    await this.#folder.remove([name]);
    this.#usedBytes -= quotaOf(name, sizeBytes);
  }

  /** Deletes one key of a batch. Returns an XML error element if that fails. */
  async #removeListed(key: string): Promise<string[]> {
    try {
      if (isObjectName(key)) await this.#remove(`${objectsFolder}${key}`);
      return [];
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      const [, code] = faultCodes[error.fault];
      const text = [element("Code", code), element("Message", escapeXml(error.message))];
      return [element("Error", element("Key", escapeXml(key)), ...text)];
    }
  }

  async #list(query: URLSearchParams): Promise<ServerReply> {
    const after = query.get("continuation-token") ?? query.get("start-after") ?? "";
    const namesMax = boundedNumber(query.get("max-keys"), pageNamesMax, pageNamesMax);
    const objects: string[] = [];
    let last = "";
    const prefix = `${objectsFolder}${query.get("prefix") ?? ""}`;
    for await (const { name, sizeBytes, storedMs } of this.#folder.list(
      prefix,
      `${objectsFolder}${after}`,
    )) {
      if (objects.length === namesMax) {
        const more = element("NextContinuationToken", escapeXml(last));
        return xmlReply("ListBucketResult", element("IsTruncated", "true"), more, ...objects);
      }
      last = name.slice(objectsFolder.length);
      const parts = [
        element("Key", escapeXml(last)),
        element("Size", sizeBytes),
        element("LastModified", new Date(storedMs).toISOString()),
      ];
      const head = await this.#headOf(name, query);
      if (head !== "") parts.push(element("Head", head));
      objects.push(element("Contents", ...parts));
    }
    return xmlReply("ListBucketResult", element("IsTruncated", "false"), ...objects);
  }

  /** Returns the object's first `x-endisk-head-bytes` bytes, in base64. */
  async #headOf(name: string, query: URLSearchParams): Promise<string> {
    const lengthBytes = boundedNumber(query.get("x-endisk-head-bytes"), 0, headBytesMax);
    if (lengthBytes === 0) return "";
    const found = await this.#folder.get(name, { fromBytes: 0, lengthBytes });
    return found?.bytes.toString("base64") ?? "";
  }

  /** Returns null if the object does not exist. */
  async #sizeOf(name: string): Promise<number | null> {
    return (await this.#folder.get(name, { lastBytes: 0 }))?.sizeBytes ?? null;
  }
}

/** The disk space that an object may take, with its lock and its folders. 0 if it is missing. */
function quotaOf(name: string, sizeBytes: number | null): number {
  if (sizeBytes === null) return 0;
  const blockCount = Math.max(1, Math.ceil(sizeBytes / diskBlockBytes)) + name.split("/").length;
  return blockCount * diskBlockBytes;
}

const faultCodes: Readonly<Record<StoreFault, readonly [number, string]>> = {
  full: [403, "QuotaExceeded"],
  locked: [403, "ObjectLocked"],
  unsupported: [501, "NotImplemented"],
  // These faults concern the server's own disk, so the client should retry later.
  denied: [503, "ServiceUnavailable"],
  unreachable: [503, "ServiceUnavailable"],
  wrong: [503, "ServiceUnavailable"],
};

export function refusal(status: number, code: string, message: string): ServerReply {
  const text = [element("Code", code), element("Message", escapeXml(message))];
  return { ...xmlReply("Error", ...text), status };
}

const noSuchKey = refusal(404, "NoSuchKey", "There is no such object.");

function xmlReply(name: string, ...content: readonly string[]): ServerReply {
  const text = `<?xml version="1.0" encoding="UTF-8"?>\n${element(name, ...content)}`;
  return { status: 200, headers: { "content-type": "application/xml" }, body: Buffer.from(text) };
}

function boundedNumber(text: string | null, otherwise: number, max: number): number {
  return text !== null && /^\d{1,9}$/.test(text) ? Math.min(Number(text), max) : otherwise;
}

/** Parses a Range header. An invalid one is ignored (RFC 9110 §14.2). */
function rangeOf(text: string): ObjectRange | undefined {
  const [, first = "", last = ""] = /^bytes=(\d{0,15})-(\d{0,15})$/.exec(text) ?? [];
  if (first === "") return last === "" ? undefined : { lastBytes: Number(last) };
  const fromBytes = Number(first);
  const toBytes = last === "" ? Number.MAX_SAFE_INTEGER : Number(last) + 1;
  return toBytes > fromBytes ? { fromBytes, lengthBytes: toBytes - fromBytes } : undefined;
}
