import { recoveryKeysIn, recoveryKeyText } from "../../../brick/crypt/recovery-key.ts";
import { readPrivateFile, secretFolderOf } from "../../../control/api/api-secret-io.ts";
import { UsageError } from "../command-line/options.ts";
import { noteRecoveryKeyShown } from "./key-folder-io.ts";

/** How commands take and show the cluster's recovery key. */

export const recoveryKeyOption = [
  "--recovery-key-file <FILE>",
  "file with the cluster's recovery key, if this machine lacks the keys of the folder",
] as const;

/** None if no file is given. */
export function readRecoveryKeys(file: string | undefined): Buffer[] {
  if (file === undefined) return [];
  const text = readPrivateFile(file);
  if (text === null) throw new UsageError(`--recovery-key-file ${file} does not exist`);
  return requireRecoveryKeys(text, `--recovery-key-file ${file} holds`);
}

export function requireRecoveryKeys(text: string, subject: string): Buffer[] {
  const keys = recoveryKeysIn(text);
  if (keys.length > 0) return keys;
  throw new UsageError(`${subject} no recovery key, which is "endisk-recovery-" and 64 hex digits`);
}

/**
 * What a command says once there is a new recovery key. It shows the key only at a terminal, since
 * other output often ends in a log.
 */
export async function recoveryKeyNotice(fetchKey: () => Promise<string> | string): Promise<string> {
  const why = "The data disks need it if the systems of all machines are lost";
  return process.stdout.isTTY
    ? `Keep this recovery key outside the cluster. ${why}:\n  ${await fetchKey()}`
    : `Run \`endisk secret recovery-key\`, and keep the key outside the cluster. ${why}.`;
}

/** The notice for a cluster that was just created in the folder, and does not run yet. */
export function firstRecoveryKeyNotice(folder: string, secret: Buffer): Promise<string> {
  return recoveryKeyNotice(() => {
    if (secretFolderOf(folder) !== folder) noteRecoveryKeyShown(folder, secret);
    return recoveryKeyText(secret);
  });
}
