import { shortages } from "../../platform/shortages.ts";
import { excerptOf, reasonOf } from "../../printable.ts";
import { StoreError, type StoreFault } from "./backup-store.ts";
import { textOf } from "./xml-text.ts";

/** Translates S3 error replies and connection errors into store faults with advice. */

export interface S3Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: Buffer;
}

/** The destination of a request, for use in error messages. */
export interface S3Target {
  readonly origin: string;
  readonly region: string;
  readonly bucket: string;
}

type Row = readonly [StoreFault, (target: S3Target, xml: string) => string];

const otherRegion: Row = [
  "wrong",
  ({ bucket, region }, xml) =>
    `the bucket ${bucket} is not in the region ${region}: set the region to ${
      excerptOf(textOf(xml, "Region")) || "the one where it was made"
    }`,
];
const clockSkew: Row = [
  "denied",
  () => "the clocks of this machine and of the store differ too much: set this machine's time",
];
const full: Row = [
  "full",
  ({ bucket }, xml) => {
    // A backup server passes on what its file system lacks (folder-faults.ts).
    const lack = Object.values(shortages)
      .map(({ cause, advice }) => `is full${cause}: ${advice}`)
      .find((text) => xml.includes(`its file system ${text}`));
    return lack
      ? `the file system of ${bucket} ${lack}`
      : `the bucket ${bucket} is full: raise its quota`;
  },
];
const locked: Row = ["locked", () => "the object is locked"];
const expiredKey: Row = [
  "denied",
  () => "the temporary access key has expired, or its session token is wrong: give a new key",
];
const ownTrouble: Row = [
  "unreachable",
  ({ origin }) => `${origin} has trouble of its own, try again later`,
];
const lacksThat: Row = ["unsupported", ({ origin }) => `${origin} cannot do this`];

/** Maps the error codes of Amazon S3 and of compatible stores to a fault and advice. */
const codes: Readonly<Record<string, Row>> = {
  InvalidAccessKeyId: ["denied", () => "the store does not know the access key: correct its id"],
  NoSuchAccessKey: ["denied", () => "the store does not know the access key: correct its id"],
  SignatureDoesNotMatch: ["denied", () => "the secret of the access key is wrong: correct it"],
  AccessDenied: [
    "denied",
    ({ bucket }) => `the access key may not do this in the bucket ${bucket}: allow it there`,
  ],
  ExpiredToken: expiredKey,
  InvalidToken: expiredKey,
  InvalidTokenId: expiredKey,
  RequestTimeTooSkewed: clockSkew,
  RequestExpired: clockSkew,
  NoSuchBucket: [
    "wrong",
    ({ bucket, origin }) => `${origin} has no bucket ${bucket}: create it, or correct the address`,
  ],
  InvalidBucketName: ["wrong", ({ bucket }) => `${bucket} cannot be the name of a bucket`],
  PermanentRedirect: otherRegion,
  AuthorizationHeaderMalformed: otherRegion,
  QuotaExceeded: full,
  InsufficientStorage: full,
  XMinioStorageFull: full,
  XMinioAdminBucketQuotaExceeded: full,
  ObjectLocked: locked,
  ObjectLockedByBucketPolicy: [
    "locked",
    ({ bucket }) => `a lock rule of the bucket ${bucket} forbids deleting or replacing the object`,
  ],
  InternalError: ownTrouble,
  ServiceUnavailable: ownTrouble,
  SlowDown: ownTrouble,
  RequestTimeout: ownTrouble,
  NotImplemented: lacksThat,
  MethodNotAllowed: lacksThat,
};

/** The error code in the reply, such as "NoSuchKey", or "" if it has none. */
export function codeOfReply({ body }: S3Reply): string {
  return textOf(body.toString("utf8"), "Code");
}

/** Whether the failure is transient, so that a retry may succeed. */
export function mayPass(reply: S3Reply): boolean {
  return (
    [429, 500, 502, 503, 504].includes(reply.status) || codes[codeOfReply(reply)] === ownTrouble
  );
}

export function faultOfReply(target: S3Target, reply: S3Reply): StoreError {
  const xml = reply.body.toString("utf8");
  const code = codeOfReply(reply);
  const message = excerptOf(textOf(xml, "Message"));
  const [fault, text] = rowOf(reply.status, code, message);
  // A proxy in front of the store answers in plain text or HTML.
  const said = [reply.status, excerptOf(code || (message ? "" : xml)), message]
    .filter(Boolean)
    .join(" ");
  return new StoreError(fault, `${text(target, xml)} (${said})`);
}

function rowOf(status: number, code: string, message: string): Row {
  // Some stores report an exceeded quota as a denial, and mention it only in the message.
  if (/quota|cap exceeded|storage full/i.test(message) || status === 507) return full;
  // MinIO and Amazon name a retention or a legal hold only in the message.
  if (/WORM protected|protected by object lock/i.test(message)) return locked;
  if (Object.hasOwn(codes, code)) return codes[code]!;
  // The reply to HEAD has no body, and so no code.
  if (status === 401 || status === 403) return codes.AccessDenied!;
  if (status === 301) return otherRegion;
  if (status === 501 || status === 405) return lacksThat;
  if (status >= 500 || status === 429) return ownTrouble;
  return ["wrong", ({ origin }) => `${origin} refused the request: is it an S3 address?`];
}

const unknownCa = "this machine does not trust its certificate: give the CA as --ca-file";

/** Maps error codes of Node.js and the system to a fault and advice. */
const connectionFaults: Readonly<Record<string, readonly [StoreFault, string]>> = {
  ENOTFOUND: ["unreachable", "no host of that name is known: correct the endpoint"],
  EAI_AGAIN: ["unreachable", "no name server answers: check this machine's network"],
  ECONNREFUSED: ["unreachable", "nothing listens there: is the store running?"],
  EHOSTUNREACH: ["unreachable", "the host cannot be reached"],
  ENETUNREACH: ["unreachable", "this machine has no way to that network"],
  EPROTO: ["wrong", "it does not speak HTTPS there: does the endpoint begin with http://?"],
  CERT_HAS_EXPIRED: ["wrong", "its certificate has expired"],
  DEPTH_ZERO_SELF_SIGNED_CERT: ["wrong", unknownCa],
  SELF_SIGNED_CERT_IN_CHAIN: ["wrong", unknownCa],
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: ["wrong", unknownCa],
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: ["wrong", unknownCa],
  ERR_TLS_CERT_ALTNAME_INVALID: ["wrong", "its certificate is for another name"],
};

export function faultOfConnection(origin: string, cause: unknown): StoreError {
  if (cause instanceof StoreError) return cause;
  const { code = "" } = cause as NodeJS.ErrnoException;
  const [fault, text] = connectionFaults[code] ?? ["unreachable", excerptOf(reasonOf(cause))];
  return new StoreError(fault, `${origin}: ${text}${code && ` (${code})`}`, { cause });
}
