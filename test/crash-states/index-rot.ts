import {
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import path from "node:path";
import { openRealPlatform } from "../../brick/platform/linux/platform-io.ts";
import { DiskError, type Kv, type Platform } from "../../brick/platform/platform.ts";
import { Prng } from "../../brick/platform/prng.ts";
import { StoreOpenError } from "../../brick/store/store-open.ts";
import {
  openStore,
  StoreStory,
  StoreWork,
  type StoryPlatform,
} from "../../brick/store/testing/store-story.ts";
import { damageBytes, pageDamages } from "./page-damage.ts";

/** The most times that a store is started before the damage. Each start adds an index file. */
const livesMax = 4;
const burstsPerLife = 12;
const damagesPerStore = 100;
const manifestStepBytes = 64;
/** Matches the index files and the superblocks. */
const damagedFiles = /^index\/(\d+\.(sst|log)|MANIFEST-\d+|CURRENT|OPTIONS-\d+)$|^superblock-[ab]$/;

export interface IndexRotReport {
  damages: number;
  /** How often the store started with all acknowledged data. */
  whole: number;
  /** How often the store started and reported a data loss. */
  known: number;
  /** How often the store refused to start. */
  refused: number;
  /** How often the store stopped on reading the damaged data. */
  stopped: number;
  /** Missing chunks that the store did not know to be missing. Garbage collection reports them. */
  absent: number;
}

class Stopped extends Error {}

/** A host with a real disk and a real RocksDB. `close` closes every store that a test opened. */
class RotPlatform {
  readonly platform: StoryPlatform;
  readonly #kvs: Kv[];

  static async open(dataFolder: string): Promise<RotPlatform> {
    const network = { send: () => {}, onMessage: () => {}, setPeers: () => {} };
    return new RotPlatform(await openRealPlatform({ dataFolder, network, log: () => {} }));
  }

  private constructor(real: Platform) {
    const kvs: Kv[] = [];
    const openKv = async (folder: string) => {
      const kv = await real.disk.openKv(folder);
      kvs.push(kv);
      return { ...kv, close: async () => {} };
    };
    const crash = (reason: unknown): never => {
      throw new Stopped(String(reason));
    };
    this.#kvs = kvs;
    this.platform = { ...real, disk: { ...real.disk, openKv }, crash, mark: () => {} };
  }

  async close(): Promise<void> {
    for (const kv of this.#kvs) await kv.close();
  }
}

/**
 * Damages one index file or superblock of a store on a real disk, and opens it. The store may
 * refuse to start or report a loss, but must never return wrong data or silently lose records.
 */
export async function indexRot({
  seed,
  damagesMin,
  folder,
}: {
  seed: number;
  damagesMin: number;
  folder: string;
}): Promise<IndexRotReport> {
  const prng = new Prng(seed);
  const report = { damages: 0, whole: 0, known: 0, refused: 0, stopped: 0, absent: 0 };
  while (report.damages < damagesMin) {
    const image = path.join(folder, "image");
    const story = await usedStore(prng, path.join(folder, "used"), image);
    for (let left = damagesPerStore; left > 0; left -= 1) {
      const copy = path.join(folder, "copy");
      cpSync(image, copy, { recursive: true });
      const file = prng.pick(filesOf(copy));
      const how = prng.pick(pageDamages);
      const at = path.join(copy, file);
      const bytes = readFileSync(at);
      const damaged = damageBytes(bytes, how, prng);
      writeFileSync(at, damaged);
      report.damages += 1;
      if (damaged.equals(bytes)) report.whole += 1;
      else await examine(copy, story, report, `damage ${report.damages}: ${how} of ${file}`);
      rmSync(copy, { recursive: true });
    }
    rmSync(image, { recursive: true });
  }
  return report;
}

/**
 * Truncates RocksDB's manifest, which lists the tables, at many offsets. RocksDB then opens without
 * the tables in the lost part, and deletes them. The intact file is checked too.
 */
export async function manifestRot({
  seed,
  folder,
}: {
  seed: number;
  folder: string;
}): Promise<IndexRotReport> {
  const report = { damages: 0, whole: 0, known: 0, refused: 0, stopped: 0, absent: 0 };
  const image = path.join(folder, "image");
  const story = await usedStore(new Prng(seed), path.join(folder, "used"), image);
  const file = filesOf(image).find((name) => name.startsWith("index/MANIFEST"))!;
  const { size } = statSync(path.join(image, file));
  for (let lengthBytes = size; lengthBytes >= 0; lengthBytes -= manifestStepBytes) {
    const copy = path.join(folder, "copy");
    cpSync(image, copy, { recursive: true });
    truncateSync(path.join(copy, file), lengthBytes);
    if (lengthBytes < size) report.damages += 1;
    await examine(copy, story, report, `${lengthBytes} of ${size} bytes of ${file}`);
    rmSync(copy, { recursive: true });
  }
  return report;
}

/** Writes to a store across a few restarts, and copies its files to `image` while it runs. */
async function usedStore(prng: Prng, folder: string, image: string): Promise<StoreStory> {
  mkdirSync(folder, { recursive: true });
  const story = new StoreStory();
  for (let lives = prng.between(1, livesMax); lives > 0; lives -= 1) {
    const real = await RotPlatform.open(folder);
    const opened = await openStore(real.platform);
    story.apply(story.restartMark(opened));
    const work = new StoreWork(opened, prng, story);
    await work.bursts(burstsPerLife);
    await work.flush();
    if (lives === 1) cpSync(folder, image, { recursive: true });
    await work.close();
    await real.close();
  }
  rmSync(folder, { recursive: true });
  return story;
}

function filesOf(folder: string): string[] {
  const names = readdirSync(folder, { recursive: true, encoding: "utf8" }).sort();
  return names.filter((name) => damagedFiles.test(name));
}

async function examine(
  folder: string,
  story: StoreStory,
  report: IndexRotReport,
  what: string,
): Promise<void> {
  const real = await RotPlatform.open(folder);
  try {
    const { store, counting } = await openStore(real.platform);
    const known = store.tornTail || store.damaged;
    const forgets = counting.gap || counting.applied < story.ackedRecord;
    if (forgets && !known) {
      const text = `of ${story.ackedRecord} records ${counting.applied} are known`;
      throw new Error(`${what}: ${text}, and nobody says that any are lost`);
    }
    for (const chunk of story.live()) {
      const read = await store.chunks.read(chunk.key);
      if (!read.ok && !known) report.absent += 1;
      if (read.ok && !read.bytes.equals(chunk.bytes)) throw new Error(`${what}: wrong bytes`);
    }
    await store.close();
    if (known) report.known += 1;
    else report.whole += 1;
  } catch (error) {
    if (error instanceof Stopped) report.stopped += 1;
    else if (error instanceof DiskError || error instanceof StoreOpenError) report.refused += 1;
    else throw new Error(what, { cause: error });
  } finally {
    await real.close();
  }
}
