import fs from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { ClusterSecrets } from "../../../brick/crypt/cluster-secrets.ts";
import { recoveryKeyOf } from "../../../brick/crypt/recovery-key.ts";
import { holdFolder } from "../../../brick/platform/linux/held-folder-io.ts";
import { readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import type { Log } from "../../../brick/platform/log-levels.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import {
  nextSecretFileName,
  readSecret,
  secretFileName,
  secretFolderOf,
  writeSecret,
} from "../../../control/api/api-secret-io.ts";
import { asOwnerNow } from "../../linux/as-owner-io.ts";
import { writeDurably } from "../../linux/durable-files-io.ts";
import { type BrickOptions, BrickStartError } from "../command-line/brick-options.ts";
import {
  hasDataKeys,
  masterKeyFileName,
  shredding,
  writeKeyFile,
  writeLink,
} from "./key-files-io.ts";
import {
  type BrickName,
  hasOwnLink,
  ifReadable,
  keyFolderFor,
  machineRecoveryKeys,
  noteRecoveryKeyShown,
  readKeys,
  requireFitForKeys,
  storeKeys,
  wasRecoveryKeyShown,
} from "./key-folder-io.ts";
import { type BrickKeys, openKeys, sealedKeysFileName, sealKeys } from "./sealed-keys.ts";

/**
 * Takes the keys out of a data folder, and gives a folder its keys back on a machine that lacks
 * them. `cluster.secret` in the data folder becomes a link into the key folder, so that commands
 * find the secret whichever user runs them. Keys move in this order:
 *
 * 1. They are stored in the key folder.
 * 2. Their sealed copy is stored in the data folder.
 * 3. The link replaces the secret. Until here, the old files count.
 * 4. The other old files are overwritten.
 *
 * So after a power cut the folder opens on its machine, and it opens elsewhere either by itself or
 * with the recovery key. The next start repeats the steps.
 */

const retryEveryMs = 60_000;

/** Whether the folder has left the layout of feature level 1, in which it holds its own keys. */
export function isSealed(folder: string): boolean {
  return sealedKeysIn(folder) !== null || ifReadable(() => secretFolderOf(folder)) !== folder;
}

function sealedKeysIn(folder: string): Buffer | null {
  return readPlainFile(join(folder, sealedKeysFileName));
}

/** The keys in the folder's sealed copy, or null if none of the recovery keys opens it. */
export function openSealed(folder: string, recoveryKeys: readonly Buffer[]): BrickKeys | null {
  const file = sealedKeysIn(folder);
  return file && openKeys(file, recoveryKeys);
}

/** Returns false if the folder stays locked. The keys are those of `installKeys`. */
export function unlockFolder(
  folder: string,
  brick: BrickName,
  given: readonly Buffer[],
  derived: readonly Buffer[] = [],
): boolean {
  if (!isSealed(folder)) return true;
  const isOpen = ifReadable(() => readSecret(folder)) !== null && hasOwnLink(folder, brick);
  if (isOpen && !lacksMasterKey(folder, [...given, ...derived])) return true;
  return installKeys(folder, brick, given, derived);
}

/**
 * The machine's master key may be missing, damaged, or newer than a restored folder. The sealed one
 * is right: it has opened the store's keys, and is renewed before another one seals any.
 */
function lacksMasterKey(folder: string, recoveryKeys: readonly Buffer[]): boolean {
  const sealed = openSealed(folder, recoveryKeys)?.masterKey;
  if (!sealed || !hasDataKeys(join(folder, "store"))) return false;
  return !readKeys(folder)?.masterKey?.equals(sealed);
}

/**
 * Fills a sealed folder's key folder, by the given recovery keys or by those of the cluster's
 * bricks on this machine. Returns false if none fits. It leaves the sealed copy as it is, because
 * only the brick's start shows whether the keys are right.
 *
 * The operator has a copy of the `given` keys, whereas END has computed the `derived` ones.
 */
