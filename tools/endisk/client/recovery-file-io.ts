import { parseRecoveryFile, recoveryKeyIn } from "../../../brick/backup/recovery-file.ts";
import type { RepositoryAccess } from "../../../brick/backup/store/repository-access.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { NewFile } from "../../linux/held-name-io.ts";
import { UsageError } from "../command-line/options.ts";
import { sayNote } from "../command-line/output-io.ts";
import { readSecrets } from "./store-secrets-io.ts";

/** Reads and writes recovery files. They must be readable by their owner only. */

/**
 * Reads a repository's address and key from a recovery file, or its key from a key file. `address`
 * overrides the address in the file, because the repository may have been copied.
 */
export function accessBy(
  address: string | null,
  keyFile: string | undefined,
): RepositoryAccess | null {
  if (address === null && keyFile === undefined) return null;
  if (keyFile === undefined) {
    throw new UsageError("--recovery-file is missing: its key proves what is in the repository");
  }
  const { identity, recoveryFile } = readRecoveryFile(keyFile);
  if (recoveryFile !== null) return { ...recoveryFile, address: address ?? recoveryFile.address };
  if (address === null) {
    throw new UsageError(
      `--recovery-file ${keyFile} is no whole recovery file: give --from ADDRESS, too`,
    );
  }
  const none = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "", ca: "" };
  return { address, ...none, identity, isEncrypted: true };
}

/** `recoveryFile` is null if the file has only the key. */
export function readRecoveryFile(path: string) {
  const text = readSecrets("--recovery-file", path);
  return { identity: keyIn("--recovery-file", path, text), recoveryFile: parseRecoveryFile(text) };
}

function keyIn(option: string, path: string, text: string): string {
  const key = recoveryKeyIn(text);
  if (key !== null) return key;
  throw new UsageError(`${option} ${path} has no recovery key: AGE-SECRET-KEY-1 and 58 characters`);
}

/** An empty file, created in advance, to which a recovery file will be written. */
export class NewRecoveryFile {
  readonly #file: NewFile;

  constructor(path: string) {
    try {
      this.#file = new NewFile(path);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
      throw new CommandError(
        exitCode.conflict,
        `${path} exists: choose another name for the recovery file`,
      );
    }
  }

  /** Returns false, and deletes the file, if the file system is full. */
  write(recoveryFile: string): boolean {
    try {
      this.#file.write(recoveryFile);
      return true;
    } catch (error) {
      sayNote(`the recovery file could not be written: ${(error as Error).message}`);
      return false;
    }
  }

  remove(): void {
    this.#file.remove();
  }
}
