import { readFileSync } from "node:fs";
import { withoutInlineComments } from "../../../brick/bare-value.ts";
import { readPrivateFile, secretText } from "../../../control/api/api-secret-io.ts";
import { UsageError } from "../command-line/options.ts";
import { credentialsIn, type S3Credentials } from "./s3-credentials.ts";
import { readStandardInput } from "./standard-input-io.ts";

/** Reads the secrets of other services from files that only their owner can read. */

export function readCredentials(option: string, path: string): S3Credentials {
  const found = credentialsIn(withoutInlineComments(readSecrets(option, path)));
  if (found !== null) return found;
  throw new UsageError(
    `${option} ${path} has no credentials: write the access key ID and the secret access key on two lines, or in the form of ~/.aws/credentials`,
  );
}

/** Reads backup servers' access tokens, one per line. The brick validates them later. */
export function readAccessTokens(option: string, path: string): string {
  const lines = withoutInlineComments(readSecrets(option, path))
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "" && !line.startsWith("#"));
  if (lines.length > 0) return lines.join("\n");
  throw new UsageError(
    `${option} ${path} has no access token: \`endisk backup-server open\` prints one`,
  );
}

/** Whether the loss of a single backup server loses data for good. */
export function dependsOnOneServer(accessTokens: string): boolean {
  const lines = accessTokens.split("\n");
  const servers = lines.filter((line) => !line.startsWith("code "));
  return servers.length === 1 || lines.includes("code 1+0");
}

/** Reads one secret, such as a URL or a password, without the white space around it. */
export function readSecretLine(option: string, path: string): string {
  // A secret that was given in the place of its file must not be repeated in an error.
  if (path.includes("://")) throw new UsageError(`${option} takes a file that holds the URL`);
  const line = readSecrets(option, path).trim();
  if (/^.+$/.test(line)) return line;
  throw new UsageError(`${option} ${path} must have exactly one line`);
}

/** The path "-" is standard input, which is the way into a container. */
export function readSecrets(option: string, path: string): string {
  const text =
    path === "-" ? secretText(readStandardInput(), "standard input") : readPrivateFile(path);
  if (text === null) throw new UsageError(`${option} ${path} does not exist`);
  return text;
}

/** Reads a file that others may read too, such as a certificate. */
export function readTextFile(option: string, path: string): string {
  return secretText(path === "-" ? readStandardInput() : readFileSync(path), `${option} ${path}`);
}
