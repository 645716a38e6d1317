import { StoreError } from "./backup-store.ts";
import type { CodeName } from "./fragment.ts";

/**
 * The one-line token that the owner of a backup server gives to its client:
 * endisk-backup://KEY-ID:SECRET@HOST:PORT/NAME?size=BYTES#SHA-256-OF-THE-CERTIFICATE
 */
export interface AccessToken {
  readonly name: string;
  /** "HOST:PORT". */
  readonly address: string;
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sizeBytes: number;
  /** The SHA-256 of the server's TLS certificate, as 64 hex digits. */
  readonly fingerprint: string;
}

/** The backup servers that hold a repository, and its erasure code. */
export interface ServerGroup {
  readonly servers: readonly AccessToken[];
  /** Null selects the default code for this number of servers. */
  readonly code: CodeName | null;
}

const accessTokenPattern =
  /^endisk-backup:\/\/(\w+):(\w+)@([^\s/@]+:\d{1,5})\/([a-z0-9][a-z0-9.-]*)\?size=(\d{1,15})#([0-9a-f]{64})$/;

export function accessTokenText(server: AccessToken): string {
  const { name, address, accessKeyId, secretAccessKey, sizeBytes, fingerprint } = server;
  const owner = `${accessKeyId}:${secretAccessKey}`;
  return `endisk-backup://${owner}@${address}/${name}?size=${sizeBytes}#${fingerprint}`;
}

/**
 * Parses access tokens, one per line. A line "code 8+8" sets the erasure code. Empty lines and
 * lines that begin with "#" are skipped. Errors never quote a line, since it holds a secret.
 */
export function parseServerGroup(text: string): ServerGroup {
  const servers: AccessToken[] = [];
  let code: ServerGroup["code"] = null;
  for (const [index, line] of text.split("\n").entries()) {
    const trimmed = line.trim();
    if (trimmed === "" || trimmed.startsWith("#")) continue;
    const [, dataCount, parityCount] = /^code (\d{1,2})\+(\d{1,2})$/.exec(trimmed) ?? [];
    if (dataCount !== undefined) {
      code = { dataCount: Number(dataCount), parityCount: Number(parityCount) };
      continue;
    }
    const server = parseAccessToken(trimmed, index + 1);
    // Detect duplicates by key id, since a reissued token may have another address.
    if (servers.some(({ accessKeyId }) => accessKeyId === server.accessKeyId)) {
      const text = `line ${index + 1} of the access tokens is for the backup server ${server.name} again`;
      throw new StoreError("wrong", `${text}: keep only its newest line`);
    }
    servers.push(server);
  }
  return { servers, code };
}

function parseAccessToken(line: string, lineNumber: number): AccessToken {
  const found = accessTokenPattern.exec(line);
  if (found === null) {
    const wanted =
      "a line that `endisk backup-server open` printed, or a code like 8+8 as in `code 8+8`";
    throw new StoreError("wrong", `line ${lineNumber} of the access tokens is not ${wanted}`);
  }
  const [, accessKeyId, secretAccessKey, address, name, size, fingerprint] = found as string[];
  return {
    name: name!,
    address: address!,
    accessKeyId: accessKeyId!,
    secretAccessKey: secretAccessKey!,
    sizeBytes: Number(size),
    fingerprint: fingerprint!,
  };
}