export function installKeys(
  folder: string,
  brick: BrickName,
  given: readonly Buffer[],
  derived: readonly Buffer[] = [],
): boolean {
  // A secret that the operator has put into the folder counts, as after a missed rotation.
  const own = ifReadable(() => readKeys(folder));
  const known = [...given, ...derived, ...machineRecoveryKeys(brick.clusterId)];
  const opened = openSealed(folder, own ? [recoveryKeyOf(own.secret), ...known] : known);
  const secrets = own ?? opened;
  if (secrets === null) return false;
  const masterKey = opened?.masterKey ?? (own && hasOwnLink(folder, brick) ? own.masterKey : null);
  const keyFolder = keyFolderFor(folder, brick);
  const isShown = given.some((key) => key.equals(recoveryKeyOf(secrets.secret)));
  storeKeys(keyFolder, { ...secrets, masterKey }, isShown);
  asOwnerNow(folder, () => linkSecret(folder, keyFolder));
  return true;
}

function linkSecret(folder: string, keyFolder: string): void {
  writeLink(join(folder, secretFileName), join(keyFolder, secretFileName));
}

/** Says why a locked folder has no keys. */
export function lockedText(folder: string): string {
  return sealedKeysIn(folder) === null
    ? `the brick in ${folder} was removed from its cluster, and has destroyed its keys: to join again, empty the folder`
    : `this machine lacks the keys of ${folder}`;
}

export function lockedError(folder: string, isKeyGiven: boolean): BrickStartError {
  if (sealedKeysIn(folder) === null) return new BrickStartError("invalid", lockedText(folder));
  const why = isKeyGiven
    ? `the recovery key does not open ${join(folder, sealedKeysFileName)}: it has a typo, is of another cluster, or is from before or after a rotation`
    : `${lockedText(folder)}: give the cluster's recovery key as --recovery-key-file`;
  const how =
    "`endisk secret recovery-key` prints it on any machine of the cluster; see docs/guides/keys.md";
  return new BrickStartError("invalid", `${why}. ${how}`);
}

/** Stores a new brick's secret. It touches the data disk only if it cannot lie elsewhere. */
export function storeFirstSecret(
  folder: string,
  brick: BrickName,
  { secret, level }: { secret: Buffer; level: number },
): void {
  if (hasFeature({ level }, "keysApart")) {
    try {
      const keyFolder = keyFolderFor(folder, brick);
      const keys = { secret, nextSecret: null, masterKey: null };
      requireFitForKeys(keyFolder, folder);
      storeKeys(keyFolder, keys);
      writeSealed(folder, keys);
      fs.symlinkSync(join(keyFolder, secretFileName), join(folder, secretFileName));
      return;
    } catch {
      // The brick tries again when it runs, and then reports what fails.
      fs.rmSync(join(folder, sealedKeysFileName), { force: true });
    }
  }
  writeSecret(folder, secret);
}

function writeSealed(folder: string, keys: BrickKeys): void {
  if (isDeepStrictEqual(openSealed(folder, [recoveryKeyOf(keys.secret)]), keys)) return;
  const path = join(folder, sealedKeysFileName);
  shredding(path, () => writeDurably(path, sealKeys(keys)));
}

/** Keeps a running brick's keys off its data disk, and their sealed copy up to date. */
export class KeyKeeper {
  readonly secrets: ClusterSecrets;
  /** Why the keys are still in the data folder, though they should have left it. */
  fault: string | null = null;
  readonly #folder: string;
  readonly #keyFolder: string;
  readonly #log: Log;
  /** Whether --master-key-file names the file in the data folder, which must then stay. */
  readonly #isMasterKeyGiven: boolean;
  #nextTryMs = 0;
  #logged = "";
  /** Whether the secret was a file in the data folder when the brick started. */
  readonly #wasInFolder: boolean;
  #isDestroyed = false;
  #isSealed: boolean;
  /** The secret whose recovery key this brick has shown last. */
  #shown: Buffer | null;

