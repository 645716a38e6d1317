import assert from "node:assert/strict";
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { chunkKey } from "../../brick/chunk/key.ts";
import { Prng } from "../../brick/platform/prng.ts";
import type { StoppedVolume } from "../../brick/rescue/stopped-volume.ts";
import { KiB, MiB, sectorBytes, sectorsPerGrain } from "../../brick/sizes.ts";
import type { Volume } from "../../brick/volume/volume.ts";
import { walkVolume } from "../../tools/endisk/rescue/rescue-walk.ts";
import { StoppedBricks } from "../../tools/endisk/rescue/stopped-bricks.ts";
import { RealStoppedFiles } from "../../tools/endisk/rescue/stopped-files-io.ts";
import { goldenVolume, makeVolume, openGolden, volumeName } from "../formats/golden-brick.ts";
import { damageBytes, pageDamages } from "./page-damage.ts";

/** Number of grains that are written. The volume has two shards. */
const grainCount = 256;
const livesMax = 4;
const burstsPerLife = 80;
const burstChanges = 16;
const damagesPerStore = 50;
/** The log has many segments. For recycled ones, see rescue-without-index.test.ts. */
const options = {
  capacityBytes: 32 * MiB,
  segmentBytes: 256 * KiB,
  timing: { gcEveryMs: 200, gcUrgentEveryMs: 200 },
  gcOptions: { garbageShare: 0, idleMs: 0 },
};

/**
 * Damage to one file may destroy at most one log segment's worth of data. A segment also takes with
 * it the changes of which it has only the map entry: unmaps, and writes whose chunk is in another.
 */
const lostSectorsMax = options.segmentBytes / sectorBytes;

export interface RescueRotReport {
  damages: number;
  /** Rescues that recovered all data. */
  whole: number;
  /** Rescues that failed because the only copy of the cluster state was damaged. */
  refused: number;
  /** Sectors that were missing, and reported as missing. */
  lostSectors: number;
  /** Sectors that came back stale, with a warning. */
  oldSectors: number;
}

/** The versions written to each sector, newest last. A version is never used twice. */
class Versions {
  readonly #bySector = new Map<number, number[]>();
  /** The chunk of each sector's newest write. */
  readonly #chunks = new Map<number, Buffer>();
  #next = 1;

  /** Returns new data for the sectors. Each sector contains its own number and version. */
  write(firstSector: number, count: number): Buffer {
    const bytes = Buffer.alloc(count * sectorBytes);
    for (let at = 0; at < count; at += 1) {
      const version = this.#note(firstSector + at, this.#next++);
      const grainAt = at - ((firstSector + at) % sectorsPerGrain);
      const endBytes = (grainAt + sectorsPerGrain) * sectorBytes;
      this.#chunks.set(
        firstSector + at,
        bytes.subarray(Math.max(0, grainAt) * sectorBytes, endBytes),
      );
      for (let word = at * sectorBytes; word < (at + 1) * sectorBytes; word += 8) {
        bytes.writeUInt32BE(version, word);
        bytes.writeUInt32BE(firstSector + at, word + 4);
      }
    }
    return bytes;
  }

  unmap(firstSector: number, count: number): void {
    for (let at = 0; at < count; at += 1) this.#note(firstSector + at, 0);
  }

  #note(sector: number, version: number): number {
    const versions = this.#bySector.get(sector) ?? [0];
    versions.push(version);
    this.#bySector.set(sector, versions);
    return version;
  }

  /** Whether the sector was unmapped, or the segment names its newest chunk without holding it. */
  isOnlyNamedIn(segment: Buffer, sector: number): boolean {
    if (this.#bySector.get(sector)!.at(-1) === 0) return true;
    const chunk = this.#chunks.get(sector)!;
    return segment.includes(chunkKey(chunk)) && !segment.includes(chunk);
  }

  /** Sectors that were ever written. */
  sectors(): IterableIterator<number> {
    return this.#bySector.keys();
  }

  /** Whether the bytes are the sector's newest version. Throws if they were never written there. */
  isNewest(sector: number, bytes: Buffer): boolean {
    const version = bytes.readUInt32BE(0);
    const versions = this.#bySector.get(sector) ?? [0];
    const isWhole = Array.from({ length: sectorBytes / 8 }, (_, word) => word * 8).every((at) => {
      const named = version === 0 ? 0 : sector;
      return bytes.readUInt32BE(at) === version && bytes.readUInt32BE(at + 4) === named;
    });
    if (!isWhole || !versions.includes(version)) throw new Error(`sector ${sector}: wrong bytes`);
    return versions.at(-1) === version;
  }
}

/**
 * Damages one file of a single-brick cluster at a time, and rescues its volume. No byte may be
 * wrong. Missing or stale data must be reported, and must not exceed one segment.
 */
export async function rescueRot({
  seed,
  damagesMin,
  folder,
}: {
  seed: number;
  damagesMin: number;
  folder: string;
}): Promise<RescueRotReport> {
  const prng = new Prng(seed);
  const report = { damages: 0, whole: 0, refused: 0, lostSectors: 0, oldSectors: 0 };
  const [image, copy, work] = ["image", "copy", "work"].map((name) => path.join(folder, name));
  while (report.damages < damagesMin) {
    const versions = await usedBrick(prng, path.join(folder, "used"), image!);
    for (let left = damagesPerStore; left > 0 && report.damages < damagesMin; left -= 1) {
      cpSync(image!, copy!, { recursive: true });
      const file = prng.pick(filesOf(copy!, prng.pick(damagedKinds)));
      const how = prng.pick(pageDamages);
      const place = path.join(copy!, file);
      const segment = file.startsWith("log/") ? readFileSync(place) : null;
      writeFileSync(place, damageBytes(readFileSync(place), how, prng));
      report.damages += 1;
      try {
        const found = await rescue(copy!, work!, versions, segment);
        if (found === null) report.refused += 1;
        else if (found.lostSectors + found.oldSectors === 0) report.whole += 1;
        report.lostSectors += found?.lostSectors ?? 0;
        report.oldSectors += found?.oldSectors ?? 0;
      } catch (error) {
        throw new Error(`damage ${report.damages}, ${how} of ${file}`, { cause: error });
      }
      rmSync(copy!, { recursive: true });
    }
    rmSync(image!, { recursive: true });
  }
  return report;
}

