import { createHash, createHmac, timingSafeEqual } from "node:crypto";

/** Checks who sent a request: AWS Signature Version 4, as in "Authenticating Requests" of S3. */

export interface SignedRequest {
  readonly method: string;
  /** Path and query as they were sent. */
  readonly target: string;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
}

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
}

export type SignatureFault =
  "AccessDenied" | "InvalidAccessKeyId" | "RequestTimeTooSkewed" | "SignatureDoesNotMatch";

const skewMsMax = 15 * 60_000;

const authorizationPattern =
  /^AWS4-HMAC-SHA256 Credential=([^/,]+)\/(\d{8}\/[\w-]+\/s3\/aws4_request), ?SignedHeaders=([a-z0-9;-]+), ?Signature=([0-9a-f]{64})$/;

/** Returns null if the request is validly signed with these credentials. */
export function signatureFault(
  request: SignedRequest,
  credentials: Credentials,
  nowMs: number,
): SignatureFault | null {
  const header = (name: string) => String(request.headers[name] ?? "");
  const found = authorizationPattern.exec(header("authorization"));
  if (found === null) return "AccessDenied";
  const [, keyId, scope, names, signature] = found as unknown as [
    string,
    string,
    string,
    string,
    string,
  ];
  if (keyId !== credentials.accessKeyId) return "InvalidAccessKeyId";
  const signedNames = names.split(";");
  // An unsigned header could have been added or changed in transit.
  const mustBeSigned = ["host", "x-amz-date", "x-amz-content-sha256", "content-md5"];
  const isOpen = (name: string) =>
    request.headers[name] !== undefined && !signedNames.includes(name);
  if (mustBeSigned.some(isOpen)) return "AccessDenied";
  const date = header("x-amz-date");
  const skewMs = Math.abs(timeOf(date) - nowMs);
  if (!(skewMs <= skewMsMax) || !scope.startsWith(date.slice(0, 8))) return "RequestTimeTooSkewed";
  const text = canonicalRequest(request, signedNames);
  if (text === null) return "SignatureDoesNotMatch";
  const toSign = ["AWS4-HMAC-SHA256", date, scope, sha256(text)].join("\n");
  const key = scope.split("/").reduce<Buffer | string>(hmac, `AWS4${credentials.secretAccessKey}`);
  const isRight = timingSafeEqual(hmac(key, toSign), Buffer.from(signature, "hex"));
  return isRight ? null : "SignatureDoesNotMatch";
}

/** Converts "20261224T170000Z" to ms since 1970, or NaN if it is invalid. */
function timeOf(date: string): number {
  const iso = date.replace(/^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/, "$1-$2-$3T$4:$5:$6Z");
  return Date.parse(iso);
}

/** Returns null if the path or query cannot be decoded. */
function canonicalRequest(request: SignedRequest, signedNames: readonly string[]): string | null {
  const { method, target, headers } = request;
  const [path = "", query = ""] = target.split("?");
  try {
    const pairs = query.split("&").filter(Boolean).map(canonicalPair);
    return [
      method,
      path.split("/").map(recode).join("/"),
      pairs.sort().join("&"),
      ...signedNames.map((name) => `${name}:${String(headers[name] ?? "").trim()}`),
      "",
      signedNames.join(";"),
      String(headers["x-amz-content-sha256"] ?? ""),
    ].join("\n");
  } catch (error) {
    if (error instanceof URIError) return null;
    throw error;
  }
}

function canonicalPair(pair: string): string {
  const [name = "", value = ""] = pair.replaceAll("+", " ").split("=");
  return `${recode(name)}=${recode(value)}`;
}

/** Normalizes percent-encoding, because the signature covers the canonical form. */
function recode(text: string): string {
  return encodeURIComponent(decodeURIComponent(text)).replace(
    /[!'()*]/g,
    (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

const sha256 = (text: string) => createHash("sha256").update(text).digest("hex");
const hmac = (key: Buffer | string, text: string) =>
  createHmac("sha256", key).update(text).digest();
