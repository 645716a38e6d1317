import { createHash, generateKeyPairSync, randomBytes, X509Certificate } from "node:crypto";
import { lstatSync, rmSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { formatVersions, parseVersioned, unreadableText } from "../../../brick/format-versions.ts";
import { readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import { readPrivateFile, writePrivateFile } from "../../../control/api/api-secret-io.ts";
import { selfSignedCertificate } from "../../../control/api/self-signed.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { syncFolder } from "../../linux/durable-files-io.ts";
import { schemaFault } from "../command-line/failure.ts";

/**
 * A backup server's persistent identity: its name, its client's credentials and its certificate.
 */

/** The file that holds the identity, and marks a folder as a backup server's. */
export const identityFileName = "server.json";
const accessTokenFileName = "access-token.txt";

const identitySchema = z.object({
  version: z.literal(formatVersions["server.json"]),
  name: z.string(),
  accessKeyId: z.string().regex(/^[0-9a-f]{20}$/),
  secretAccessKey: z.string().regex(/^[0-9a-f]{40}$/),
  certificate: z.string(),
  privateKey: z.string(),
});

export type ServerIdentity = z.infer<typeof identitySchema>;

/** The certificate is never renewed, since clients check only its fingerprint. */
const validMs = 100 * 365 * 24 * 3_600_000;

/** Reads the identity stored in this folder, or creates one there. */
export function establishServer(folder: string, name: string): ServerIdentity {
  const known = readServer(folder);
  if (known === null) return makeServer(folder, name);
  if (known.name === name) return known;
  const advice = "give that name, or choose another folder";
  throw new CommandError(
    exitCode.conflict,
    `${folder} is the backup server ${known.name}: ${advice}`,
  );
}

function readServer(folder: string): ServerIdentity | null {
  const path = join(folder, identityFileName);
  const text = readPrivateFile(path, readPlainFile);
  if (text === null) return null;
  try {
    return identitySchema.parse(parseVersioned("server.json", text, path));
  } catch (error) {
    const why =
      error instanceof z.ZodError ? schemaFault(error) : "it is not valid JSON, or has no version";
    const how = "restore it from a copy, or the access token will no longer work";
    throw new CommandError(
      exitCode.failed,
      unreadableText(error, `${path} is damaged (${why}): ${how}`),
    );
  }
}

function makeServer(folder: string, name: string): ServerIdentity {
  const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const nowMs = Date.now();
  const identity: ServerIdentity = {
    version: formatVersions["server.json"],
    name,
    accessKeyId: randomBytes(10).toString("hex"),
    secretAccessKey: randomBytes(20).toString("hex"),
    certificate: selfSignedCertificate({
      keys,
      names: [name],
      serial: randomBytes(16),
      fromMs: nowMs,
      untilMs: nowMs + validMs,
    }),
    privateKey: keys.privateKey.export({ type: "pkcs8", format: "pem" }).toString(),
  };
  // Save the identity before the token is printed, so that a crash leaves no unusable token.
  const path = join(folder, identityFileName);
  try {
    writePrivateFile(path, `${JSON.stringify(identity, null, 2)}\n`);
    syncFolder(folder);
  } catch (error) {
    rmSync(path, { force: true });
    throw error;
  }
  return identity;
}

/**
 * Returns the message that gives the owner the access token. The token is secret, so it is shown
 * only on a terminal. Otherwise it goes to a file, because many people may read a service's logs.
 */
export function handOverAccessToken(
  folder: string,
  accessToken: string,
  isTerminal: boolean,
): string {
  if (isTerminal) return `The access token:\n${accessToken}`;
  const path = join(folder, accessTokenFileName);
  const text = `${accessToken}\n`;
  // A file that is right stays, because a full file system would not take a new one.
  const found = lstatSync(path, { throwIfNoEntry: false });
  const isPrivate = found?.isFile() && found.nlink === 1 && (found.mode & 0o077) === 0;
  if (!isPrivate || readPlainFile(path)?.toString() !== text) {
    rmSync(path, { force: true });
    writePrivateFile(path, text);
  }
  return `The access token is in ${path}`;
}

/** SHA-256 of the certificate, 64 hex digits. */
export function fingerprintOf({ certificate }: ServerIdentity): string {
  return createHash("sha256").update(new X509Certificate(certificate).raw).digest("hex");
}
