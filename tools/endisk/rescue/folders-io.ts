import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { logFolder } from "../../../brick/log/segment-files.ts";
import type { StoreIdentity } from "../../../brick/store/store-open.ts";
import { superblockPaths } from "../../../brick/store/superblock.ts";
import { secretFolderOf } from "../../../control/api/api-secret-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { brickNumbersUnder } from "../client/find-cluster-io.ts";
import { BrickStartError } from "../command-line/brick-options.ts";
import { sayNote } from "../command-line/output-io.ts";
import { identityFileName, readIdentity } from "../data-folder/brick-identity-io.ts";
import { indexFault, readIndexLink } from "../data-folder/index-link-io.ts";
import { masterKeyIn } from "../keys/key-files-io.ts";
import { hasKeysOfAnother, ifReadable } from "../keys/key-folder-io.ts";
import { openSealed } from "../keys/locked-folder-io.ts";
import { keepStopped, pidFileIn } from "../server/pid-file-io.ts";
import { storeFolderName } from "../server/start-space-io.ts";
import { RealStoppedFiles } from "./stopped-files-io.ts";

/** The folder of one brick, as a rescue finds it. */
export interface RescueFolder {
  readonly path: string;
  readonly files: RealStoppedFiles;
  readonly identity: StoreIdentity | null;
  /** The brick's master key, or null if it is kept elsewhere or lost. */
  readonly masterKey: Buffer | null;
}

/**
 * Opens the bricks in the given folders, each of which may be a brick's data folder, a folder of
 * `endisk up`, or a bare store. No brick can start there while this process runs.
 */
export function openFolders(
  given: readonly string[],
  workFolder: string,
  recoveryKeys: readonly Buffer[],
): RescueFolder[] {
  const bricks = [...new Set(given.flatMap(bricksIn))];
  return bricks.map((path, at) => {
    const store = join(path, storeFolderName);
    const isBare = !existsSync(store);
    if (!isBare) keepStopped(pidFileIn(path));
    const folder = isBare ? path : store;
    return {
      path,
      files: new RealStoppedFiles(folder, join(workFolder, String(at)), indexFolderOf(folder)),
      identity: identityIn(path),
      masterKey: masterKeyFor(path, recoveryKeys),
    };
  });
}

/** The folder that contains the store's index. A wrong index is worse than none, so it is null. */
function indexFolderOf(store: string): string | null {
  let fault: string | null;
  try {
    const link = readIndexLink(store);
    if (link === null) return store;
    const folder = resolve(store, link.folder);
    fault = indexFault(folder, link, false);
    if (fault === null) return folder;
  } catch (error) {
    fault = (error as Error).message;
  }
  sayNote(`${store} is read without its index; \`endisk brick\` would say: ${fault}`);
  return null;
}

function bricksIn(folder: string): string[] {
  const children = brickNumbersUnder(folder).map((number) => join(folder, `brick-${number}`));
  const bricks = [folder, ...children].filter((path) => isBrick(path) || isStore(path));
  if (bricks.length > 0) return bricks.map((path) => resolve(path));
  if (!existsSync(folder))
    throw new CommandError(exitCode.usage, `--data ${folder} does not exist`);
  const what = "give the data directory of a brick, or of `endisk up`";
  throw new CommandError(exitCode.usage, `--data ${folder} holds no brick: ${what}`);
}

function isBrick(path: string): boolean {
  return existsSync(join(path, identityFileName)) || isStore(join(path, storeFolderName));
}

function isStore(path: string): boolean {
  return [...superblockPaths, logFolder].some((name) => existsSync(join(path, name)));
}

/** Reads the brick's identity file. Null if it is damaged; the store has the identity too. */
function identityIn(path: string): StoreIdentity | null {
  try {
    const identity = readIdentity(path);
    if (identity === null) return null;
    const { clusterId, number: brick, uuid } = identity;
    return { clusterId, brick, uuid };
  } catch (error) {
    if (error instanceof BrickStartError) return null;
    throw error;
  }
}

/**
 * The machine's keys count only for the folder that they were stored for. So a rescue from a copy
 * shows, on any machine, what that copy and the given keys open.
 */
function masterKeyFor(path: string, recoveryKeys: readonly Buffer[]): Buffer | null {
  const onMachine = () => (hasKeysOfAnother(path) ? null : masterKeyIn(secretFolderOf(path)));
  const sealed = () => (recoveryKeys.length > 0 ? openSealed(path, recoveryKeys) : null);
  return masterKeyIn(path) ?? sealed()?.masterKey ?? ifReadable(onMachine);
}
