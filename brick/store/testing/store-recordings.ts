import type { Prng } from "../../platform/prng.ts";
import { type Recording, settle, writesOf } from "./crash-states.ts";
import { type KnownChunk, openStore, StoreStory, StoreWork } from "./store-story.ts";
import { DiskImage, TracePlatform } from "./trace-disk.ts";

/** Records store workloads for power-cut tests: one long random run, and all short sequences. */

export interface StoreRecording extends Recording {
  readonly story: StoreStory;
  readonly counters: { recycledSegments: number; cleanerCopiedBytes: number; dedupHits: number };
}

/**
 * Records a run of at least `writesMin` disk writes, over several boots. Each boot ends with a
 * close or with a kill at a random point, which leaves the page cache intact.
 */
export async function recordStore(prng: Prng, writesMin: number): Promise<StoreRecording> {
  const platform = new TracePlatform();
  platform.allocates = prng.chance(0.5);
  const work = new StoreStory();
  const counters = { recycledSegments: 0, cleanerCopiedBytes: 0, dedupHits: 0 };
  for (;;) {
    const opened = await openStore(platform);
    const restart = work.restartMark(opened);
    work.apply(restart);
    platform.mark(restart);
    const working = new StoreWork(opened, prng, work);
    const isKilled = prng.chance(0.5);
    const before = prng.pick(["write", "sync"] as const);
    const killed = isKilled
      ? platform.killAfter(prng.between(1, 60), before)
      : new Promise<void>(() => {});
    const life = async () => {
      for (let left = prng.between(2, 12); left > 0 && !isLong(platform, writesMin); left -= 1) {
        await working.bursts(4);
      }
      await working.close();
    };
    await Promise.race([life(), killed]);
    await settle();
    platform.kill();
    const { recycledSegments, cleanerCopiedBytes, dedupHits } = opened.store.counters;
    counters.recycledSegments += recycledSegments;
    counters.cleanerCopiedBytes += cleanerCopiedBytes;
    counters.dedupHits += dedupHits;
    if (isLong(platform, writesMin)) break;
  }
  return { before: new DiskImage(), trace: platform.events, story: new StoreStory(), counters };
}

function isLong(platform: TracePlatform, writesMin: number): boolean {
  return writesOf(platform.events).writes >= writesMin;
}

const operations = {
  put: (work) => work.put(),
  "put again": (work) => work.putAgain(),
  append: (work) => work.append(false),
  "append with chunk": (work) => work.append(true),
  flush: (work) => work.flush(),
  checkpoint: (work) => work.checkpoint(),
  drop: (work, { unwanted }) => {
    const chunk = unwanted.pop();
    if (chunk !== undefined) work.drop(chunk);
  },
  sweep: (work, { unwanted }) => work.sweep(unwanted.splice(0)),
  clean: (work) => work.cleanSegments(),
  recycle: (work) => work.recycle(),
  restart: async (work, { reopen }) => {
    await work.close();
    await reopen();
  },
} satisfies Record<string, (work: StoreWork, given: Given) => void | Promise<void>>;

interface Given {
  /** Chunks that may be dropped. */
  readonly unwanted: KnownChunk[];
  /** Opens the same folder again, with the next boot number. */
  readonly reopen: () => Promise<void>;
}

export type Operation = keyof typeof operations;
export const operationNames = Object.keys(operations) as Operation[];

/** All sequences of one to `lengthMax` operations. */
export function* sequences(
  lengthMax: number,
  before: readonly Operation[] = [],
): Iterable<Operation[]> {
  for (const operation of operationNames) {
    const sequence = [...before, operation];
    yield sequence;
    if (sequence.length < lengthMax) yield* sequences(lengthMax, sequence);
  }
}

/** A used store: segments that are mostly dead, some to recycle, and a few live chunks. */
export async function usedStore(prng: Prng): Promise<{ image: DiskImage; story: StoreStory }> {
  const platform = new TracePlatform();
  const story = new StoreStory();
  const opened = await openStore(platform);
  const work = new StoreWork(opened, prng, story);
  await work.bursts(12);
  await work.makeSpace();
  await work.close();
  const image = new DiskImage();
  const told = new StoreStory();
  for (const event of platform.events) {
    image.note(event);
    told.note(event);
  }
  return { image: image.afterPowerCut(() => true), story: told };
}

export async function recordSequence(
  prng: Prng,
  used: { image: DiskImage; story: StoreStory },
  sequence: readonly Operation[],
): Promise<Recording> {
  const platform = new TracePlatform(used.image);
  const working = used.story.copy();
  let work = new StoreWork(await openStore(platform), prng, working);
  const reopen = async () => {
    work = new StoreWork(await openStore(platform), prng, working);
  };
  const given = { unwanted: working.live(), reopen };
  await settle();
  // All sequences share the same startup, so power cuts begin after it.
  const fromEvent = platform.events.length;
  for (const operation of sequence) await operations[operation](work, given);
  await work.flush();
  await settle();
  return { before: used.image, trace: platform.events, story: used.story.copy(), fromEvent };
}
