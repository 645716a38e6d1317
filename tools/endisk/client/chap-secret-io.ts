import { wrongSecret } from "../../../control/api/chap-secret.ts";
import { UsageError } from "../command-line/options.ts";
import { readSecretLine } from "./store-secrets-io.ts";

/**
 * Reads CHAP secrets from a private file or standard input, never from the command line, which
 * every process of the machine can see.
 */

/** `file` is a path, or "-" for standard input. */
export function readChapSecret(option: string, file: string): Buffer {
  const secret = readSecretLine(option, file);
  const wrong = wrongSecret(secret);
  if (wrong !== null) throw new UsageError(`${option}: ${wrong}`);
  return Buffer.from(secret, "ascii");
}
