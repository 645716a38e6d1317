import { wrongSecret } from "../../../control/api/chap-secret.ts";
import { UsageError } from "../command-line/options.ts";
import { readSecrets } from "./store-secrets-io.ts";

/**
 * Reads CHAP secrets from a private file or standard input, never from the command line, which
 * every process of the machine can see.
 */

/** `file` is a path, or "-" for standard input. One trailing newline is ignored. */
export function readChapSecret(option: string, file: string): Buffer {
  const secret = readSecrets(option, file).replace(/\n$/, "");
  const wrong = wrongSecret(secret);
  if (wrong !== null) throw new UsageError(`${option}: ${wrong}`);
  return Buffer.from(secret, "ascii");
}
