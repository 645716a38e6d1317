import { assert } from "../assert.ts";
import type { Disk } from "../platform/platform.ts";
import { draftSuffix, replaceFile } from "../platform/replace-file.ts";
import {
  decodeKeyFile,
  domainOfName,
  encodeKeyFile,
  keyFileBytes,
  keyFileName,
} from "./key-file.ts";
import { keysFolder, nonceBytes } from "./master-key.ts";
import { Xts } from "./xts.ts";

/** The key files were encrypted with another master key. The brick must not overwrite them. */
export class WrongMasterKeyError extends Error {
  override readonly name = "WrongMasterKeyError";
  /** The key file's path, relative to the brick's store. */
  readonly path: string;
  constructor(path: string) {
    super(`${path} is sealed under another master key`);
    this.path = path;
  }
}

export interface KeyringDeps {
  readonly disk: Disk;
  readonly clusterId: string;
  readonly masterKey: Buffer;
  /** Returns cryptographically random bytes. */
  random(bytes: number): Buffer;
}

/**
 * The encryption keys that one brick stores, one file per key (key-file.ts). A change is durable
 * when its method resolves. The caller must make only one change at a time.
 */
export class Keyring {
  readonly #deps: KeyringDeps;
  readonly #keys = new Map<number, { readonly bytes: Buffer; readonly xts: Xts }>();
  /** The numbers of the keys that may have a file, even an unreadable one or a draft. */
  readonly #files = new Set<number>();
  /** The number of damaged key files found since the brick started. */
  damagedFiles = 0;

  /**
   * Loads the key files, or throws WrongMasterKeyError. A damaged file counts as a missing key,
   * which is later fetched from another brick.
   */
  static async open(deps: KeyringDeps): Promise<Keyring> {
    const keyring = new Keyring(deps);
    for (const name of await deps.disk.list(keysFolder)) {
      const domain = domainOfName(name);
      if (domain !== null) await keyring.#load(domain);
      else if (name.endsWith(draftSuffix)) await keyring.#wipe(name);
    }
    return keyring;
  }

  private constructor(deps: KeyringDeps) {
    this.#deps = deps;
  }

  get domains(): readonly number[] {
    return [...this.#files];
  }

  get keyCount(): number {
    return this.#keys.size;
  }

  has(domain: number): boolean {
    return this.#files.has(domain);
  }

  keyOf(domain: number): Buffer | null {
    return this.#keys.get(domain)?.bytes ?? null;
  }

  xtsOf(domain: number): Xts | null {
    return this.#keys.get(domain)?.xts ?? null;
  }

  async put(domain: number, key: Buffer): Promise<void> {
    const { disk, clusterId, masterKey, random } = this.#deps;
    const bytes = encodeKeyFile(masterKey, { clusterId, domain }, key, random(nonceBytes));
    // A write that fails may leave the key on the disk, too.
    this.#files.add(domain);
    await replaceFile(disk, pathOf(keyFileName(domain)), [bytes]);
    await disk.syncFolder("");
    this.#keys.set(domain, { bytes: key, xts: new Xts(key) });
  }

  /**
   * Overwrites the key before removing its file, because removing leaves the blocks as they were.
   */
  async destroy(domain: number): Promise<void> {
    // From here on the key cannot be used, even if erasing its file fails.
    this.#keys.get(domain)?.bytes.fill(0);
    this.#keys.delete(domain);
    if (!this.#files.has(domain)) return;
    for (const name of await this.#deps.disk.list(keysFolder)) {
      if (name.startsWith(keyFileName(domain))) await this.#wipe(name);
    }
    this.#files.delete(domain);
  }

  async #wipe(name: string): Promise<void> {
    const { disk, random } = this.#deps;
    const path = pathOf(name);
    const file = await disk.open(path);
    try {
      // A full disk leaves an empty draft, and has no space to extend it.
      const sizeBytes = await file.sizeBytes();
      const lengthBytes = sizeBytes === 0 ? 0 : Math.max(keyFileBytes, sizeBytes);
      await file.write(0, [random(lengthBytes)]);
      await file.sync();
    } finally {
      await file.close();
    }
    await disk.remove(path);
    await disk.syncFolder(keysFolder);
  }

  async #load(domain: number): Promise<void> {
    const { disk, clusterId, masterKey } = this.#deps;
    const path = pathOf(keyFileName(domain));
    this.#files.add(domain);
    const file = await disk.open(path);
    try {
      // Read one extra byte, to detect a file that is too long.
      const bytes = await file.read(0, keyFileBytes + 1);
      const found = decodeKeyFile(masterKey, { clusterId, domain }, bytes);
      if (found.ok) this.#keys.set(domain, { bytes: found.key, xts: new Xts(found.key) });
      else if (found.fault === "other_master") throw new WrongMasterKeyError(path);
      else this.damagedFiles += 1;
    } finally {
      await file.close();
    }
  }
}

function pathOf(name: string): string {
  assert(!name.includes("/"));
  return `${keysFolder}/${name}`;
}
