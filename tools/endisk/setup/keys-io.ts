import fs from "node:fs";
import { join } from "node:path";
import { secretFolderOf } from "../../../control/api/api-secret-io.ts";
import { askLine } from "../client/standard-input-io.ts";
import { readIdentity } from "../data-folder/brick-identity-io.ts";
import { ifReadable, keyFolderFor, packageKeysRoot } from "../keys/key-folder-io.ts";
import { installKeys, isSealed, lockedError, unlockFolder } from "../keys/locked-folder-io.ts";
import { readRecoveryKeys, requireRecoveryKeys } from "../keys/recovery-key-io.ts";
import { sealedKeysFileName } from "../keys/sealed-keys.ts";
import { pidFileHolder, pidFileIn } from "../server/pid-file-io.ts";

/** `endisk setup` runs as root, but the bricks' keys must lie where their service finds them. */

/** Makes the folder that the unit names as its StateDirectory, and stores all keys there. */
export function usePackageKeys(owner: { uid: number; gid: number }): void {
  fs.mkdirSync(packageKeysRoot, { recursive: true, mode: 0o700 });
  fs.chownSync(packageKeysRoot, owner.uid, owner.gid);
  process.env.ENDISK_KEYS = packageKeysRoot;
}

/**
 * Gives stopped bricks their keys, if they come from another machine, system or user. It asks for
 * the recovery key only if neither the file nor another brick of this machine opens them.
 */
export function adoptKeys(folders: readonly string[], file: string | undefined): void {
  const given = readRecoveryKeys(file);
  for (const folder of folders) {
    if (!isSealed(folder) || pidFileHolder(pidFileIn(folder)) !== null) continue;
    const brick = readIdentity(folder)!;
    const isLinked = ifReadable(() => secretFolderOf(folder)) === keyFolderFor(folder, brick);
    if ((isLinked ? unlockFolder : installKeys)(folder, brick, given)) continue;
    if (file === undefined && fs.existsSync(join(folder, sealedKeysFileName))) {
      const line = askLine(`Recovery key for ${folder} (\`endisk secret recovery-key\`): `);
      if (line === "") throw lockedError(folder, false);
      given.push(...requireRecoveryKeys(line, "that is"));
    }
    if (!installKeys(folder, brick, given)) throw lockedError(folder, true);
  }
}