/** Uses a brick for a while, and leaves a copy of its folder in `image`. */
async function usedBrick(prng: Prng, folder: string, image: string): Promise<Versions> {
  mkdirSync(folder, { recursive: true });
  const versions = new Versions();
  for (let lives = prng.between(1, livesMax), life = 1; life <= lives; life += 1) {
    const node = await openGolden(folder, options);
    if (life === 1) await makeVolume(node);
    const volume = await goldenVolume(node);
    for (let left = burstsPerLife; left > 0; left -= 1) {
      // Change only every second grain, so that concurrent changes do not overlap.
      const first = prng.between(0, grainCount - 2 * burstChanges);
      const grains = Array.from({ length: burstChanges }, (_, at) => first + 2 * at);
      await Promise.all(grains.map((grain) => change(volume, versions, prng, grain)));
    }

    if (life === lives && prng.chance(0.7)) {
      // Copy the running brick's folder, so that the log is ahead of the checkpoint as in a crash.
      await node.gc.close();
      cpSync(folder, image, { recursive: true });
      await node.close();
    } else {
      await node.close();
      if (life === lives) cpSync(folder, image, { recursive: true });
    }
  }
  rmSync(folder, { recursive: true });
  return versions;
}

async function change(
  volume: Volume,
  versions: Versions,
  prng: Prng,
  grain: number,
): Promise<void> {
  const first = grain * sectorsPerGrain + prng.between(0, 15) * 8;
  const count = prng.chance(0.04) ? sectorsPerGrain : prng.between(1, 16);
  const offsetBytes = first * sectorBytes;
  const isUnmap = prng.chance(0.1);
  const data = isUnmap ? null : versions.write(first, count);
  if (isUnmap) versions.unmap(first, count);
  for (;;) {
    const changed = await (data === null
      ? volume.unmap(offsetBytes, count * sectorBytes)
      : volume.write(offsetBytes, [data]));
    if (changed.ok) return;
    // On no_space, wait for garbage collection and retry.
    if (changed.fault.code !== "no_space") throw new Error(`a change: ${changed.fault.code}`);
    await sleep(100);
  }
}

/** Index files are damaged most often, since they hold the only copy of older map records. */
const ofIndex = /^index\/(MANIFEST|\d)/;
const damagedKinds = [/^log\//, ofIndex, ofIndex, /^raft\//, /^superblock-/];

function filesOf(folder: string, kind: RegExp): string[] {
  const names = readdirSync(folder, { recursive: true, encoding: "utf8" }).sort();
  return names.filter((name) => kind.test(name));
}

/**
 * Returns null if no cluster state that lists the volume could be read. If the damaged file is a
 * log segment, `segment` is what it held before.
 */
async function rescue(folder: string, work: string, versions: Versions, segment: Buffer | null) {
  const files = new RealStoppedFiles(folder, work);
  try {
    const bricks = await StoppedBricks.open({ log: () => {} }, [{ files, identity: null }]);
    const record = bricks.state.volumes[volumeName];
    if (record === undefined) {
      await bricks.close();
      return null;
    }
    const volume = bricks.volume(record);
    const { lost, old } = await compare(volume, versions);
    const found = { lostSectors: lost.length, oldSectors: old.length };
    const isWarned = bricks.freshnessOf(volume).code === "incomplete";
    await bricks.close();
    assert.ok(
      found.oldSectors === 0 || isWarned,
      `${found.oldSectors} old sectors, and no warning`,
    );
    const destroyed = [...lost, ...old].filter(
      (sector) => segment === null || !versions.isOnlyNamedIn(segment, sector),
    );
    assert.ok(destroyed.length <= lostSectorsMax, JSON.stringify(found));
    return found;
  } finally {
    await files.close();
    rmSync(work, { recursive: true, force: true });
  }
}

async function compare(volume: StoppedVolume, versions: Versions) {
  const lost: number[] = [];
  const old: number[] = [];
  const zeros = Buffer.alloc(sectorBytes);
  const seen = new Set<number>();
  await walkVolume(volume, async (grain) => {
    const runs = await volume.read(grain);
    for (const { firstSector, sectorCount, content } of runs) {
      for (let at = 0; at < sectorCount; at += 1) {
        const sector = grain.grain * sectorsPerGrain + firstSector + at;
        const isMissing = typeof content === "string";
        const bytes = isMissing
          ? zeros
          : content.subarray(at * sectorBytes, (at + 1) * sectorBytes);
        seen.add(sector);
        if (versions.isNewest(sector, bytes)) continue;
        (isMissing ? lost : old).push(sector);
      }
    }
    return [];
  });
  // A sector that the rescue did not return reads as zeros.
  for (const sector of versions.sectors()) {
    if (!seen.has(sector) && !versions.isNewest(sector, zeros)) old.push(sector);
  }
  return { lost, old };
}