  constructor(
    { dataFolder, masterKeyFile, log }: Pick<BrickOptions, "dataFolder" | "masterKeyFile" | "log">,
    brick: BrickName,
  ) {
    this.#folder = holdFolder(dataFolder).path;
    this.#keyFolder = keyFolderFor(dataFolder, brick);
    this.#log = log;
    this.#wasInFolder = secretFolderOf(dataFolder) === dataFolder;
    const inFolder = join(fs.realpathSync(dataFolder), masterKeyFileName);
    this.#isMasterKeyGiven = masterKeyFile !== null && fs.realpathSync(masterKeyFile) === inFolder;
    const secret = readSecret(dataFolder)!;
    if (masterKeyFile === null && lacksMasterKey(dataFolder, [recoveryKeyOf(secret)])) {
      installKeys(dataFolder, brick, []);
      log(`its master key was restored from ${sealedKeysFileName}`, "warn");
    }
    this.#isSealed = !this.#wasInFolder;
    this.#shown = wasRecoveryKeyShown(dataFolder, secret) ? secret : null;
    const held = { secret, nextSecret: readSecret(dataFolder, nextSecretFileName) };
    // The writes are synchronous, so none can fall between the steps of a move.
    this.secrets = new ClusterSecrets(held, async (which, changed) => {
      const name = which === "secret" ? secretFileName : nextSecretFileName;
      writeKeyFile(join(secretFolderOf(this.#folder), name), changed);
      this.renewSealed();
    });
  }

  /** Call it once the master key has proven right, and before any key is sealed with it. */
  renewSealed(): void {
    if (!isSealed(this.#folder)) return;
    const keys = readKeys(this.#folder);
    if (keys === null) throw new Error(`${secretFolderOf(this.#folder)} has lost the secret`);
    writeSealed(this.#folder, keys);
  }

  /** Whether the disk needs a recovery key that this brick has shown to nobody. */
  get isRecoveryKeyUnseen(): boolean {
    return this.#isSealed && !this.hasShownRecoveryKey;
  }

  get hasShownRecoveryKey(): boolean {
    return this.#shown?.equals(this.secrets.current) === true;
  }

  /** Never throws: the key is needed most when a disk fails. */
  noteRecoveryKeyShown(secret: Buffer): void {
    this.#shown = secret;
    try {
      if (this.#isSealed) noteRecoveryKeyShown(this.#folder, secret);
    } catch (error) {
      this.#log(
        `it cannot record that it showed the recovery key: ${(error as Error).message}`,
        "warn",
      );
    }
  }

  /** Moves the keys once no older build can need them in the data folder. */
  onState(state: { readonly level: number }): void {
    if (!hasFeature(state, "keysApart") || performance.now() < this.#nextTryMs) return;
    try {
      this.#moveKeys();
      [this.fault, this.#nextTryMs] = [null, Number.POSITIVE_INFINITY];
    } catch (error) {
      const fault = (error as Error).message;
      if (fault !== this.#logged) this.#log(`the keys stay where they are: ${fault}`, "warn");
      [this.#logged, this.#nextTryMs] = [fault, performance.now() + retryEveryMs];
      this.fault = this.#wasInFolder ? fault : null;
    }
  }

  /** A removed brick leaves no key behind, neither on its machine nor on its disk. */
  destroy(): void {
    if (this.#isDestroyed) return;
    [this.#isDestroyed, this.#nextTryMs] = [true, Number.POSITIVE_INFINITY];
    try {
      const [folder, keyFolder] = [this.#folder, this.#keyFolder];
      // The secret goes last: until then, a restarted brick hears of its removal again.
      writeKeyFile(join(folder, sealedKeysFileName), null);
      this.#removeOldFiles();
      // The secret may still be a file here, or a link to the keys of a copy's original.
      if (secretFolderOf(folder) !== keyFolder) linkSecret(folder, keyFolder);
      for (const name of [masterKeyFileName, nextSecretFileName, secretFileName]) {
        writeKeyFile(join(keyFolder, name), null);
      }
    } catch (error) {
      this.#log(`the removed brick cannot destroy its keys: ${(error as Error).message}`, "error");
    }
  }

  #moveKeys(): void {
    const [folder, keyFolder] = [this.#folder, this.#keyFolder];
    const keys = readKeys(folder)!;
    const isLinked = secretFolderOf(folder) === keyFolder;
    requireFitForKeys(keyFolder, folder);
    storeKeys(keyFolder, keys);
    writeSealed(folder, keys);
    if (!isLinked) linkSecret(folder, keyFolder);
    this.#isSealed = true;
    if (this.#shown !== null) this.noteRecoveryKeyShown(this.#shown);
    this.#removeOldFiles();
    if (!isLinked) this.#log(`its keys are in ${keyFolder} now`, "info");
  }

  /** Removes what feature level 1 keeps in the data folder beside the secret. */
  #removeOldFiles(): void {
    const names = [nextSecretFileName, `${nextSecretFileName}.new`];
    if (!this.#isMasterKeyGiven) names.push(masterKeyFileName);
    for (const name of names) writeKeyFile(join(this.#folder, name), null);
  }
}
