import { DiskError, type Platform } from "../../brick/platform/platform.ts";
import { replaceFile } from "../../brick/platform/replace-file.ts";
import { KiB, MiB } from "../../brick/sizes.ts";
import {
  type AuditFileName,
  headerBytes,
  isIntact,
  lastMsOf,
  readFileName,
  type Share,
  seriesOf,
} from "./audit-format.ts";

/**
 * One brick's copy of the audit log. Its files are small, and a longer version replaces a file by a
 * rename, so a power cut never leaves half of one. A file that cannot be written stays in memory,
 * from where it is read, copied to other bricks, and written later.
 */

const dayMs = 24 * 3_600_000;
export const auditRetentionMs = 90 * dayMs;
/** The size limit of each share, which is some 130,000 entries. */
export const shareBytesMax = 32 * MiB;
export const fileBytesMax = 64 * KiB;
/** Beyond this, the oldest file that cannot be written is given up. */
const unwrittenFilesMax = 32;
const folder = "audit";
const nextPath = `${folder}/file.next`;

export interface AuditFile extends AuditFileName {
  readonly name: string;
  readonly lastMs: number;
  readonly sizeBytes: number;
}

export class AuditFiles {
  readonly #platform: Platform;
  readonly #clusterMs: () => number;
  readonly #files = new Map<string, AuditFile>();
  readonly #unwritten = new Map<string, Buffer>();
  #loaded: Promise<void> | null = null;
  #written: Promise<void> = Promise.resolve();
  #lastFault = "";

  constructor(platform: Platform, clusterMs: () => number) {
    this.#platform = platform;
    this.#clusterMs = clusterMs;
  }

  async list(): Promise<AuditFile[]> {
    await this.#load();
    return [...this.#files.values()].filter((file) => !this.#hasExpired(file));
  }

  /** Whether this brick lacks the file, or has a shorter version. */
  async wants(name: string, sizeBytes: number): Promise<boolean> {
    await this.#load();
    const isLonger = sizeBytes > (this.#files.get(name)?.sizeBytes ?? 0);
    return isLonger && !this.#hasExpired(readFileName(name)!);
  }

  /** Whether the share takes no more entries. Strangers and viewers never evict older ones. */
  isClosed(share: Share): boolean {
    return !mayEvict(share) && this.#bytesOf(share) >= shareBytesMax;
  }

  /** Keeps the file unless a longer version is there. Resolves to false if writing it failed. */
  async put(name: string, bytes: Buffer): Promise<boolean> {
    await this.#load();
    if (bytes.length > (this.#files.get(name)?.sizeBytes ?? 0)) {
      const facts = { name, lastMs: lastMsOf(bytes)!, sizeBytes: bytes.length };
      this.#files.set(name, { ...readFileName(name)!, ...facts });
      this.#unwritten.set(name, bytes);
    }
    this.#written = this.#written.then(() => this.#writeAll());
    await this.#written;
    return !this.#unwritten.has(name);
  }

  /** Returns null if the file cannot be read. A damaged file is forgotten, to be copied again. */
  async read(name: string): Promise<Buffer | null> {
    const known = this.#files.get(name);
    if (known === undefined) return null;
    const bytes = this.#unwritten.get(name) ?? (await this.#readStart(name, fileBytesMax))?.bytes;
    if (bytes !== undefined && isIntact(bytes)) return bytes;
    if (this.#files.get(name) === known) this.#files.delete(name);
    this.#report(`${folder}/${name} is damaged; other bricks have copies`);
    return null;
  }

  #load(): Promise<void> {
    this.#loaded ??= (async () => {
      for (const name of (await this.#attempt(() => this.#platform.disk.list(folder))) ?? []) {
        const parts = readFileName(name);
        const start = parts && (await this.#readStart(name, headerBytes));
        const lastMs = start && lastMsOf(start.bytes);
        if (lastMs === null) continue;
        this.#files.set(name, { ...parts!, name, lastMs, sizeBytes: start!.sizeBytes });
      }
    })();
    return this.#loaded;
  }

  #readStart(name: string, lengthBytes: number) {
    return this.#attempt(async () => {
      const file = await this.#platform.disk.open(`${folder}/${name}`);
      try {
        return { bytes: await file.read(0, lengthBytes), sizeBytes: await file.sizeBytes() };
      } finally {
        await file.close();
      }
    });
  }

  async #writeAll(): Promise<void> {
    if (this.#unwritten.size === 0) return;
    for (const { name } of this.#surplus()) {
      this.#files.delete(name);
      this.#unwritten.delete(name);
      await this.#attempt(() => this.#platform.disk.remove(`${folder}/${name}`));
    }
    for (const [name, bytes] of [...this.#unwritten]) {
      if (
        (await this.#attempt(() =>
          replaceFile(this.#platform.disk, `${folder}/${name}`, [bytes], nextPath),
        )) === null
      )
        break;
      if (this.#unwritten.get(name) === bytes) this.#unwritten.delete(name);
    }
    for (const name of [...this.#unwritten.keys()].slice(0, -unwrittenFilesMax)) {
      this.#unwritten.delete(name);
      this.#files.delete(name);
    }
  }

  /** The expired files, and in a share that has outgrown its bound the oldest of the busiest. */
  #surplus(): AuditFile[] {
    const newestFirst = [...this.#files.values()].sort(
      (a, b) => b.clusterMs - a.clusterMs || b.firstMs - a.firstMs || b.number - a.number,
    );
    const seriesBytes = new Map<string, number>();
    const ranked = newestFirst.map((file) => {
      const newerBytes = seriesBytes.get(seriesOf(file)) ?? 0;
      seriesBytes.set(seriesOf(file), newerBytes + file.sizeBytes);
      return { file, newerBytes };
    });
    const inTurns = ranked.sort((a, b) => a.newerBytes - b.newerBytes).map(({ file }) => file);
    const keptBytes = new Map<Share, number>();
    return inTurns.filter((file) => {
      const bytes = (keptBytes.get(file.share) ?? 0) + file.sizeBytes;
      keptBytes.set(file.share, bytes);
      return this.#hasExpired(file) || (mayEvict(file.share) && bytes > shareBytesMax);
    });
  }

  /**
   * A file holds at most one day. Both clocks must say that it is old: the wall clock may jump
   * ahead, and the cluster time in the file's name may have been behind.
   */
  #hasExpired({ firstMs, clusterMs }: AuditFileName): boolean {
    const ageMs = Math.min(this.#platform.clock.wallMs() - firstMs, this.#clusterMs() - clusterMs);
    return ageMs > auditRetentionMs + dayMs;
  }

  #bytesOf(share: Share): number {
    let bytes = 0;
    for (const file of this.#files.values()) {
      if (file.share === share && !this.#hasExpired(file)) bytes += file.sizeBytes;
    }
    return bytes;
  }

  /** A full or failing disk must not stop the brick, or the commands that free space. */
  async #attempt<Value>(work: () => Promise<Value>): Promise<Value | null> {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#report(error.message);
      return null;
    }
  }

  #report(fault: string): void {
    if (fault !== this.#lastFault) this.#platform.log(`audit log: ${fault}`, "warn");
    this.#lastFault = fault;
  }
}

function mayEvict(share: Share): boolean {
  return share === "project" || share === "operator" || share === "admin";
}
