import { chmodSync, chownSync, lstatSync, readdirSync, realpathSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { secretFileName, secretFolderOf } from "../../../control/api/api-secret-io.ts";
import { listText } from "../../../control/state/counted-text.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { missingBrickText } from "../../linux/installed-bricks-io.ts";
import { UsageError } from "../command-line/options.ts";
import { identityFileName, readIdentity } from "../data-folder/brick-identity-io.ts";
import { requireTrustedParents } from "../data-folder/folder-owner-io.ts";
import { joiningFileName } from "../data-folder/joining-io.ts";
import { sealedKeysFileName } from "../keys/sealed-keys.ts";
import { shellWord } from "../runtime/program-path-io.ts";

/** `endisk setup` gives whole folders to another user, so it takes only those that are free. */

/** What a new file system has, and what an interrupted setup leaves behind. */
const harmlessNames = new Set([
  ...["lost+found", "brick.pid"],
  ...[joiningFileName, secretFileName, `${identityFileName}.new`],
  ...[sealedKeysFileName, `${sealedKeysFileName}.new`],
]);
/** The brick's unit hides these, by ProtectHome and PrivateTmp. */
const hiddenFolders = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];
const namesShownMax = 3;

/**
 * The real paths of the folders. Each is empty or holds a brick.
 * @param installed The folders of the bricks that this machine has already.
 * @throws UsageError, CommandError or BrickStartError, with what is wrong with which folder.
 */
export function checkedFolders(given: readonly string[], installed: readonly string[]): string[] {
  const folders = given.map(realFolder);
  for (const [at, folder] of folders.entries()) {
    if (folders.indexOf(folder) !== at) throw new UsageError(`${folder} is given twice`);
    const outer = [...folders, ...installed].find((other) => isInside(folder, other));
    if (outer !== undefined) {
      throw new UsageError(`${folder} lies inside ${outer}: each brick needs a folder of its own`);
    }
    if (readIdentity(folder) !== null) continue;
    if (installed.includes(folder))
      throw new CommandError(exitCode.conflict, missingBrickText(folder));
    requireEmpty(folder);
  }
  return folders;
}

/** Throws unless the brick's service, which runs as its own user, can reach the folder. */
export function requireReachable(folder: string): void {
  const hidden = hiddenFolders.find((other) => folder === other || isInside(folder, other));
  if (hidden !== undefined) {
    const how = "mount the disk elsewhere, as on /srv/disk1";
    throw new UsageError(
      `${folder} cannot hold a brick, whose service cannot see ${hidden}: ${how}`,
    );
  }
  for (let outer = dirname(folder); outer !== "/"; outer = dirname(outer)) {
    if ((statSync(outer).mode & 0o001) !== 0) continue;
    throw new UsageError(`the user endisk cannot reach ${folder}: run \`chmod o+x ${outer}\``);
  }
}

/**
 * Makes an empty folder root's alone, before root writes a new brick's files there. Its earlier
 * owner may have left a link to another file, or a cluster secret of that owner's choice.
 */
export function claimFolder(folder: string): void {
  chownSync(folder, 0, 0);
  chmodSync(folder, 0o700);
  requireEmpty(folder);
  for (const name of readdirSync(folder).filter((found) => found !== "lost+found")) {
    const path = join(folder, name);
    const file = lstatSync(path);
    const isLinkToKeys = name === secretFileName && secretFolderOf(folder) !== folder;
    if ((file.isFile() || isLinkToKeys) && file.uid === 0 && file.nlink === 1) continue;
    throw new CommandError(
      exitCode.conflict,
      `${path} was not left by an earlier setup: remove it`,
    );
  }
}

/**
 * Throws unless a brick's folder, identity and secret belong to root or to the service's user.
 * Another user could have made them, and would know the cluster's secret.
 */
export function requireTrustedOwner(folder: string, serviceUid: number): void {
  for (const path of ["", identityFileName, secretFileName].map((name) => join(folder, name))) {
    const { uid } = lstatSync(path);
    if (uid === 0 || uid === serviceUid) continue;
    const why = `${path} belongs to user ${uid}, who could know the secret of its cluster`;
    const how = `if this is your brick, as after a new installation, run \`chown -R endisk: ${shellWord(folder)}\``;
    throw new CommandError(exitCode.refused, `${why}; ${how}`);
  }
}

function realFolder(given: string): string {
  requireTrustedParents(given);
  const found = statSync(given, { throwIfNoEntry: false });
  if (found?.isDirectory()) return realpathSync(given);
  const why = found === undefined ? "does not exist" : "is not a folder";
  throw new UsageError(`${given} ${why}: give the folder on which a formatted disk is mounted`);
}

/** Throws unless the folder is free for a new brick. */
export function requireEmpty(folder: string): void {
  const names = readdirSync(folder).filter((name) => !harmlessNames.has(name));
  if (names.length === 0) return;
  const what = `${folder} holds other data (${listText(names.sort(), namesShownMax)})`;
  const how = `make an empty folder, such as ${folder}/endisk, and give that`;
  throw new CommandError(exitCode.conflict, `${what}: ${how}`);
}

function isInside(folder: string, outer: string): boolean {
  return folder.startsWith(`${outer}/`);
}
