import { parseRecoveryFile, recoveryKeyIn } from "../../../brick/backup/recovery-file.ts";
import type { RepositoryAccess } from "../../../brick/backup/store/repository-access.ts";
import { readPrivateFile } from "../../../control/api/api-secret-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { NewFile } from "../../linux/held-name-io.ts";
import { UsageError } from "../command-line/options.ts";
import { sayNote } from "../command-line/output-io.ts";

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
  const text = readKeyFile("--recovery-file", keyFile);
  const identity = keyIn("--recovery-file", keyFile, text);
  const recoveryFile = parseRecoveryFile(text);
  if (recoveryFile !== null) return { ...recoveryFile, address: address ?? recoveryFile.address };
  if (address === null) {
    throw new UsageError(
      `--recovery-file ${keyFile} is no whole recovery file: give --from ADDRESS, too`,
    );
  }
  const none = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "", ca: "" };
  return { address, ...none, identity, isEncrypted: true };
}

export function recoveryKeyFile(option: string, path: string): string {
  return keyIn(option, path, readKeyFile(option, path));
}

function keyIn(option: string, path: string, text: string): string {
  const key = recoveryKeyIn(text);
  if (key !== null) return key;
  throw new UsageError(`${option} ${path} has no recovery key: AGE-SECRET-KEY-1 and 58 characters`);
}

function readKeyFile(option: string, path: string): string {
  const text = readPrivateFile(path);
  if (text === null) throw new UsageError(`${option} ${path} does not exist`);
  return text;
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
